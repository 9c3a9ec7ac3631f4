//! Defines the interface to the store, which is Raft's replicated state machine. A leader's store
//! reports *effects*: deterministic commands that repeat its changes on the followers.

mod dialect;

use bytes::Bytes;
use dynomite_protocol::order::{LogIndex, OrderPosition};

pub use self::dialect::{AbsentHome, Dialect, EffectFormat, Failure, Unit};
use crate::interface::{Attempt, CutId, Now, Operation};

/// The data of one replica. No method blocks: a store works through its calls in order, and reports
/// its progress through [`phase`](Self::phase), [`applied`](Self::applied) and its events.
///
/// The consensus relies on two guarantees:
///
/// * A following store changes only by what it is [fed](Self::feed).
/// * A leading store reports every change, including expiries, in [`StoreEvent::Executed`].
///
/// A store that cannot keep these guarantees reports [`StoreEvent::Lost`] or
/// [`StoreEvent::Deviated`].
pub trait Store {
    /// The format of the store's requests and answers.
    type Dialect: Dialect;

    /// The format of the store's effects.
    fn effect_format(&self) -> &'static dyn EffectFormat;

    /// The store's current role.
    fn phase(&self) -> StorePhase;

    /// The store's current health.
    fn health(&self) -> StoreHealth;

    /// Whether the store has executed everything that it was sent, and has reported all effects.
    fn is_idle(&self) -> bool;

    /// `Some` while a reply from the store is outstanding. The number changes whenever the store
    /// replies to anything.
    fn awaited_answer(&self) -> Option<u64>;

    /// Whether [`poll_event`](Self::poll_event) has an event.
    fn has_events(&self) -> bool;

    /// Removes and returns the store's oldest event.
    fn poll_event(&mut self) -> Option<StoreEvent>;

    /// Called with each tick of the replica. `is_in_sync` says whether the replica is in sync with
    /// its leader; see [`OrderPosition::in_sync`].
    fn tick(&mut self, is_in_sync: bool);

    /// Makes the store a follower. Its data is the result of the entries up to `applied`.
    fn attach(&mut self, applied: LogIndex);

    /// Makes the store a leader. Called only while it follows and is idle.
    fn promote(&mut self);

    /// Begins to turn the leading store into a follower, which stops all changes of its data.
    /// Called repeatedly while the store is still leading.
    fn demote(&mut self);

    /// Makes the store a follower again at entry `last`, once all its changes were polled as
    /// events. Called repeatedly until it follows.
    fn finish_demotion(&mut self, now: Now, last: LogIndex);

    /// Ends the consensus' control of the store, so that the store accepts writes from other
    /// sources again.
    fn release(&mut self);

    /// Abandons all work in flight, and detaches the store at once. Its data stays as it is.
    fn reset(&mut self);

    /// While following: executes the replicated commands of the entries up to `number`. `marking`
    /// says how to update the log position that is saved in the store (the *applied position*).
    fn feed(&mut self, effects: Vec<Bytes>, number: LogIndex, marking: Marking);

    /// While detached: reads the log position that is saved in the store, and reports it in
    /// [`StoreEvent::AppliedPosition`].
    fn read_applied_position(&mut self);

    /// While following: the last entry that the store has executed. `None` in other phases.
    fn applied(&self) -> Option<LogIndex>;

    /// While following: reports that the entries after `number` were dropped from the log, and no
    /// longer count as applied.
    fn rewind_to(&mut self, number: LogIndex);

    /// Whether this quorum read can be a follower read, which a follower's store answers in the
    /// leader's place.
    fn may_read(&self, payload: &[u8]) -> bool;

    /// While following: executes a follower read, for [`StoreEvent::Read`]. Returns false if too
    /// many reads are in flight.
    fn read(&mut self, ticket: ReadTicket, payload: &Bytes) -> bool;

    /// Returns a read request that tells the leader's store which keys were read here since the
    /// last call. It is empty unless the eviction policy depends on key usage, as LRU does.
    fn take_uses(&mut self) -> Bytes;

    /// Whether the store leads and can accept another operation now.
    fn has_capacity(&self) -> bool;

    /// While the store can accept operations: begins internal work that must precede the `next`
    /// operation, and that may form a batch of its own. Returns false while operations must wait.
    fn prepare_for(&mut self, _next: Option<&Operation>) -> bool {
        true
    }

    /// While leading: adds an operation to the open batch, which becomes one log entry. A batch
    /// must not mix quorum writes with `DC_ONE` writes. After a partition, the next leader replays
    /// only `DC_ONE` writes, and always replays whole entries.
    ///
    /// A read that runs on a separate connection to the store joins the batch that is open when its
    /// answer arrives. So its entry follows all writes that it can have seen.
    fn execute(&mut self, operation: &Operation, requester: Requester);

