//! Defines the messages that engines exchange for leader-based replication (one order). Each
//! message is one RESP string after a peer header, in the encoding of [`dynomite_order::wire`].

use bytes::{Buf as _, BufMut as _, Bytes};
use dynomite_order::wire::{Field, Sink};
use dynomite_order::{Holding, Message, Operation, Reply};
use dynomite_protocol::dnode::{Kind, Tag};
use dynomite_protocol::resp::{reply, write};

use super::map_status::MapStatus;
use crate::buffer::Outgoing;

/// The first replication message that an engine sends to every other engine of its datacenter. The
/// engine sends it again whenever its content changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hello {
    pub rack: Bytes,
    pub token: u64,
    /// The sender is configured to use leader-based replication (one order).
    pub wants: bool,
    /// The sender has stopped sending writes directly to all racks, as leaderless replication does.
    pub agreed: bool,
    /// The sender's progress in a rescale. Set only if the sender has a ring map, which assigns key
    /// ranges to tokens. Older releases ignore this field.
    pub map_status: Option<MapStatus>,
}

impl Field for Hello {
    fn put(&self, to: &mut impl Sink) {
        to.field(&self.rack)
            .field(&self.token)
            .field(&self.wants)
            .field(&self.agreed);
        if let Some(map_status) = &self.map_status {
            to.field(map_status);
        }
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        Some(Self {
            rack: Field::take(from)?,
            token: Field::take(from)?,
            wants: Field::take(from)?,
            agreed: Field::take(from)?,
            map_status: if from.is_empty() {
                None
            } else {
                Some(Field::take(from)?)
            },
        })
    }
}

/// The indexes of the last log entries that a replica has executed and committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CommitProgress {
    pub executed: u64,
    pub committed: u64,
    /// A counter that increases whenever the replica may have discarded executed log entries. After
    /// that, the same indexes refer to different entries.
    pub rewinds: u64,
}

impl CommitProgress {
    /// Whether the replica still has all entries of the earlier report.
    pub(crate) fn continues(&self, earlier: &Self) -> bool {
        self.rewinds == earlier.rewinds && self.executed >= earlier.executed
    }
}

