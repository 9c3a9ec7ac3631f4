//! Defines what [local writes](crate::local) need from a store: a few kinds of command ([`Step`]),
//! and a parser for the store's requests.

use bytes::Bytes;

use crate::store::{Store, Ticket};

/// A store that [`LocalWrites`](super::LocalWrites) can use.
pub trait LocalStore: Store {
    /// Returns the parser for the store's commands. `None` if the store does not support local
    /// writes.
    fn local_format(&self) -> Option<&'static dyn LocalFormat>;
    /// Executes a transaction, and reports the replies later in
    /// [`StoreEvent::Transacted`](crate::StoreEvent::Transacted). Called only if the store has a
    /// [`LocalFormat`].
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

/// The part of a request or of a replicated command that concerns one key.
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

/// A write request that a datacenter may execute itself, without waiting for the home.
#[derive(Debug, Clone, Default)]
pub struct PlainWrite {
    /// The writes to each key. They share no memory with the request, whose buffer may be much
    /// larger.
    pub writes: Vec<KeyWrite>,
    /// For a *blind* write, its answer and the keys' new expiry time. A blind write, such as a
    /// plain `SET`, cannot fail and does not depend on the keys' old values.
    pub blind: Option<(Bytes, Expiry)>,
    /// The request to run locally in place of the original, if a follower's store would execute the
    /// original differently.
    pub substitute: Option<Bytes>,
}

/// One change that a log entry makes to the data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// A write to one key, with the key's new expiry time if the write sets one.
    Write(KeyWrite, Option<Expiry>),
    Flush,
    /// The store has evicted the version vector, which says which local writes the home has
    /// executed.
    VersionsLost,
}

/// Parses a store's requests and replicated commands, to find out what they do to each key.
pub trait LocalFormat {
    /// Returns all keys of a request. `None` if the request may concern any key.
    fn keys(&self, request: &Bytes) -> Option<Vec<Bytes>>;

    /// Splits a write into its changes to each key. `None` if only the home can execute the
    /// request.
    fn plain_write(&self, request: &Bytes, unix_millis: u64) -> Option<PlainWrite>;

    /// Decodes the replicated commands of a log entry into their changes to clients' keys.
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
    /// Copies a key from the replicated data to the *overlays*, which are the temporary key copies
    /// that local writes change.
    Copy(Bytes),
    /// Yields the text of an internal key (a *record*), which the store keeps outside the clients'
    /// data. A missing record yields an empty text.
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
    /// On an idle leader's store: runs the steps on the replicated data, as a batch that gets its
    /// own log entry. The store reports the steps' replies first, and then the batch.
    Batch(Vec<Step>),
}
