//! Manages the store's `client-output-buffer-limit` for replicas.
//!
//! The engine cannot know in advance how many bytes the store will replicate for a request. If they
//! exceed the limit, the store closes the engine's replication stream, and the node then needs a
//! full copy. So the leader lifts the limit. But the limit also stops a slow warm-up or backup from
//! filling the store's memory, so the engine enforces it for those connections itself.

use bytes::Bytes;
use dynomite_order::StorePhase;
use dynomite_protocol::resp::reply;
use dynomite_protocol::store::lifted_limits::{BUFFER_LIMIT, ClientClass, UnreadLimit};

use super::Redis;
use super::replies::Expected;
use crate::store::own::StoreLinks;

/// The client name of the connection on which the engine reads the store's replication stream.
pub(super) const OWN_STREAM: &str = "dynomite-effects";

fn limit_for_replicas(answer: &Bytes) -> Option<UnreadLimit> {
    let value = reply::string(reply::elements(answer)?.get(1)?)?;
    let mut classes = UnreadLimit::classes(str::from_utf8(&value).ok()?)?.into_iter();
    classes.find_map(|(class, limit)| (class == ClientClass::Replica).then_some(limit))
}

impl Redis {
    pub(super) fn ask_for_limit(&mut self, links: &mut StoreLinks) {
        self.ask(links, &["CONFIG", "GET", BUFFER_LIMIT], Expected::Limit);
    }

    /// Sets the limit that the store's role needs, even if another program has changed the setting.
    pub(super) fn note_limit(&mut self, links: &mut StoreLinks, answer: &Bytes) {
        let Some(found) = limit_for_replicas(answer) else {
            return;
        };
        let usual = found.usual();
        self.usual_limit = Some(usual);
        let wanted = match self.phase {
            StorePhase::Promoting | StorePhase::Leading | StorePhase::Demoting => usual.lifted(),
            _ => usual,
        };
        if wanted != found {
            set_limit(links, wanted);
        }
    }

    pub(super) fn put_limit_back(&mut self, links: &mut StoreLinks) {
        if let Some(usual) = self.usual_limit {
            set_limit(links, usual);
        }
    }

    pub(super) fn watch_copies(&mut self, links: &mut StoreLinks) {
        let is_due = self.is_copied && self.phase == StorePhase::Leading;
        if is_due && !self.awaits(|it| matches!(it, Expected::Copies)) {
            self.ask(
                links,
                &["CLIENT", "LIST", "TYPE", "replica"],
                Expected::Copies,
            );
        }
    }

    pub(super) fn end_slow_copies(&mut self, links: &mut StoreLinks, list: &Bytes) {
        let limit = self.usual_limit.map(|it| it.hard).filter(|hard| *hard > 0);
        let (Some(limit), Some(list)) = (limit, reply::string(list)) else {
            return;
        };
        for line in String::from_utf8_lossy(&list).lines() {
            let field = |name| line.split(' ').find_map(|it| it.strip_prefix(name));
            let unread = field("omem=").and_then(|it| it.parse::<u64>().ok());
            let is_slow = unread > Some(limit) && field("name=") != Some(OWN_STREAM);
            if let Some(id) = field("id=").filter(|_| is_slow) {
                tracing::warn!(
                    unread,
                    limit,
                    "disconnecting a warm-up or backup that lags too far behind the writes"
                );
                links.tell(&["CLIENT", "KILL", "ID", id]);
            }
        }
    }
}

fn set_limit(links: &mut StoreLinks, limit: UnreadLimit) {
    let value = UnreadLimit::text([(ClientClass::Replica, limit)]);
    links.tell(&["CONFIG", "SET", BUFFER_LIMIT, &value]);
}
