# A rule file for Prometheus. The chart generates its PrometheusRule from it.
groups:
  - name: dynomite
    rules:
      - alert: DynomiteUnavailable
        expr: dynomite_cluster_available == 0 unless dynomite_cluster_hibernated == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} cannot serve some keys.
          runbook_url: unavailable.md
      - alert: DynomiteQuorumErrors
        expr: sum by (namespace, cluster, ring) (rate(dynomite_engine_no_quorum_total[5m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} fails requests for lack of a quorum.
          runbook_url: unavailable.md
      - alert: DynomiteNoHeadroom
        expr: dynomite_cluster_token_headroom < 1 and dynomite_cluster_nodes_ready < dynomite_cluster_nodes unless dynomite_cluster_hibernated == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has lost a node and cannot lose another.
          runbook_url: lost-zone.md
      - alert: DynomiteNotReady
        expr: dynomite_cluster_ready == 0 unless dynomite_cluster_hibernated == 1 unless delta(dynomite_cluster_rescale_progress_ratio[10m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} is not ready, or does not match its spec.
          runbook_url: not-ready.md
      - alert: DynomiteRescaleStuck
        expr: dynomite_cluster_rescaling == 1 and max_over_time(dynomite_cluster_rescale_progress_ratio[30m]) <= max_over_time(dynomite_cluster_rescale_progress_ratio[30m] offset 30m) unless dynomite_cluster_hibernated == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} makes no progress in its rescale.
          runbook_url: rescale.md
      - alert: DynomiteStoreNearlyFull
        expr: dynomite_store_memory_used_bytes / (dynomite_store_memory_limit_bytes > 0) > 0.9 unless rate(dynomite_store_keys_evicted_total[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.namespace }}/{{ $labels.pod }} uses over 90 % of its memory, and evicts nothing.
          runbook_url: full.md
      - alert: DynomiteVolumeNearlyFull
        expr: dynomite_volume_used_bytes / dynomite_volume_capacity_bytes > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.namespace }}/{{ $labels.pod }} uses over 80 % of its volume.
          runbook_url: full.md
      - alert: DynomiteWritesStall
        expr: sum by (namespace, cluster, ring, pod) (rate(dynomite_store_write_stalls_total[10m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.namespace }}/{{ $labels.pod }} delays writes, because its volume does not keep up.
          runbook_url: full.md
      - alert: DynomiteProcessRestarts
        expr: increase(dynomite_process_starts_total[1h]) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.namespace }}/{{ $labels.pod }} keeps restarting its store or engine.
          runbook_url: node-fails.md
      - alert: DynomiteReplicasDiffer
        expr: sum by (namespace, cluster, ring) (dynomite_compare_last_keys{found="left"}) > 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has keys that differ between replicas.
          runbook_url: replicas-differ.md
      - alert: DynomiteWritesLost
        expr: time() - (dynomite_cluster_last_loss_timestamp_seconds > 0) < 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has lost acknowledged writes in the last hour, or may have.
          runbook_url: lost-writes.md
      - alert: DynomiteOperatorSilent
        expr: max by (namespace, cluster, ring) (dynomite_operator_silence_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has a node that the operator has not reached for over five minutes.
          runbook_url: unreachable.md
      - alert: DynomiteDatacentersApart
        expr: dynomite_cluster_datacenters_level == 0 unless dynomite_cluster_hibernated == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} is out of sync with another datacenter.
          runbook_url: datacenters.md
      - alert: DynomiteBacklogNearlyFull
        expr: dynomite_cluster_remote_backlog_ratio > 0.7
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has used over 70 % of its backlog for writes that another datacenter has not received.
          runbook_url: datacenters.md
      - alert: DynomiteWritesUndelivered
        expr: delta(dynomite_cluster_undelivered_writes[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} had writes that had not reached a datacenter when it was promoted by force.
          runbook_url: datacenters.md
      - alert: DynomiteLocalWritesPending
        expr: dynomite_cluster_local_writes_oldest_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has local writes that its home datacenter has not confirmed.
          runbook_url: datacenters.md
      - alert: DynomiteJournalNearlyFull
        expr: dynomite_cluster_local_writes_journal_ratio > 0.75
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has used over 75 % of its journal for local writes, and will soon refuse writes.
          runbook_url: datacenters.md
      - alert: DynomiteArchiveLags
        expr: dynomite_cluster_archive_healthy == 0 unless dynomite_cluster_hibernated == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} is behind with its log archive, so it cannot be restored to a recent time.
          runbook_url: archive-lags.md
      - alert: DynomiteReplayFails
        expr: dynomite_cluster_archive_replayed == 0 unless dynomite_cluster_hibernated == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has failed to replay its log archive, so a point-in-time restore may fail.
          runbook_url: archive-lags.md
      - alert: DynomiteBackupFails
        expr: dynomite_cluster_backup_healthy == 0 unless dynomite_cluster_hibernated == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} fails to take backups.
          runbook_url: backup-fails.md
      - alert: DynomiteBackupOld
        expr: time() - dynomite_cluster_backup_last_completed_timestamp_seconds > 2 * 86400 unless dynomite_cluster_hibernated == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has completed no backup for two days.
          runbook_url: backup-fails.md
      - alert: DynomiteBackupNotVerified
        expr: time() - dynomite_cluster_backup_last_verified_timestamp_seconds > 8 * 86400 unless dynomite_cluster_hibernated == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Ring {{ $labels.namespace }}/{{ or $labels.ring $labels.cluster }} has verified no backup for eight days.
          runbook_url: backup-fails.md
