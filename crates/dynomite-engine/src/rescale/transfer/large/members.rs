//! Copies a large hash, set or sorted set. Its members move in the same way as small keys: a scan
//! finds their names, and each edit marks the members that it changes. Every found or marked member
//! is read at the source, and then written or removed at the target.

use std::collections::BTreeSet;

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use super::piece_size::PieceSize;
use super::surplus::Surplus;
use crate::limits::BOOKKEEPING_BYTES;
use crate::rescale::transfer::change::Type;
use crate::rescale::transfer::commands::{Commands, decimal};
use crate::rescale::transfer::expiry::{Expiry, ExpiryReader};
use crate::rescale::transfer::limits::PIECE_BYTES;
use crate::rescale::transfer::replies;
use crate::rescale::work::Failure;
use crate::store::is_any;

/// The Redis commands that scan, read, add and remove the members of one data type.
#[derive(Debug)]
struct Verbs {
    scan: &'static [u8],
    read: &'static [u8],
    add: &'static [u8],
    remove: &'static [u8],
}

impl Verbs {
    fn of(kind: Type) -> Self {
        let names = match kind {
            Type::Hash => ["HSCAN", "HMGET", "HSET", "HDEL"],
            Type::Set => ["SSCAN", "SMISMEMBER", "SADD", "SREM"],
            _ => ["ZSCAN", "ZMSCORE", "ZADD", "ZREM"],
        };
        let [scan, read, add, remove] = names.map(str::as_bytes);
        Self {
            scan,
            read,
            add,
            remove,
        }
    }
}

#[derive(Debug)]
pub(super) struct Members {
    key: Bytes,
    kind: Type,
    has_expiring_fields: bool,
    cursor: Option<Bytes>,
    is_complete: bool,
    piece: PieceSize,
    changed: BTreeSet<Bytes>,
    /// The `ZREMRANGEBYSCORE` commands to replay at the target. A replay may wrongly remove a
    /// member that a client added later. That is harmless, because the store also reports the
    /// addition later, and the member is then sent again.
    removals: Vec<Bytes>,
    memory: usize,
    /// The members that the current round of copying reads. Between rounds, the members that the
    /// scan has found.
    round: Vec<Bytes>,
    round_removals: usize,
    /// Whether the current round of copying compares the length of a sorted set at the source and
    /// at the target.
    compares: bool,
    surplus: Surplus,
}

