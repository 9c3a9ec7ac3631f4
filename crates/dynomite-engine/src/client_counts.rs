//! The figures about clients in `INFO`. A store counts only the connections of its engine.

use bytes::Bytes;
use dynomite_protocol::resp::{reply, write};

use crate::engine::Engine;
use crate::pubsub::TopicKind;

impl Engine {
    fn count_for(&self, name: &str) -> Option<usize> {
        Some(match name {
            "connected_clients" => self.clients,
            "maxclients" => self.settings.max_clients,
            "blocked_clients" => self.blocked.count(),
            "tracking_clients" => self.tracker.count(),
            "pubsub_channels" => self.topics.count(TopicKind::Channel),
            "pubsub_patterns" => self.topics.count(TopicKind::Pattern),
            "pubsubshard_channels" => self.topics.count(TopicKind::Shard),
            _ => return None,
        })
    }

    /// An answer to `INFO` with this engine's figures in place of the store's.
    pub(crate) fn with_client_counts(&self, info: Bytes) -> Bytes {
        let Some(text) = reply::string(&info) else {
            return info;
        };
        let own = |line: &str| {
            let (name, _) = line.split_once(':')?;
            Some(format!("{name}:{}\r\n", self.count_for(name)?))
        };
        let mut out = String::with_capacity(text.len());
        for line in String::from_utf8_lossy(&text).split_inclusive('\n') {
            out.push_str(own(line).as_deref().unwrap_or(line));
        }
        write::bulk_reply(out.as_bytes())
    }
}
