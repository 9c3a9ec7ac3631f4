//! Reports problems (findings) of the data volume, and of the store's files on it.
//!
//! # The path of a full volume
//!
//! A volume that fills up passes two independent thresholds. Despite its name, the flag
//! `is_nearly_full` in other crates belongs to `VolumeFull`, not to `VolumeNearlyFull`.
//!
//! | reason | threshold | effect |
//! |---|---|---|
//! | `VolumeNearlyFull` | 80 % of this volume's space or inodes are used; it clears below 75 % | only a warning |
//! | `VolumeFull` | too many replicas have less free space than the *reserve*: a tenth of the volume, and at most 4 GiB | writes that add data are refused |
//!
//! ```text
//!            VolumeNearlyFull          VolumeFull
//!
//! measures   sidecar: volume_task      server: volume_watch, by statfs
//!                 │                    engine: Kvrocks' INFO
//!                 │ Event::VolumeUsed       │ is_nearly_full: free < reserve
//!                 ▼                         ▼
//! decides    lifecycle: DataVolume     order: View::refuses_growth ◀── the other replicas' flags
//!                 │                         │                 │ on the leader
//! refuses         │                         │                 └─▶ engine: answers OOM
//!                 │                         │ OrderFacts::refuses_growth
//!                 ▼                         ▼
//! reports    lifecycle: this file      lifecycle: this file ──▶ planner: condition Stalled
//! ```
//!
//! For the warning, the sidecar measures the volume every second, and `DataVolume` compares the
//! result with the threshold. Writes are refused in four steps:
//!
//! 1. The engine's process measures the volume in `dynomite-server/src/volume_watch.rs`, and sets
//!    `is_nearly_full` while less than the reserve is free. With Kvrocks, the engine also derives
//!    that flag from the store's `INFO`. `dynomite-protocol/src/store/volume.rs` defines the reserve.
//! 2. Each replica announces its flag to the other replicas of its token, and decides in
//!    `dynomite-order/src/view.rs`. Growth is refused if a volume is flagged, and the reachable
//!    replicas without the flag are no majority. With one or two replicas, a single replica without
//!    the flag is enough. So one flagged volume of three refuses nothing: its replica only stops
//!    being fit to lead.
//! 3. The leader passes that decision to `dynomite-engine/src/store/own/mod.rs`, which answers each
//!    write that may add data with `OOM`. Reads and deletions still run. A ring without leaders has
//!    no such step, so it keeps no reserve.
//! 4. The sidecar reads the decision from the engine's `OrderFacts`. This file then raises
//!    `VolumeFull`, in place of `VolumeNearlyFull`. The planner asks for larger volumes in
//!    `dynomite-planner/src/capabilities/provisioning/volume_claims.rs`, unless they are already
//!    being resized.
//!
//! So a node can report `VolumeFull` although its own volume has space. With Kvrocks, a node whose
//! own volume is down to the reserve also reports `StoreFull`: see `store_errors.rs`.

use std::time::Duration;

use dynomite_api::contract::Persistence;

use super::View;
use super::findings::Symptom;
use super::hung_process::RESTART_GRACE_PERIOD;
use crate::context::Context;
use crate::event::ProcessName;
use crate::reason;
use crate::volume::mebibytes;

/// How long writes to the volume must fail before the node reports that as a problem. This leaves
/// time to retry a single failed write.
const WRITE_FAILURE_THRESHOLD: Duration = Duration::from_secs(2);

/// Restarts a store that refuses all writes after a disk error. Only a restart lets it write again
/// once its volume works.
pub(crate) fn restart_failed_store(cx: &mut Context) {
    if cx.store_process.is_up() && cx.store.fresh().is_some_and(|it| it.needs_restart) {
        let message =
            "the store is restarted, because it accepts no writes after its volume has failed";
        cx.outbox
            .remedied(cx.now, reason::VOLUME_FAILS, message.to_owned());
        cx.stop(ProcessName::Store, RESTART_GRACE_PERIOD);
    }
}

impl View<'_> {
    pub(super) fn volume_symptoms(&self) -> Vec<Symptom> {
        // Report nothing for a node without persistence. It would measure its machine's disk, to
        // which its store writes nothing.
        let desired = self.cx.desired.get();
        if desired.is_none_or(|it| it.store.persistence == Persistence::None) {
            return Vec::new();
        }
        let all = [
            self.lack_of_room(),
            self.failing_volume(),
            self.flawed_files(),
        ];
        all.into_iter().flatten().collect()
    }

    fn lack_of_room(&self) -> Option<Symptom> {
        let volume = &self.cx.volume;
        if self.cx.order_facts().is_some_and(|it| it.refuses_growth) {
            let own = volume
                .percent()
                .map(|it| format!(" (this one is at {it} %)"));
            let message = format!(
                "writes that add data are refused, because the data volumes are nearly full{}: {}. Reads still work, and so do deletions while the volumes have free space",
                own.unwrap_or_default(),
                volume.remedy()
            );
            return Some(Symptom::new(reason::VOLUME_FULL, message));
        }
        let message = format!(
            "the data volume is at {} % of its space or inodes, and a ring with nearly full volumes refuses writes: {}",
            volume.high_percent()?,
            volume.remedy()
        );
        Some(Symptom::new(reason::VOLUME_NEARLY_FULL, message))
    }

    fn failing_volume(&self) -> Option<Symptom> {
        let cx = self.cx;
        let of_engine = cx.order_facts().and_then(|it| it.volume_failure.as_deref());
        let why = of_engine.or(cx.volume.failure())?;
        let node = &cx.desired.get()?.node.name;
        let message = format!(
            "the volume data-{node} fails ({why}): repair it, or replace the node as docs/runbooks/node-fails.md says"
        );
        Some(Symptom::new(reason::VOLUME_FAILS, message).after(WRITE_FAILURE_THRESHOLD))
    }

    fn flawed_files(&self) -> Option<Symptom> {
        let cx = self.cx;
        let is_proven = self.state.proof().is_some();
        let is_unsaved =
            is_proven && !cx.record.before && cx.store.last().is_some_and(|it| it.log_failed);
        let what = if cx.volume.has_loaded_flaw() {
            "the store's files were repaired, or a write to them had failed"
        } else if cx.volume.has_flaw() {
            "a write to the store's files has failed, so they may not load after a restart"
        } else if is_unsaved {
            "the store has failed to save the data that it has copied"
        } else {
            return None;
        };
        let remedy = match cx.lack_for_rewrite() {
            _ if !is_proven => "a copy or a rewrite replaces them".to_owned(),
            Some(needed) => format!(
                "a rewrite needs {} of free space: {}, and restart no pod until then",
                mebibytes(needed),
                cx.volume.remedy()
            ),
            None => "the store rewrites them as soon as its volume accepts writes: restart no pod until then".to_owned(),
        };
        Some(Symptom::new(
            reason::FILES_NOT_WHOLE,
            format!("{what}; {remedy}"),
        ))
    }
}
