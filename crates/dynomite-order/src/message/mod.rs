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

/// An answer that is sent directly instead of through the log. `request/answers.rs` explains when
/// that happens.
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
    /// The last position of the sender's log; `None` without a log.
    pub position: Option<OrderPosition>,
    /// The index before the sender's first entry, and the last entry of each term. Engines of older
    /// releases send these only while they lead.
    pub first: LogIndex,
    pub terms: Vec<EntryId>,
    /// From a leader: the attempt number of its session with the receiver, and whether it admits
    /// the receiver.
    pub joined: Attempt,
    pub admits: bool,
    /// When the heartbeat was sent, by the sender's monotonic clock and by its wall clock.
    pub sent_at: Uptime,
    pub wall: WallTime,
    /// The last timestamp that the sender got from the receiver, the receiver's incarnation at that
    /// time, and how long ago the timestamp arrived.
    pub echo: Uptime,
    pub echo_of: NodeId,
    pub echo_age: Duration,
    /// False for engines of older releases, which expect all answers in the log.
    pub takes_direct_answers: bool,
    /// The highest hard state serial that the receiver's incarnations before `echo_of` have
    /// reported to the sender.
    pub earlier_serial: u64,
    /// How many committed entries the sender's store has not executed. Their requests may still be
    /// retried at another replica.
    pub unapplied: u64,
    /// False for engines of older releases, which ignore a [`Body::Repair`].
    pub repairs_rejections: bool,
    /// The delays that the sender would cause as the leader; `None` while it lags, and from engines
    /// of older releases.
    pub delays: Option<Delays>,
    /// False for engines of older releases, which assume that a [`Body::Confirm`] covers only
    /// entries that the store has executed.
    pub knows_receipts: bool,
    pub layout: LayoutNote,
    /// False for engines of older releases, which would pass a read index request (one without a
    /// payload) to their store.
    pub gives_read_index: bool,
    /// False for engines of older releases, which ignore [`Join::entries`].
    pub merges_entries: bool,
    /// The sender's heartbeat timeout for the recipient has expired, so the recipient's messages do
    /// not arrive.
    pub misses_recipient: bool,
}

/// The part of a heartbeat that describes the [layout](crate::layout) for the host. The operators
/// of linked rings learn from it when to enable databases 1 to 15, and in which group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LayoutNote {
    /// False for engines of older releases.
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

/// A follower's request for the leader's entries. It does the consistency check of Raft's
/// `AppendEntries` once for the whole session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Join {
    pub term: Term,
    /// Identifies this request. All later messages of the session carry this number.
    pub attempt: Attempt,
    /// The last entry that both logs have.
    pub common: EntryId,
    /// Whether the replica has entries after `common`, which is an uncommitted suffix.
    pub has_suffix: bool,
    /// The keys that the suffix has written.
    pub keys: Vec<Bytes>,
    /// The suffix's effects that were acknowledged at `DC_ONE`. Like `origins` and `executed`, this
    /// is only sent to or from release 0.5.
    pub acknowledged: Bytes,
    /// The entry at which the replica's store was copied, if the replica needs the request ids up
    /// to that entry; otherwise 0.
    pub copied_at: LogIndex,
    /// The last request id of each coordinator among the requests that caused the acknowledged
    /// effects.
    pub origins: Vec<(u64, u64)>,
    /// The first requests that caused those effects. The leader may have executed them too, before
    /// the logs diverged.
    pub executed: Vec<(u64, u64)>,
    /// The commit index and the index before the first entry, if the replica's log begins after its
    /// commit index.
    pub lacks: Option<(LogIndex, LogIndex)>,
    /// The suffix's entries that write, each with whether the replica knows that it was
    /// acknowledged at `DC_ONE`.
    pub entries: Vec<(Entry, bool)>,
    /// The `DC_ONE` writes that the replica will retry, with their retry counts. No client has seen
    /// their earlier results.
    pub unanswered: Vec<(RequestId, u64)>,
}

