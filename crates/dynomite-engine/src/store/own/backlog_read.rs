//! Splits an `XREADGROUP` with a large `COUNT`, or without `COUNT`, into several smaller reads
//! (pieces).
//!
//! This saves memory. Until the command ends, a store buffers almost a kilobyte of replicated
//! commands for each delivered stream entry, which may be fifty times the entry's size. The store
//! gets no other request between the pieces, and all pieces become one log entry. So the client
//! sees one atomic command.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{Request, reply, write};

use super::dialect::commands;
use crate::command::{in_database, split_database};

/// The `COUNT` of one piece, which applies to each stream.
const PIECE: usize = 4096;
/// The most arguments in a request that is split. Each piece repeats all arguments, and searches
/// the list of keys.
const MOST_WORDS: usize = 512;
/// The number of arguments before the options: `XREADGROUP GROUP group consumer`.
const HEAD: usize = 4;

#[derive(Debug)]
pub(super) struct BacklogRead {
    database: Database,
    request: Request,
    streams_at: usize,
    /// How many more entries of each stream the client wants.
    wanted: usize,
    /// For each stream that has returned entries: its key, the number of entries, and the entries.
    delivered: Vec<(Bytes, usize, BytesMut)>,
}

impl BacklogRead {
    /// Prepares to split a large `XREADGROUP`. Returns `None` for any request that need not be
    /// split.
    pub(super) fn of(payload: &[u8]) -> Option<Self> {
        let (database, payload) = split_database(payload);
        let name = payload.splitn(3, |byte| *byte == b'\n').nth(2)?.get(..11)?;
        if !name.eq_ignore_ascii_case(b"xreadgroup\r") {
            return None;
        }
        let request = commands(payload).next()?;
        let (count, streams_at) = if request.arg_is(HEAD, "count") {
            (usize::try_from(request.number(HEAD + 1)?).ok()?, HEAD + 2)
        } else {
            (0, HEAD)
        };
        let wanted = if count == 0 { usize::MAX } else { count };
        let ids_at = (streams_at + 1).midpoint(request.len());
        let reads_backlog = wanted > PIECE
            && request.len() <= MOST_WORDS
            && request.arg_is(1, "group")
            && request.arg_is(streams_at, "streams")
            && request.args_from(ids_at).all(|id| id == b">");
        reads_backlog.then_some(Self {
            database,
            request,
            streams_at,
            wanted,
            delivered: Vec::new(),
        })
    }

    pub(super) fn has_several_pieces(&self) -> bool {
        !self.delivered.is_empty()
    }

    pub(super) fn next_piece(&self) -> Bytes {
        let count = self.wanted.min(PIECE).to_string();
        let mut words: Vec<&[u8]> = self.request.args_from(0).take(HEAD).collect();
        words.extend([b"COUNT", count.as_bytes()]);
        words.extend(self.request.args_from(self.streams_at));
        in_database(self.database, write::strings_reply(words))
    }

    /// Adds the answer to a piece, and returns the client's answer after the last piece. An error
    /// ends the read, but the client still gets the entries that were delivered before the error.
    pub(super) fn take(&mut self, answer: &Bytes) -> Option<Bytes> {
        let streams = reply::elements(answer).unwrap_or_default();
        let most = streams.iter().filter_map(|stream| self.add(stream)).max();
        self.wanted = self.wanted.saturating_sub(PIECE);
        if most == Some(PIECE) && self.wanted > 0 {
            return None;
        }
        if self.delivered.is_empty() {
            return Some(answer.clone());
        }
        let mut out = BytesMut::new();
        write::array(&mut out, self.delivered.len());
        for (key, count, entries) in self.delivered.drain(..) {
            write::array(&mut out, 2);
            out.extend_from_slice(&key);
            write::array(&mut out, count);
            out.extend_from_slice(&entries);
        }
        Some(out.freeze())
    }

    /// Adds one stream's entries from the answer to a piece. Returns how many entries there were.
    fn add(&mut self, stream: &Bytes) -> Option<usize> {
        let [key, entries] = <[Bytes; 2]>::try_from(reply::elements(stream)?).ok()?;
        let entries = reply::elements(&entries)?;
        let known = self.delivered.iter().position(|it| it.0 == key);
        let at = known.unwrap_or(self.delivered.len());
        if known.is_none() {
            self.delivered.push((key, 0, BytesMut::new()));
        }
        let (_, count, bytes) = &mut self.delivered[at];
        *count += entries.len();
        for entry in &entries {
            bytes.extend_from_slice(entry);
        }
        Some(entries.len())
    }
}
