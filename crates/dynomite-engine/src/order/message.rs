//! The messages of the order. Each is one RESP string behind a peer header; inside, numbers are
//! eight bytes, and strings and lists begin with their length.
//!
//! A reader ignores unknown messages and further bytes at the end, so later releases may add both.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use dynomite_protocol::dnode::{Kind, Tag};
use dynomite_protocol::order::{EntryId, OrderPosition, Term};
use dynomite_protocol::resp::{reply, write};

use super::entry_log_and_trim::Entry;
use crate::output::Outgoing;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Operation {
    /// The coordinator.
    pub(super) origin: u64,
    /// Grows with each request of the coordinator. The leader executes an id at most once.
    pub(super) id: u64,
    pub(super) quorum: bool,
    pub(super) write: bool,
    pub(super) payload: Bytes,
    /// A read that may be executed again, whatever its id: no write of its client follows it.
    pub(super) repeatable: bool,
}

/// See [`direct_answers`](super::direct_answers).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DirectAnswer {
    pub(super) origin: u64,
    pub(super) id: u64,
    pub(super) reply: Bytes,
}

/// A replica's description of itself. A change is sent at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Stance {
    /// The engine's incarnation.
    pub(super) id: u64,
    /// Its node is on standby, or its store is lost.
    pub(super) away: bool,
    /// It can follow or lead now.
    pub(super) active: bool,
    /// It takes no entry of a lower elected term. This is also its vote for the term's leader.
    pub(super) promised: Term,
    /// It asks for votes in the promised term.
    pub(super) stands: bool,
    /// It remembers all its votes and confirmations, so it counts for a majority.
    pub(super) admitted: bool,
    /// It began the order with its own data. A copy may have forgotten the first election.
    pub(super) began: bool,
    /// Its store answers and accepts writes.
    pub(super) fit: bool,
    /// Its store is being copied; a promotion would interrupt that.
    pub(super) copied: bool,
    /// It hears no leader with a majority.
    pub(super) orphaned: bool,
    /// Its store has failed with open requests. The heavy requests that it was sent must not be sent
    /// again: one of them may be the cause.
    pub(super) overrun: bool,
    /// The lowest number leads, among equal replicas. See [`Stance::store_rank`].
    pub(super) preference: u64,
    pub(super) leads: Option<Term>,
    pub(super) majority: bool,
    /// It was elected a moment ago, and its voters are joining.
    pub(super) just_elected: bool,
    pub(super) follows: Option<Term>,
    /// The replica that should lead after it has resigned; 0 for any.
    pub(super) successor: u64,
    /// It works on a slow or large request.
    pub(super) works: bool,
}

impl Stance {
    pub(super) fn can_lead(&self) -> bool {
        self.active && self.fit && self.admitted
    }

    /// The rank of its store's release, which is the upper half of the preference. An engine that does
    /// not name it seems to have the oldest store. That is true while a roll replaces both.
    pub(super) fn store_rank(&self) -> u64 {
        self.preference >> u32::BITS
    }
}

/// The heartbeat between the replicas of a token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(super) stance: Stance,
    /// The end of its log; `None` without a log.
    pub(super) position: Option<OrderPosition>,
    /// Of a leader: the number before its first entry, and the last entry of each term.
    pub(super) first: u64,
    pub(super) terms: Vec<EntryId>,
    /// Of a leader: the receiver's [`Join`] that it serves, and whether the receiver is admitted.
    pub(super) joined: u64,
    pub(super) admits: bool,
    /// The sender's two clocks, milliseconds.
    pub(super) stamp: u64,
    pub(super) wall: u64,
    /// The last stamp that it has from the receiver, that receiver's id, and the stamp's age.
    pub(super) echo: u64,
    pub(super) echo_of: u64,
    pub(super) echo_age: u64,
    /// False for engines that find all answers in the log.
    pub(super) takes_direct_answers: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Join {
    pub(super) term: Term,
    /// Identifies this request; later messages name it.
    pub(super) attempt: u64,
    /// The last entry that both logs have.
    pub(super) common: EntryId,
    /// Whether the replica has further entries.
    pub(super) has_tail: bool,
    /// The keys of these entries.
    pub(super) keys: Vec<Bytes>,
    /// The effects among them that were acknowledged at `DC_ONE`.
    pub(super) acknowledged: Bytes,
    /// The entry at which the replica's store was copied, if it knows no request ids before it.
    pub(super) copied_at: u64,
}

/// The leader's answer to a [`Join`]. A replica with a tail applies all of it in one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Welcome {
    pub(super) attempt: u64,
    pub(super) history: u64,
    /// The repair is too large: the replica needs a copy.
    pub(super) too_large: bool,
    /// The last request id of each coordinator, up to [`Join::copied_at`].
    pub(super) origins: Vec<(u64, u64)>,
    pub(super) entries: Vec<Entry>,
    /// Commands that give the tail's keys their values after these entries.
    pub(super) values: Bytes,
}

