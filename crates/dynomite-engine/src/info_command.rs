//! `INFO` for clients: the contacted node's store, with the key counts of the whole ring.
//!
//! Clients use `INFO` as a health check. So it is answered while a token has no replica in service,
//! but without key counts; and by another replica while the own store is away.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply, write};

use crate::command::{Command, Gather};
use crate::engine::Engine;
use crate::error_text;
use crate::job_and_merge::{JobPart, Merge};
use crate::link::Link;
use crate::output::LinkId;
use crate::pubsub::TopicKind;
use crate::request_plan::{JobPlan, Reach, store_only};
use crate::run_state::RunState;
use crate::store_info::StoreInfo;

const HEADING: &str = "# Keyspace\r\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyCounts {
    /// The own store has all keys, or the client asks for no counts.
    Own,
    /// The further parts; without them the counts are left out.
    Ring,
    /// The same, but the client asks for nothing else: without counts it gets an error.
    RingOnly,
}

impl Engine {
    pub(crate) fn plan_info(&mut self, command: &'static Command, request: &Request) -> JobPlan {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        let with_counts = ["keyspace", "default", "all", "everything"];
        let has_counts = request.len() == 1
            || request
                .args_from(1)
                .any(|word| with_counts.iter().any(|name| is(word, name)));
        let counts = if !has_counts || !self.is_spread() {
            KeyCounts::Own
        } else if request.len() == 2 && is(request.arg(1), "keyspace") {
            KeyCounts::RingOnly
        } else {
            KeyCounts::Ring
        };
        let mut plan = store_only(command, request);
        if self.asks_replica_for_info() {
            plan.parts[0] = JobPart {
                home: None,
                reads_keys: false,
                ..self.part(
                    command,
                    request.raw().clone(),
                    self.own_segment(),
                    Reach::LOCAL,
                )
            };
        }
        plan.merge = Merge::Info(counts);
        if counts == KeyCounts::Own {
            return plan;
        }
        let question = Request::from_args(&["INFO", "keyspace"]);
        let ring = self.plan_whole_ring(command, Gather::Sum, &question).ok();
        if let Some(ring) = ring.filter(|ring| self.are_served(&ring.parts)) {
            // Without a home, all parts take the same way as the first.
            // Clients send `INFO` when they connect, so it does not wait for a silent node's counts.
            plan.parts
                .extend(ring.parts.into_iter().map(|part| JobPart {
                    home: None,
                    if_silent: (counts == KeyCounts::Ring).then_some(error_text::NO_COUNTS),
                    ..part
                }));
        }
        plan
    }

    fn count_for(&self, name: &str) -> Option<usize> {
        Some(match name {
            "connected_clients" => self.clients,
            "maxclients" => self.max_clients(),
            "blocked_clients" => self.blocked.count(),
            "tracking_clients" => self.tracker.count(),
            "pubsub_channels" => self.topics.count(TopicKind::Channel),
            "pubsub_patterns" => self.topics.count(TopicKind::Pattern),
            "pubsubshard_channels" => self.topics.count(TopicKind::Shard),
            _ => return None,
        })
    }

    /// An answer to `INFO` with this engine's figures about clients. A store counts only the
    /// connections of its engine.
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

    /// Some clients give up for good if `INFO` fails when they connect.
    fn asks_replica_for_info(&self) -> bool {
        let has_store = self.link(LinkId::STORE).is_some_and(Link::is_up);
        let can_answer = has_store && self.state == RunState::Normal;
        !can_answer && self.topology_known && !self.settings.netflix_peers
    }
}

/// The answer from the own store's `INFO`, and the `INFO keyspace` of each token.
pub(crate) fn merged(counts: KeyCounts, own: &Bytes, tokens: &[Bytes]) -> Bytes {
    let own = as_primary(own);
    if counts == KeyCounts::Own || reply::is_error(&own) {
        return own;
    }
    let error = tokens.iter().find(|answer| reply::is_error(answer));
    match (error, tokens.is_empty(), counts) {
        (None, false, _) => with_counts(&own, Some(&sum(tokens))),
        (Some(error), _, KeyCounts::RingOnly) => error.clone(),
        (None, _, KeyCounts::RingOnly) => error_text::reply(error_text::NO_COUNTS),
        _ => with_counts(&own, None),
    }
}

/// A follower's `INFO` for a client. Clients that see a replica refuse to write to the node.
fn as_primary(info: &Bytes) -> Bytes {
    let text = reply::string(info);
    let text = text.as_deref().map(String::from_utf8_lossy);
    let Some(text) = text.filter(|text| text.contains("role:slave")) else {
        return info.clone();
    };
    let of_replica = [
        "master_host",
        "master_port",
        "master_link",
        "master_last",
        "master_sync",
        "slave_",
        "replica_announced",
    ];
    let lines = text.split_inclusive('\n');
    let kept: String = lines
        .filter(|line| !of_replica.iter().any(|name| line.starts_with(name)))
        .collect();
    write::bulk_reply(kept.replace("role:slave", "role:master").as_bytes())
}

/// An answer to `INFO` with another line of key counts, or without that section.
pub(crate) fn with_counts(info: &Bytes, line: Option<&str>) -> Bytes {
    let whole = String::from_utf8_lossy(info);
    let text = whole.split_once("\r\n").map(|(_, text)| text);
    let text = text.and_then(|text| text.strip_suffix("\r\n"));
    let Some((before, rest)) = text.and_then(|text| text.split_once(HEADING)) else {
        return info.clone();
    };
    let lines = rest.split_inclusive('\n');
    let after: String = lines.skip_while(|line| line.starts_with("db")).collect();
    let section = line.map_or_else(String::new, |line| format!("{HEADING}{line}"));
    write::bulk_reply(format!("{before}{section}{after}").as_bytes())
}

/// The line for database 0; empty without keys, as in Redis.
fn sum(tokens: &[Bytes]) -> String {
    let (mut keys, mut expires, mut time_to_live) = (0, 0, 0);
    for answer in tokens {
        let info = StoreInfo::new(answer);
        let field = |name| u128::from(info.count(name));
        keys += field("keys");
        expires += field("expires");
        time_to_live += field("expires") * field("avg_ttl");
    }
    if keys == 0 {
        return String::new();
    }
    let average = time_to_live / expires.max(1);
    format!("db0:keys={keys},expires={expires},avg_ttl={average}\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(counts: &str) -> Bytes {
        write::bulk_reply(format!("# Server\r\na:1\r\n\r\n{counts}").as_bytes())
    }

    #[test]
    fn key_counts_are_those_of_all_tokens_or_are_left_out() {
        let one = info("# Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=40\r\n");
        let other = info("# Keyspace\r\ndb0:keys=4,expires=3,avg_ttl=80,subexpiry=0\r\n");
        let all = [one.clone(), other, info("# Keyspace\r\n")];
        assert_eq!(
            merged(KeyCounts::Ring, &one, &all),
            info("# Keyspace\r\ndb0:keys=7,expires=4,avg_ttl=70\r\n")
        );
        let error = error_text::reply(error_text::STATE);
        let some = [one.clone(), error.clone()];
        assert_eq!(merged(KeyCounts::Ring, &one, &some), info(""));
        assert_eq!(merged(KeyCounts::Ring, &one, &[]), info(""));
        assert_eq!(merged(KeyCounts::RingOnly, &one, &some), error);
        assert_eq!(
            merged(KeyCounts::RingOnly, &one, &[]),
            error_text::NO_COUNTS
        );
    }
}
