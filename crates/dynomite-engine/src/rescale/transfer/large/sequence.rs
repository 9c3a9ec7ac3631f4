//! Copies a large string, list or stream. Edits of these types depend on positions, so each edit
//! must be replayed exactly once.
//!
//! That requires knowing exactly which edits the first copy contains. Reading the key itself is
//! enough if no edit arrives during the read. Otherwise a `COPY` through the replicated log creates
//! a *snapshot* of the key. The snapshot contains the edits that precede the `COPY` in the store's
//! replication stream. The later edits are replayed.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;
use dynomite_protocol::resp::{Request, reply, write};

use super::key::{KeyId, Setback};
use super::list_ends::ListEnds;
use super::ranges::Ranges;
use crate::interface::Now;
use crate::limits::BOOKKEEPING_BYTES;
use crate::rescale::transfer::change::Type;
use crate::rescale::transfer::commands::Commands;
use crate::rescale::transfer::limits::{MAX_SNAPSHOT, PIECE_BYTES};
use crate::rescale::transfer::replies;
use crate::store::is_any;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    ReadingKey,
    /// An edit arrived while the key was being read, so the pieces sent so far are invalid.
    NeedsSnapshot,
    /// The `COPY` has not appeared in the store's replication stream yet.
    AwaitsSnapshot,
    ReadingSnapshot,
    Replaying,
}

/// The purpose of a write that the migration sends through the source's own replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnWrite {
    Snapshot,
    /// A write that follows the last piece. Once it is answered, the store has reported every edit
    /// that any piece may contain.
    Barrier,
    ListEnds,
}

#[derive(Debug)]
pub(super) struct Sequence {
    key: Bytes,
    kind: Type,
    snapshot: Bytes,
    phase: Phase,
    ranges: Ranges,
    /// The purpose of the last request, if that was a write at the source and not a round of
    /// copying.
    own_write: Option<OwnWrite>,
    edits: VecDeque<Bytes>,
    memory: usize,
    ends: ListEnds,
}

