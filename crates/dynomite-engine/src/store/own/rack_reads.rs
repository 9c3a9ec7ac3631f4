//! Decides which quorum reads a follower's store may answer in the leader's place (follower reads),
//! and which of its answers may be used.

use bytes::Bytes;
use dynomite_order::{ReadTicket, StoreEvent};
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{reply, write};

use super::OwnStore;
use super::replies::Expected;
use crate::command::{first_words, split_database};
use crate::store::request_keys::keys_in;

/// The commands that a follower may answer. They depend neither on the clock nor on randomness, and
/// none of them can block a store. For a missing key, each returns nil, an empty string or 0.
#[rustfmt::skip]
const OF_KEYS: [&str; 11] =
    ["get", "mget", "strlen", "llen", "lindex", "scard", "sismember", "zcard", "zscore", "zrank", "xlen"];

/// Commands that read hash fields. They go to the leader if the store supports TTLs on fields. A
/// leader may hide an expired field without deleting it, and a follower could then show that field
/// again.
const OF_FIELDS: [&str; 4] = ["hget", "hmget", "hexists", "hlen"];

/// The most arguments and bytes in a follower read. A larger request counts as expensive, and a
/// request that may have crashed one store must not be retried on the next.
const WORDS_MAX: usize = 32;
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// The properties of a store that decide which follower reads it may answer.
#[derive(Debug, Clone, Copy)]
pub(in crate::store) struct ReadingRules {
    has_field_lifetimes: bool,
    evicts_by_use: bool,
}

impl ReadingRules {
    pub(in crate::store) fn new(has_field_lifetimes: bool, evicts_by_use: bool) -> Self {
        Self {
            has_field_lifetimes,
            evicts_by_use,
        }
    }

    pub(super) fn allow(self, payload: &[u8]) -> bool {
        let (database, request) = split_database(payload);
        let mut words = first_words(request);
        let name = words.next().unwrap_or_default();
        let is_in = |names: &[&str]| {
            names
                .iter()
                .any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
        };
        (is_in(&OF_KEYS) || !self.has_field_lifetimes && is_in(&OF_FIELDS))
            && payload.len() <= REQUEST_BYTES_MAX
            && words.count() < WORDS_MAX
            // With LRU or LFU eviction, allow only database 0. The follower reports the keys that
            // it has read to the leader in one `TOUCH`, which covers only that database.
            && (database == Database::ZERO || !self.evicts_by_use)
    }
}

/// Whether an answer contains only non-empty values, so that no expiry by the follower's clock can
/// have affected it. An error does not qualify, because it may be specific to this follower.
fn is_full(answer: &[u8]) -> bool {
    let is_value = |piece: &[u8]| matches!(piece, [b'$' | b':' | b'*', b'1'..=b'9', ..]);
    if answer.starts_with(b"*") {
        reply::pieces(answer).all(is_value)
    } else {
        is_value(answer)
    }
}

impl OwnStore {
    pub(super) fn begin_read(&mut self, ticket: ReadTicket, payload: &Bytes) -> bool {
        let has_room = self.window.has_room();
        if has_room {
            let evicts = self
                .backend
                .reading_rules()
                .is_some_and(|it| it.evicts_by_use);
            self.window.note_request();
            self.links.send(
                payload,
                Expected::Read(ticket, evicts.then(|| payload.clone())),
            );
        }
        has_room
    }

    /// Handles the answer to a follower read. `counted` is the request, if the leader must learn
    /// that its keys were used, for LRU or LFU eviction.
    pub(super) fn finish_read(
        &mut self,
        ticket: ReadTicket,
        counted: Option<Bytes>,
        answer: Bytes,
    ) {
        self.window.note_answer(answer.len());
        let is_usable = is_full(&answer) || self.trusts_misses;
        if let Some(request) = counted.filter(|_| is_usable) {
            self.used_keys.extend(keys_in(&request));
        }
        self.links
            .report(StoreEvent::Read(ticket, is_usable.then_some(answer)));
    }

    pub(super) fn touch_of_used_keys(&mut self) -> Bytes {
        if self.used_keys.is_empty() {
            return Bytes::new();
        }
        let keys = std::mem::take(&mut self.used_keys);
        let names = keys.iter().map(|it| it.split().1);
        write::strings_reply(
            [b"TOUCH".as_slice()]
                .into_iter()
                .chain(names)
                .collect::<Vec<_>>(),
        )
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(crate) fn trust_misses(&mut self) {
        self.trusts_misses = true;
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::resp::Request;

    use super::*;
    use crate::command::{in_database, is_heavy};

    fn request(text: &str) -> Bytes {
        Request::from_args(&text.split(' ').collect::<Vec<_>>())
            .raw()
            .clone()
    }

    #[test]
    fn only_light_reads_that_need_no_clock_are_listed() {
        let plain = ReadingRules::new(false, false);
        for name in OF_KEYS.iter().chain(&OF_FIELDS) {
            let read = request(&format!("{} k", name.to_uppercase()));
            assert!(plain.allow(&read) && !is_heavy(&read), "{name}");
        }
        let many = |count| request(&format!("MGET{}", " k".repeat(count)));
        assert!(plain.allow(&many(31)) && !is_heavy(&many(31)) && !plain.allow(&many(32)));
        for other in [
            "TTL k",
            "EXISTS a b",
            "HGETALL k",
            "SRANDMEMBER k",
            "GETEX k",
        ] {
            assert!(!plain.allow(&request(other)), "{other}");
        }
        assert!(!ReadingRules::new(true, false).allow(&request("HGET k f")));
        let elsewhere = in_database(Database::new(3).unwrap(), request("GET k"));
        assert!(plain.allow(&elsewhere) && !ReadingRules::new(false, true).allow(&elsewhere));
    }

    #[test]
    fn an_answer_counts_only_if_no_key_can_be_missing_from_it() {
        for full in ["$1\r\na\r\n", ":12\r\n", "*2\r\n$3\r\n$-1\r\n$1\r\nb\r\n"] {
            assert!(is_full(full.as_bytes()), "{full:?}");
        }
        for other in [
            "$-1\r\n",
            "$0\r\n\r\n",
            ":0\r\n",
            "*-1\r\n",
            "*0\r\n",
            "*2\r\n$1\r\na\r\n$-1\r\n",
            "-LOADING\r\n",
        ] {
            assert!(!is_full(other.as_bytes()), "{other:?}");
        }
    }
}