impl Field for CommitProgress {
    fn put(&self, to: &mut impl Sink) {
        to.field(&self.executed)
            .field(&self.committed)
            .field(&self.rewinds);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        Some(Self {
            executed: Field::take(from)?,
            committed: Field::take(from)?,
            rewinds: Field::take(from)?,
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OrderMessage {
    Hello(Hello),
    /// Client requests, which the coordinator (the node that received them) sends to a replica.
    Submit(Vec<Operation>),
    /// A replica's reply to a `Submit`. Answers come with the replica's log position (`Holding`),
    /// from which `WAIT` learns which writes the replica has. Older releases omit the position.
    Reply(Reply, Option<Holding>),
    /// A coordinator asks a replica to send its log position (`Holding`) now, and to keep sending
    /// changes for a while. The number is the epoch (version number) of the coordinator's ring map.
    AskHolding(u64),
    Holding(u64, Option<Holding>),
    /// A replica tells a coordinator how far its log is committed. It sends this before answers
    /// whose log entries may not be committed yet, and again until those entries are committed.
    Progress(CommitProgress),
    /// A node tells the coordinators that a store is busy with a slow request, so that they do not
    /// time out their requests.
    Working,
    /// A consensus message between the replicas of a token.
    Replica(Message),
    /// A [`Notice`](super::Notice), which any engine may send to any other.
    Notice(u64, Vec<Bytes>),
}

impl Sink for Outgoing {
    fn copy(&mut self, bytes: &[u8]) {
        self.write(|out| out.put_slice(bytes));
    }

    fn share(&mut self, bytes: &Bytes) {
        Outgoing::share(self, bytes);
    }
}

impl OrderMessage {
    pub(crate) fn write(&self, out: &mut Outgoing) {
        let mut body = Outgoing::default();
        match self {
            Self::Hello(hello) => body.letter(b'h').field(hello),
            Self::Submit(operations) => Operation::write_list(operations, body.letter(b's')),
            Self::Reply(Reply::Answers(answers), holding) => {
                body.letter(b'a').field(answers).field(holding)
            }
            Self::Reply(Reply::Refused, _) => body.letter(b'x'),
            Self::Reply(Reply::Returned(after), _) => body.letter(b'r').field(after),
            Self::Progress(progress) => body.letter(b'%').field(progress),
            Self::AskHolding(epoch) => body.letter(b'?').field(epoch),
            Self::Holding(epoch, holding) => body.letter(b'!').field(epoch).field(holding),
            Self::Working => body.letter(b'k'),
            Self::Replica(message) => message.write(&mut body),
            Self::Notice(number, strings) => body.letter(b'n').field(number).field(strings),
        };
        let length = body.unsent();
        out.header(0, Kind::Order, true, Tag::None, length);
        out.write(|out| write::bulk_head(out, length));
        while let Some(piece) = body.pop() {
            out.share(&piece);
        }
        out.write(|out| out.put_slice(b"\r\n"));
    }

    /// Decodes a complete RESP string. Returns `Ok(None)` for an unknown message of a newer
    /// release.
    pub(crate) fn read(string: &Bytes) -> Result<Option<Self>, &'static str> {
        let invalid = "an invalid replication message";
        let mut body = reply::string(string).ok_or(invalid)?;
        let from = &mut body;
        let message = match from.try_get_u8().map_err(|_| invalid)? {
            b'h' => Field::take(from).map(Self::Hello),
            b's' => Operation::read_list(from).map(Self::Submit),
            b'a' => Field::take(from)
                .map(|answers| Self::Reply(Reply::Answers(answers), Field::take(from).flatten())),
            b'x' => Some(Self::Reply(Reply::Refused, None)),
            b'r' => Field::take(from).map(|after| Self::Reply(Reply::Returned(after), None)),
            b'%' => Field::take(from).map(Self::Progress),
            b'?' => Field::take(from).map(Self::AskHolding),
            b'!' => Field::take(from).map(|(epoch, holding)| Self::Holding(epoch, holding)),
            b'k' => Some(Self::Working),
            b'n' => Field::take(from).map(|(number, strings)| Self::Notice(number, strings)),
            letter => {
                let message = dynomite_order::read_message(letter, from).map_err(|_| invalid)?;
                return Ok(message.map(Self::Replica));
            }
        };
        message.map(Some).ok_or(invalid)
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use dynomite_protocol::dnode::HeaderParser;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written() {
        let hello = Hello {
            map_status: None,
            rack: "a".into(),
            token: 7,
            wants: true,
            agreed: false,
        };
        for message in [
            OrderMessage::Hello(hello),
            OrderMessage::Progress(CommitProgress {
                executed: 3,
                committed: 2,
                rewinds: 1,
            }),
            OrderMessage::AskHolding(3),
            OrderMessage::Holding(3, None),
            OrderMessage::Reply(Reply::Refused, None),
            OrderMessage::Reply(Reply::Answers(vec![(1, vec![7; 100_000].into())]), None),
        ] {
            let mut out = Outgoing::default();
            message.write(&mut out);
            let mut bytes: BytesMut = std::iter::from_fn(|| out.pop()).flatten().collect();
            let header = HeaderParser::default().parse(&mut bytes).unwrap().unwrap();
            assert_eq!(header.kind, Kind::Order);
            assert_eq!(OrderMessage::read(&bytes.freeze()), Ok(Some(message)));
        }
    }

    #[test]
    fn answers_of_an_earlier_release_have_no_holding() {
        let string = write::bulk_reply(b"a\0\0\0\0\0\0\0\0");
        let answers = OrderMessage::Reply(Reply::Answers(Vec::new()), None);
        assert_eq!(OrderMessage::read(&string), Ok(Some(answers)));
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