    /// While leading with no open batch: replays another replica's writes as one batch, for example
    /// after a partition. The batch is reported even if `units` is empty.
    fn repeat(&mut self, units: &[Unit]);

    /// Closes the open batch, if there is one. Each batch becomes one entry.
    fn end_batch(&mut self);

    /// Reads the current values of these keys, and reports them in [`StoreEvent::Dumped`]. The
    /// store reads the sizes first and the values later, so it must get no operation until that
    /// event. Never called on a follower's store that replicates [raw storage
    /// records](EffectFormat::is_physical).
    fn dump(&mut self, ticket: u64, keys: impl Iterator<Item = Bytes>, limit: DumpLimit);

    /// Whether a leading store may hide expired data from a read, without replicating a deletion of
    /// that data.
    fn hides_expired_data(&self) -> bool {
        false
    }

    /// Tells the store whether another replica could take over the writes that this store refuses.
    fn set_substitute(&mut self, exists: bool);

    /// Whether clients have an open `WATCH` at this leading store, or are about to. A `WATCH` ends
    /// when the store stops leading.
    fn has_watches(&self) -> bool {
        false
    }

    /// Sets whether a new `WATCH` is returned unexecuted to the engine that sent it, which retries
    /// it.
    fn defer_watches(&mut self, _defers: bool) {}

    /// Sets whether writes that add data get an error, because the volumes are nearly full.
    fn refuse_growth(&mut self, refuses: bool);

    /// While idle at the log position `position`: finds the matching offset in the store's own
    /// replication stream, so that another store can copy it up to there. The result is a
    /// [`StoreEvent::Cut`].
    fn cut(&mut self, id: CutId, position: OrderPosition);
}

/// How much data [`Store::dump`] may read. All requests of the token wait during that read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpLimit {
    /// A low limit. If it is exceeded, the only cost is a full copy for a replica that the majority
    /// does not need.
    Quick,
    /// A high limit. It is used where exceeding the limit may leave the leader without a majority,
    /// or lose writes.
    Full,
}

/// Says how to update the log position that is saved in the store, together with a batch of
/// replicated commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Marking {
    Keep,
    /// Sets the position to `text`. The store's files must never have the old position with any of
    /// the commands, or `text` without all of them.
    Set {
        /// The position to record while the files have only a part of the commands.
        meanwhile: Option<Bytes>,
        text: Bytes,
    },
    /// Deletes the saved position before the first command is executed.
    Remove,
}

/// The role of a store.
///
/// ```text
///   Detached ─▶ Attaching ─▶ Following ─▶ Promoting ─▶ Leading
///      ▲            ▲            │                        │
///      │            └────────────┼──────── Demoting ◀─────┤
///      └──────── Releasing ◀─────┴────────────────────────┘
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StorePhase {
    #[default]
    Detached,
    Attaching,
    Following,
    Promoting,
    Leading,
    Demoting,
    Releasing,
}

/// A store's health. Apart from `syncing`, it decides only which replica leads, and never what
/// commits.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct StoreHealth {
    /// A number that orders stores by their version and modules, or 0 if unknown. A store may not
    /// understand the replicated commands of a store with a higher rank.
    pub rank: u64,
    /// Ticks for which a reply has been outstanding, and the store has shown no sign of work.
    pub unresponsive_ticks: u32,
    /// The store has been unresponsive for too long.
    pub is_stuck: bool,
    /// The store works on a slow request, or a large request, answer or replicated command is in
    /// flight.
    pub has_heavy_work: bool,
    /// The store has worked on one request for longer than any request may take.
    pub is_endless: bool,
    /// The store refuses writes because it cannot save to disk.
    pub cannot_save: bool,
    /// The store itself reports that its volume is nearly full. Despite its name, this flag leads
    /// to the status reason `VolumeFull`, not `VolumeNearlyFull`. See
    /// `dynomite-lifecycle/src/health/volume.rs`.
    pub is_nearly_full: bool,
    /// The store deliberately leaves operations unanswered, so that they go to the next leader.
    pub declines: bool,
    /// The store is being copied, by another store or for a backup.
    pub is_copied: bool,
    pub syncing: Syncing,
}

/// Whether a store syncs each write to disk before it reports the write as executed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Syncing {
    #[default]
    Off,
    /// The store may sync later. Either its settings have not been read yet, or the data of a full
    /// copy is not yet in its files.
    Soon,
    Always,
}

impl Syncing {
    /// Derives the state from the store's settings. `is_set` says whether the store is configured
    /// to sync each write, and is `None` while that is unknown.
    pub fn of(is_set: Option<bool>) -> Self {
        match is_set {
            None => Self::Soon,
            Some(false) => Self::Off,
            Some(true) => Self::Always,
        }
    }
}

