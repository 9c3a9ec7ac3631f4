//! Raft's `lastApplied`, which a store keeps among its data.
//!
//! It changes in the same atomic step as the data, so every state of the store's files has the right
//! position or none. A leading store cannot keep such a position, and neither can a store inside a large
//! write. In a [durable](crate::order::DesiredOrder::is_durable) ring, they keep a [`Bound`] instead.

use std::fmt::Write as _;

use bytes::{Bytes, BytesMut};

use crate::order::{EntryId, LogIndex, OrderPosition};

/// Format 2 adds the tally, and is written only by a ring that has had a home. Format 3 adds the claim, and is
/// written only by a durable ring.
const FORMAT: u64 = 1;
const WITH_TALLY: u64 = 2;
const WITH_CLAIM: u64 = 3;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct AppliedPosition {
    /// Identifies the copy or the beginning from which the data descends, and must match the hard state.
    /// A copy brings its donor's applied position along, which an earlier release does not keep up to date.
    #[cfg_attr(feature = "serde", serde(rename = "lineage"))]
    pub data_id: u64,
    pub position: OrderPosition,
    /// Absent unless the ring is durable.
    pub claim: Option<Claim>,
}

/// What the files of a durable ring hold, beside the entries up to their position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct Claim {
    pub bound: Bound,
    /// The files have every entry that their replica has confirmed: it was admitted, and its store synced.
    #[cfg_attr(feature = "serde", serde(rename = "isWhole"))]
    pub has_all_confirmed: bool,
}

/// The numbers are part of the format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Bound {
    #[default]
    Exact = 0,
    /// The files may have further writes, which their replica has not confirmed.
    AtLeast = 1,
    /// The replica led the position's term, so its files have all entries of that term.
    Term = 2,
}

impl AppliedPosition {
    pub fn bound(&self) -> Bound {
        self.claim.unwrap_or_default().bound
    }

    /// See [`Claim::has_all_confirmed`].
    pub fn has_all_confirmed(&self) -> bool {
        self.claim.is_some_and(|it| it.has_all_confirmed)
    }

    /// The last elected entry for which the files stand. A leader outranks all followers of its term.
    pub fn rank(&self) -> EntryId {
        let mut entry = self.position.elected;
        if self.bound() == Bound::Term {
            entry.number.0 = entry.number.0.saturating_add(LogIndex::TERM_SPAN);
        }
        entry
    }

    /// What holds for a replica whose hard state has this data id. Files with another data id are a copy that
    /// was not finished, or have lost their hard state.
    pub fn seen_from(self, data_id: u64) -> Option<Self> {
        if self.data_id == data_id {
            return Some(self);
        }
        let claim = self.claim.and(Some(Claim {
            bound: Bound::AtLeast,
            has_all_confirmed: false,
        }));
        claim.and(Some(Self { claim, ..self }))
    }

    /// The numbers after the format, in their order.
    fn numbers(&mut self, format: u64) -> impl Iterator<Item = &mut u64> {
        let at = &mut self.position;
        let all = [
            &mut self.data_id,
            &mut at.history,
            &mut at.base,
            &mut at.term.counter,
            &mut at.term.leader,
            &mut at.last.0,
            &mut at.elected.term.counter,
            &mut at.elected.term.leader,
            &mut at.elected.number.0,
            &mut at.committed.0,
            // Format 1 ends here.
            &mut at.tally.writes,
            &mut at.tally.bytes,
            &mut at.tally.written_at,
            &mut at.tally.fork,
            &mut at.tally.fork_writes,
        ];
        all.into_iter().take(if format == FORMAT { 10 } else { 15 })
    }

    /// Decimal numbers, so that a person can read them in the store.
    pub fn text(mut self) -> Bytes {
        let format = match self.claim {
            Some(_) => WITH_CLAIM,
            None if self.position.tally.is_empty() => FORMAT,
            None => WITH_TALLY,
        };
        // Room for the usual text, because a follower writes one with each batch.
        let mut text = BytesMut::with_capacity(256);
        let _ = write!(text, "{format}");
        for number in self.numbers(format) {
            let _ = write!(text, " {number}");
        }
        if let Some(Claim {
            bound,
            has_all_confirmed,
        }) = self.claim
        {
            let _ = write!(text, " {} {}", bound as u8, u8::from(has_all_confirmed));
        }
        text.freeze()
    }

    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(text).ok()?.split(' ');
        let mut next = || words.next()?.parse::<u64>().ok();
        let format = next().filter(|it| (FORMAT..=WITH_CLAIM).contains(it))?;
        let mut parsed = Self::default();
        for number in parsed.numbers(format) {
            *number = next()?;
        }
        if format == WITH_CLAIM {
            let bounds = [Bound::Exact, Bound::AtLeast, Bound::Term];
            parsed.claim = Some(Claim {
                bound: *bounds.get(usize::try_from(next()?).ok()?)?,
                has_all_confirmed: next()? == 1,
            });
        }
        Some(parsed)
    }
}
