//! The keys that must be sent again, oldest change first.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::limits::BOOKKEEPING_BYTES;

#[derive(Debug, Default)]
pub(super) struct ChangedKeys {
    known: BTreeSet<Bytes>,
    queue: VecDeque<Bytes>,
    memory: usize,
}

impl ChangedKeys {
    pub(super) fn insert(&mut self, key: &[u8]) {
        if !self.known.contains(key) {
            let key = Bytes::copy_from_slice(key);
            self.memory += key.len() + BOOKKEEPING_BYTES;
            self.known.insert(key.clone());
            self.queue.push_back(key);
        }
    }

    pub(super) fn pop(&mut self) -> Option<Bytes> {
        let key = self.queue.pop_front()?;
        self.known.remove(&key);
        self.memory -= key.len() + BOOKKEEPING_BYTES;
        Some(key)
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn memory(&self) -> usize {
        self.memory
    }
}
