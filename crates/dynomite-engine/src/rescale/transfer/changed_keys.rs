//! Queues the keys that a key migration must send, or send again because clients have changed them.
//! The oldest change comes first.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::limits::BOOKKEEPING_BYTES;

/// Why a key is sent. The reason sets the size above which the key is sent in pieces: that
/// threshold is lowest for `Edited` and highest for `Replaced`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Edited,
    Scanned,
    Replaced,
}

#[derive(Debug, Default)]
pub(super) struct ChangedKeys {
    reasons: BTreeMap<Bytes, Reason>,
    queue: VecDeque<Bytes>,
    memory: usize,
}

impl ChangedKeys {
    pub(super) fn insert(&mut self, key: &[u8], reason: Reason) {
        if let Some(known) = self.reasons.get_mut(key) {
            *known = reason.max(*known);
        } else {
            let key = Bytes::copy_from_slice(key);
            self.memory += key.len() + BOOKKEEPING_BYTES;
            self.reasons.insert(key.clone(), reason);
            self.queue.push_back(key);
        }
    }

    pub(super) fn pop(&mut self) -> Option<(Bytes, Reason)> {
        let key = self.queue.pop_front()?;
        self.memory -= key.len() + BOOKKEEPING_BYTES;
        self.reasons.remove_entry(&key)
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn memory(&self) -> usize {
        self.memory
    }
}