/// The first message to every engine of the datacenter, repeated when it changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(super) rack: Bytes,
    pub(super) token: u64,
    /// The engine is told to use one order.
    pub(super) wants: bool,
    /// It distributes no more writes.
    pub(super) agreed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OrderMessage {
    Hello(Hello),
    /// Coordinator to replica.
    Submit(Vec<Operation>),
    /// Replica to coordinator, by request id.
    Answers(Vec<(u64, Bytes)>),
    /// Replica to coordinator: ask another rack.
    Refused,
    /// Replica to coordinator: there is no order, and no request after this id was executed.
    Returned(u64),
    /// Any node to coordinators: a store works on a slow request, so wait.
    Working,
    Status(Box<Status>),
    Join(Box<Join>),
    Welcome(Box<Welcome>),
    /// Leader to follower: attempt, committed number, entries.
    Append(u64, u64, Vec<Entry>),
    /// Leader to follower: attempt, the number of an entry, answers that wait for that entry.
    Direct(u64, u64, Vec<DirectAnswer>),
    /// Follower to leader: attempt, the last entry that its store has executed, the leader's stamp.
    Confirm(u64, u64, u64),
    /// Follower to leader: attempt, requests.
    Forward(u64, Vec<Operation>),
    /// Between any two engines: a [`Notice`](crate::peer_notice::Notice).
    Notice(u64, Vec<Bytes>),
}

#[derive(Default)]
struct Writer(Outgoing);

impl Writer {
    fn letter(&mut self, letter: u8) -> &mut Self {
        self.0.write(|out| out.put_u8(letter));
        self
    }

    fn field(&mut self, field: &impl Field) -> &mut Self {
        field.put(self);
        self
    }

    fn operations(&mut self, operations: &Vec<Operation>) -> &mut Self {
        self.field(operations);
        operations
            .iter()
            .fold(self, |to, it| to.field(&it.repeatable))
    }
}

trait Field: Sized {
    fn put(&self, to: &mut Writer);
    fn take(from: &mut Bytes) -> Option<Self>;
}

impl Field for u64 {
    fn put(&self, to: &mut Writer) {
        to.0.write(|out| out.put_u64_le(*self));
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        from.try_get_u64_le().ok()
    }
}

impl Field for bool {
    fn put(&self, to: &mut Writer) {
        to.0.write(|out| out.put_u8(u8::from(*self)));
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        from.try_get_u8().ok().map(|byte| byte != 0)
    }
}

impl Field for Bytes {
    fn put(&self, to: &mut Writer) {
        (self.len() as u64).put(to);
        to.0.push(self);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        let length = usize::try_from(u64::take(from)?).ok()?;
        (length <= from.len()).then(|| from.split_to(length))
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, to: &mut Writer) {
        (self.len() as u64).put(to);
        for item in self {
            item.put(to);
        }
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        // Collecting into an `Option` allocates for received items, not for the declared count.
        (0..u64::take(from)?).map(|_| T::take(from)).collect()
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, to: &mut Writer) {
        self.is_some().put(to);
        if let Some(item) = self {
            item.put(to);
        }
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        if bool::take(from)? {
            T::take(from).map(Some)
        } else {
            Some(None)
        }
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, to: &mut Writer) {
        self.0.put(to);
        self.1.put(to);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        Some((A::take(from)?, B::take(from)?))
    }
}

/// A struct is its fields, in this order. The flags behind `+` are unknown to earlier releases, so
/// they stand at the end of the message.
macro_rules! fields {
    ($($name:ident { $($field:ident)* $(+ $later:ident)* })*) => {$(
        impl Field for $name {
            fn put(&self, to: &mut Writer) {
                $(self.$field.put(to);)*
            }
            fn take(from: &mut Bytes) -> Option<Self> {
                Some(Self { $($field: Field::take(from)?,)* $($later: false,)* })
            }
        }
    )*};
}

fields! {
    Term { counter leader }
    EntryId { term number }
    OrderPosition { history base term last elected committed unconfirmed level }
    Entry { id ends effects answers }
    Operation { origin id quorum write payload + repeatable }
    DirectAnswer { origin id reply }
    Stance {
        id away active promised stands admitted began fit copied orphaned overrun preference
        leads majority just_elected follows successor + works
    }
    Status {
        stance position first terms joined admits stamp wall echo echo_of echo_age
        + takes_direct_answers
    }
    Join { term attempt common has_tail keys acknowledged copied_at }
    Welcome { attempt history too_large origins entries values }
    Hello { rack token wants agreed }
}

fn later_flag(from: &mut Bytes) -> bool {
    bool::take(from) == Some(true)
}

fn take_operations(from: &mut Bytes) -> Option<Vec<Operation>> {
    let mut operations = Vec::<Operation>::take(from)?;
    for operation in &mut operations {
        operation.repeatable = later_flag(from);
    }
    Some(operations)
}

fn take_status(from: &mut Bytes) -> Option<Box<Status>> {
    let mut status = Status::take(from)?;
    status.takes_direct_answers = later_flag(from);
    status.stance.works = later_flag(from);
    Some(Box::new(status))
}

