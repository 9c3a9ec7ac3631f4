//! What [local writes](crate::local) need of a store: a few kinds of step, and the meaning of its commands.

use bytes::Bytes;

use crate::store::{Store, Ticket};

/// A store that [`LocalWrites`](super::LocalWrites) can use.
pub trait LocalStore: Store {
    /// `None` if the store supports neither overlays nor deliveries.
    fn local_format(&self) -> Option<&'static dyn LocalFormat>;
    /// Executes steps, for [`StoreEvent::Transacted`](crate::StoreEvent::Transacted). Called only if the
    /// store has a [`LocalFormat`].
    fn transact(&mut self, ticket: Ticket, transaction: Transaction);
}

/// When a key expires, in milliseconds since 1970. A later expiry compares as greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry(pub u64);

impl Expiry {
    /// The key does not exist.
    pub const ABSENT: Self = Self(0);
    pub const NEVER: Self = Self(u64::MAX);

    pub(super) fn has_passed(self, unix_millis: u64) -> bool {
        self.0 <= unix_millis
    }
}

/// What a write does to its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteKind {
    /// It replaces or deletes the whole key.
    Replace,
    /// It changes a part of the value, and keeps the expiry time.
    Change,
    /// It changes only the expiry time.
    Expire,
    /// It restores the complete value if the key has expired at the home despite a local TTL
    /// extension. No client sends this kind.
    Rescue,
}

/// The part of a request or an effect that concerns one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyWrite {
    pub key: Bytes,
    pub kind: WriteKind,
    /// The command that repeats the change of the value, without an expiry time. Empty if there is
    /// no such command.
    pub command: Bytes,
}

impl KeyWrite {
    /// The command, if it changes a part of the value.
    pub(super) fn change(&self) -> Option<&Bytes> {
        (self.kind == WriteKind::Change && !self.command.is_empty()).then_some(&self.command)
    }
}

/// A request that a following datacenter may execute itself.
#[derive(Debug, Clone, Default)]
pub struct PlainWrite {
    /// The writes to each key. They share no memory with the request, whose buffer may be much
    /// larger.
    pub writes: Vec<KeyWrite>,
    /// Present for a *blind* write, which cannot fail and does not depend on the keys' old values:
    /// its answer, and the keys' new expiry time.
    pub blind: Option<(Bytes, Expiry)>,
    /// The request to run on the overlays instead, if a follower's store would execute the original
    /// differently.
    pub substitute: Option<Bytes>,
}

/// One effect in an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// With the key's new expiry time, if the effect sets one.
    Write(KeyWrite, Option<Expiry>),
    Flush,
    /// The version vector was evicted.
    VersionsLost,
}

/// The meaning of a store's requests and effects.
pub trait LocalFormat {
    /// All keys of a request; `None` if it may concern any key.
    fn keys(&self, request: &Bytes) -> Option<Vec<Bytes>>;

    /// Splits a write into its changes to each key. `None` if only the home can execute the
    /// request.
    fn plain_write(&self, request: &Bytes, unix_millis: u64) -> Option<PlainWrite>;

    /// What these effects do to the keys of clients.
    fn effects(&self, effects: &[u8]) -> Vec<Effect>;
}

/// One command of a [`Transaction`]. A step that reads yields an
/// [`Outcome::Number`](crate::Outcome::Number), unless its description says otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Run(Bytes),
    /// Runs a command this many times, and yields the last answer.
    Repeat(Bytes, u32),
    Delete(Bytes),
    SetExpiry(Bytes, Expiry),
    /// Sets the expiry time only if the key has none. The time is never [`Expiry::NEVER`].
    SetMissingExpiry(Bytes, Expiry),
    ReadExpiry(Bytes),

    /// Reads the key's approximate size in bytes.
    ReadSize(Bytes),
    /// Yields the command that restores the key's value; empty for a missing key.
    ReadValue(Bytes),
    /// Copies a key of the replicated data to the overlays.
    Copy(Bytes),
    /// Yields the text of this internal key, which is stored next to the applied position. A
    /// missing record yields an empty text.
    ReadRecord(&'static str),
    ReadRecordLength(&'static str),
    WriteRecord(&'static str, Bytes),
    ExtendRecord(&'static str, Bytes),
}

/// Steps that a store executes atomically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transaction {
    /// On a follower's store: deletes all overlays, and sets whether overlays may be written
    /// afterwards.
    ResetOverlays { allows: bool },
    /// On a follower's store: steps on the overlays. They never change the replicated data.
    Overlays(Vec<Step>),
    /// Reads of the replicated data.
    Read(Vec<Step>),
    /// On an idle leader's store: the steps form a batch of their own. The store reports their
    /// outcomes first, and then the batch.
    Batch(Vec<Step>),
}
