//! Keeps the [`AppliedPosition`] up to date: the marker in the store's data that says which log
//! entries the data includes.

use bytes::Bytes;
use dynomite_protocol::applied_position::{AppliedPosition, Bound, Claim};
use dynomite_protocol::order::{LogIndex, Term};

use crate::interface::{Protection, Protections};
use crate::log::{Log, Span};
use crate::store::Marking;

/// The fields of the store's log position marker that do not change with each entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Label {
    pub data_id: u64,
    pub claim: Option<Claim>,
    /// The term in which this replica leads. It is set only if the marker claims that the store's
    /// files have all entries of that term ([`Bound::Term`]).
    pub led: Option<Term>,
    pub protections: Protections,
}

impl Label {
    fn text(self, log: &Log, entry: LogIndex) -> Bytes {
        let position = log.position_at(entry);
        // Claim only a lower bound, because a new leader's store may still be executing entries of
        // earlier terms.
        if self.led.is_some_and(|term| term != position.term) {
            return self.floor().text(log, entry);
        }
        let applied = AppliedPosition {
            data_id: self.data_id,
            position,
            claim: self.claim,
        };
        applied.text()
    }

    fn floor(self) -> Self {
        let bound = Bound::AtLeast;
        Self {
            claim: self.claim.map(|it| Claim { bound, ..it }),
            led: None,
            ..self
        }
    }

    /// The marker text which says that the store's files have at least the entries up to `entry`,
    /// and possibly further writes. `None` if the marker must be removed instead.
    fn floor_text(self, log: &Log, entry: LogIndex) -> Option<Bytes> {
        (self.claim.is_some() && self.protections.has(Protection::Floor))
            .then(|| self.floor().text(log, entry))
    }
}

/// The last log position marker that was sent to the store.
#[derive(Debug, Clone, Copy)]
struct Sent {
    label: Label,
    entry: LogIndex,
    term: Term,
    /// Set until the store is known to have saved a marker with this `label`. That is known once
    /// the store is idle, or has applied an entry after this index.
    awaited: Option<LogIndex>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct PositionWriter {
    sent: Option<Sent>,
    /// Whether the marker must be written even if the next entries change no data.
    is_due: bool,
}

impl PositionWriter {
    /// Records that the store's data has no valid log position marker.
    pub(super) fn forget(&mut self) {
        self.sent = None;
    }

    /// Records that the store continues from the log position marker that was found in its data. In
    /// a durable ring, the marker's [`Claim`] about the files is then written again, which also
    /// syncs the files.
    pub(super) fn note_found(&mut self, found: &AppliedPosition) {
        self.sent = Some(Sent {
            label: Label {
                data_id: found.data_id,
                claim: found.claim.map(|_| Claim::default()),
                ..Label::default()
            },
            entry: found.position.last,
            term: found.position.term,
            awaited: None,
        });
    }

    pub(super) fn refresh(&mut self) {
        self.is_due = true;
    }

    pub(super) fn note_progress(&mut self, applied: LogIndex, is_idle: bool) {
        if let Some(sent) = &mut self.sent {
            sent.awaited.take_if(|it| is_idle || applied > *it);
        }
    }

    pub(super) fn is_at(&self, entry: LogIndex) -> bool {
        self.sent.is_some_and(|it| it.entry == entry)
    }

    /// Whether the store has saved a log position marker that has the fields in `label`.
    pub(super) fn is_stored(&self, label: Label) -> bool {
        self.sent
            .is_some_and(|it| it.label == label && it.awaited.is_none())
    }

    pub(super) fn differs_from(&self, wanted: Option<Label>) -> bool {
        self.sent.map(|it| it.label) != wanted
    }

    /// Whether the log position marker in a follower's store needs an update. `fed` is the last
    /// entry that was sent to that store.
    pub(super) fn is_owed(&self, wanted: Option<Label>, fed: LogIndex) -> bool {
        self.differs_from(wanted) || self.is_due && self.sent.is_some_and(|it| it.entry != fed)
    }

    /// Returns the update of the store's log position marker to send together with the next
    /// entries.
    pub(super) fn advance(
        &mut self,
        wanted: Option<Label>,
        log: &Log,
        Span { after, last: entry }: Span,
        has_effects: bool,
    ) -> Marking {
        let Some(label) = wanted else {
            return self.remove();
        };
        let term = log.term_at(entry);
        // Update the marker for a term's first entry too. That entry changes no data, but it
        // commits the entries of earlier terms.
        let begins_term = label.claim.is_some() && self.sent.is_some_and(|it| it.term != term);
        if !has_effects && !begins_term && !self.is_owed(wanted, entry) {
            return Marking::Keep;
        }
        self.is_due = false;
        self.note_sent(label, log, entry);
        Marking::Set {
            meanwhile: label.floor_text(log, after),
            text: label.text(log, entry),
        }
    }

    /// Lowers the store's log position marker to "at least `entry`", or removes the marker. Use it
    /// when only the entries up to `entry` are certain to be in the store.
    pub(super) fn lower(&mut self, log: &Log, entry: LogIndex) -> Marking {
        let label = self.sent.map_or_default(|it| it.label);
        let Some(text) = label.floor_text(log, entry) else {
            return self.remove();
        };
        self.note_sent(label.floor(), log, entry);
        self.is_due = true;
        Marking::Set {
            meanwhile: Some(text.clone()),
            text,
        }
    }

    fn note_sent(&mut self, label: Label, log: &Log, entry: LogIndex) {
        let same = self.sent.filter(|it| it.label == label);
        self.sent = Some(Sent {
            label,
            entry,
            term: log.term_at(entry),
            awaited: same.map_or(Some(log.last()), |it| it.awaited),
        });
    }

    fn remove(&mut self) -> Marking {
        self.sent.take().map_or(Marking::Keep, |_| Marking::Remove)
    }
}
