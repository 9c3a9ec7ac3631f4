//! Defines the wire format of each message. The format must stay compatible across releases, so
//! fields are only added at the end.

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;
use dynomite_protocol::token::Token;

use super::peer_state::{Availability, Majority, PeerRole, Voting};
use super::{
    Append, Beacon, Body, DirectAnswer, Join, Message, Piece, RepairRequest, Status, Subscribe,
    Welcome,
};
use crate::interface::{Delays, Operation};
use crate::wire::{Field, Sink, Truncated, fields, later};

fields! {
    Operation { origin id quorum write payload } (apart repeatable local allows_follower_read retries hints issued_at)
    ExecutionHints { takes_resp3 runs_aside }
    DirectAnswer { origin id reply }
    Join { term attempt common has_suffix keys acknowledged copied_at } [later origins executed lacks entries unanswered]
    Welcome { attempt history too_large origins entries values } [later earlier]
    Append { attempt committed entries } [later is_unawaited]
    Beacon { serves asks reads hears tally }
    Subscribe { attempt after copied_at }
    Piece { attempt run origins }
    RepairRequest { after last }
    Delays { engine store network }
}

/// On the wire, a message is a type letter followed by its fields.
macro_rules! letters {
    ($($letter:literal $kind:ident($($field:ident),*))*) => {
        impl Message {
            /// Encodes the message. A message of the consensus begins with one of the letters
            /// `bcdefjqvwBEFGHLNOPRS`. Local writes and the engine may use other letters for their
            /// own messages.
            pub fn write<'a, W: Sink>(&self, to: &'a mut W) -> &'a mut W {
                match &self.0 {
                    $(Body::$kind($($field),*) => to.letter($letter)$(.field($field))*,)*
                    Body::Forward(attempt, operations) => {
                        Operation::write_list(operations, to.letter(b'f').field(attempt))
                    }
                    Body::Extension(payload) => {
                        payload.0.write(to);
                        to
                    }
                }
            }

            /// Decodes the bytes after a message's type letter. Returns `Ok(None)` for a letter
            /// that the consensus does not know.
            pub(crate) fn read(letter: u8, from: &mut Bytes) -> Result<Option<Self>, Truncated> {
                Ok(Some(Self(match letter {
                    $($letter => {
                        $(let $field = Field::take(from).ok_or(Truncated)?;)*
                        Body::$kind($($field),*)
                    })*
                    b'f' => {
                        let attempt = Field::take(from).ok_or(Truncated)?;
                        Body::Forward(attempt, Operation::read_list(from).ok_or(Truncated)?)
                    }
                    _ => return Ok(None),
                })))
            }
        }
    };
}

letters! {
    b'b' Status(status)
    b'j' Join(join)
    b'w' Welcome(welcome)
    b'q' Wanted(attempt, keys)
    b'v' Values(attempt, values)
    b'e' Append(append)
    b'd' Direct(attempt, number, answers)
    b'c' Confirm(attempt, applied, echo)
    b'F' Fetch(after)
    b'E' Fetched(run)
    b'G' Borrow(after, last)
    b'H' Lent(earlier)
    b'R' Repair(request)
    b'N' RepairRefused(request)
    b'O' Losses(losses)
    b'B' Beacon(heartbeat)
    b'S' Subscribe(request)
    b'P' Piece(piece)
    b'L' Lacks(after)
}