/// The sender of an operation. The store hands it back with the answer.
#[derive(Debug, Clone, Copy)]
pub struct Requester {
    pub origin: u64,
    pub id: u64,
    write: bool,
    pub repeatable: bool,
    pub takes_resp3: bool,
    /// The [retries](Operation::retries) of a write at `DC_ONE`.
    retries: Option<u64>,
    /// The replication session of the follower that has forwarded the operation. `None` if it was
    /// submitted at the leader.
    attempt: Option<Attempt>,
}

impl Requester {
    pub(crate) fn new(operation: &Operation, attempt: Option<Attempt>) -> Self {
        Self {
            origin: operation.origin,
            id: operation.id,
            write: operation.write,
            repeatable: operation.repeatable,
            takes_resp3: operation.hints.takes_resp3,
            retries: operation.is_write_at_one().then_some(operation.retries),
            attempt,
        }
    }

    pub(crate) fn attempt(&self) -> Option<Attempt> {
        self.attempt
    }

    pub(crate) fn retries_at_one(&self) -> Option<u64> {
        self.retries
    }

    /// Whether the operation may change data.
    pub fn writes(&self) -> bool {
        self.write
    }
}

/// Identifies a quorum read that a follower's store executes. The store returns the ticket with the
/// answer.
#[derive(Debug, Clone, Copy)]
pub struct ReadTicket {
    pub origin: u64,
    pub id: u64,
    /// The last entry that the store was known to have before the read.
    pub applied: LogIndex,
    pub period: u64,
}

/// A *cut*: the point in a store's own replication stream at which the store has exactly the
/// entries up to `position`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreCut {
    pub position: OrderPosition,
    pub replication_id: String,
    pub offset: u64,
    /// How many keys the store has at that point.
    pub keys: u64,
}

/// What a store reports to its replica.
#[derive(Debug, Clone)]
pub enum StoreEvent {
    /// The store has become a follower. `keys` is its key count, unless it deletes keys on its own.
    Attached { keys: Option<u64> },
    /// The log position that is saved in the store, if any.
    AppliedPosition(Option<Bytes>),
    /// A client's request has deleted the log position that was saved in a leading store.
    PositionErased,
    /// The leader's store has executed a batch. Holds the commands that replicate its changes, and
    /// its answers.
    Executed(Bytes, Vec<(Requester, Bytes)>),
    /// A follower's store has answered a read; `None` if the leader must answer instead. A
    /// follower's store hides expired keys by its own clock, so the answer is `None` whenever an
    /// expiry could have removed something from it.
    Read(ReadTicket, Option<Bytes>),
    /// The result of [`Store::dump`]: its ticket, and the commands that restore the keys. `None` if
    /// the values are too large.
    Dumped(u64, Option<Bytes>),
    /// The results of a transaction for local writes. The replica passes them on to that layer, in
    /// order with the batches.
    Transacted(Ticket, Outcomes),
    /// The result of [`Store::cut`], or `None` if it has failed.
    Cut(CutId, Option<StoreCut>),
    /// The store has refused a write from the other side of a partition, with this error.
    NotRepeated(String),
    /// The store's data may have changed outside the log.
    Deviated(&'static str),
    /// A follower's store has rejected some replicated command after the last entry that it had
    /// [applied](Store::applied). It continues with the later commands, unless the next event is
    /// [`Lost`](Self::Lost).
    Rejected,
    /// The store is detached, and its data is unknown. `overrun` says that it had requests in
    /// flight.
    Lost { why: String, overrun: bool },
}

/// The store's reply to one command of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Answer(Bytes),
    Error(Bytes),
    Number(u64),
}

impl Outcome {
    pub(crate) fn error(&self) -> Option<&Bytes> {
        match self {
            Self::Error(error) => Some(error),
            Self::Answer(_) | Self::Number(_) => None,
        }
    }

    pub(crate) fn number(&self) -> u64 {
        match self {
            Self::Number(number) => *number,
            Self::Answer(_) | Self::Error(_) => 0,
        }
    }

    pub(crate) fn bytes(&self) -> Bytes {
        match self {
            Self::Answer(bytes) | Self::Error(bytes) => bytes.clone(),
            Self::Number(_) => Bytes::new(),
        }
    }
}

/// The store's reply to each command of a transaction, or the error with which it has refused them
/// all.
pub type Outcomes = Result<Vec<Outcome>, Bytes>;

/// Identifies a transaction that a layer above the consensus, such as local writes, has given the
/// store. Only that layer reads the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    pub generation: u64,
    pub owner: u8,
}