impl OrderMessage {
    pub(crate) fn write(&self, out: &mut Outgoing) {
        let mut body = Writer::default();
        match self {
            Self::Hello(hello) => body.letter(b'h').field(hello),
            Self::Submit(operations) => body.letter(b's').operations(operations),
            Self::Answers(answers) => body.letter(b'a').field(answers),
            Self::Refused => body.letter(b'x'),
            Self::Returned(after) => body.letter(b'r').field(after),
            Self::Status(status) => body
                .letter(b'b')
                .field(&**status)
                .field(&status.takes_direct_answers)
                .field(&status.stance.works),
            Self::Working => body.letter(b'k'),
            Self::Direct(a, b, c) => body.letter(b'd').field(a).field(b).field(c),
            Self::Join(join) => body.letter(b'j').field(&**join),
            Self::Welcome(welcome) => body.letter(b'w').field(&**welcome),
            Self::Append(a, b, c) => body.letter(b'e').field(a).field(b).field(c),
            Self::Confirm(a, b, c) => body.letter(b'c').field(a).field(b).field(c),
            Self::Forward(a, b) => body.letter(b'f').field(a).operations(b),
            Self::Notice(a, b) => body.letter(b'n').field(a).field(b),
        };
        let length = body.0.unsent;
        out.header(0, Kind::Order, true, Tag::None, length);
        out.write(|out| write::bulk_head(out, length));
        while let Some(piece) = body.0.pop() {
            out.push(&piece);
        }
        out.write(|out| out.put_slice(b"\r\n"));
    }

    /// Reads a whole RESP string. `Ok(None)` is a message of a later release.
    pub(crate) fn read(string: &Bytes) -> Result<Option<Self>, &'static str> {
        let invalid = "an invalid message of the order";
        let mut body = reply::string(string).ok_or(invalid)?;
        let from = &mut body;
        let message = match from.try_get_u8().map_err(|_| invalid)? {
            b'h' => Field::take(from).map(Self::Hello),
            b's' => take_operations(from).map(Self::Submit),
            b'a' => Field::take(from).map(Self::Answers),
            b'x' => Some(Self::Refused),
            b'r' => Field::take(from).map(Self::Returned),
            b'b' => take_status(from).map(Self::Status),
            b'k' => Some(Self::Working),
            b'd' => Field::take(from).map(|(a, (b, c))| Self::Direct(a, b, c)),
            b'j' => Field::take(from).map(Box::new).map(Self::Join),
            b'w' => Field::take(from).map(Box::new).map(Self::Welcome),
            b'e' => Field::take(from).map(|(a, (b, c))| Self::Append(a, b, c)),
            b'c' => Field::take(from).map(|(a, (b, c))| Self::Confirm(a, b, c)),
            b'f' => Field::take(from)
                .zip(take_operations(from))
                .map(|(a, b)| Self::Forward(a, b)),
            b'n' => Field::take(from).map(|(a, b)| Self::Notice(a, b)),
            _ => return Ok(None),
        };
        message.map(Some).ok_or(invalid)
    }
}

pub(super) fn put_answer(answers: &mut BytesMut, origin: u64, id: u64, reply: &[u8]) {
    answers.put_u64_le(origin);
    answers.put_u64_le(id);
    answers.put_u64_le(reply.len() as u64);
    answers.put_slice(reply);
}

/// The answers of an entry: coordinator, request id, reply.
pub(super) fn answers_in(answers: &Bytes) -> impl Iterator<Item = (u64, u64, Bytes)> + use<> {
    let mut rest = answers.clone();
    std::iter::from_fn(move || {
        Field::take(&mut rest).map(|(origin, (id, reply))| (origin, id, reply))
    })
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::dnode::HeaderParser;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written() {
        let entry = Entry {
            effects: vec![7; 100_000].into(),
            answers: Bytes::from_static(b"\r\n"),
            ..Entry::default()
        };
        let status = Status {
            position: Some(OrderPosition::default()),
            echo_age: 9,
            takes_direct_answers: true,
            ..Status::default()
        };
        let operation = |repeatable| Operation {
            origin: 1,
            id: 2,
            quorum: true,
            write: false,
            payload: Bytes::new(),
            repeatable,
        };
        for message in [
            OrderMessage::Forward(1, [false, true].map(operation).into()),
            OrderMessage::Refused,
            OrderMessage::Confirm(1, 2, 3),
            OrderMessage::Append(1, 2, vec![entry.clone(), entry]),
            OrderMessage::Status(Box::new(status)),
        ] {
            let mut out = Outgoing::default();
            message.write(&mut out);
            let mut bytes: BytesMut = std::iter::from_fn(|| out.pop()).flatten().collect();
            let header = HeaderParser::default().parse(&mut bytes).unwrap().unwrap();
            assert_eq!(header.kind, Kind::Order);
            assert_eq!(OrderMessage::read(&bytes.freeze()), Ok(Some(message)));
        }
    }

    proptest! {
        #[test]
        fn a_list_longer_than_its_message_is_refused(
            kind in prop::sample::select(b"sa".to_vec()),
            count in 100_u64..,
            rest in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let body = [&[kind][..], &count.to_le_bytes(), &rest].concat();
            let string = dynomite_protocol::resp::write::bulk_reply(&body);
            prop_assert!(OrderMessage::read(&string).is_err());
        }
    }
}
