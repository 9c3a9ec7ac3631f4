//! The seam to the replicated state machine.

mod dialect;

use bytes::Bytes;
use dynomite_protocol::order::{LogIndex, OrderPosition};

pub use self::dialect::{AbsentHome, Dialect, EffectFormat, Failure, Unit};
use crate::interface::{Attempt, CutId, Now, Operation};

/// The data of one replica. No method waits: a store works through its calls in order, and shows its
/// progress by [`phase`](Self::phase), [`applied`](Self::applied) and its events.
///
/// The order relies on two promises:
///
/// * A following store changes only by what it is [fed](Self::feed).
/// * A leading store reports every change, also an expiry, in [`StoreEvent::Executed`].
///
/// A store that cannot keep them reports [`StoreEvent::Lost`] or [`StoreEvent::Deviated`].
pub trait Store {
    /// The format of its requests and answers.
    type Dialect: Dialect;

    /// The format of its effects.
    fn effect_format(&self) -> &'static dyn EffectFormat;

    /// Its present role.
    fn phase(&self) -> StorePhase;

    /// How well it works.
    fn health(&self) -> StoreHealth;

    /// Whether it has executed all that it was sent, and has reported all effects.
    fn is_idle(&self) -> bool;

    /// While it owes an answer: a number that changes whenever it answers anything.
    fn awaited_answer(&self) -> Option<u64>;

    /// Whether [`poll_event`](Self::poll_event) has an event.
    fn has_events(&self) -> bool;

    /// Takes its oldest event.
    fn poll_event(&mut self) -> Option<StoreEvent>;

    /// Called with each tick of the replica. See [`OrderPosition::in_sync`].
    fn tick(&mut self, is_in_sync: bool);

    /// Begins to follow. Its data is the result of the entries up to `applied`.
    fn attach(&mut self, applied: LogIndex);

    /// Begins to lead. Called only while it follows and is idle.
    fn promote(&mut self);

    /// Stops all changes of its data. Called again for as long as it stays in the lead.
    fn demote(&mut self);

    /// Follows again from entry `last`, if all its effects were polled. Called until it does.
    fn finish_demotion(&mut self, now: Now, last: LogIndex);

    /// Leaves the order, and takes writes from others again.
    fn release(&mut self);

    /// Gives up all open work, and is detached at once. Its data stays as it is.
    fn reset(&mut self);

    /// While it follows: executes the effects of the entries up to `number`.
    fn feed(&mut self, effects: Vec<Bytes>, number: LogIndex, marking: Marking);

    /// While it is detached: reads its applied position, for [`StoreEvent::AppliedPosition`].
    fn read_applied_position(&mut self);

    /// While it follows: the last entry that it has executed. `None` in other phases.
    fn applied(&self) -> Option<LogIndex>;

    /// While it follows: the entries after `number` were given up, and no longer count as applied.
    fn rewind_to(&mut self, number: LogIndex);

    /// Whether a following store can answer this quorum read in the leader's place.
    fn may_read(&self, payload: &[u8]) -> bool;

    /// While it follows: executes such a read, for [`StoreEvent::Read`]. Returns false if it has no room for it now.
    fn read(&mut self, ticket: ReadTicket, payload: &Bytes) -> bool;

    /// A read that tells the leader's store which keys were read here since the last call. It is empty unless
    /// that store evicts keys by their use.
    fn take_uses(&mut self) -> Bytes;

    /// Whether it leads and takes another operation now.
    fn has_room(&self) -> bool;

    /// While it has room: begins work of its own that must precede the `next` operation, and that may be a batch.
    /// Returns false while operations must wait.
    fn prepare_for(&mut self, _next: Option<&Operation>) -> bool {
        true
    }

    /// While it leads: adds an operation to the open batch. A batch must not mix writes that need a
    /// quorum with other writes, because a merge repeats only the latter, and repeats whole entries.
    ///
    /// A read that runs aside joins the batch that is open when its answer is there. So its entry follows all writes
    /// that it can have seen.
    fn execute(&mut self, operation: &Operation, requester: Requester);

    /// While it leads and has no open batch: executes another replica's effects as one batch, even if they are none.
    fn repeat(&mut self, units: &[Unit]);

    /// Closes the open batch, if there is one. Each batch becomes one entry.
    fn end_batch(&mut self);

    /// Reads the present values of these keys, for [`StoreEvent::Dumped`]. A following store is asked only
    /// if its effects are not [physical](EffectFormat::is_physical). The store asks for their sizes first, so it
    /// must get no operation until that event.
    fn dump(&mut self, ticket: u64, keys: impl Iterator<Item = Bytes>, limit: DumpLimit);

    /// Whether a leading store may hide expired data from a read, without an effect that deletes that data.
    fn hides_expired_data(&self) -> bool {
        false
    }

