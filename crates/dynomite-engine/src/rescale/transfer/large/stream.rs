//! Rebuilds a large Redis stream at the target of a key migration: its consumer groups, their
//! consumers, the entries with their pending deliveries, and the stream's counters.
//!
//! No command can set the idle time of a consumer, so that time restarts from zero.

use std::collections::BTreeMap;

use bytes::Bytes;
use dynomite_protocol::resp::reply;

use super::key::Setback;
use super::piece_size::PieceSize;
use crate::interface::Now;
use crate::rescale::transfer::commands::{Commands, decimal};
use crate::rescale::transfer::replies::{self, field};
use crate::rescale::work::Failure;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct EntryId(u64, u64);

impl EntryId {
    const MAX: Self = Self(u64::MAX, u64::MAX);

    fn of_reply(reply: &Bytes) -> Result<Self, Failure> {
        let parse = |text: &[u8]| {
            let (time, count) = std::str::from_utf8(text).ok()?.split_once('-')?;
            Some(Self(time.parse().ok()?, count.parse().ok()?))
        };
        parse(&replies::string(reply)?).ok_or_else(|| replies::unexpected(reply))
    }

    fn word(self) -> Vec<u8> {
        format!("{}-{}", self.0, self.1).into_bytes()
    }
}

/// A stream entry that was delivered to a consumer group, and is not acknowledged yet.
#[derive(Debug)]
struct Delivery {
    group: Bytes,
    consumer: Bytes,
    time: u64,
    count: usize,
}

#[derive(Debug, Default)]
struct Entry {
    /// The entry's field names and values. Empty for an entry that was deleted while it was
    /// pending.
    fields: Vec<Bytes>,
    deliveries: Vec<Delivery>,
}

#[derive(Debug)]
pub(super) struct StreamCopy {
    /// The commands to send after the last entry; `None` until the stream's `XINFO` has been read.
    closing: Option<Commands>,
    /// The consumer groups whose consumers have not been read yet.
    new_groups: Vec<Bytes>,
    pending_groups: Vec<Bytes>,
    last_sent: EntryId,
    has_sent_entry: bool,
    piece: PieceSize,
}

impl StreamCopy {
    pub(super) fn new() -> Self {
        Self {
            closing: None,
            new_groups: Vec::new(),
            pending_groups: Vec::new(),
            last_sent: EntryId::default(),
            has_sent_entry: false,
            piece: PieceSize::FIRST,
        }
    }

    /// How many rows each `XRANGE` and `XPENDING` of one piece asks for.
    fn rows(&self) -> usize {
        self.piece
            .elements()
            .div_ceil(1 + self.pending_groups.len())
    }

    pub(super) fn ask(&self, source: &[u8], reads: &mut Commands) {
        if self.closing.is_none() {
            reads.push(&[b"XINFO", b"STREAM", source]);
            reads.push(&[b"XINFO", b"GROUPS", source]);
        } else if let Some(group) = self.new_groups.last() {
            reads.push(&[b"XINFO", b"CONSUMERS", source, group]);
        } else {
            let after = [&b"("[..], &self.last_sent.word()].concat();
            let rows = decimal(self.rows());
            reads.push(&[b"XRANGE", source, &after, b"+", b"COUNT", &rows]);
            for group in &self.pending_groups {
                reads.push(&[b"XPENDING", source, group, &after, b"+", &rows]);
            }
        }
    }

    /// Turns the source's replies into the commands that write the next piece of the stream.
    /// Returns whether this was the last piece.
    pub(super) fn take_replies(
        &mut self,
        now: Now,
        key: &[u8],
        found: &[Bytes],
        writes: &mut Commands,
    ) -> Result<bool, Setback> {
        if self.closing.is_none() {
            self.take_description(key, found, writes)?;
        } else if let Some(group) = self.new_groups.pop() {
            for consumer in replies::elements(&found[0])? {
                let name = replies::string(&field(&replies::elements(&consumer)?, "name"))?;
                writes.push(&[b"XGROUP", b"CREATECONSUMER", key, &group, &name]);
            }
        } else {
            let (entries, end) = self.read_entries(now, found)?;
            for (id, entry) in entries.range(..=end) {
                self.write_entry(key, *id, entry, writes);
            }
            self.last_sent = end;
        }
        let is_last = self.last_sent == EntryId::MAX;
        if let Some(closing) = self.closing.take_if(|_| is_last) {
            closing.into_each().for_each(|it| writes.push_encoded(&it));
        }
        Ok(is_last)
    }

