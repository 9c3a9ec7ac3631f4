//! Reads the replicated commands (*effects*) from the replication stream of the leader's store.
//! After each batch of requests, the leader publishes a *marker* message in its store. This module
//! splits the stream at these markers.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes, BytesMut};
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser};

use super::databases::{SELECT_ZERO, selected_by};
use super::destinations;
use super::faults::Corrector;
use super::stream_claims::StreamClaims;
use crate::buffer::inbox;
use crate::command;
use crate::interface::Now;
use crate::store::own::WrittenKeys;
use crate::store::own::limits::MESSAGE_BYTES;

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct EffectStream {
    inbox: BytesMut,
    parser: RequestParser,
    /// Whether the store has accepted `PSYNC` with `+CONTINUE`, so that the stream has started.
    flows: bool,
    /// The store's replication offset after the last complete command.
    offset: u64,
    /// Whether the store replicates relative TTLs, as stores before Redis 7 do. The engine then
    /// makes them absolute, because a follower's lag would otherwise extend them.
    has_relative_times: bool,
    /// The commands that have arrived since the last marker, which ended the previous batch.
    open: BytesMut,
    claims: StreamClaims,
    corrector: Corrector,
    in_transaction: bool,
    /// Whether a `FLUSHALL` has arrived. That command also deletes the key in which the engine
    /// saves the store's applied log position.
    has_flushed: bool,
    /// The database that the next command in the stream applies to, in the store's numbering.
    database: StoreDatabase,
    /// The database that is selected at the end of `open`. A `SELECT` is added to `open` only when
    /// another command follows it, so that a batch of reads stays empty.
    open_database: StoreDatabase,
    /// The replicated commands of each complete batch. A batch is complete when its marker has
    /// arrived.
    marked: VecDeque<Bytes>,
    written: WrittenKeys,
}

impl EffectStream {
    pub(super) fn new(offset: u64, has_relative_times: bool, corrector: Corrector) -> Self {
        Self {
            offset,
            has_relative_times,
            corrector,
            ..Self::default()
        }
    }

    pub(super) fn written_keys(&self) -> &WrittenKeys {
        &self.written
    }

    pub(super) fn flows(&self) -> bool {
        self.flows
    }

    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn corrector(&mut self) -> &mut Corrector {
        &mut self.corrector
    }

    pub(super) fn has_doubts(&self) -> bool {
        self.corrector.has_doubts()
    }

    pub(super) fn has_field_lifetimes(&self) -> bool {
        self.corrector.has_field_lifetimes()
    }

    pub(super) fn marked_batches(&self) -> usize {
        self.marked.len()
    }

    pub(super) fn take_flush(&mut self) -> bool {
        std::mem::take(&mut self.has_flushed)
    }

    pub(super) fn take_marked(&mut self) -> Option<Bytes> {
        self.marked.pop_front()
    }

    pub(super) fn read(&mut self, now: Now, bytes: BytesMut, marker: &[u8]) -> Result<(), String> {
        for piece in inbox::pieces(bytes, self.parser.missing(&self.inbox)) {
            inbox::append(&mut self.inbox, piece);
            self.read_inbox(now, marker)?;
        }
        Ok(())
    }

    fn read_inbox(&mut self, now: Now, marker: &[u8]) -> Result<(), String> {
        while !self.flows {
            let Some(end) = self.inbox.iter().position(|&byte| byte == b'\n') else {
                return Ok(());
            };
            self.flows = self.inbox.starts_with(b"+CONTINUE");
            if !self.flows && end > 0 {
                let line = Gist::of_answer(&self.inbox[..end]);
                return Err(format!("the store answered PSYNC with: {line}"));
            }
            self.inbox.advance(end + 1);
        }
        loop {
            let before = self.inbox.len();
            let parsed = self.parser.parse(&mut self.inbox, &Limits::ANY_SIZE);
            self.offset += (before - self.inbox.len()) as u64;
            let parsed = parsed.map_err(|error| format!("the store's stream is invalid: {error}"));
            let Some(command) = parsed? else {
                inbox::release_if_empty(&mut self.inbox);
                return Ok(());
            };
            self.take(now, command, marker);
        }
    }

    fn take(&mut self, now: Now, command: Request, marker: &[u8]) {
        if command.arg_is(0, "publish") && command.arg(1) == marker {
            let effects = self.seal();
            self.marked.push_back(effects);
            self.corrector.note_marker();
        } else if let Some(database) = selected_by(&command) {
            self.database = database;
        } else if !self.in_transaction && command.arg_is(0, "exec") {
            // Drop an `EXEC` without a `MULTI`. Redis 6.2 omits the `MULTI` for a transaction that
            // only reads a consumer's pending entries.
        } else if !command.arg_is(0, "ping") && !command.arg_is(0, "replconf") {
            if std::mem::replace(&mut self.open_database, self.database) != self.database {
                let select = Request::from_args(&["SELECT", &self.database.to_string()]);
                self.claims.write(select, false, &mut self.open);
            }
            let database = self.database.for_clients();
            destinations::note(database, &command, &mut self.written);
            self.has_flushed |= command.arg_is(0, "flushall");
            self.in_transaction =
                command.arg_is(0, "multi") || self.in_transaction && !command.arg_is(0, "exec");
            let absolute = self
                .has_relative_times
                .then(|| command::absolute_times(&command, now));
            let effect = absolute.flatten().unwrap_or(command);
            let mut write = |it| self.claims.write(it, self.in_transaction, &mut self.open);
            if let Some(database) = database {
                self.corrector.correct(database, effect, write);
            } else {
                write(effect);
            }
        }
    }

    /// Takes the replicated commands that no request has caused, which are expiries and evictions.
    pub(super) fn take_unmarked(&mut self) -> Option<Bytes> {
        self.corrector.note_unrequested();
        (!self.open.is_empty() && !self.in_transaction).then(|| self.seal())
    }

    /// The size in bytes of the replicated commands whose batch is not complete yet.
    pub(super) fn open_bytes(&self) -> usize {
        self.open.len() + self.inbox.len()
    }

    fn seal(&mut self) -> Bytes {
        // Reserve as much space as this log entry needed, because the next entry is usually about
        // as long.
        let next = BytesMut::with_capacity(self.open.len().min(MESSAGE_BYTES));
        if std::mem::take(&mut self.open_database) != StoreDatabase::ZERO {
            self.open.extend_from_slice(SELECT_ZERO);
        }
        // Drop the spare capacity, because the log's memory accounting counts only the used bytes.
        Vec::from(std::mem::replace(&mut self.open, next))
            .into_boxed_slice()
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::super::effects::tests::effects;
    use super::*;

    #[test]
    fn an_entry_selects_a_database_only_for_an_effect_and_ends_in_database_0() {
        let mut stream = EffectStream {
            flows: true,
            ..EffectStream::default()
        };
        let all = effects("SELECT 3; PUBLISH m x; DEL a; PUBLISH m x; EXEC; PUBLISH m x; SELECT 4");
        stream.read(Now::default(), all.into(), b"m").unwrap();
        assert_eq!(stream.take_unmarked(), None);
        assert_eq!(
            stream.marked,
            [
                Bytes::new(),
                effects("SELECT 3; DEL a; SELECT 0"),
                Bytes::new()
            ]
        );
    }
}
