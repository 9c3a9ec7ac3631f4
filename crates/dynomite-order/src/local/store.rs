//! What [local writes](crate::local) need of a store: a few kinds of step, and the meaning of its commands.

use bytes::Bytes;

use crate::store::{Store, Ticket};

/// A store that [`LocalWrites`](super::LocalWrites) can use.
pub trait LocalStore: Store {
    /// `None` if the store can neither keep overlays nor take deliveries.
    fn local_format(&self) -> Option<&'static dyn LocalFormat>;
    /// Executes steps, for [`StoreEvent::Transacted`](crate::StoreEvent::Transacted). Called only if the
    /// store has a [`LocalFormat`].
    fn transact(&mut self, ticket: Ticket, transaction: Transaction);
}

/// When a key expires, in milliseconds since 1970. A longer life compares as greater.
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
    /// It brings the whole value back if the key has expired. No client sends it.
    Rescue,
}

/// The part of a request or an effect that concerns one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyWrite {
    pub key: Bytes,
    pub kind: WriteKind,
    /// Repeats the change of the value, without an expiry time. Empty if there is no such command.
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
    /// They share no memory with the request, whose buffer may be much larger.
    pub writes: Vec<KeyWrite>,
    /// The answer and the keys' new expiry time, if the request cannot fail and does not depend on what the keys held.
    pub blind: Option<(Bytes, Expiry)>,
    /// The request for the overlays, if a following store would execute the original differently.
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

    /// `None` if the request needs the home's decision.
    fn plain_write(&self, request: &Bytes, unix_millis: u64) -> Option<PlainWrite>;

    /// What these effects do to the keys of clients.
    fn effects(&self, effects: &[u8]) -> Vec<Effect>;
}

/// One command of a [`Transaction`]. The steps that read have an [`Outcome::Number`](crate::Outcome::Number), or say otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Run(Bytes),
    /// Runs a command so many times, and has the last answer.
    Repeat(Bytes, u32),
    Delete(Bytes),
    SetExpiry(Bytes, Expiry),
    /// Has no effect on a key that has an expiry time. The time is not [`Expiry::NEVER`].
    SetMissingExpiry(Bytes, Expiry),
    ReadExpiry(Bytes),

    /// About how many bytes the key takes.
    ReadSize(Bytes),
    /// Its answer is the command that restores the value; empty for a missing key.
    ReadValue(Bytes),
    /// Copies a key of the replicated data to the overlays.
    Copy(Bytes),
    /// Its answer is the text of this key beside the applied position. A missing record has an empty text.
    ReadRecord(&'static str),
    ReadRecordLength(&'static str),
    WriteRecord(&'static str, Bytes),
    ExtendRecord(&'static str, Bytes),
}

/// Steps that a store executes at one moment, or not at all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transaction {
    /// While it follows: deletes all overlays, and says whether overlays may be written afterwards.
    ResetOverlays { allows: bool },
    /// While it follows. These steps never change the replicated data.
    Overlays(Vec<Step>),
    /// On the replicated data.
    Read(Vec<Step>),
    /// While it leads and is idle. The steps are a batch of their own, which is reported after their outcomes.
    Batch(Vec<Step>),
}
