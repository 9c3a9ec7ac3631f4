//! Defines the applied position, which is Raft's `lastApplied`. A store keeps this position among
//! its data.
//!
//! The position changes in the same atomic step as the data, so the store's files always have
//! either the correct position or no position. The leader's store cannot keep an exact position,
//! and neither can a store in the middle of a large write. In a
//! [durable](crate::order::DesiredOrder::is_durable) ring, those stores keep an approximate
//! position instead, with a [`Bound`] that says how to read it.

use std::fmt::Write as _;

use bytes::{Bytes, BytesMut};

use crate::order::{EntryId, LogIndex, OrderPosition};

/// The format versions of the stored text. Format 2 adds the write counters (`tally`), and only a
/// ring that has had a home datacenter writes it. Format 3 adds the [`Claim`], and only a ring with
/// `durability: Disk` writes it.
const FORMAT: u64 = 1;
const WITH_TALLY: u64 = 2;
const WITH_CLAIM: u64 = 3;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct AppliedPosition {
    /// Identifies the full copy or the initial data from which this data descends. The position is
    /// valid only if this ID matches the one in the replica's Raft hard state. The check is needed
    /// because a full copy includes its donor's applied position, and a donor of an older release
    /// does not keep that position up to date.
    #[cfg_attr(feature = "serde", serde(rename = "lineage"))]
    pub data_id: u64,
    pub position: OrderPosition,
    /// What the store's files are further guaranteed to contain. `None` unless the ring has
    /// `durability: Disk`.
    pub claim: Option<Claim>,
}

/// What the store's files are guaranteed to contain, in addition to the log entries up to their
/// position. Used only with `durability: Disk`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct Claim {
    pub bound: Bound,
    /// Whether the files have every log entry that their replica has acknowledged. That is so if
    /// the replica counted for quorums and its store synced to disk.
    #[cfg_attr(feature = "serde", serde(rename = "isWhole"))]
    pub has_all_confirmed: bool,
}

/// How exactly the stored position describes the store's files. The numbers are part of the stored
/// format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Bound {
    #[default]
    Exact = 0,
    /// The files may also have writes beyond the position, which their replica has not
    /// acknowledged.
    AtLeast = 1,
    /// The replica was the leader in the position's term, so its files have all entries of that
    /// term.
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

    /// The log entry that is used to decide which replica's files are the newest. It is the files'
    /// last entry from an elected leader. The entry is raised for a leader's files, so that they
    /// outrank those of all followers in its term.
    pub fn rank(&self) -> EntryId {
        let mut entry = self.position.elected;
        if self.bound() == Bound::Term {
            entry.number.0 = entry.number.0.saturating_add(LogIndex::TERM_SPAN);
        }
        entry
    }

    /// This position, as far as a replica whose Raft hard state has `data_id` can trust it. If the
    /// IDs differ, the files are an unfinished copy or have lost their hard state. The result is
    /// then only a lower bound with `durability: Disk`, and `None` otherwise.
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

    /// The fields that follow the format number in the stored text, in order.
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

    /// Encodes the position as the text that the store keeps. The numbers are decimal, so that an
    /// administrator can read them in the store.
    pub fn text(mut self) -> Bytes {
        let format = match self.claim {
            Some(_) => WITH_CLAIM,
            None if self.position.tally.is_empty() => FORMAT,
            None => WITH_TALLY,
        };
        // Reserve enough capacity to avoid reallocation, because a follower encodes its position
        // for every batch of writes.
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
