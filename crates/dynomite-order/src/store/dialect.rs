//! The little that the order must know about the bytes that it replicates.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

/// A home that cannot execute the requests of this datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbsentHome {
    /// Its name, if that is known.
    pub name: Option<String>,
    /// This ring is detached, or has no link Secret.
    pub is_unlinked: bool,
    /// It serves, but this replica has not caught up with it.
    pub is_heard: bool,
}

/// The format of a store's effects. Two effects in a row are effects too.
pub trait EffectFormat {
    /// Splits effects into their atomic parts. Only a repair calls it.
    fn units<'a>(&self, effects: &'a [u8]) -> Box<dyn Iterator<Item = Unit> + 'a>;

    /// The keys that a unit changes, without the keys that it only reads.
    fn written_keys(&self, unit: &Unit) -> Vec<Bytes> {
        unit.keys.clone()
    }

    /// Where a unit appends to keys whose positions must rise, as the ids of a stream do.
    fn positions(&self, _unit: &Unit) -> Vec<(Bytes, u128)> {
        Vec::new()
    }

    /// Whether this key keeps its value through this [unbounded](Unit::unbounded) unit.
    fn survives_flush(&self, unit: &Unit, key: &[u8]) -> bool;

    /// The effects for a clock that is `ahead_ms` ahead of their author's.
    fn shifted(&self, effects: &Bytes, ahead_ms: i64) -> Bytes;

    /// Whether the values of their units' keys, with the units' flushes and messages, can stand for these
    /// effects. Otherwise a store that rejects a part of them is copied.
    fn is_repairable(&self, _effects: &[u8]) -> bool {
        false
    }

    /// Whether effects are the store's records, so that they overwrite another execution of their request.
    /// They fit only the exact records of their author.
    fn is_physical(&self) -> bool {
        false
    }

    /// Takes back those [physical](Self::is_physical) records of a unit that another execution of its request may
    /// not overwrite. That execution follows, and writes each key again.
    fn undoing(&self, _unit: &Unit) -> Option<Unit> {
        None
    }

    /// Whether a store of their author's release executes these effects, whatever its keys hold.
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

    /// The name of one of a unit's commands, for people. It holds no data of users.
    fn name_of(&self, _command: &[u8]) -> Option<String> {
        None
    }
}

/// The format of a store's requests and answers.
pub trait Dialect {
    /// Whether a request could stall a store or exhaust its memory.
    fn is_heavy(payload: &[u8]) -> bool;

    /// The keys that a request names.
    fn keys(payload: &Bytes) -> Vec<Bytes>;

    /// The same keys, for each write at `DC_ONE`. So a common request should need no allocation.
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
    /// No majority has confirmed it. It may still take effect.
    NoQuorum,
    /// It may have been executed, but its answer is no longer in the log.
    UnknownOutcome,
    /// It was executed. Its answer was too large for the log, and was lost with a replica.
    AnswerLost,
    /// It is heavy, and a store failed while it was open. It may have been executed.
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
    /// It changes more than its keys, as a flush does.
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

    /// Writes the commands whose changes no value of a key can replace.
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

    /// Whether it has a `damaged` key. If so, all its keys become damaged.
    pub(crate) fn spreads(&self, damaged: &mut BTreeSet<Bytes>) -> bool {
        let spreads = self.keys.iter().any(|key| damaged.contains(key));
        if spreads {
            damaged.extend(self.keys.iter().cloned());
        }
        spreads
    }
}
