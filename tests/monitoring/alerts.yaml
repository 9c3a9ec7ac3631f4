# `promtool test rules` for the chart's alerts. Each simulated problem begins after ten minutes and
# lasts five hours. Its alert is inactive at first, then fires, and then resolves.
rule_files: [../../charts/dynomite-operator/files/alerts.yaml]
tests:
  - name: DynomiteUnavailable
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_available{cluster="ring"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_available{cluster="hibernated"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteUnavailable, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteUnavailable, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteUnavailable",cluster="ring"}', value: 1}]
  - name: DynomiteQuorumErrors
    interval: 1m
    input_series:
      - {series: 'dynomite_engine_no_quorum_total{cluster="ring"}', values: 0x9 1+1x299 300x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteQuorumErrors, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteQuorumErrors, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteQuorumErrors",cluster="ring"}', value: 1}]
  - name: DynomiteNoHeadroom
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_token_headroom{cluster="ring"}', values: 0x430}
      - {series: 'dynomite_cluster_nodes{cluster="ring"}', values: 3x430}
      - {series: 'dynomite_cluster_nodes_ready{cluster="ring"}', values: 3x9 2x299 3x120}
      - {series: 'dynomite_cluster_token_headroom{cluster="hibernated"}', values: 0x430}
      - {series: 'dynomite_cluster_nodes{cluster="hibernated"}', values: 3x430}
      - {series: 'dynomite_cluster_nodes_ready{cluster="hibernated"}', values: 3x9 2x299 3x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteNoHeadroom, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteNoHeadroom, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteNoHeadroom",cluster="ring"}', value: 1}]
  - name: DynomiteNotReady
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_ready{cluster="ring"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_ready{cluster="hibernated"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteNotReady, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteNotReady, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteNotReady",cluster="ring"}', value: 1}]
  - name: DynomiteStoreNearlyFull
    interval: 1m
    input_series:
      - {series: 'dynomite_store_memory_used_bytes{cluster="ring"}', values: 89x9 91x299 89x120}
      - {series: 'dynomite_store_memory_limit_bytes{cluster="ring"}', values: 100x430}
      - {series: 'dynomite_store_memory_used_bytes{cluster="cache"}', values: 89x9 91x299 89x120}
      - {series: 'dynomite_store_memory_limit_bytes{cluster="cache"}', values: 100x430}
      - {series: 'dynomite_store_keys_evicted_total{cluster="cache"}', values: 0+1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteStoreNearlyFull, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteStoreNearlyFull, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteStoreNearlyFull",cluster="ring"}', value: 1}]
  - name: DynomiteVolumeNearlyFull
    interval: 1m
    input_series:
      - {series: 'dynomite_volume_used_bytes{cluster="ring"}', values: 79x9 81x299 79x120}
      - {series: 'dynomite_volume_capacity_bytes{cluster="ring"}', values: 100x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteVolumeNearlyFull, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteVolumeNearlyFull, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteVolumeNearlyFull",cluster="ring"}', value: 1}]
  - name: DynomiteWritesStall
    interval: 1m
    input_series:
      - {series: 'dynomite_store_write_stalls_total{cluster="ring",kind="stop"}', values: 0x9 1+1x299 300x120}
    alert_rule_test:
      - {eval_time: 30m, alertname: DynomiteWritesStall, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteWritesStall, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteWritesStall",cluster="ring"}', value: 1}]
  - name: DynomiteProcessRestarts
    interval: 1m
    input_series:
      - {series: 'dynomite_process_starts_total{cluster="ring"}', values: 1x9 2+1x299 301x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteProcessRestarts, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteProcessRestarts, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteProcessRestarts",cluster="ring"}', value: 1}]
  - name: DynomiteReplicasDiffer
    interval: 1m
    input_series:
      - {series: 'dynomite_compare_last_keys{cluster="ring",found="left"}', values: 0x9 2x299 0x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteReplicasDiffer, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteReplicasDiffer, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteReplicasDiffer",cluster="ring"}', value: 1}]
  - name: DynomiteWritesLost
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_last_loss_timestamp_seconds{cluster="ring"}', values: 0x269 16200x150}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteWritesLost, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteWritesLost, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteWritesLost",cluster="ring"}', value: 1}]
  - name: DynomiteOperatorSilent
    interval: 1m
    input_series:
      - {series: 'dynomite_operator_silence_seconds{cluster="ring"}', values: 3x9 60+60x299 3x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteOperatorSilent, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteOperatorSilent, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteOperatorSilent",cluster="ring"}', value: 1}]
  - name: DynomiteArchiveLags
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_archive_healthy{cluster="ring"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_archive_healthy{cluster="hibernated"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteArchiveLags, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteArchiveLags, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteArchiveLags",cluster="ring"}', value: 1}]
  - name: DynomiteReplayFails
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_archive_replayed{cluster="ring"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_archive_replayed{cluster="hibernated"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteReplayFails, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteReplayFails, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteReplayFails",cluster="ring"}', value: 1}]
  - name: DynomiteBackupFails
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_backup_healthy{cluster="ring"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_backup_healthy{cluster="hibernated"}', values: 1x9 0x299 1x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteBackupFails, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteBackupFails, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteBackupFails",cluster="ring"}', value: 1}]
  - name: DynomiteBackupOld
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_backup_last_completed_timestamp_seconds{cluster="ring"}', values: -172000x309 18600x120}
      - {series: 'dynomite_cluster_backup_last_completed_timestamp_seconds{cluster="hibernated"}', values: -172000x309 18600x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteBackupOld, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteBackupOld, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteBackupOld",cluster="ring"}', value: 1}]
  - name: DynomiteBackupNotVerified
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_backup_last_verified_timestamp_seconds{cluster="ring"}', values: -690000x309 18600x120}
      - {series: 'dynomite_cluster_backup_last_verified_timestamp_seconds{cluster="hibernated"}', values: -690000x309 18600x120}
      - {series: 'dynomite_cluster_hibernated{cluster="hibernated"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteBackupNotVerified, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteBackupNotVerified, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteBackupNotVerified",cluster="ring"}', value: 1}]
  - name: DynomiteDatacentersApart
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_datacenters_level{cluster="ring"}', values: 1x9 0x299 1x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteDatacentersApart, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteDatacentersApart, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteDatacentersApart",cluster="ring"}', value: 1}]
  - name: DynomiteBacklogNearlyFull
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_remote_backlog_ratio{cluster="ring"}', values: 0x9 0.8x299 0x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteBacklogNearlyFull, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteBacklogNearlyFull, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteBacklogNearlyFull",cluster="ring"}', value: 1}]
  - name: DynomiteWritesUndelivered
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_undelivered_writes{cluster="ring"}', values: 0x9 1+1x299 300x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteWritesUndelivered, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteWritesUndelivered, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteWritesUndelivered",cluster="ring"}', value: 1}]
  - name: DynomiteLocalWritesPending
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_local_writes_oldest_seconds{cluster="ring"}', values: 0x9 90x299 0x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteLocalWritesPending, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteLocalWritesPending, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteLocalWritesPending",cluster="ring"}', value: 1}]
  - name: DynomiteJournalNearlyFull
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_local_writes_journal_ratio{cluster="ring"}', values: 0x9 0.8x299 0x120}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteJournalNearlyFull, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteJournalNearlyFull, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteJournalNearlyFull",cluster="ring"}', value: 1}]
  - name: DynomiteRescaleStuck
    interval: 1m
    input_series:
      - {series: 'dynomite_cluster_rescaling{cluster="ring"}', values: 0x9 1x299 0x120}
      - {series: 'dynomite_cluster_rescale_progress_ratio{cluster="ring"}', values: 0x9 0.4x299 0x120}
      - {series: 'dynomite_cluster_rescaling{cluster="slow"}', values: 1x430}
      - {series: 'dynomite_cluster_rescale_progress_ratio{cluster="slow"}', values: 0+0.002x430}
      - {series: 'dynomite_cluster_ready{cluster="slow"}', values: 0x430}
    alert_rule_test:
      - {eval_time: 10m, alertname: DynomiteRescaleStuck, exp_alerts: []}
      - {eval_time: 7h, alertname: DynomiteRescaleStuck, exp_alerts: []}
    promql_expr_test:
      - eval_time: 5h
        expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="DynomiteRescaleStuck",cluster="ring"}', value: 1}]
  - name: an alert names its ring where the label cluster is overwritten, or the label ring is missing
    interval: 1m
    input_series:
      - {series: 'dynomite_engine_no_quorum_total{namespace="shop",cluster="east",ring="carts"}', values: 0+1x20}
      - {series: 'dynomite_engine_no_quorum_total{namespace="shop",cluster="east",ring="calm"}', values: 0x20}
      - {series: 'dynomite_engine_no_quorum_total{namespace="shop",cluster="jobs"}', values: 0+1x20}
    alert_rule_test:
      - eval_time: 15m
        alertname: DynomiteQuorumErrors
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, cluster: east, ring: carts}
            exp_annotations: {summary: Ring shop/carts fails requests for lack of a quorum., runbook_url: unavailable.md}
          - exp_labels: {severity: critical, namespace: shop, cluster: jobs}
            exp_annotations: {summary: Ring shop/jobs fails requests for lack of a quorum., runbook_url: unavailable.md}
