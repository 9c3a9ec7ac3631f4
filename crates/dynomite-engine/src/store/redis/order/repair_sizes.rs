//! Measures keys before the leader's store dumps them to repair a follower. Keys that are too large
//! are not dumped, because a `DUMP` blocks all requests while it runs.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_order::{DumpLimit, StoreEvent};
use dynomite_protocol::database::QualifiedKey;
use dynomite_protocol::resp::reply;

use super::Redis;
use super::replies::Expected;
use crate::store::own::StoreLinks;
use crate::store::own::limits::{QUICK_REPAIR_KEY_MEMORY, REPAIR_MEMORY};

/// How many elements `MEMORY USAGE` samples to estimate the size of a key.
const SAMPLES: &[u8] = b"64";

#[derive(Debug)]
pub(super) struct Dump {
    pub(super) ticket: u64,
    pub(super) keys: Vec<Bytes>,
    pub(super) limit: DumpLimit,
}

#[derive(Debug, Default)]
pub(super) struct RepairSizes {
    dumps: VecDeque<Dump>,
    /// The memory usage of the largest key of the first request in `dumps`. `total` is the sum over
    /// all its keys.
    largest: u64,
    total: u64,
}

impl RepairSizes {
    pub(super) fn is_idle(&self) -> bool {
        self.dumps.is_empty()
    }

    /// Adds an answer to `MEMORY USAGE` to the sizes. A missing key counts as 0. So does an error,
    /// because a store that refuses this command will refuse the `DUMP` too.
    pub(super) fn take_answer(&mut self, answer: &[u8]) {
        let bytes = reply::integer(answer).map_or(0, i64::unsigned_abs);
        self.largest = self.largest.max(bytes);
        self.total = self.total.saturating_add(bytes);
    }
}

impl Redis {
    pub(super) fn ask_for_sizes(&mut self, links: &mut StoreLinks, dump: Dump) {
        for key in &dump.keys {
            let (database, name) = QualifiedKey::split_encoded(key);
            links.ask_in(
                database,
                &[b"MEMORY", &b"USAGE"[..], name, b"SAMPLES", SAMPLES],
            );
            self.expected.push_back(Expected::Size);
        }
        self.ask(links, &["PING"], Expected::Measured);
        self.sizes.dumps.push_back(dump);
    }

    pub(super) fn dump_if_small(&mut self, links: &mut StoreLinks) {
        let largest = std::mem::take(&mut self.sizes.largest);
        let total = std::mem::take(&mut self.sizes.total);
        let Some(Dump {
            ticket,
            keys,
            limit,
        }) = self.sizes.dumps.pop_front()
        else {
            return;
        };
        if total > REPAIR_MEMORY || limit == DumpLimit::Quick && largest > QUICK_REPAIR_KEY_MEMORY {
            tracing::info!(
                largest,
                total,
                "the keys of a repair are too large, so the replica needs a full copy"
            );
            links.report(StoreEvent::Dumped(ticket, None));
        } else {
            self.ask_for_values(links, ticket, keys);
        }
    }
}
