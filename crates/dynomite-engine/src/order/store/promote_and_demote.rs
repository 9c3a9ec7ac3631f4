//! Changes the store's role, under `CLIENT PAUSE WRITE`, which also stops expiry and eviction.

use std::time::Duration;

use dynomite_protocol::resp::Request;

use super::leader_effects::EffectStream;
use super::refused_or_large_replies::Expected;
use super::replica_buffer::OWN_STREAM;
use super::{OwnStore, StoreEvent, StorePhase};
use crate::now::Now;
use crate::store_info::StoreInfo;

/// How long a change of role may take. The pause ends by then even if this engine has died.
const PAUSE: Duration = Duration::from_secs(5);

impl OwnStore {
    pub(in crate::order) fn promote(&mut self) {
        self.phase = StorePhase::Promoting;
        self.declines = false;
        self.ask(&["PING"], Expected::Awake);
    }

    pub(in crate::order) fn demote(&mut self) {
        // The pause would hold up the next piece.
        if self.backlog_read.is_some() {
            return;
        }
        self.end_batch();
        self.phase = StorePhase::Demoting(None);
        self.ask(&["PING"], Expected::Awake);
    }

    /// Changes the role once the store answers. A store with a long script would refuse the change, and
    /// a stuck store would begin its pause long after the pause's time has begun to count.
    pub(super) fn change_role(&mut self, now: Now) {
        if self.phase == StorePhase::Promoting {
            self.pause(now);
            self.ask(&["REPLICAOF", "NO", "ONE"], Expected::Success);
            self.ask_for_limit();
            self.ask(&["INFO"], Expected::Promoted);
        } else if self.phase == StorePhase::Demoting(None) {
            // The pause would hold them up.
            self.repeat_markers();
            self.pause(now);
            self.ask(&["INFO"], Expected::Paused);
        }
    }

    /// Ends a demotion once the log, which ends at `last`, has all effects.
    pub(in crate::order) fn finish_demotion(&mut self, now: Now, last: u64) {
        let StorePhase::Demoting(Some(offset)) = self.phase else {
            return;
        };
        if self.stream.offset >= offset && self.batches.is_empty() && self.events.is_empty() {
            self.effects.disconnect(&mut self.outputs);
            self.pipe.end_watches();
            self.attached_at = last;
            self.follow_engine();
            self.unpause(now);
            self.put_limit_back();
            self.ask(&["INFO"], Expected::Attached);
        }
    }

    /// Makes the store a primary for writes that coordinators distribute.
    pub(in crate::order) fn release(&mut self) {
        if self.commands.up.is_none() {
            self.commands.connect(&self.endpoint, &mut self.outputs);
        }
        self.effects.disconnect(&mut self.outputs);
        self.phase = StorePhase::Releasing;
        self.put_limit_back();
        self.ask(&["REPLICAOF", "NO", "ONE"], Expected::Released);
    }

    fn pause(&mut self, now: Now) {
        self.paused_at = now.since_start;
        let millis = PAUSE.as_millis().to_string();
        self.ask(&["CLIENT", "PAUSE", &millis, "WRITE"], Expected::Success);
    }

    pub(super) fn unpause(&mut self, now: Now) {
        if now.since_start.saturating_sub(self.paused_at) >= PAUSE {
            self.events
                .push_back(StoreEvent::Deviated("its change of role took too long"));
        }
        self.ask(&["CLIENT", "UNPAUSE"], Expected::Success);
    }

    pub(super) fn promoted(&mut self, info: &StoreInfo) -> Result<(), String> {
        let former = info.text("master_replid2");
        if !info.is_primary() || !former.is_empty() && former != self.replication_id {
            return Err("the store was given other data".to_owned());
        }
        self.feed.stop(&mut self.outputs);
        info.text("master_replid")
            .clone_into(&mut self.replication_id);
        let next = info.number("second_repl_offset");
        self.stream = EffectStream::default();
        self.stream.offset = next.saturating_sub(1);
        self.stream.has_relative_times = info.text("redis_version").starts_with("6.");
        self.effects.connect(&self.endpoint, &mut self.outputs);
        // A store refuses `PSYNC` while it owes the connection a reply.
        for words in [
            ["CLIENT", "REPLY", "SKIP"],
            ["CLIENT", "SETNAME", OWN_STREAM],
            ["PSYNC", &self.replication_id, &next.to_string()],
        ] {
            self.effects.out.push(Request::from_args(&words).raw());
        }
        Ok(())
    }
}
