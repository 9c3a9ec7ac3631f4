//! Describes each command: where it is routed, where its keys are, how its replies are merged.

mod catalog;
mod deterministic;
mod effect_keys;
pub(crate) mod glob;
mod greeting;
mod in_database;
mod keys;
mod modules;
mod netflix;
mod plain;
mod refusal;
mod search;
mod table;
mod vocabulary;
mod weight;
mod wire;
mod wording;

use std::sync::LazyLock;

use dynomite_protocol::resp::Request;
use smallvec::SmallVec;

pub(crate) use self::catalog::{Catalog, StoreAbility, name_of};
pub(crate) use self::deterministic::{
    StreamClock, absolute_times, parse_if_named, rewrite, rewrite_encoded, without_pxat,
};
pub(crate) use self::effect_keys::{KEYLESS_EFFECTS, without_sources};
pub use self::greeting::Greeting;
pub(crate) use self::in_database::{in_database, split_database};
pub(crate) use self::keys::{
    all_keys_of, is, key_args, key_error, keys_of, sort_pattern, stream_option, target_database,
};
pub(crate) use self::modules::is_of_module;
pub(crate) use self::netflix::may_send;
pub(crate) use self::plain::{may_be_local, plain_kind};
pub(crate) use self::refusal::Refusal;
pub(crate) use self::search::{IndexUse, is_definition, queried_index, unsafe_option};
pub(crate) use self::table::row;
pub(crate) use self::vocabulary::Vocabulary;
pub(crate) use self::weight::is_heavy;
pub(crate) use self::wire::{first_words, is_named, name_in};
pub(crate) use self::wording::Wording;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The command only reads. It is sent to one rack, or to as many racks as the consistency level
    /// needs.
    Read,
    Write,
}

/// The positions of a command's keys. Argument 0 is the command's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// Argument 1.
    First,
    /// Argument 2, after a subcommand.
    Second,
    /// Arguments 1 and 2.
    FirstTwo,
    /// Every argument from 1 on.
    All,
    /// Every argument from 1 on, except the last.
    AllButLast,
    /// Every second argument from 1 on.
    Pairs,
    /// Every third argument from 1 on.
    Triples,
    /// A count at 1, followed by that many pairs of key and value.
    CountedPairs,
    /// Every argument from 2 on.
    FromSecond,
    /// A count at this position, followed by that many keys.
    Counted(usize),
    /// A destination at 1 and a count at 2, followed by that many keys.
    CountedWithDestination,
    /// Argument 1, and the argument after `STORE` or `STOREDIST`.
    FirstAndStore,
    /// The first half of the arguments after `STREAMS`.
    Streams,
    /// The positions of the first and the last key, and the step between keys, as `COMMAND` reports
    /// them. A negative last position counts from the end.
    Declared(u8, i8, u8),
}

/// How a command with keys on several nodes is split by node, and how the replies are merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Split {
    /// The merged reply is an array with one element per key, in the order of the keys (`MGET`).
    Array,
    Sum,
    /// The arguments are pairs of key and value (`MSET`). Every node must reply `+OK`.
    Pairs,
    /// Like `Array`, and the last argument, a JSON path, is sent to every node (`JSON.MGET`).
    Documents,
    /// Like `Array`, but each key is followed by a timestamp and a value (`TS.MADD`).
    Samples,
}

/// How the answers of several nodes to one request are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compare {
    Bytes,
    /// As sets: two nodes may return the same set in different orders.
    AsSets,
    /// The answer has one value per key or field, and a majority of the replicas must agree on each
    /// value separately.
    ByElement,
    /// The items that memcached has found are compared key by key. If no majority of the replicas
    /// agrees on a key, it counts as a cache miss.
    ByHit,
    /// The replies are random or change over time, so replicas only have to agree on whether there
    /// is a value.
    ByPresence,
}

/// How the replies of all nodes of a rack are merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gather {
    /// The lists of all nodes are concatenated.
    Lists,
    Sum,
    /// A non-null reply, if there is one.
    Any,
    /// The replies cannot be merged, so the command works only if one node has all keys.
    OneNode,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scanned {
    Ring,
    /// The scan iterates over the elements of one key, as `HSCAN` does.
    Key,
}