/// Encodes a heartbeat. The peer's state is sent as separate flags, in the order in which releases
/// have added them.
impl Field for Status {
    fn put(&self, to: &mut impl Sink) {
        let (state, store, volume) = (&self.state, &self.state.store, &self.state.volume);
        to.field(&state.id)
            .field(&(state.is_away(), state.is_active()))
            .field(&(state.promised, state.is_candidate()))
            .field(&(state.admitted, state.has_own_data))
            .field(&(store.fit, state.keeps_leader))
            .field(&(state.majority == Majority::Missing, store.overrun))
            .field(&(state.preference, state.leads()))
            .field(&(state.has_majority(), state.is_just_elected()))
            .field(&(state.follows(), state.successor))
            .field(&self.position)
            .field(&self.first)
            .field(&self.terms)
            .field(&(self.joined, self.admits))
            .field(&(self.sent_at, self.wall))
            .field(&(self.echo, self.echo_of))
            .field(&self.echo_age)
            .field(&(self.takes_direct_answers, store.busy))
            .field(&(volume.saving, volume.has_backlog))
            .field(&(state.voting == Voting::ShutDown))
            .field(&(volume.serial, self.earlier_serial))
            .field(&volume.files_of)
            .field(&(state.may_inherit(), state.reads_in_sync()))
            .field(&(self.unapplied, self.repairs_rejections))
            .field(&self.delays)
            .field(&(
                self.layout.knows_databases,
                self.layout.peers_know_databases,
            ))
            .field(&self.layout.first_group.map(|it| u64::from(it.0)))
            .field(&(self.knows_receipts, volume.is_nearly_full))
            .field(&(state.lender, self.gives_read_index))
            .field(&(self.merges_entries, self.misses_recipient))
            .field(&store.hangs);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        let mut status = Self::default();
        let state = &mut status.state;
        let (store, volume) = (&mut state.store, &mut state.volume);
        let (is_candidate, lacks_majority, leads, follows);
        state.id = Field::take(from)?;
        state.availability = Availability::of(Field::take(from)?, Field::take(from)?);
        (state.promised, is_candidate) = Field::take(from)?;
        (state.admitted, state.has_own_data) = Field::take(from)?;
        (store.fit, state.keeps_leader) = Field::take(from)?;
        (lacks_majority, store.overrun) = Field::take(from)?;
        (state.preference, leads) = Field::take(from)?;
        state.majority = Majority::of(lacks_majority, Field::take(from)?, Field::take(from)?);
        (follows, state.successor) = Field::take(from)?;
        status.position = Field::take(from)?;
        (status.first, status.terms) = Field::take(from)?;
        (status.joined, status.admits) = Field::take(from)?;
        (status.sent_at, status.wall) = Field::take(from)?;
        (status.echo, status.echo_of) = Field::take(from)?;
        status.echo_age = Field::take(from)?;
        (status.takes_direct_answers, store.busy) = (later(from), later(from));
        (volume.saving, volume.has_backlog) = (later(from), later(from));
        state.voting = Voting::of(is_candidate, later(from));
        (volume.serial, status.earlier_serial) = later(from);
        volume.files_of = later(from);
        let outside = PeerRole::Outside {
            may_inherit: later(from),
            in_sync: later(from),
        };
        state.role = match (leads, follows) {
            (Some(term), _) => PeerRole::Leader(term),
            (None, Some(term)) => PeerRole::Follower(term),
            (None, None) => outside,
        };
        (status.unapplied, status.repairs_rejections) = (later(from), later(from));
        status.delays = later(from);
        let layout = &mut status.layout;
        (layout.knows_databases, layout.peers_know_databases) = later(from);
        let first_group: Option<u64> = later(from);
        layout.first_group = first_group.and_then(|it| it.try_into().ok()).map(Token);
        (status.knows_receipts, volume.is_nearly_full) = (later(from), later(from));
        (state.lender, status.gives_read_index) = (later(from), later(from));
        (status.merges_entries, status.misses_recipient) = (later(from), later(from));
        store.hangs = later(from);
        Some(status)
    }
}

