//! The little that the order must know about the bytes that it replicates.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

/// A home that cannot execute the requests of this datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbsentHome {
    /// The home's name, if it is known.
    pub name: Option<String>,
    /// This ring is detached, or has no link Secret.
    pub is_unlinked: bool,
    /// The home is reachable and serves, but this replica has not caught up with it.
    pub is_reachable: bool,
}

/// The format of a store's effects. Concatenated effects must also be valid effects.
pub trait EffectFormat {
    /// Splits effects into their atomic parts. Only a repair calls it.
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a>;

    /// The keys that a unit changes, without the keys that it only reads.
    fn written_keys(&self, unit: &Unit) -> Vec<Bytes> {
        unit.keys.clone()
    }

    /// The keys to which a unit appends, with the position of each append, where positions must
    /// increase, as the ids of a stream do.
    fn positions(&self, _unit: &Unit) -> Vec<(Bytes, u128)> {
        Vec::new()
    }

    /// Whether this key keeps its value when this [unbounded](Unit::unbounded) unit, such as a
    /// flush, is executed.
    fn survives_flush(&self, unit: &Unit, key: &[u8]) -> bool;

    /// The effects with their expiry times shifted to a clock that is `ahead_ms` ahead of the clock
    /// that produced them.
    fn shifted(&self, effects: &Bytes, ahead_ms: i64) -> Bytes;

    /// Whether these effects can be replaced by the values of their keys, plus their flushes and
    /// Pub/Sub messages. Otherwise a store that rejects a part of them needs a full copy.
    fn is_repairable(&self, _effects: &[u8]) -> bool {
        false
    }

    /// Whether effects are raw storage records, as in Kvrocks, and not commands. They then
    /// overwrite another execution of their request, but are valid only on top of exactly the
    /// records of the store that produced them.
    fn is_physical(&self) -> bool {
        false
    }

    /// The unit that removes those [physical](Self::is_physical) records of `unit` that another
    /// execution of the same request might not overwrite. That execution is applied next, and
    /// writes each key again.
    fn undoing(&self, _unit: &Unit) -> Option<Unit> {
        None
    }

    /// Whether these effects succeed whatever their keys hold, in a store of the same version as
    /// the store that produced them.
    fn is_infallible(&self, _effects: &[u8]) -> bool {
        false
    }

    /// Whether these effects would be wrong in a store that has loaded a backup from before them.
    fn changes_layout(&self, _effects: &[u8]) -> bool {
        false
    }

    /// Whether a faulty store could leave a key of this write out of its effects.
    fn may_lose_keys(&self, _payload: &[u8]) -> bool {
        false
    }

    /// The name of one of a unit's commands, for logs and reports. It contains no user data.
    fn name_of(&self, _command: &[u8]) -> Option<String> {
        None
    }
}

/// The format of a store's requests and answers.
pub trait Dialect {
    /// Whether a request could stall a store or exhaust its memory.
    fn is_heavy(payload: &[u8]) -> bool;

    /// The keys of a request.
    fn keys(payload: &Bytes) -> Vec<Bytes>;

    /// Visits the keys of a request. This is called for each write at `DC_ONE`, so a common request
    /// should need no allocation.
    fn visit_keys(payload: &Bytes, mut visit: impl FnMut(&[u8])) {
        for key in Self::keys(payload) {
            visit(&key);
        }
    }

    /// The answer that reports a failure.
    fn error(failure: Failure) -> Bytes;

    /// The error of a request that needs the home. `was_sent` says that the home may have executed it.
    fn no_home(home: &AbsentHome, was_sent: bool) -> Bytes;
}

/// Why an operation does not get its store's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// No majority has confirmed the operation. It may still take effect.
    NoQuorum,
    /// The operation may have been executed, but its answer is no longer in the log.
    UnknownOutcome,
    /// The operation was executed. Its answer was too large for the log, and was lost with a
    /// replica.
    AnswerLost,
    /// The operation is heavy and was in flight when a store failed, so it is not retried. It may
    /// have been executed.
    NotSentAgain,
    /// A local write was not executed, because too many are pending.
    JournalFull,
}

/// Commands that take effect together: one command, or a transaction. They do not depend on the units before them.
#[derive(Debug, Clone, Default)]
pub struct Unit {
    pub commands: Vec<Bytes>,
    /// The keys that the commands read or change.
    pub keys: Vec<Bytes>,
    /// The unit changes more than its keys, as a flush does.
    pub unbounded: bool,
    /// The commands among `commands` that delete all keys, or all keys of a database. Each can be executed alone.
    pub flushes: Vec<Bytes>,
    /// The commands among `commands` that change a definition without a key, such as a search index. No repair
    /// undoes them.
    pub definitions: Vec<Bytes>,
    /// The commands among `commands` that publish a message.
    pub messages: Vec<Bytes>,
}

impl Unit {
    pub(crate) fn write(&self, out: &mut BytesMut) {
        for command in &self.commands {
            out.extend_from_slice(command);
        }
    }

    /// Writes the flushes and the changes of definitions, which restoring the values of keys cannot
    /// replace.
    pub(crate) fn write_keyless(&self, out: &mut BytesMut) {
        for command in self.flushes.iter().chain(&self.definitions) {
            out.extend_from_slice(command);
        }
    }

    pub(crate) fn write_messages(&self, out: &mut BytesMut) {
        for command in &self.messages {
            out.extend_from_slice(command);
        }
    }

    /// Whether the unit has a `damaged` key. If so, all its keys are added to `damaged`.
    pub(crate) fn spreads(&self, damaged: &mut BTreeSet<Bytes>) -> bool {
        let spreads = self.keys.iter().any(|key| damaged.contains(key));
        if spreads {
            damaged.extend(self.keys.iter().cloned());
        }
        spreads
    }
}
