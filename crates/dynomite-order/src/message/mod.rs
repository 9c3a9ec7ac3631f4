//! Defines the messages between the replicas of a token.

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

/// A message between two replicas. The engine transports it without looking inside.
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

/// A message of the [extension](crate::extension), which is a layer on top of the consensus, such
/// as local writes.
pub(crate) trait Payload: Any + Debug + Send + Sync {
    /// Encodes the message, beginning with the letter that identifies its type.
    fn write(&self, to: &mut dyn Sink);
}

/// An answer to a client's request that the leader sends directly to the requesting replica,
/// instead of through the log. `request/answers.rs` explains when that happens.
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
    /// Set by a leader: the id of its replication session with the receiver, and whether the
    /// receiver may count towards a majority again after a restart.
    pub joined: Attempt,
    pub admits: bool,
    /// When the heartbeat was sent, by the sender's monotonic clock and by its wall clock.
    pub sent_at: Uptime,
    pub wall: WallTime,
    /// The last `sent_at` that the sender got from the receiver, the id of the receiver's process
    /// at that time, and how long ago that heartbeat arrived.
    pub echo: Uptime,
    pub echo_of: NodeId,
    pub echo_age: Duration,
    /// False for engines of older releases, which expect all answers in the log.
    pub takes_direct_answers: bool,
    /// The highest version number (serial) of the receiver's saved Raft state that its processes
    /// before `echo_of` have reported. It lets the receiver detect that its volume is stale.
    pub earlier_serial: u64,
    /// How many committed entries the sender's store has not executed. Their requests may still be
    /// retried at another replica.
    pub unapplied: u64,
    /// Whether the sender can repair keys after a store has rejected a command. False for engines
    /// of older releases, which ignore a [`Body::Repair`].
    pub repairs_rejections: bool,
    /// The delays that the sender would cause as the leader; `None` while it lags, and from engines
    /// of older releases.
    pub delays: Option<Delays>,
    /// Whether the sender knows that a follower may confirm entries before its store has executed
    /// them. False for engines of older releases, which assume that a [`Body::Confirm`] covers only
    /// executed entries.
    pub knows_receipts: bool,
    pub layout: LayoutNote,
    /// Whether the sender answers requests for a Raft read index, which have no payload. False for
    /// engines of older releases, which would pass such a request to their store.
    pub gives_read_index: bool,
    /// Whether the sender can merge a joining replica's complete entries. False for engines of
    /// older releases, which ignore [`Join::entries`].
    pub merges_entries: bool,
    /// Set if the sender has stopped receiving the recipient's messages, so that its heartbeat
    /// timeout has expired.
    pub misses_recipient: bool,
}

/// The part of a heartbeat that reports support for the Redis databases 1 to 15 (see
/// [`layout`](crate::layout)). The operators of linked rings learn from it when to enable those
/// databases, and which token's replicas hold them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LayoutNote {
    /// Whether the sender supports databases other than 0. False for engines of older releases.
    pub knows_databases: bool,
    pub peers_know_databases: bool,
    pub first_group: Option<Token>,
}

impl Status {
    /// Returns the round-trip time for this heartbeat, which has arrived `now`. Valid only if the
    /// heartbeat echoes one of this replica's timestamps.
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
    /// Whether the replica has entries after `common`, which the leader does not have. These
    /// entries are its *uncommitted suffix*.
    pub has_suffix: bool,
    /// The keys that the suffix has written.
    pub keys: Vec<Bytes>,
    /// The commands of the suffix's writes that were acknowledged at `DC_ONE`. Like `origins` and
    /// `executed`, this is only sent to or from release 0.5.
    pub acknowledged: Bytes,
    /// If the replica's store is a full copy, the replica does not know the ids of the earlier
    /// requests. This is the entry up to which it needs those ids, or 0 if it needs none.
    pub copied_at: LogIndex,
    /// For each engine that has sent one of the `acknowledged` writes, its last request id.
    pub origins: Vec<(u64, u64)>,
    /// The ids of the first requests behind the `acknowledged` writes. The leader may have executed
    /// them too, before the logs diverged.
    pub executed: Vec<(u64, u64)>,
    /// Set if the replica's log begins after its commit index, so that it is missing uncommitted
    /// entries. Holds the commit index, and the index before the log's first entry.
    pub lacks: Option<(LogIndex, LogIndex)>,
    /// The suffix's entries that write, each with whether the replica knows that it was
    /// acknowledged at `DC_ONE`.
    pub entries: Vec<(Entry, bool)>,
    /// The `DC_ONE` writes that the replica will retry, with their retry counts. No client has seen
    /// their earlier results.
    pub unanswered: Vec<(RequestId, u64)>,
}

