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
    StreamClock, absolute_times, parse_if_named, rewrite, without_pxat,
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
    /// Sent to one rack, or to as many as the consistency level needs.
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
    /// The first key, the last key and the step, as `COMMAND` gives them. A negative last key counts from the end.
    Declared(u8, i8, u8),
}

/// How a command with keys on several nodes is split by node, and how the replies are merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Split {
    /// One element per key, in the order of the keys.
    Array,
    Sum,
    /// Pairs of key and value; every part must be `+OK`.
    Pairs,
    /// Like `Array`, and every part gets the last argument, which is a path.
    Documents,
    /// Like `Array`, and each key has two arguments.
    Samples,
}

/// How the answers of several nodes to one request are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compare {
    Bytes,
    /// As sets: two nodes may return the same set in different orders.
    AsSets,
    /// One value per key or field; each value needs its own majority.
    ByElement,
    /// The hits of memcached; a key without a majority is a miss.
    ByHit,
    /// The replies are random or change over time: replicas must only agree on whether there is a value.
    ByPresence,
}

/// How the replies of all nodes of a rack are merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gather {
    /// One list with the elements of all.
    Lists,
    Sum,
    /// A non-null reply, if there is one.
    Any,
    /// They cannot be merged, so one node must have all keys.
    OneNode,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scanned {
    Ring,
    /// The elements of one key.
    Key,
}

/// The effect of a write on the previous values of its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Overwrites them.
    Replaces,
    /// Adds to them; such writes give the same result in any order.
    Adds,
    /// Any other change.
    Changes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Sent to the one node that has all its keys.
    Keyed(Keys),
    /// Keyed, but waits for data: no store gets it, except in a transaction.
    Blocking(Keys),
    /// Split by node: its keys may be anywhere.
    Split(Split),
    /// A script: keyed, with its own error text.
    Script,
    /// Sent to every node of one rack.
    WholeRing(Gather),
    /// Sent to the leader of the only token, at quorum.
    Search(IndexUse),
    /// Empties the deciding store of every token.
    Flush,
    /// Reads the libraries of one token, or changes those of every token.
    Function,
    /// Answered page by page, with a cursor.
    Scan(Scanned),
    /// Sent only to the store of the contacted node.
    Store,
    /// Sent to every node of every rack.
    Everywhere,
    /// Answered by the engine itself.
    Own,
    /// Begins, ends or guards a transaction.
    Transaction,
    /// Publish and subscribe, between the engines.
    PubSub,
    Refused(Refusal),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Command {
    /// Name in lower case.
    pub name: &'static str,
    /// Arguments, the name included; negative: at least that many. As `COMMAND` shows it.
    pub arity: i16,
    pub access: Access,
    pub class: Class,
    /// How the answers of two nodes are compared.
    pub compare: Compare,
    /// Whether one store must decide it for all racks.
    pub needs_decider: bool,
    /// The subcommands that a ring serves, in lower case; empty if there is no restriction.
    pub subcommands: &'static [&'static str],
    /// The categories of a module's command in users' rules, if the store names them.
    pub categories: &'static [usize],
}

impl Command {
    /// Whether a request of `count` arguments, the name included, can be this command.
    pub fn accepts(&self, count: usize) -> bool {
        fits(self.arity, count)
    }

    /// Whether this is one of its listed subcommands.
    fn serves(&self, word: &[u8]) -> bool {
        let mut known = self.subcommands.iter();
        known.any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
    }

    /// The command for this request: some subcommands have a row of their own, and any store
    /// answers `HELP`.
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

    /// Whether a store would hold back the answer until it has data.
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

/// Places for the commands of the table; few names share one.
const PLACES: usize = 512;

/// The same for a name in any case. The table is fixed, so no client can fill a place.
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

/// The command of this name, in any case, whether or not the store has its module.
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