/// The effect of a write on the previous values of its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Overwrites the previous values.
    Replaces,
    /// Adds to the previous values. Such writes give the same result in any order.
    Adds,
    /// Any other change.
    Changes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Sent to the one node that has all its keys.
    Keyed(Keys),
    /// Like `Keyed`, but waits for data. The command itself is sent to a store only inside a
    /// transaction, where it does not block.
    Blocking(Keys),
    /// Split by node: its keys may be anywhere.
    Split(Split),
    /// A script: routed by its keys like `Keyed`, but with different error texts.
    Script,
    /// Sent to every node of one rack.
    WholeRing(Gather),
    /// A command of the Search module. The ring must have a single token. The command is sent to
    /// that token's leader, at quorum consistency.
    Search(IndexUse),
    /// `FLUSHALL` or `FLUSHDB`. It is sent to every token's leader, or to the token's only replica.
    Flush,
    /// `FUNCTION`. A read goes to one token, and a change of the function libraries goes to every
    /// token.
    Function,
    /// Answered page by page, with a cursor.
    Scan(Scanned),
    /// Sent only to the store of the contacted node.
    Store,
    /// Sent to every node of every rack.
    Everywhere,
    /// Answered by the engine itself.
    Own,
    /// Begins or ends a transaction, or watches keys for it.
    Transaction,
    /// Pub/sub, which the engines handle among themselves.
    PubSub,
    Refused(Refusal),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Command {
    /// Name in lower case.
    pub name: &'static str,
    /// The number of arguments, including the name, as `COMMAND` shows it. A negative number means
    /// at least that many.
    pub arity: i16,
    pub access: Access,
    pub class: Class,
    /// How the answers of two nodes are compared.
    pub compare: Compare,
    /// Whether a single store must execute the command, instead of every rack's store executing it
    /// separately. A non-deterministic command needs this, for example.
    pub needs_decider: bool,
    /// The subcommands that a ring serves, in lower case; empty if there is no restriction.
    pub subcommands: &'static [&'static str],
    /// The ACL categories of a module's command, if the store lists them.
    pub categories: &'static [usize],
}

impl Command {
    /// Whether `count` arguments, including the name, fit this command's arity.
    pub fn accepts(&self, count: usize) -> bool {
        fits(self.arity, count)
    }

    /// Whether `word` is one of the command's allowed subcommands.
    fn serves(&self, word: &[u8]) -> bool {
        let mut known = self.subcommands.iter();
        known.any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
    }

    /// Returns the entry of the command table that applies to this request. That is `self`, except
    /// for `HELP`, which any store can answer, and for subcommands with their own entry.
    pub fn for_request(&'static self, request: &Request) -> &'static Self {
        if self.subcommands.is_empty() {
            return self;
        }
        if request.arg_is(1, "help") {
            return &table::HELP;
        }
        let mut variants = table::VARIANTS.iter();
        let found = variants.find(|it| it.name == self.name && it.serves(request.arg(1)));
        found.unwrap_or(self)
    }

    /// Whether a store would block on this request until it has data.
    pub fn blocks(&self, request: &Request) -> bool {
        match self.class {
            Class::Blocking(_) => true,
            Class::Keyed(Keys::Streams) => stream_option(request, b"block").is_some(),
            _ => false,
        }
    }

    /// The effect of this write on the previous values of its keys.
    pub fn effect(&self, request: &Request) -> Effect {
        match self.name {
            "incr" | "incrby" | "decr" | "decrby" | "hincrby" | "sadd" | "pfadd" => Effect::Adds,
            "del" | "unlink" | "mset" | "setex" | "psetex" => Effect::Replaces,
            "set" if request.len() == 3 || keys::is_set_with_expiry(request) => Effect::Replaces,
            _ => Effect::Changes,
        }
    }
}

fn fits(arity: i16, count: usize) -> bool {
    let wanted = usize::from(arity.unsigned_abs());
    if arity < 0 {
        count >= wanted
    } else {
        count == wanted
    }
}

const MAX_NAME: usize = 32;

/// The number of buckets in the hash table of commands. It is large enough that collisions are
/// rare.
const PLACES: usize = 512;

/// The hash table bucket of a command name, ignoring case. A simple hash is safe, because the table
/// is fixed and clients cannot add collisions.
fn place_of(name: &[u8]) -> usize {
    let mix = |sum: usize, byte: &u8| sum.wrapping_mul(31).wrapping_add(usize::from(byte | 0x20));
    name.iter().fold(0, mix) % PLACES
}

static BY_PLACE: LazyLock<Vec<SmallVec<&'static Command, 2>>> = LazyLock::new(|| {
    let mut places = vec![SmallVec::new(); PLACES];
    for command in all() {
        places[place_of(command.name.as_bytes())].push(command);
    }
    places
});

/// The command with this name, ignoring case. A module's command is found even if the store has not
/// loaded that module.
pub fn lookup(name: &[u8]) -> Option<&'static Command> {
    in_table(name).or_else(|| modules::find(name))
}

fn in_table(name: &[u8]) -> Option<&'static Command> {
    let place = (name.len() <= MAX_NAME).then(|| place_of(name))?;
    let mut commands = BY_PLACE[place].iter().copied();
    commands.find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
}

pub fn all() -> impl Iterator<Item = &'static Command> {
    table::COMMANDS.iter().chain(refusal::COMMANDS)
}

#[cfg(test)]
mod tests;
