//! Switches the store between primary and replica. This happens under `CLIENT PAUSE WRITE`, which
//! also stops expiry and eviction.

use std::time::Duration;

use dynomite_order::{StoreEvent, StorePhase};

use dynomite_protocol::store::Info;

use super::Redis;
use super::effect_stream::EffectStream;
use super::replica_buffer::OWN_STREAM;
use super::replies::Expected;
use crate::interface::Now;
use crate::store::own::{StoreLinks, Strays};

/// The timeout of the `CLIENT PAUSE`, and so the longest time that a change of role may take. The
/// pause ends by then even if this engine has crashed.
const CLIENT_PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Ends a `CLIENT PAUSE` that may be left over from a change of role. A warm-up or the exit of an
/// engine can interrupt such a change. The pause could outlast a short warm-up, and a paused
/// replica executes no log entries.
pub(super) fn end_earlier_pause(links: &mut StoreLinks) {
    links.tell(&["CLIENT", "UNPAUSE"]);
}

impl Redis {
    /// Pauses the store and starts to change its role. Call this only after the store has answered
    /// a `PING`. A store that runs a long script would refuse the change. A stuck store would start
    /// its pause long after the engine has started timing it.
    pub(super) fn change_role(&mut self, links: &mut StoreLinks, now: Now) {
        if self.phase == StorePhase::Promoting {
            self.pause(links, now);
            links.demand(&["REPLICAOF", "NO", "ONE"]);
            self.ask_for_limit(links);
            self.ask(links, &["INFO"], Expected::Promoted);
        } else if self.phase == StorePhase::Demoting && self.last_offset.is_none() {
            self.pause(links, now);
            self.ask(links, &["INFO"], Expected::Paused);
        }
    }

    fn pause(&mut self, links: &mut StoreLinks, now: Now) {
        self.paused_at = now.since_start;
        let millis = CLIENT_PAUSE_TIMEOUT.as_millis().to_string();
        links.demand(&["CLIENT", "PAUSE", &millis, "WRITE"]);
    }

    pub(super) fn unpause(&mut self, links: &mut StoreLinks, now: Now) {
        if now.since_start.saturating_sub(self.paused_at) >= CLIENT_PAUSE_TIMEOUT {
            links.report(StoreEvent::Deviated("its change of role took too long"));
        }
        links.demand(&["CLIENT", "UNPAUSE"]);
    }

    pub(super) fn promoted(
        &mut self,
        links: &mut StoreLinks,
        info: &Info<'_>,
    ) -> Result<(), String> {
        let former = info.text("master_replid2");
        if !info.is_primary() || !former.is_empty() && former != self.replication_id {
            return Err("the store's role or data was replaced".to_owned());
        }
        self.feed.stop(links.outputs());
        info.text("master_replid")
            .clone_into(&mut self.replication_id);
        let next = info.number("second_repl_offset");
        let has_relative_times = info.text("redis_version").starts_with("6.");
        let corrector = self.begin_corrections(links, info);
        self.stream = EffectStream::new(next.saturating_sub(1), has_relative_times, corrector);
        self.strays = Strays::Unseen;
        self.suspect_strays(info);
        links.open_stream();
        // Skip the reply to `SETNAME`, because a store refuses `PSYNC` while the connection has a
        // pending reply.
        for words in [
            ["CLIENT", "REPLY", "SKIP"],
            ["CLIENT", "SETNAME", OWN_STREAM],
            ["PSYNC", &self.replication_id, &next.to_string()],
        ] {
            links.send_on_stream(&words);
        }
        Ok(())
    }
}
