//! The messages between the replicas of a group.

mod codec;
mod peer_state;

use std::any::Any;
use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::home::Tally;
use dynomite_protocol::order::{EntryId, LogIndex, Loss, OrderPosition, Term};
use dynomite_protocol::token::Token;

pub(crate) use self::peer_state::{
    Availability, Majority, PeerRole, PeerState, StoreState, VolumeState, Voting,
};
use crate::interface::{Attempt, Delays, NodeId, Now, Opaque, Operation, Uptime, WallTime};
use crate::log::{Cursor, Earlier, Entry, Log, RequestId, Run, Span};
use crate::wire::Sink;

/// A message between two replicas. The host carries it without looking inside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message(Body);

impl Message {
    pub(crate) fn new(body: Body) -> Self {
        Self(body)
    }

    pub(crate) fn into_body(self) -> Body {
        self.0
    }
}

/// A message of the [extension](crate::extension).
pub(crate) trait Payload: Any + Debug + Send + Sync {
    /// Encodes the message, with its letter.
    fn write(&self, to: &mut dyn Sink);
}

/// An answer that bypasses the log; `request/answers.rs` says when.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DirectAnswer {
    pub origin: u64,
    pub id: u64,
    pub reply: Bytes,
}

/// The heartbeat between the replicas of a token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the format of the message")]
pub(crate) struct Status {
    pub state: PeerState,
    /// The end of its log; `None` without a log.
    pub position: Option<OrderPosition>,
    /// The number before its first entry, and the last entry of each term. Earlier engines send these only as leaders.
    pub first: LogIndex,
    pub terms: Vec<EntryId>,
    /// Of a leader: the receiver's [`Join`] that it serves, and whether the receiver is admitted.
    pub joined: Attempt,
    pub admits: bool,
    /// The sender's two clocks.
    pub sent_at: Uptime,
    pub wall: WallTime,
    /// The last timestamp that it has from the receiver, that receiver's id, and the timestamp's age.
    pub echo: Uptime,
    pub echo_of: NodeId,
    pub echo_age: Duration,
    /// False for engines that find all answers in the log.
    pub takes_direct_answers: bool,
    /// The highest serial that the sender has heard from the starts before `echo_of`.
    pub earlier_serial: u64,
    /// How many committed entries its store has not executed. Their requests may still go to another replica.
    pub unapplied: u64,
    /// False for engines that ignore a [`Body::Repair`].
    pub repairs_rejections: bool,
    /// How quick it would be as the leader; `None` while it lags, and from earlier engines.
    pub delays: Option<Delays>,
    /// False for engines that take each [`Body::Confirm`] for the progress of a store.
    pub knows_receipts: bool,
    pub layout: LayoutNote,
    /// False for engines that would give a request without a payload to their store.
    pub gives_read_index: bool,
    /// False for engines that ignore [`Join::entries`].
    pub merges_entries: bool,
    /// The recipient has fallen silent at the sender, so its messages are lost on their way.
    pub misses_recipient: bool,
}

/// What a heartbeat carries for the [host](crate::layout). The operators of linked rings learn from it when to
/// switch on databases 1 to 15, and on which group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LayoutNote {
    /// False for earlier engines.
    pub knows_databases: bool,
    pub peers_know_databases: bool,
    pub first_group: Option<Token>,
}

impl Status {
    /// The round trip that ends `now`, if this status echoes a timestamp of ours.
    pub(crate) fn round_trip(&self, now: Now) -> Duration {
        now.uptime().since(self.echo).saturating_sub(self.echo_age)
    }
}

/// A follower's request for the leader's entries. It does Raft's consistency check once for the whole connection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Join {
    pub term: Term,
    /// Identifies this request; later messages name it.
    pub attempt: Attempt,
    /// The last entry that both logs have.
    pub common: EntryId,
    /// Whether the replica has further entries.
    pub has_suffix: bool,
    /// The keys of these entries.
    pub keys: Vec<Bytes>,
    /// Only to or from release 0.5, like `origins` and `executed`: their effects that were acknowledged at `DC_ONE`.
    pub acknowledged: Bytes,
    /// The entry at which the replica's store was copied, if it knows no request ids before it.
    pub copied_at: LogIndex,
    /// The last request id of each coordinator behind the acknowledged effects.
    pub origins: Vec<(u64, u64)>,
    /// The first requests behind those effects. A leader may have executed them too, before the two parted.
    pub executed: Vec<(u64, u64)>,
    /// The last commit and the number before the first entry, if the replica's log begins after that commit.
    pub lacks: Option<(LogIndex, LogIndex)>,
    /// The further entries that write, each with whether the replica knows it to be acknowledged at `DC_ONE`.
    pub entries: Vec<(Entry, bool)>,
    /// The writes at `DC_ONE` that it will send again, with their retries. No client has their earlier results.
    pub unanswered: Vec<(RequestId, u64)>,
}

