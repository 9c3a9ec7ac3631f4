//! Defines what the consensus must know about a store's requests, answers and *effects* (the
//! commands that repeat a write on a follower). It treats them as opaque bytes otherwise.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

/// Describes why the home cannot execute this datacenter's requests, for the error that clients
/// get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbsentHome {
    /// The home's name, if it is known.
    pub name: Option<String>,
    /// Whether this ring has no link to the other datacenters, because it was detached or has no
    /// link Secret.
    pub is_unlinked: bool,
    /// Set if the home is reachable and serves, but this replica has not caught up with it.
    pub is_reachable: bool,
}

/// The format of a store's effects. Concatenated effects must also be valid effects.
pub trait EffectFormat {
    /// Splits effects into [`Unit`]s, the groups of commands that take effect together.
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a>;

    /// The keys that a unit changes, without the keys that it only reads.
    fn written_keys(&self, unit: &Unit) -> Vec<Bytes> {
        unit.keys.clone()
    }

    /// Returns the keys to which a unit appends at a position that must increase, such as a stream
    /// id. Each key comes with that position.
    fn positions(&self, _unit: &Unit) -> Vec<(Bytes, u128)> {
        Vec::new()
    }

    /// Whether this key keeps its value when this [unbounded](Unit::unbounded) unit, such as a
    /// flush, is executed.
    fn survives_flush(&self, unit: &Unit, key: &[u8]) -> bool;

    /// The effects with their expiry times shifted to a clock that is `ahead_ms` ahead of the clock
    /// that produced them.
    fn shifted(&self, effects: &Bytes, ahead_ms: i64) -> Bytes;

    /// Whether a store that has rejected a part of these effects can be repaired by sending it the
    /// values of their keys, plus their flushes and Pub/Sub messages. Otherwise it needs a full
    /// copy.
    fn is_repairable(&self, _effects: &[u8]) -> bool {
        false
    }

    /// Whether effects are raw storage records, as in Kvrocks, and not commands. Such records can
    /// overwrite the result of another execution of their request. But they are valid only on top
    /// of exactly the records of the store that produced them.
    fn is_physical(&self) -> bool {
        false
    }

    /// Returns commands that undo the [raw storage records](Self::is_physical) in `unit`, so that
    /// another execution of the same request can replace them. That execution is applied next, and
    /// writes each key again. So only the records that it might not overwrite are removed.
    fn undoing(&self, _unit: &Unit) -> Option<Unit> {
        None
    }

    /// Whether these replicated commands succeed whatever their keys hold, as a plain `SET` does.
    /// The store must have the same version as the store that produced them.
    fn is_infallible(&self, _effects: &[u8]) -> bool {
        false
    }

    /// Whether these replicated commands would be wrong if they were replayed on a store that has
    /// loaded an earlier backup.
    fn changes_layout(&self, _effects: &[u8]) -> bool {
        false
    }

    /// Whether a faulty store could leave a key of this write out of the commands that it
    /// replicates.
    fn may_lose_keys(&self, _payload: &[u8]) -> bool {
        false
    }

    /// Returns the name of a replicated command, for logs and reports. The name contains no user
    /// data.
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

    /// Encodes the error reply for a failure.
    fn error(failure: Failure) -> Bytes;

    /// Encodes the error reply for a request that fails because the home is unavailable. `was_sent`
    /// says that the home may have executed the request.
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
    /// The operation is slow or large, and was in flight when a store failed. It may have caused
    /// that failure, so it is not retried. It may have been executed.
    NotSentAgain,
    /// A write was not executed, because too many local writes are waiting to be sent to the home.
    JournalFull,
}

/// Commands that take effect together: one command, or a transaction. They do not depend on the units before them.
#[derive(Debug, Clone, Default)]
pub struct Unit {
    pub commands: Vec<Bytes>,
    /// The keys that the commands read or change.
    pub keys: Vec<Bytes>,
    /// Whether the commands change more than the listed keys, as a flush does.
    pub unbounded: bool,
    /// The commands among `commands` that delete all keys, or all keys of a database. Each can be executed alone.
    pub flushes: Vec<Bytes>,
    /// The commands among `commands` that change a definition without a key, such as a search
    /// index. Restoring the values of keys cannot undo them.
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

    /// Appends the unit's flushes and changes of definitions to `out`. They must always be
    /// executed, because restoring the values of keys cannot replace them.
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

    /// Whether the unit uses a key in `damaged`, the set of keys with wrong values. If so, its
    /// results may be wrong too, so all its keys are added to that set.
    pub(crate) fn spreads(&self, damaged: &mut BTreeSet<Bytes>) -> bool {
        let spreads = self.keys.iter().any(|key| damaged.contains(key));
        if spreads {
            damaged.extend(self.keys.iter().cloned());
        }
        spreads
    }
}
