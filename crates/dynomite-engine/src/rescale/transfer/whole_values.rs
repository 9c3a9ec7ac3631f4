//! Migrates the keys that are small enough to be sent in one command.
//!
//! A batch first reads the sizes of its keys, then the values of the strings, and then dumps of the
//! other types. Strings are not dumped, because a dump costs compression and a checksum.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use super::changed_keys::Reason;
use super::commands::{Commands, decimal};
use super::expiry::Expiry;
use super::large::LargeKeys;
use super::limits::{BATCH_KEYS, KEY_COST, MAX_WHOLE_KEY};
use super::own_requests::Purpose;
use super::{Context, replies};
use crate::interface::Now;
use crate::rescale::work::Failure;
use crate::store::carrier;

/// How many elements `MEMORY USAGE` samples to estimate the size of a key.
const SAMPLES: &[u8] = b"64";

#[derive(Debug)]
pub(super) enum Batch {
    Sizes(Vec<(Bytes, Reason)>),
    /// A read of string values, with the keys and their sizes.
    Strings(Vec<(Bytes, usize)>),
    Dumps(Vec<Bytes>),
}

#[derive(Debug, Default)]
pub(super) struct WholeValues {
    /// How many keys still wait for their size: in total, and among the keys from the scan.
    unmeasured: usize,
    unmeasured_scanned: usize,
    measured: VecDeque<(Bytes, usize)>,
    measured_bytes: usize,
    /// A moving average of the key sizes.
    usual_size: usize,
}

impl WholeValues {
    /// Whether more keys may be added. The queue is kept short, because a key may grow after its
    /// size was read.
    pub(super) fn takes_keys(&self) -> bool {
        self.unmeasured + self.measured.len() < 2 * BATCH_KEYS
    }

    /// Whether a scanned key still waits for its size, and so may turn out to be large.
    pub(super) fn measures_scanned_keys(&self) -> bool {
        self.unmeasured_scanned > 0
    }

    pub(super) fn add(&mut self, keys: Vec<(Bytes, Reason)>, cx: &mut Context) {
        let mut reads = Commands::default();
        for (key, reason) in &keys {
            self.unmeasured_scanned += usize::from(*reason == Reason::Scanned);
            reads.push(&[b"MEMORY", b"USAGE", key, b"SAMPLES", SAMPLES]);
        }
        self.unmeasured += keys.len();
        cx.own_requests
            .read(Purpose::WholeValues(Batch::Sizes(keys)), reads, 0);
    }

    /// Reads the next values. Returns whether there were any.
    pub(super) fn advance(&mut self, cx: &mut Context) -> bool {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_KEYS
            && bytes < cx.own_requests.batch_bytes()
            && let Some((key, size)) = self.measured.pop_front()
        {
            bytes += size;
            batch.push((key, size));
        }
        if batch.is_empty() {
            return false;
        }
        self.measured_bytes -= bytes;
        let keys: Vec<_> = batch.iter().map(|(key, _)| key).collect();
        let mut reads = Commands::default();
        reads.push_list(&[b"MGET"], &keys);
        for key in keys {
            cx.expiry.ask(key, &mut reads);
        }
        cx.own_requests
            .read(Purpose::WholeValues(Batch::Strings(batch)), reads, bytes);
        true
    }

    pub(super) fn take_replies(
        &mut self,
        now: Now,
        batch: Batch,
        found: &[Bytes],
        large: &mut LargeKeys,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        let writes = match batch {
            Batch::Sizes(keys) => return self.take_sizes(keys, found, large, cx),
            Batch::Strings(keys) => take_strings(now, keys, found, large, cx)?,
            Batch::Dumps(keys) => take_dumps(now, &keys, found, large, cx)?,
        };
        if writes.count() > 0 {
            cx.own_requests.write_target(None, writes);
        }
        Ok(())
    }