    fn take_description(
        &mut self,
        key: &[u8],
        found: &[Bytes],
        writes: &mut Commands,
    ) -> Result<(), Setback> {
        let stream = replies::elements(&found[0])?;
        if reply::integer(&field(&stream, "pids-tracked")).is_some_and(|it| it > 0) {
            return Err(unreadable("idempotent producers"));
        }
        // `XGROUP CREATE … MKSTREAM` is the only way to create a stream without adding an entry.
        writes.push(&[b"XGROUP", b"CREATE", key, b"new", b"0", b"MKSTREAM"]);
        writes.push(&[b"XGROUP", b"DESTROY", key, b"new"]);
        let number = |name| reply::integer(&field(&stream, name)).map(decimal);
        if let (Some(time), Some(size)) = (number("idmp-duration"), number("idmp-maxsize")) {
            let options: [&[u8]; 4] = [b"IDMP-DURATION", &time, b"IDMP-MAXSIZE", &size];
            writes.push_list(&[b"XCFGSET", key], &options);
        }

        let length = replies::count(&field(&stream, "length"))?;
        let mut closing = Commands::of(&[b"XTRIM", key, b"MAXLEN", &decimal(length)]);
        let last = replies::string(&field(&stream, "last-generated-id"))?;
        if let Some(added) = number("entries-added") {
            let deleted = replies::string(&field(&stream, "max-deleted-entry-id"))?;
            let options: [&[u8]; 4] = [b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted];
            closing.push_list(&[b"XSETID", key, &last], &options);
        } else {
            closing.push(&[b"XSETID", key, &last]);
        }
        for group in replies::elements(&found[1])? {
            let group = replies::elements(&group)?;
            let name = replies::string(&field(&group, "name"))?;
            let last = replies::string(&field(&group, "last-delivered-id"))?;
            writes.push(&[b"XGROUP", b"CREATE", key, &name, &last]);
            if let Some(read) = reply::integer(&field(&group, "entries-read")).map(decimal) {
                let options: [&[u8]; 2] = [b"ENTRIESREAD", &read];
                closing.push_list(&[b"XGROUP", b"SETID", key, &name, &last], &options);
            }
            if replies::count(&field(&group, "pending"))? > 0 {
                self.pending_groups.push(name.clone());
            }
            self.new_groups.push(name);
        }
        self.closing = Some(closing);
        Ok(())
    }

    /// Joins the stream entries in the replies with their pending deliveries. Also returns the
    /// entry id up to which all replies are complete.
    fn read_entries(
        &mut self,
        now: Now,
        found: &[Bytes],
    ) -> Result<(BTreeMap<EntryId, Entry>, EntryId), Setback> {
        let (mut entries, mut end) = (BTreeMap::<_, Entry>::new(), EntryId::MAX);
        let asked = self.rows();
        let mut id_of = |row: usize, reply: &Bytes| {
            let id = EntryId::of_reply(reply)?;
            if row + 1 == asked {
                end = end.min(id);
            }
            Ok::<_, Failure>(id)
        };
        for (row, entry) in replies::elements(&found[0])?.iter().enumerate() {
            let [id, fields] = replies::tuple(entry)?;
            entries.entry(id_of(row, &id)?).or_default().fields = replies::strings(&fields)?;
        }
        self.piece.note_reply(entries.len().max(1), found[0].len());
        for (group, pending) in self.pending_groups.iter().zip(&found[1..]) {
            for (row, delivery) in replies::elements(pending)?.iter().enumerate() {
                let [id, consumer, idle, count] = replies::tuple(delivery)?;
                let (consumer, idle) = (replies::string(&consumer)?, replies::integer(&idle)?);
                if consumer.is_empty() && idle < 0 {
                    return Err(unreadable("entries that XNACK has released"));
                }
                let entry = entries.entry(id_of(row, &id)?).or_default();
                entry.deliveries.push(Delivery {
                    group: group.clone(),
                    consumer,
                    time: now.unix_millis.saturating_add_signed(-idle),
                    count: replies::count(&count)?,
                });
            }
        }
        Ok((entries, end))
    }

    fn write_entry(&mut self, key: &[u8], id: EntryId, entry: &Entry, writes: &mut Commands) {
        let (id, is_deleted) = (id.word(), entry.fields.is_empty());
        if is_deleted {
            // `XCLAIM` needs an existing entry, so add a dummy for an entry that was deleted while
            // it was pending.
            writes.push(&[b"XADD", key, &id, b"", b""]);
        } else {
            writes.push_list(&[b"XADD", key, &id], &entry.fields);
            self.has_sent_entry = true;
        }
        for it in &entry.deliveries {
            let (time, count) = (decimal(it.time), decimal(it.count));
            let claim: [&[u8]; 6] = [b"XCLAIM", key, &it.group, &it.consumer, b"0", &id];
            let options: [&[u8]; 6] = [b"TIME", &time, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"];
            writes.push_list(&claim, &options);
        }
        // Dummies before the first real entry are removed by the final `XTRIM` instead. Unlike
        // `XDEL`, that does not change the stream's highest deleted id.
        if is_deleted && self.has_sent_entry {
            writes.push(&[b"XDEL", key, &id]);
        }
    }
}

fn unreadable(what: &str) -> Setback {
    Setback::NoPieces(format!(
        "a stream with {what} cannot be copied in pieces: trim the stream"
    ))
}