impl Sequence {
    pub(super) fn new(id: &KeyId, kind: Type) -> Self {
        let helper = |name: &str| {
            let name = format!("{name}:{}", id.serial);
            Bytes::from([MOVE_KEY_PREFIX, name.as_bytes()].concat())
        };
        Self {
            key: id.name.clone(),
            kind,
            snapshot: helper("snapshot"),
            phase: Phase::ReadingKey,
            ranges: Ranges::new(kind),
            own_write: None,
            edits: VecDeque::new(),
            memory: 0,
            ends: ListEnds::new(id.name.clone(), helper("cut")),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.phase == Phase::Replaying
    }

    pub(super) fn begins_again(&self) -> bool {
        self.phase == Phase::AwaitsSnapshot
    }

    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn backlog(&self) -> usize {
        self.memory + self.ends.unknown() * BOOKKEEPING_BYTES
    }

    pub(super) fn note_edit(&mut self, effect: &Request, size: usize) -> Result<(), Setback> {
        match self.phase {
            Phase::ReadingKey if size > MAX_SNAPSHOT => {
                return Err(Setback::Replaced(format!(
                    "clients keep changing it: pause those clients, or trim the key to {} MiB",
                    MAX_SNAPSHOT >> 20
                )));
            }
            Phase::ReadingKey => self.phase = Phase::NeedsSnapshot,
            Phase::NeedsSnapshot | Phase::AwaitsSnapshot => {}
            Phase::ReadingSnapshot | Phase::Replaying => {
                let edit = match self.kind {
                    Type::List => self.ends.replayable(effect)?,
                    _ => without_trim_limit(effect),
                };
                self.memory += edit.len() + BOOKKEEPING_BYTES;
                self.edits.push_back(edit);
            }
        }
        Ok(())
    }

    pub(super) fn note_cut(&mut self, helper: &[u8]) {
        if self.phase == Phase::AwaitsSnapshot && helper == self.snapshot {
            self.phase = Phase::ReadingSnapshot;
        } else {
            self.ends.note_cut(helper, self.edits.len());
        }
    }

    pub(super) fn drop_snapshot(&self) -> Commands {
        Commands::of(&[b"UNLINK", &self.snapshot])
    }

    /// The next write to the source's own store, if one is needed, such as the `COPY` for a
    /// snapshot. `None` means that the next request copies data to the target.
    pub(super) fn next_own_write(&mut self) -> Option<Commands> {
        let last = self.own_write.take();
        let (purpose, writes) = if self.phase == Phase::NeedsSnapshot {
            (self.phase, self.ranges) = (Phase::AwaitsSnapshot, Ranges::new(self.kind));
            let mut writes = Commands::of(&[b"COPY", &self.key, &self.snapshot, b"REPLACE"]);
            writes.push(&[b"PERSIST", &self.snapshot]);
            (OwnWrite::Snapshot, writes)
        } else if self.phase != Phase::Replaying && self.ranges.is_done() {
            (OwnWrite::Barrier, self.drop_snapshot())
        } else if self.ends.unknown() > 0 && last != Some(OwnWrite::ListEnds) {
            (OwnWrite::ListEnds, self.ends.ask())
        } else {
            return None;
        };
        self.own_write = Some(purpose);
        Some(writes)
    }

    pub(super) fn take_own_answer(&mut self, answer: &Bytes) -> Result<(), Setback> {
        if reply::pieces(answer).any(replies::is_out_of_memory) {
            return Err(Setback::NoPieces(
                "clients keep changing it, and its store has too little memory for a snapshot of it: give \
                 the stores more memory, or pause those clients"
                    .into(),
            ));
        }
        match (self.own_write, self.phase) {
            (Some(OwnWrite::Snapshot), Phase::AwaitsSnapshot) => return Err(Setback::deleted()),
            (Some(OwnWrite::Barrier), Phase::ReadingKey | Phase::ReadingSnapshot) => {
                self.phase = Phase::Replaying;
            }
            (Some(OwnWrite::ListEnds), _) => {
                let (place, repairs) = self.ends.repairs(answer)?;
                for (at, repair) in (place..).zip(repairs.into_each()) {
                    self.memory += repair.len() + BOOKKEEPING_BYTES;
                    self.edits.insert(at, repair);
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn ask(&self, reads: &mut Commands) {
        if self.phase == Phase::ReadingKey {
            self.ranges.ask(&self.key, reads);
        } else if self.phase == Phase::ReadingSnapshot {
            self.ranges.ask(&self.snapshot, reads);
            reads.push(&[b"EXISTS", &self.snapshot]);
        }
    }

    pub(super) fn take_replies(
        &mut self,
        now: Now,
        found: &[Bytes],
        writes: &mut Commands,
    ) -> Result<(), Setback> {
        match (self.phase, found) {
            (Phase::ReadingSnapshot, [.., exists]) if replies::integer(exists)? == 0 => {
                return Err(Setback::Evicted);
            }
            (Phase::ReadingSnapshot, [piece @ .., _]) | (Phase::ReadingKey, piece) => {
                self.ranges.take_replies(now, &self.key, piece, writes)?;
            }
            (Phase::Replaying, _) => {
                let limit = writes.bytes() + PIECE_BYTES;
                while writes.bytes() < limit
                    && let Some(edit) = self.edits.pop_front()
                {
                    self.memory -= edit.len() + BOOKKEEPING_BYTES;
                    writes.push_encoded(&edit);
                }
                self.edits.shrink_to(4 * self.edits.len());
            }
            _ => {}
        }
        Ok(())
    }
}

/// Removes the option `LIMIT` from a replicated `XADD` or `XTRIM`. A store turns an approximate
/// trim into an exact trim for its replicas, but may leave `LIMIT` in the command. The migration's
/// target is a primary, and rejects `LIMIT` with an exact trim.
fn without_trim_limit(effect: &Request) -> Bytes {
    let mut at = 2;
    while is_any(effect, &["xadd", "xtrim"]) {
        at += match &effect.arg(at).to_ascii_lowercase()[..] {
            b"limit" => {
                let words = effect.args_from(0).take(at).chain(effect.args_from(at + 2));
                return write::strings_reply(words);
            }
            b"maxlen" | b"minid" => 2 + usize::from(effect.arg(at + 1) == b"="),
            b"acked" | b"delref" | b"keepref" | b"nomkstream" => 1,
            _ => break,
        };
    }
    Bytes::copy_from_slice(effect.raw())
}
