//! Picks the archived log segments, and the entries in them, that are replayed onto a snapshot to
//! reach a target time.
//!
//! Uploads take no lock, so segments may overlap. A node that has lost its role as the uploader may
//! also have left a segment that the log does not continue:
//!
//! ```text
//!  ──(0, 10]──┬──(10, 14] of term 2──(14, 30]── head
//!             └──(10, 20] of term 1
//! ```

use std::collections::{BTreeMap, VecDeque};

use dynomite_api::contract::{FAILURE_DAMAGED, FAILURE_NO_SUCH_OBJECT, ObjectFacts};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::{EntryId, LogIndex, Term};
use jiff::Timestamp;

use super::{Chain, Head, Piece, SegmentName, TICK, earlier};
use crate::manifest::LogPosition;

/// The next segment is chosen among this many candidates. Twice as many segments are listed, to see
/// how far the log continues after each candidate.
const CHOICES: usize = 64;

/// What the caller of a [`Walk`] does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// List one page of the objects with the prefix `under` and after the key `after`, and pass it
    /// to [`Walk::listed`].
    List {
        under: String,
        after: String,
    },
    /// Download this archive segment, and pass each decoded [`Piece`] to [`Walk::admit`]. Then call
    /// [`Walk::finish_segment`], or [`Walk::reject_segment`] if the segment is unusable.
    Read {
        name: SegmentName,
        bytes: u64,
    },
    Done,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WalkError {
    #[error(
        "a segment after entry {after} is missing in {under}: put it back, or restore {until} or an earlier time"
    )]
    Missing {
        under: String,
        after: Cursor,
        until: Timestamp,
    },
    #[error(
        "{key} cannot be used: {why}. Put a good copy back, or restore {until} or an earlier time"
    )]
    Damaged {
        key: String,
        why: String,
        until: Timestamp,
    },
    #[error("the log in {under} ends at {until}: restore that time or an earlier time")]
    Ends { under: String, until: Timestamp },
    #[error("the snapshot already has the writes up to {0}: restore that time or a later time")]
    TooEarly(Timestamp),
}

impl WalkError {
    /// The reason in `CamelCase`, as it appears in a resource's status.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Missing { .. } | Self::Ends { .. } => FAILURE_NO_SUCH_OBJECT,
            Self::Damaged { .. } => FAILURE_DAMAGED,
            Self::TooEarly(_) => "Invalid",
        }
    }
}

/// A state machine that tells a restore which archive segments to read, to get from a snapshot to a
/// target time. It keeps about one page of segment names in memory.
pub struct Walk {
    chain: Chain,
    head: Option<Head>,
    from: Timestamp,
    time: Option<Timestamp>,
    cursor: Cursor,
    /// How many pieces of the log entry after `cursor` have been replayed so far. A large entry is
    /// split into several pieces.
    admitted: usize,
    until: Timestamp,
    ahead: VecDeque<Listed>,
    /// The object key after which the listing of segments continues; `None` once the listing is
    /// complete.
    next_page: Option<String>,
    reading: Option<Reading>,
    /// The number of the last log entry in the latest unusable segment, and the error to report if
    /// no other segment has those entries.
    rejected: Option<(LogIndex, WalkError)>,
}

#[derive(Clone, Copy)]
struct Listed {
    name: SegmentName,
    bytes: u64,
    /// How good this segment is as the next to replay. Holds whether it and its successors lead to
    /// the archive's recorded end, and the last log entry that they reach.
    reach: (bool, LogIndex),
}

struct Reading {
    name: SegmentName,
    /// The Raft term of the last replayed log entry, according to this segment. A mismatch shows
    /// that the segment belongs to another branch of the log.
    term: Term,
    /// How many pieces of the next log entry to skip, because they were already replayed before the
    /// download was interrupted.
    repeated: usize,
    has_passed_time: bool,
}

impl Walk {
    /// Starts a replay at the snapshot's position `start`. Without a `time`, it continues to the
    /// end of the chain of segments.
    ///
    /// Read `head`, which records that end, before the first listing. Otherwise a segment that is
    /// just being added seems to be missing.
    pub fn new(
        chain: Chain,
        head: Option<Head>,
        start: &LogPosition,
        time: Option<Timestamp>,
    ) -> Self {
        let number = start.cursor.entry.number.0;
        Self {
            next_page: Some(format!("{}{number:016x}", chain.segments())),
            chain,
            head,
            from: start.time,
            time,
            cursor: start.cursor,
            admitted: 0,
            until: earlier(start.time, TICK),
            ahead: VecDeque::new(),
            reading: None,
            rejected: None,
        }
    }

    /// The time up to which all writes have been replayed, inclusive.
    pub fn until(&self) -> Timestamp {
        self.until
    }

    /// What the caller does next. After an interrupted download, this returns the same archive
    /// segment again. No log entry is replayed twice.
    pub fn step(&mut self) -> Result<Step, WalkError> {
        if self.time.is_some_and(|time| time < self.from) {
            return Err(WalkError::TooEarly(self.from));
        }
        if let Some(reading) = &self.reading
            && let Some(same) = self.ahead.iter().find(|it| it.name == reading.name)
        {
            return Ok(self.read(*same));
        }
        if let Some(head) = self.head.filter(|it| it.ends_with(self.cursor)) {
            self.until = self.until.max(head.until);
        }
        if self
            .time
            .is_some_and(|time| time.duration_since(self.until) < TICK)
        {
            return Ok(Step::Done);
        }
        let number = self.cursor.entry.number;
        let passed = self
            .ahead
            .partition_point(|it| it.name.last.entry.number <= number);
        self.ahead.drain(..passed);
        if let Some(after) = &self.next_page
            && self.ahead.len() < 2 * CHOICES
        {
            let (under, after) = (self.chain.segments(), after.clone());
            return Ok(Step::List { under, after });
        }
        let choices = self.ahead.iter().take(CHOICES);
        let choices = choices.filter(|it| it.name.continues(self.cursor));
        match choices.max_by_key(|it| it.reach) {
            Some(best) => Ok(self.read(*best)),
            None => self.end(),
        }
    }