    fn take_sizes(
        &mut self,
        keys: Vec<(Bytes, Reason)>,
        found: &[Bytes],
        large: &mut LargeKeys,
        cx: &mut Context,
    ) -> Result<(), Failure> {
        self.unmeasured -= keys.len();
        for ((key, reason), reply) in keys.into_iter().zip(found) {
            let size = if replies::is_nil(reply) {
                0
            } else {
                replies::count(reply)?
            };
            self.unmeasured_scanned -= usize::from(reason == Reason::Scanned);
            cx.pace.note_key(&key, size, reason);
            if size > large.threshold(reason) {
                large.add(&key, size);
            } else {
                self.usual_size = (self.usual_size * (BATCH_KEYS - 1) + size) / BATCH_KEYS;
                self.measured_bytes += size;
                self.measured.push_back((key, size));
            }
        }
        Ok(())
    }

    /// The work that is left, in bytes, including an estimate for `further_keys` more keys of
    /// unknown size.
    pub(super) fn backlog(&self, further_keys: usize) -> usize {
        (self.unmeasured + further_keys) * (self.usual_size + KEY_COST)
            + self.measured.len() * KEY_COST
            + self.measured_bytes
    }
}

fn take_strings(
    now: Now,
    keys: Vec<(Bytes, usize)>,
    found: &[Bytes],
    large: &LargeKeys,
    cx: &mut Context,
) -> Result<Commands, Failure> {
    let values = replies::list(&found[0], keys.len())?;
    let (mut writes, mut pairs, mut gone) = (Commands::default(), Vec::new(), Vec::new());
    let (mut reads, mut others, mut bytes) = (Commands::default(), Vec::new(), 0);
    for (((key, size), value), expiry) in keys.into_iter().zip(&values).zip(&found[1..]) {
        match (replies::string_or_nil(value)?, cx.expiry.read(now, expiry)?) {
            // Skip a key that has since grown and is being copied in pieces, because this write
            // would overwrite the pieces.
            _ if large.contains(&key) => {}
            (_, Expiry::Gone) => gone.push(key),
            (Some(value), Expiry::Never) => pairs.extend([key, value]),
            (Some(value), Expiry::At(time)) => {
                writes.push(&[b"SET", &key, &value, b"PXAT", &decimal(time)]);
            }
            (None, _) => {
                reads.push(&[b"DUMP", &key]);
                cx.expiry.ask(&key, &mut reads);
                bytes += size;
                others.push(key);
            }
        }
    }
    if !others.is_empty() {
        cx.own_requests
            .read(Purpose::WholeValues(Batch::Dumps(others)), reads, bytes);
    }
    writes.push_list(&[b"MSET"], &pairs);
    writes.push_list(&[b"UNLINK"], &gone);
    Ok(writes)
}

fn take_dumps(
    now: Now,
    keys: &[Bytes],
    found: &[Bytes],
    large: &mut LargeKeys,
    cx: &Context,
) -> Result<Commands, Failure> {
    let mut writes = Commands::default();
    for (key, [dump, expiry]) in keys.iter().zip(found.as_chunks().0) {
        // Copy the key in pieces if its dump is too large. `MEMORY USAGE` underestimates a key when
        // its samples miss the large elements.
        if dump == reply::TOO_LARGE || dump.len() > MAX_WHOLE_KEY {
            large.add(key, dump.len().max(MAX_WHOLE_KEY + 1));
        }
        if large.contains(key) {
            continue;
        }
        let (dump, time) = match (replies::string_or_nil(dump)?, cx.expiry.read(now, expiry)?) {
            (Some(dump), Expiry::Never) => (dump, 0),
            (Some(dump), Expiry::At(time)) => (dump, time),
            (None, _) | (_, Expiry::Gone) => {
                writes.push(&[b"UNLINK", key]);
                continue;
            }
        };
        writes.push_encoded(&carrier::restore(key, &dump, time));
    }
    Ok(writes)
}
