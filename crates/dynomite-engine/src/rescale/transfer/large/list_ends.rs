//! Replays an `LMOVE` between two lists at the target of a key migration. This is hard because the
//! replicated `LMOVE` does not contain the moved element.
//!
//! For the source list, the target replays a pop. For the destination list, it replays the push of
//! a placeholder. The real elements at the ends of that list are then read through the log, which
//! gives the read a known position among the list's edits. These elements replace the placeholders.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use super::key::Setback;
use crate::rescale::transfer::commands::{Commands, decimal};
use crate::rescale::transfer::replies;
use crate::store::is_any;

const LEFT: usize = 0;
const RIGHT: usize = 1;
const PUSH: [&[u8]; 2] = [b"LPUSH", b"RPUSH"];
const POP: [&[u8]; 2] = [b"LPOP", b"RPOP"];

/// The most elements at the ends of a list that may be placeholders. Above this limit, the copy of
/// the list restarts.
const MAX_UNKNOWN: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct ListEnds {
    key: Bytes,
    /// A helper key that is written together with each read of the list's ends. That write appears
    /// in the store's replication stream, and so shows which edits came before the read.
    marker: Bytes,
    /// How far from each end a placeholder may be.
    depths: [usize; 2],
    /// How many elements the read in flight fetches from each end.
    asked: [usize; 2],
    /// Set once the write to `marker` has appeared in the replication stream. Holds the number of
    /// unsent edits that precede the read, and `depths` at that moment.
    cut: Option<(usize, [usize; 2])>,
}

impl ListEnds {
    pub(super) fn new(key: Bytes, marker: Bytes) -> Self {
        Self {
            key,
            marker,
            ..Self::default()
        }
    }

    pub(super) fn unknown(&self) -> usize {
        self.depths[LEFT] + self.depths[RIGHT]
    }

    /// Converts a client's edit of the list into the command that the migration's target replays.
    pub(super) fn replayable(&mut self, effect: &Request) -> Result<Bytes, Setback> {
        let is_move = is_any(effect, &["lmove", "rpoplpush"]);
        let is_rotation = is_move && effect.arg(1) == effect.arg(2);
        // These edits cannot be replayed while the list has placeholders, because they would
        // compare a placeholder with a value, or carry it to the other end.
        let needs_elements = is_rotation || is_any(effect, &["linsert", "lrem"]);
        if self.unknown() > if needs_elements { 0 } else { MAX_UNKNOWN } {
            return Err(Setback::rewritten_by(effect));
        }
        if is_move && !is_rotation {
            // `RPOPLPUSH` has no `LEFT` or `RIGHT` arguments, so the defaults are its directions.
            let from = if effect.arg_is(3, "left") {
                LEFT
            } else {
                RIGHT
            };
            let to = if effect.arg_is(4, "right") {
                RIGHT
            } else {
                LEFT
            };
            if effect.arg(1) == self.key {
                return Ok(write::strings_reply([POP[from], &self.key]));
            }
            self.depths[to] += 1;
            return Ok(write::strings_reply([PUSH[to], &self.key, b""]));
        }
        let pushes = [["lpush", "lpushx"], ["rpush", "rpushx"]];
        for (depth, names) in self.depths.iter_mut().zip(pushes) {
            if *depth > 0 && is_any(effect, &names) {
                *depth += effect.len() - 2;
            }
        }
        Ok(Bytes::copy_from_slice(effect.raw()))
    }

    pub(super) fn ask(&mut self) -> Commands {
        // Read more than needed, because clients may push more elements before the read is
        // executed.
        self.asked = self.depths.map(|depth| 2 * depth + 4);
        let last = decimal(self.asked[LEFT] - 1);
        let first = format!("-{}", self.asked[RIGHT]);
        let mut writes = Commands::of(&[b"SET", &self.marker, &self.key]);
        writes.push(&[b"UNLINK", &self.marker]);
        writes.push(&[b"LRANGE", &self.key, b"0", &last]);
        writes.push(&[b"LRANGE", &self.key, first.as_bytes(), b"-1"]);
        writes
    }

    pub(super) fn note_cut(&mut self, helper: &[u8], edits: usize) {
        let is_covered = |end: usize| self.depths[end] <= self.asked[end];
        if helper == self.marker && is_covered(LEFT) && is_covered(RIGHT) {
            self.cut = Some((edits, std::mem::take(&mut self.depths)));
        }
    }

    /// Returns the commands that replace the placeholders at the list's ends with the real
    /// elements. Also returns the index at which to insert these commands among the unsent edits.
    pub(super) fn repairs(&mut self, answer: &Bytes) -> Result<(usize, Commands), Setback> {
        let (place, depths) = self.cut.take().unwrap_or_default();
        let [_, _, ends @ ..] = replies::tuple::<4>(answer)?;
        Setback::check(&ends)?;
        let mut repairs = Commands::default();
        for end in [LEFT, RIGHT] {
            let mut outwards = replies::strings(&ends[end])?;
            if end == LEFT {
                outwards.reverse();
            }
            let elements = &outwards[outwards.len().saturating_sub(depths[end])..];
            if !elements.is_empty() {
                repairs.push(&[POP[end], &self.key, &decimal(elements.len())]);
                repairs.push_list(&[PUSH[end], &self.key], elements);
            }
        }
        Ok((place, repairs))
    }
}