    fn read(&mut self, Listed { name, bytes, .. }: Listed) -> Step {
        self.reading = Some(Reading {
            name,
            term: name.after.entry.term,
            repeated: self.admitted,
            has_passed_time: false,
        });
        Step::Read { name, bytes }
    }

    /// Decides the outcome when no archive segment has the next log entry: the replay is either
    /// complete or has failed.
    fn end(&self) -> Result<Step, WalkError> {
        let (under, after, until) = (self.chain.segments(), self.cursor, self.until);
        let is_ahead =
            |head: Head| head.until > until || head.sealed.entry.number > after.entry.number;
        let goes_on =
            self.head.is_some_and(is_ahead) || self.ahead.iter().any(|it| it.name.until > until);
        match &self.rejected {
            Some((_, fault)) => Err(fault.clone()),
            None if goes_on => Err(WalkError::Missing {
                under,
                after,
                until,
            }),
            None if self.time.is_some() => Err(WalkError::Ends { under, until }),
            None => Ok(Step::Done),
        }
    }

    pub fn listed(&mut self, objects: &[ObjectFacts], more: bool) {
        self.next_page = objects.last().filter(|_| more).map(|it| it.key.clone());
        let (under, sealed) = (self.chain.segments(), self.head.map(|it| it.sealed));
        self.ahead.extend(objects.iter().filter_map(|object| {
            let name = SegmentName::parse(object.key.strip_prefix(&under)?)?;
            Some(Listed {
                name,
                bytes: object.bytes,
                reach: (Some(name.last) == sealed, name.last.entry.number),
            })
        }));
        let mut reach_after: BTreeMap<EntryId, (bool, LogIndex)> = BTreeMap::new();
        for Listed { name, reach, .. } in self.ahead.iter_mut().rev() {
            if let Some(further) = reach_after.get(&name.last.entry) {
                *reach = (*reach).max(*further);
            }
            let best = reach_after.entry(name.after.entry).or_default();
            *best = (*best).max(*reach);
        }
    }

    /// Whether the caller should replay `piece`, a log entry or a part of one. Skips what was
    /// already replayed, and stops at the first entry that is later than the target time.
    pub fn admit(&mut self, piece: &Piece) -> Result<bool, WalkError> {
        let is_known = piece.id.number <= self.cursor.entry.number;
        if !is_known {
            self.check_term()?;
        }
        let Some(reading) = &mut self.reading else {
            return Ok(false);
        };
        if is_known {
            reading.term = piece.id.term;
            return Ok(false);
        }
        reading.has_passed_time |= self.time.is_some() && piece.time > self.time;
        if reading.has_passed_time || reading.repeated > 0 {
            reading.repeated = reading.repeated.saturating_sub(1);
            return Ok(false);
        }
        self.admitted += 1;
        if !piece.more {
            (self.cursor.entry, reading.term, self.admitted) = (piece.id, piece.id.term, 0);
        }
        Ok(true)
    }

    /// Call this when the current archive segment was read completely and was intact.
    pub fn finish_segment(&mut self) -> Result<(), WalkError> {
        self.check_term()?;
        self.skip_segment();
        Ok(())
    }

    /// Continues after the current archive segment without reading it. Trusts the range of log
    /// entries in the segment's name.
    pub(super) fn skip_segment(&mut self) {
        let Some(reading) = self.reading.take() else {
            return;
        };
        self.rejected
            .take_if(|(last, _)| *last <= reading.name.last.entry.number);
        match self.time.filter(|_| reading.has_passed_time) {
            Some(time) => self.until = time,
            None => {
                (self.cursor, self.until) = (reading.name.last, self.until.max(reading.name.until));
            }
        }
    }

    /// Call this when the current archive segment is damaged or missing. The next step looks for
    /// another segment with the same log entries.
    pub fn reject_segment(&mut self, why: &str) -> Result<(), WalkError> {
        let Some(Reading { name, .. }) = self.reading.take() else {
            return Ok(());
        };
        let fault = self.fault(&name, why);
        // Fail if part of a log entry was already replayed, because a segment from another replica
        // cannot complete the entry. Replicas shift expiry times, so two copies of an entry may
        // differ.
        if self.admitted > 0 {
            return Err(fault);
        }
        self.ahead.retain(|it| it.name != name);
        self.rejected = Some((name.last.entry.number, fault));
        Ok(())
    }

    fn check_term(&self) -> Result<(), WalkError> {
        match &self.reading {
            Some(reading) if reading.term != self.cursor.entry.term => {
                Err(self.fault(&reading.name, "it belongs to another branch of the log"))
            }
            _ => Ok(()),
        }
    }

    fn fault(&self, name: &SegmentName, why: &str) -> WalkError {
        WalkError::Damaged {
            key: self.chain.segment_key(name),
            why: why.to_owned(),
            until: self.until,
        }
    }
}