/// The leader's answer to a [`Join`]. A replica with an uncommitted suffix applies all of it in one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Welcome {
    pub attempt: Attempt,
    pub history: u64,
    /// The repair is too large: the replica needs a full copy.
    pub too_large: bool,
    /// The last request id of each coordinator, up to [`Join::copied_at`]. Empty if the leader
    /// itself was copied recently and does not have these ids.
    pub origins: Vec<(u64, u64)>,
    pub entries: Vec<Entry>,
    /// Commands that give the suffix's keys their values after these entries.
    pub values: Bytes,
    /// The entries that the replica [lacks](Join::lacks), and the position before them. Without
    /// them, the replica could not later merge with a peer whose log diverges at one of these
    /// entries.
    pub earlier: Option<Earlier>,
}

/// Raft's `AppendEntries`. The [`Join`] has already matched the logs, so the attempt number
/// replaces `term`, `prevLogIndex` and `prevLogTerm`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Append {
    pub attempt: Attempt,
    pub committed: LogIndex,
    pub entries: Vec<Entry>,
    /// No client waits for the confirmation of these entries.
    pub is_unawaited: bool,
}

/// The fields that a heartbeat to another datacenter has in addition to its [`Status`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Beacon {
    /// The sender is in the home, and operations can succeed through it.
    pub serves: bool,
    /// Present if the sender's datacenter asks to become the home: the first term of the epoch that
    /// it asks for.
    pub asks: Option<Term>,
    /// The attempt number of the sender's subscription to the receiver's log; 0 ends that stream.
    pub reads: Attempt,
    /// The datacenters that the sender can reach, and its own datacenter, as a bit set.
    pub hears: u64,
    pub tally: Tally,
}

/// A reader's request for a stream of committed entries. See [`Join`] for the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Subscribe {
    pub attempt: Attempt,
    pub after: Cursor,
    pub copied_at: LogIndex,
}

/// The next entries of a stream. Even without entries, it tells the reader that its whole log is
/// committed.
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
    /// Leader to a joining replica, before the `Welcome`: the merge needs the replica's values of
    /// these keys.
    Wanted(Attempt, Vec<Bytes>),
    /// The reply to `Wanted`: the commands that restore those values, or nothing if they are too
    /// large.
    Values(Attempt, Bytes),
    /// To any replica with a backlog: send some entries after this cursor.
    Fetch(Cursor),
    /// The reply to `Fetch`. It has no entries if the backlog does not have the next entry.
    Fetched(Run),
    /// Leader to a [follower with older entries](crate::rules::merging) that a merge needs: send
    /// the entries after the first index, up to the second.
    Borrow(LogIndex, LogIndex),
    Lent(Box<Earlier>),
    Append(Append),
    /// Leader to follower: answers that bypass the log. The follower holds them back as if they
    /// were in this entry.
    Direct(Attempt, LogIndex, Vec<DirectAnswer>),
    /// Follower to leader, as the reply to `AppendEntries`: the last entry that the follower's store has
    /// executed or is sure to execute, and the leader's last [`Status::sent_at`].
    Confirm(Attempt, LogIndex, Uptime),
    /// Follower to leader: operations for the leader to execute.
    Forward(Attempt, Vec<Operation>),
    Extension(Opaque<dyn Payload>),
    /// To the leader, from any datacenter: append a repair entry for a rejected effect. The leader
    /// replies only if it refuses.
    Repair(RepairRequest),
    RepairRefused(RepairRequest),
    /// The records of lost writes, sent to all peers every second.
    Losses(Vec<Loss>),
    /// This variant and those below are sent only between datacenters. `Forward` and `Direct` are
    /// also used there, between a reader and its source.
    Beacon(Box<(Beacon, Status)>),
    Subscribe(Subscribe),
    Piece(Box<Piece>),
    /// The sender has no entry that follows this cursor.
    Lacks(Cursor),
}

/// Asks for a repair entry: the sender's store has executed an unknown part of the entries after
/// `after`, up to `last`.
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