/// The leader's answer to a [`Join`]. A replica whose log has diverged from the leader's applies
/// the entries and the values in one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Welcome {
    pub attempt: Attempt,
    pub history: u64,
    /// Set if the diverged keys are too many or too large to resend. The replica then needs a full
    /// copy.
    pub too_large: bool,
    /// The last request id of each sending engine, up to [`Join::copied_at`]. Empty if the leader
    /// itself has made a full copy recently, and does not have these ids.
    pub origins: Vec<(u64, u64)>,
    pub entries: Vec<Entry>,
    /// Commands that set the replica's diverged keys to their values after `entries`.
    pub values: Bytes,
    /// The earlier entries that the replica [lacks](Join::lacks), and the position before them.
    /// Without them, the replica could not later merge the writes of a peer whose log diverges at
    /// one of these entries.
    pub earlier: Option<Earlier>,
}

/// Raft's `AppendEntries`. The [`Join`] has already matched the logs, so the session's id `attempt`
/// replaces `term`, `prevLogIndex` and `prevLogTerm`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Append {
    pub attempt: Attempt,
    pub committed: LogIndex,
    pub entries: Vec<Entry>,
    /// Set if no client waits for the follower to confirm these entries.
    pub is_unawaited: bool,
}

/// The fields that a heartbeat to another datacenter has in addition to its [`Status`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Beacon {
    /// Whether the sender is in the home, and operations can succeed through it.
    pub serves: bool,
    /// Present if the sender's datacenter asks to become the home. Each change of home begins a new
    /// *epoch* (a range of terms), and this is the first term of the requested epoch.
    pub asks: Option<Term>,
    /// The id of the sender's subscription to the receiver's log. The value 0 ends the
    /// subscription.
    pub reads: Attempt,
    /// The datacenters that the sender can reach, and its own datacenter, as a bit set.
    pub hears: u64,
    pub tally: Tally,
}

/// A request from a replica outside the home for a stream of committed entries. See [`Join`] for
/// the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Subscribe {
    pub attempt: Attempt,
    pub after: Cursor,
    pub copied_at: LogIndex,
}

/// The next committed entries for a subscribed replica outside the home. Even without entries, the
/// message tells that replica that its whole log is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Piece {
    pub attempt: Attempt,
    pub run: Run,
    /// The last request id of each sending engine, for a replica that has made a full copy. See
    /// [`Welcome::origins`].
    pub origins: Option<Vec<(u64, u64)>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Body {
    Status(Box<Status>),
    Join(Box<Join>),
    Welcome(Box<Welcome>),
    /// Leader to a joining replica, before the `Welcome`: asks for the replica's values of these
    /// keys, which the leader needs to merge the replica's writes.
    Wanted(Attempt, Vec<Bytes>),
    /// The reply to `Wanted`: the commands that restore those values, or nothing if they are too
    /// large.
    Values(Attempt, Bytes),
    /// To any replica that keeps committed entries on its volume (a backlog): asks for some entries
    /// after this cursor.
    Fetch(Cursor),
    /// The reply to `Fetch`. It has no entries if the backlog does not have the next entry.
    Fetched(Run),
    /// Leader to a [follower with older entries](crate::rules::merging): asks for the entries after
    /// the first index, up to the second. The leader needs them to merge another replica's writes.
    Borrow(LogIndex, LogIndex),
    Lent(Box<Earlier>),
    Append(Append),
    /// Leader to follower: answers that bypass the log. The follower delays them as if they were in
    /// the entry with this index.
    Direct(Attempt, LogIndex, Vec<DirectAnswer>),
    /// Follower to leader, as the reply to `AppendEntries`: the last entry that the follower's store has
    /// executed or is sure to execute, and the leader's last [`Status::sent_at`].
    Confirm(Attempt, LogIndex, Uptime),
    /// Follower to leader: operations for the leader to execute.
    Forward(Attempt, Vec<Operation>),
    Extension(Opaque<dyn Payload>),
    /// To the leader, from any datacenter: the sender's store has rejected a replicated command.
    /// Asks for a repair entry with the values of the affected keys. The leader replies only if it
    /// refuses.
    Repair(RepairRequest),
    RepairRefused(RepairRequest),
    /// The records of lost writes, sent to all peers every second.
    Losses(Vec<Loss>),
    /// A heartbeat to another datacenter. This variant and those below are sent only between
    /// datacenters. `Forward` and `Direct` are used between datacenters too.
    Beacon(Box<(Beacon, Status)>),
    Subscribe(Subscribe),
    Piece(Box<Piece>),
    /// Refuses a `Subscribe`, because the sender does not have the entry that follows this cursor.
    Lacks(Cursor),
}

/// Asks the leader for a repair entry, which holds the current values of all keys written by the
/// entries after `after`, up to `last`. The sender's store has executed an unknown part of those
/// entries.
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