/// The leader's answer to a [`Join`]. A replica with an uncommitted suffix applies all of it in one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Welcome {
    pub attempt: Attempt,
    pub history: u64,
    /// The repair is too large: the replica needs a copy.
    pub too_large: bool,
    /// The last request id of each coordinator, up to [`Join::copied_at`]. A leader that is a new copy sends none.
    pub origins: Vec<(u64, u64)>,
    pub entries: Vec<Entry>,
    /// Commands that give the suffix's keys their values after these entries.
    pub values: Bytes,
    /// The entries that the replica [lacks](Join::lacks), and the position before them. Without those, it could
    /// not merge with a replica that has parted at one of them.
    pub earlier: Option<Earlier>,
}

/// Raft's `AppendEntries`. The [`Join`] has matched the logs, so the attempt stands for the term and the previous entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Append {
    pub attempt: Attempt,
    pub committed: LogIndex,
    pub entries: Vec<Entry>,
    /// No client waits for the confirmation of these entries.
    pub is_unawaited: bool,
}

/// What a heartbeat to another datacenter has beside its [`Status`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Beacon {
    /// The sender is in the home, and operations can succeed through it.
    pub serves: bool,
    /// The start of the epoch for which the sender's datacenter asks for a handover.
    pub asks: Option<Term>,
    /// The attempt of the sender's subscription at the receiver; 0 ends the receiver's stream.
    pub reads: Attempt,
    /// The datacenters that the sender hears, and its own, as a set of bits.
    pub hears: u64,
    pub tally: Tally,
}

/// A reader's request for a stream. See [`Join`] for the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Subscribe {
    pub attempt: Attempt,
    pub after: Cursor,
    pub copied_at: LogIndex,
}

/// The next entries of a stream. Even without entries, it says that the reader's log is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Piece {
    pub attempt: Attempt,
    pub run: Run,
    /// See [`Welcome::origins`].
    pub origins: Option<Vec<(u64, u64)>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Body {
    Status(Box<Status>),
    Join(Box<Join>),
    Welcome(Box<Welcome>),
    /// Before a `Welcome`: the merge needs the joining replica's values of these keys.
    Wanted(Attempt, Vec<Bytes>),
    /// The answer: the commands that restore those values, or none if they are too large.
    Values(Attempt, Bytes),
    /// To any replica with a backlog: send some entries after this one.
    Fetch(Cursor),
    /// The answer, which has no entries if the backlog lacks the next one.
    Fetched(Run),
    /// Leader to a [lender](crate::rules::merging): send the entries after the first number, up to the second.
    Borrow(LogIndex, LogIndex),
    Lent(Box<Earlier>),
    Append(Append),
    /// Leader to follower: answers that wait for this entry.
    Direct(Attempt, LogIndex, Vec<DirectAnswer>),
    /// Follower to leader, as the reply to `AppendEntries`: the last entry that the follower's store has
    /// executed or is sure to execute, and the leader's last [`Status::sent_at`].
    Confirm(Attempt, LogIndex, Uptime),
    /// Follower to leader.
    Forward(Attempt, Vec<Operation>),
    Extension(Opaque<dyn Payload>),
    /// To the leader, from any datacenter: write a repair entry. Only a refusal is answered.
    Repair(RepairRequest),
    RepairRefused(RepairRequest),
    /// To all peers, every second.
    Losses(Vec<Loss>),
    /// Only over a channel, here and below. `Forward` and `Direct` also go there, between reader and source.
    Beacon(Box<(Beacon, Status)>),
    Subscribe(Subscribe),
    Piece(Box<Piece>),
    /// The sender has no entry that continues this one.
    Lacks(Cursor),
}

/// The sender's store has an unknown part of the entries after `after`, up to `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RepairRequest {
    pub after: Cursor,
    pub last: LogIndex,
}

impl RepairRequest {
    pub(crate) fn new(log: &Log, span: Span) -> Self {
        Self {
            after: log.position_at(span.after).into(),
            last: span.last,
        }
    }

    pub(crate) fn span(self) -> Span {
        Span {
            after: self.after.entry.number,
            last: self.last,
        }
    }
}
