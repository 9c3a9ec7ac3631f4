//! The problems of the data volume, and of the store's files on it.

use std::time::Duration;

use dynomite_api::contract::Persistence;

use super::View;
use super::findings::Symptom;
use super::hung_process::RESTART_GRACE;
use crate::context::Context;
use crate::event::ProcessName;
use crate::reason;
use crate::volume::mebibytes;

/// How long writes must fail before that is a finding. This leaves time to retry a single failed
/// write.
const FAILS_FOR: Duration = Duration::from_secs(2);

/// Restarts a store that refuses all writes after a disk error. Only a restart lets it write again
/// once its volume works.
pub(crate) fn restart_failed_store(cx: &mut Context) {
    if cx.store_process.is_up() && cx.store.fresh().is_some_and(|it| it.needs_restart) {
        let message =
            "the store is restarted, because it takes no write after its volume has failed";
        cx.outbox
            .remedied(cx.now, reason::VOLUME_FAILS, message.to_owned());
        cx.stop(ProcessName::Store, RESTART_GRACE);
    }
}

impl View<'_> {
    pub(super) fn volume_symptoms(&self) -> Vec<Symptom> {
        // A node without persistence would measure its machine's disk, to which its store writes
        // nothing.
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
                "writes that add data are refused, because the data volumes are nearly full{}: {}. Reads go on, and so do deletions while there is room for them",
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
        Some(Symptom::new(reason::VOLUME_FAILS, message).after(FAILS_FOR))
    }

    fn flawed_files(&self) -> Option<Symptom> {
        let cx = self.cx;
        let is_proven = self.state.proof().is_some();
        let is_unsaved =
            is_proven && !cx.record.before && cx.store.last().is_some_and(|it| it.log_failed);
        let what = if cx.volume.has_loaded_flaw() {
            "the store's files were mended, or a write to them had failed"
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
            None => "the store writes them anew as soon as its volume takes writes: restart no pod until then".to_owned(),
        };
        Some(Symptom::new(
            reason::FILES_NOT_WHOLE,
            format!("{what}; {remedy}"),
        ))
    }
}