impl Members {
    pub(super) fn new(key: Bytes, kind: Type, expiry: ExpiryReader) -> Self {
        Self {
            key,
            kind,
            has_expiring_fields: kind == Type::Hash && expiry.has_expiring_fields(),
            cursor: Some(Bytes::from_static(b"0")),
            is_complete: false,
            piece: PieceSize::FIRST,
            changed: BTreeSet::new(),
            removals: Vec::new(),
            memory: 0,
            round: Vec::new(),
            round_removals: 0,
            compares: false,
            surplus: Surplus::default(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn backlog(&self) -> usize {
        let values = self.changed.len() * PIECE_BYTES / self.piece.elements();
        self.memory + values + self.surplus.count() * BOOKKEEPING_BYTES
    }

    pub(super) fn note_edit(&mut self, effect: &Request) {
        const UNNAMED: &[&str] = &["zpopmax", "zpopmin", "zremrangebylex", "zremrangebyrank"];
        if effect.arg_is(0, "zremrangebyscore") {
            self.memory += effect.raw().len() + BOOKKEEPING_BYTES;
            self.removals.push(Bytes::copy_from_slice(effect.raw()));
        } else if is_any(effect, UNNAMED) {
            self.surplus.note_unnamed_removal();
        } else {
            named_members(effect).for_each(|member| self.note_member(member));
        }
    }

    fn note_member(&mut self, member: &[u8]) {
        if !self.changed.contains(member) {
            self.memory += member.len() + BOOKKEEPING_BYTES;
            self.changed.insert(Bytes::copy_from_slice(member));
        }
    }

    pub(super) fn ask(&mut self, reads: &mut Commands) {
        let (key, verbs, count) = (&self.key, Verbs::of(self.kind), self.piece.elements());
        for member in std::iter::from_fn(|| self.changed.pop_first()).take(count) {
            self.memory -= member.len() + BOOKKEEPING_BYTES;
            self.round.push(member);
        }
        self.round_removals = self.removals.len();
        reads.push_list(&[verbs.read, key], &self.round);
        if self.has_expiring_fields {
            let fields = decimal(self.round.len());
            reads.push_list(&[b"HPEXPIRETIME", key, b"FIELDS", &fields], &self.round);
        }
        self.compares =
            self.kind == Type::SortedSet && self.cursor.is_none() && self.changed.is_empty();
        if let Some(cursor) = &self.cursor {
            reads.push(&[verbs.scan, key, cursor, b"COUNT", &decimal(count)]);
        } else if self.compares {
            reads.push(&[b"ZCARD", key]);
        }
    }

    pub(super) fn take_replies(
        &mut self,
        found: &[Bytes],
        writes: &mut Commands,
    ) -> Result<(), Failure> {
        for removal in self.removals.drain(..self.round_removals) {
            self.memory -= removal.len() + BOOKKEEPING_BYTES;
            writes.push_encoded(&removal);
        }
        let members = std::mem::take(&mut self.round);
        if !members.is_empty() {
            self.write_members(&members, found, writes)?;
        }
        self.is_complete = self.cursor.is_none();
        match found.last() {
            Some(page) if self.cursor.is_some() => {
                let (cursor, words) = replies::page(page)?;
                let step = if self.kind == Type::Set { 1 } else { 2 };
                self.cursor = cursor;
                self.round = words.into_iter().step_by(step).collect();
                self.piece.note_reply(self.round.len(), page.len());
            }
            Some(length) if self.compares => {
                let length = replies::count(length)?;
                self.surplus.ask(&self.key, length, self.piece, writes);
            }
            _ => {}
        }
        Ok(())
    }

    fn write_members(
        &mut self,
        members: &[Bytes],
        found: &[Bytes],
        writes: &mut Commands,
    ) -> Result<(), Failure> {
        let values = replies::list(&found[0], members.len())?;
        let expiries = if self.has_expiring_fields {
            let times = replies::list(&found[1], members.len())?;
            let times = times.iter().map(|it| Expiry::of_time(it));
            times.collect::<Result<_, _>>()?
        } else {
            vec![Expiry::Never; members.len()]
        };
        let (mut added, mut removed) = (Vec::new(), Vec::new());
        for ((member, value), expiry) in members.iter().cloned().zip(&values).zip(&expiries) {
            match self.kind {
                _ if *expiry == Expiry::Gone || replies::is_nil(value) => removed.push(member),
                Type::Set if replies::integer(value)? == 0 => removed.push(member),
                Type::Set => added.push(member),
                Type::Hash => added.extend([member, replies::string(value)?]),
                _ => added.extend([replies::string(value)?, member]),
            }
        }
        let (key, verbs, before) = (&self.key, Verbs::of(self.kind), writes.bytes());
        writes.push_list(&[verbs.add, key], &added);
        self.piece
            .note_reply(members.len() - removed.len(), writes.bytes() - before);
        writes.push_list(&[verbs.remove, key], &removed);
        for (member, expiry) in members.iter().zip(expiries) {
            if let Expiry::At(time) = expiry {
                writes.push(&[b"HPEXPIREAT", key, &decimal(time), b"FIELDS", b"1", member]);
            }
        }
        self.surplus.note_removed(removed.len());
        Ok(())
    }

    /// Handles the target store's replies to the commands that [`Self::take_replies`] has produced.
    pub(super) fn take_results(&mut self, results: &[Bytes]) -> Result<(), Failure> {
        if self.compares {
            for member in self.surplus.suspects(results)? {
                self.note_member(&member);
            }
        }
        Ok(())
    }
}

/// The members in the arguments of an edit. The result may include some option keywords, which only
/// causes needless reads.
fn named_members(effect: &Request) -> impl Iterator<Item = &[u8]> {
    let (first, step) = if is_any(effect, &["hincrby", "hmset", "hset", "hsetnx"]) {
        (2, 2)
    } else if is_any(effect, &["smove", "zadd", "zincrby"]) {
        // Count from the end: the last argument is a member, however many options come first.
        (3 + effect.len() % 2, 2)
    } else if effect.arg_is(0, "hsetex") {
        let fields = (2..effect.len()).find(|&at| effect.arg_is(at, "fields"));
        fields.map_or((2, 1), |at| (at + 2, 2))
    } else {
        (2, 1)
    };
    effect.args_from(first).step_by(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_names_its_members_without_their_values() {
        for (text, members) in [
            ("HSET k a 1 b 2", "ab"),
            ("HSETEX k PXAT 9 FIELDS 2 a 1 b 2", "ab"),
            ("HPERSIST k FIELDS 1 a", "FIELDS1a"),
            ("SMOVE k l a", "a"),
            ("ZADD k 1 a 2 b", "ab"),
            ("ZADD k GT 1 a 2 b", "ab"),
            ("ZADD k GT CH 1 a", "CHa"),
            ("ZREM k a b", "ab"),
        ] {
            let effect = Request::from_args(&text.split(' ').collect::<Vec<_>>());
            let found: Vec<_> = named_members(&effect).collect();
            assert_eq!(found.concat(), members.as_bytes(), "{text}");
        }
    }
}