    /// Says whether another replica could take the writes that this store refuses.
    fn set_substitute(&mut self, exists: bool);

    /// Whether a leading store has watches, or is about to. They end with its lead.
    fn has_watches(&self) -> bool {
        false
    }

    /// Says whether new watches are given back to their coordinators, which try them again.
    fn defer_watches(&mut self, _defers: bool) {}

    /// Says whether writes that add data get an error, because the volumes are nearly full.
    fn refuse_growth(&mut self, refuses: bool);

    /// While it is idle at `position`: finds the point for a copy, for [`StoreEvent::Cut`].
    fn cut(&mut self, id: CutId, position: OrderPosition);
}

/// How much a dump may read. All requests of the token wait for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpLimit {
    /// A refusal costs only the copy of a replica that the majority does not need.
    Quick,
    /// A refusal may cost the majority, or writes.
    Full,
}

/// What becomes of a store's applied position with some effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Marking {
    Keep,
    /// The store's files never have an earlier applied position with any of the effects, or `text` without all.
    Set {
        /// The position of files that have only a part of the effects.
        meanwhile: Option<Bytes>,
        text: Bytes,
    },
    /// The applied position goes before the first effect.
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

/// What a store observes of itself. Apart from `syncing`, it decides which replica leads, never what commits.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct StoreHealth {
    /// The rank of its release and its modules; 0 if unknown. A store may not know the effects of a higher rank.
    pub rank: u64,
    /// Ticks for which it has owed an answer and shown no work.
    pub silent_ticks: u32,
    /// It has been silent for too long.
    pub is_stuck: bool,
    /// It works on a slow request, or a large request, answer or effect is on its way.
    pub has_heavy_work: bool,
    /// It has worked on one request for longer than any request may take.
    pub is_endless: bool,
    /// It refuses writes because it cannot save.
    pub cannot_save: bool,
    /// It says itself that its volume is nearly full.
    pub is_nearly_full: bool,
    /// It leaves operations unanswered, so that they go to the next leader.
    pub declines: bool,
    /// Another store or a backup copies it.
    pub is_copied: bool,
    pub syncing: Syncing,
}

/// Whether a store has its effects on disk before it reports them, or reports them as applied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Syncing {
    #[default]
    Off,
    /// Its settings are not read yet, or its files still lack the data of a copy.
    Soon,
    Always,
}

impl Syncing {
    /// `is_set` is `None` while the settings are unknown.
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
    /// The attempt of the follower that has forwarded it; `None` for the leader's own request.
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

/// Names a read of a following store. The store hands it back with the answer.
#[derive(Debug, Clone, Copy)]
pub struct ReadTicket {
    pub origin: u64,
    pub id: u64,
    /// The last entry that the store was known to have before the read.
    pub applied: LogIndex,
    pub period: u64,
}

/// The point in a store's own replication stream at which it has exactly the entries of `position`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreCut {
    pub position: OrderPosition,
    pub replication_id: String,
    pub offset: u64,
    /// How many keys the store has there.
    pub keys: u64,
}

/// What a store reports to its replica.
#[derive(Debug, Clone)]
pub enum StoreEvent {
    /// The store has become a follower. `keys` is its key count, unless it deletes keys on its own.
    Attached { keys: Option<u64> },
    /// The applied position that the store has, if any.
    AppliedPosition(Option<Bytes>),
    /// A request has deleted the applied position of a leading store.
    PositionErased,
    /// The effects and answers of one batch.
    Executed(Bytes, Vec<(Requester, Bytes)>),
    /// A following store's answer to a read; `None` if the leader must answer. A following store hides keys by
    /// its own clock, so that holds for every answer that an expiry could have shortened.
    Read(ReadTicket, Option<Bytes>),
    /// The ticket of a dump, and the effects that restore its keys; `None` if they are too large.
    Dumped(u64, Option<Bytes>),
    /// The end of a transaction. The replica passes it on to its extension, in order with the batches.
    Transacted(Ticket, Outcomes),
    /// The outcome of a cut; `None` if it has failed.
    Cut(CutId, Option<StoreCut>),
    /// The store has refused a write from the other side of a partition, with this error.
    NotRepeated(String),
    /// The store may have changed outside the log.
    Deviated(&'static str),
    /// A follower's store has rejected some effect after the last entry that it had [applied](Store::applied).
    /// It goes on with the later effects, unless it is lost next.
    Rejected,
    /// The store is detached, and its data is unknown. `overrun` says that it had open requests.
    Lost { why: String, overrun: bool },
}

/// The result of one step of a transaction.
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

/// One outcome for each step, or the error with which the store has refused them all.
pub type Outcomes = Result<Vec<Outcome>, Bytes>;

/// Names a transaction that a layer above the consensus has given the store. Only that layer reads the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    pub generation: u64,
    pub owner: u8,
}
