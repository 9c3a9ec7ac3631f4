//! Deletes the keys that this node's token does not own, which is called a *sweep*. The deletions
//! go through the replicated log, so they reach all replicas.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::rescale::Progress;
use dynomite_protocol::resp::{reply, write};

use super::transfer::{KeyScan, Throttle, unexpected};
use super::work::{Failure, OwnRequest, Range, Work};
use crate::interface::{Now, millis};

/// A rate limit that leaves most of a store's time to its clients.
const KEYS_PER_SECOND: u64 = 100_000;

#[derive(Debug)]
pub(super) struct Sweep {
    foreign: Range,
    scan: KeyScan,
    throttle: Throttle,
    found: Vec<Bytes>,
    is_deleting: bool,
    deleted: u64,
    started: Duration,
}

impl Sweep {
    pub(super) fn new(now: Now, foreign: Range) -> Self {
        Self {
            foreign,
            scan: KeyScan::default(),
            throttle: Throttle::new(Some(KEYS_PER_SECOND)),
            found: Vec::new(),
            is_deleting: false,
            deleted: 0,
            started: now.since_start,
        }
    }
}

impl Work for Sweep {
    fn poll(&mut self, now: Now) -> Option<OwnRequest> {
        if self.is_deleting || !self.throttle.is_open(now) {
            return None;
        }
        if self.found.is_empty() {
            return self.scan.next_command().map(OwnRequest::Read);
        }
        self.is_deleting = true;
        let name = [Bytes::from_static(b"UNLINK")];
        let words = name.into_iter().chain(self.found.drain(..));
        Some(OwnRequest::WriteOwn(write::strings_reply(words)))
    }

    fn take_reply(&mut self, _: Now, reply: Bytes) -> Result<(), Failure> {
        self.found = self.scan.take_reply(&reply)?;
        self.throttle.spend(self.found.len());
        self.found.retain(|key| self.foreign.contains(key));
        Ok(())
    }

    fn take_own_answer(&mut self, _: Now, answer: Bytes) -> Result<(), Failure> {
        let count = reply::integer(&answer).ok_or_else(|| unexpected(&answer))?;
        self.deleted += count.unsigned_abs();
        self.is_deleting = false;
        Ok(())
    }

    fn take_target_answer(&mut self, _: Now, answer: Bytes) -> Result<(), Failure> {
        Err(unexpected(&answer))
    }

    fn is_done(&self) -> bool {
        self.scan.is_done() && self.found.is_empty() && !self.is_deleting
    }

    fn progress(&self, now: Now) -> Progress {
        Progress {
            keys: self.deleted,
            elapsed_ms: millis(now.since_start.saturating_sub(self.started)),
            ..self.scan.progress()
        }
    }
}