impl Operation {
    /// Encodes a list of operations, which must be the last field of its message.
    pub fn write_list<'a, W: Sink>(operations: &[Self], to: &'a mut W) -> &'a mut W {
        to.field(&(operations.len() as u64));
        let to = operations.iter().fold(to, Sink::field);
        let to = operations
            .iter()
            .fold(to, |to, it| to.field(&it.repeatable));
        // Write each remaining field only as far as needed, because a reader uses the default for
        // missing values. So most lists end here.
        let flagged = |is_set: fn(&Self) -> bool| {
            operations
                .iter()
                .rposition(is_set)
                .map_or(0, |last| last + 1)
        };
        let before = |next: usize, own: usize| if next > 0 { operations.len() } else { own };
        let times = flagged(|it| !it.issued_at.is_zero());
        let hints = before(times, flagged(|it| it.hints != ExecutionHints::NONE));
        let retries = before(hints, flagged(|it| it.retries > 0));
        let in_rack = before(retries, flagged(|it| it.allows_follower_read));
        let local = before(in_rack, flagged(|it| it.local));
        let to = operations[..local]
            .iter()
            .fold(to, |to, it| to.field(&it.local));
        let to = operations[..in_rack]
            .iter()
            .fold(to, |to, it| to.field(&it.allows_follower_read));
        let to = operations[..retries]
            .iter()
            .fold(to, |to, it| to.field(&it.retries));
        let to = operations[..hints]
            .iter()
            .fold(to, |to, it| to.field(&it.hints));
        operations[..times]
            .iter()
            .fold(to, |to, it| to.field(&it.issued_at))
    }

    /// Decodes what [`write_list`](Self::write_list) has encoded.
    pub fn read_list(from: &mut Bytes) -> Option<Vec<Self>> {
        let mut operations = Vec::<Self>::take(from)?;
        for operation in &mut operations {
            operation.repeatable = later(from);
        }
        for operation in &mut operations {
            operation.local = later(from);
        }
        for operation in &mut operations {
            operation.allows_follower_read = later(from);
        }
        for operation in &mut operations {
            operation.retries = later(from);
        }
        for operation in &mut operations {
            operation.hints = later(from);
        }
        for operation in &mut operations {
            operation.issued_at = later(from);
        }
        Some(operations)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::BytesMut;
    use dynomite_protocol::order::{EntryId, LogIndex, OrderPosition, Term};

    use super::*;
    use crate::interface::{Attempt, Uptime};
    use crate::log::Entry;

    #[test]
    fn a_join_is_read_with_and_without_its_request_ids() {
        let join = |origins| {
            Message(Body::Join(Box::new(Join {
                term: Term::default(),
                attempt: Attempt(1),
                common: EntryId::default(),
                has_suffix: true,
                keys: vec!["key".into()],
                acknowledged: "effects".into(),
                copied_at: LogIndex(2),
                origins,
                executed: Vec::new(),
                lacks: None,
                entries: Vec::new(),
                unanswered: Vec::new(),
            })))
        };
        let mut out = BytesMut::new();
        join(vec![(3, 4)]).write(&mut out);
        let read = |end| Message::read(out[0], &mut Bytes::copy_from_slice(&out[1..end]));
        assert_eq!(read(out.len()), Ok(Some(join(vec![(3, 4)]))));
        // Cut off the last five fields (four lists and an option), to imitate a message from an
        // older release.
        assert_eq!(read(out.len() - 49), Ok(Some(join(Vec::new()))));
    }

    #[test]
    fn the_times_of_operations_follow_all_that_older_releases_read() {
        let list = |millis| {
            let operation = Operation {
                origin: 1,
                id: 2,
                quorum: true,
                write: true,
                payload: "INCR a".into(),
                repeatable: false,
                local: false,
                allows_follower_read: false,
                retries: 0,
                hints: ExecutionHints::NONE,
                issued_at: Duration::from_millis(millis),
            };
            vec![operation; 2]
        };
        let mut out = BytesMut::new();
        Operation::write_list(&list(9), &mut out);
        let read = |end| Operation::read_list(&mut Bytes::copy_from_slice(&out[..end]));
        assert_eq!(read(out.len()), Some(list(9)));
        assert_eq!(read(out.len() - 16), Some(list(0)));
    }

    #[test]
    fn a_message_is_read_as_it_was_written() {
        let entry = Entry {
            effects: vec![7; 100_000].into(),
            answers: Bytes::from_static(b"\r\n"),
            ..Entry::default()
        };
        let status = Status {
            position: Some(OrderPosition::default()),
            echo_age: Duration::from_millis(9),
            takes_direct_answers: true,
            delays: Some(Delays {
                store: Duration::from_millis(7),
                ..Delays::default()
            }),
            ..Status::default()
        };
        let operation = |repeatable: bool| Operation {
            local: false,
            allows_follower_read: false,
            retries: u64::from(!repeatable),
            hints: ExecutionHints {
                takes_resp3: !repeatable,
                runs_aside: repeatable,
            },
            issued_at: Duration::from_millis(if repeatable { 0 } else { 8 }),
            origin: 1,
            id: 2,
            quorum: true,
            write: false,
            payload: Bytes::new(),
            repeatable,
        };
        for message in [
            Body::Forward(Attempt(1), [false, true].map(operation).into()),
            Body::Confirm(Attempt(1), LogIndex(2), Uptime(3)),
            Body::Borrow(LogIndex(1), LogIndex(2)),
            Body::Lent(Box::default()),
            Body::Wanted(Attempt(1), vec!["key".into()]),
            Body::Values(Attempt(1), "values".into()),
            Body::Append(Append {
                attempt: Attempt(1),
                committed: LogIndex(2),
                entries: vec![entry.clone(), entry],
                is_unawaited: true,
            }),
            Body::Status(Box::new(status)),
        ] {
            let (message, mut out) = (Message(message), BytesMut::new());
            message.write(&mut out);
            let mut fields = out.split_off(1).freeze();
            assert_eq!(Message::read(out[0], &mut fields), Ok(Some(message)));
        }
    }
}
