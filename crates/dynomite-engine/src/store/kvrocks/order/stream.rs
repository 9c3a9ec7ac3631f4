//! Reads the write batches that the leader's store replicates, and splits them at the markers that
//! the leader publishes after each batch of requests.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{ReplyParser, reply};

use super::compaction::{ANY_TYPE, Renewal};
use super::dump::Dump;
use super::effects::note_change;
use super::layout::{MESSAGES, METADATA, SCRIPTS, split_key};
use super::write_batch::{Operation, Record, WriteBatch, records, sequences};
use crate::buffer::inbox;
use crate::store::own::{ChangedKeys, WrittenKeys, refusal};

/// The suffix of the pub/sub channel on which a *barrier* is published. A barrier is a marker that
/// only shows how far the replication stream has got, and ends no batch of requests.
const BARRIER: &[u8] = b":barrier";

#[derive(Debug, Default)]
pub(super) struct BatchStream {
    inbox: BytesMut,
    parser: ReplyParser,
    flows: bool,
    next_sequence: u64,
    /// The replicated writes since the last marker. `marked` has those of each batch of requests
    /// whose marker has arrived.
    open: BytesMut,
    marked: VecDeque<Bytes>,
    /// The barriers that have not arrived yet, each with the dump of keys that it ends, if any.
    barriers: VecDeque<Option<Dump>>,
    dumps: VecDeque<Dump>,
    changed: ChangedKeys,
    written: WrittenKeys,
}

impl BatchStream {
    pub(super) fn new(next_sequence: u64) -> Self {
        Self {
            next_sequence,
            ..Self::default()
        }
    }

    pub(super) fn written_keys(&self) -> &WrittenKeys {
        &self.written
    }

    pub(super) fn flows(&self) -> bool {
        self.flows
    }

    /// Records that a barrier (a marker in the replication stream) will arrive. Returns the pub/sub
    /// channel on which the caller must publish it.
    pub(super) fn expect_barrier(&mut self, marker: &[u8], dump: Option<Dump>) -> Vec<u8> {
        self.barriers.push_back(dump);
        [marker, BARRIER].concat()
    }

    pub(super) fn awaits_barrier(&self) -> bool {
        !self.barriers.is_empty()
    }

    pub(super) fn read(
        &mut self,
        now_millis: u64,
        bytes: BytesMut,
        marker: &[u8],
    ) -> Result<(), String> {
        inbox::append(&mut self.inbox, bytes);
        let invalid = |error| format!("the store's stream is invalid: {error}");
        while let Some(frame) = self
            .parser
            .parse(&mut self.inbox, usize::MAX)
            .map_err(invalid)?
        {
            self.flows = true;
            match reply::string(&frame).as_deref() {
                _ if frame.starts_with(b"+") => {}
                Some(b"ping" | b"_getack") => {}
                Some(batch) => self.take(now_millis, batch, marker)?,
                None => return Err(refusal(&frame)),
            }
        }
        inbox::release_if_empty(&mut self.inbox);
        Ok(())
    }

    fn take(&mut self, now_millis: u64, batch: &[u8], marker: &[u8]) -> Result<(), String> {
        let numbers = sequences(batch).ok_or("the store writes records that this engine does not know: use a supported release of Kvrocks")?;
        if std::mem::replace(&mut self.next_sequence, numbers.end) != numbers.start {
            return Err("the store's stream has a gap".to_owned());
        }
        let (mut effect, mut may_renew) = (WriteBatch::default(), false);
        for record in records(batch) {
            let copy =
                split_key(record).and_then(|(key, rest)| Some((key.strip_prefix(marker)?, rest)));
            match (record.family, record.key.strip_prefix(marker)) {
                _ if record.operation == Operation::Note => {
                    may_renew = record.value.starts_with(ANY_TYPE);
                }
                // Do not replicate the scripts' column family. The engines load scripts into every
                // store themselves, and the engine's own records there describe only this store.
                (SCRIPTS, _) => {}
                (MESSAGES, Some(b"")) => {
                    let effects = self.seal();
                    self.marked.push_back(effects);
                }
                (MESSAGES, Some(BARRIER)) => self.dumps.extend(self.barriers.pop_front().flatten()),
                _ => {
                    if let (Some((key, rest)), Some(Some(dump))) = (copy, self.barriers.front_mut())
                    {
                        dump.take(record, key, rest);
                        continue;
                    }
                    if may_renew && let Some(renewal) = Renewal::new(record, now_millis) {
                        effect.push(Record::note(&renewal.note()));
                    }
                    effect.push(record);
                    note_change(record, &mut self.changed);
                    match split_key(record) {
                        Some((key, _)) => self.written.add(key),
                        None if record.family == METADATA => self.written.add_all(),
                        None => {}
                    }
                    may_renew = false;
                }
            }
        }
        effect.write(&mut self.open);
        Ok(())
    }

    pub(super) fn take_changed_keys(&mut self) -> ChangedKeys {
        std::mem::take(&mut self.changed)
    }

    pub(super) fn take_dump(&mut self) -> Option<Dump> {
        self.dumps.pop_front()
    }

    pub(super) fn take_marked(&mut self) -> Option<Bytes> {
        self.marked.pop_front()
    }

    pub(super) fn take_unmarked(&mut self) -> Option<Bytes> {
        (!self.open.is_empty()).then(|| self.seal())
    }

    pub(super) fn open_bytes(&self) -> usize {
        self.open.len() + self.inbox.len()
    }

    fn seal(&mut self) -> Bytes {
        // Drop the spare capacity, because the log's memory accounting counts only the used bytes.
        Vec::from(std::mem::take(&mut self.open))
            .into_boxed_slice()
            .into()
    }
}
