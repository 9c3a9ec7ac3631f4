//! Lists the commands that a ring refuses, and why. If a store would refuse the request too,
//! `wording.rs` supplies the store's error text.
//!
//! For a command with subcommands, `table.rs` lists the allowed subcommands. All other subcommands
//! are refused.
//!
//! Other files decide these refusals:
//!
//! - `command/catalog`: a command of the store that is not in the table and that a ring cannot route
//! - `store/kvrocks/vocabulary`: commands that a ring of Kvrocks cannot support
//! - `route/databases`: `SELECT`, `MOVE` and `COPY` for a database that they cannot reach
//! - `feature/description`: a `CONFIG SET` that would change something
//! - `route/whole_ring`: `FLUSHALL` and `FLUSHDB` without `allow_flush`
//! - `route/decider`: transactions, blocking commands and consumer groups, if replicas have no leader
//! - `feature/transaction/`: commands that cannot be part of a transaction
//! - `feature/refusals`: commands that follow a refused `MULTI` or `SELECT`
//! - `users/`: commands that the client's user may not run

use bytes::Bytes;
use dynomite_protocol::resp::Request;
use dynomite_protocol::resp::write::error_reply;

use self::Refusal::{Dangerous, Databases, NoCluster, OneNode};
use super::table::row;
use super::{Access, Class, Command};
use crate::error_text;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    no("debug", Dangerous), no("failover", Dangerous), no("migrate", Dangerous), no("psync", OneNode),
    no("replconf", OneNode), no("replicaof", Dangerous), no("restore-asking", Dangerous),
    no("shutdown", Dangerous), no("slaveof", Dangerous), no("sync", OneNode),
    no("bgrewriteaof", OneNode), no("bgsave", OneNode), no("save", OneNode),
    no("swapdb", Databases),
    no("asking", NoCluster), no("cluster", NoCluster), no("clusterscan", NoCluster),
    no("pfdebug", Dangerous), no("pfselftest", OneNode),
];

/// Refused commands and subcommands, and what to do instead. A subcommand is written as
/// `command|subcommand`. An unlisted subcommand gets the advice of its command.
#[rustfmt::skip]
const ALTERNATIVES: &[(&str, &str)] = &[
    ("bgsave save", "create a DynomiteBackup to save the ring's data"),
    ("bgrewriteaof", "stores rewrite their files automatically, and a DynomiteBackup saves the ring's data"),
    ("psync replconf sync",
        "to get the ring's data, create a DynomiteBackup and export that backup; for libraries, use FUNCTION DUMP"),
    ("replicaof slaveof", "add replicas in spec.racks, or bring data in by restoring an RDB file as a backup"),
    ("migrate restore-asking", "copy keys with DUMP and RESTORE"),
    ("failover shutdown", "delete a node's pod to restart it, which loses data that only its memory has; a leader hands over first"),
    ("debug pfdebug", "inspect keys with OBJECT, MEMORY USAGE or DUMP"),
    ("pfselftest script|debug", "use a store outside the ring"),
    ("swapdb", "give the clients the other database, or rename keys in a transaction"),
    ("client|pause", "to stop writes, remove that permission from the users in spec.access"),
    ("acl|log", "the ring's metrics count refusals, and ACL DRYRUN explains a refusal"),
    ("memory", "use INFO memory or the ring's metrics"),
    ("module", "name the modules of all nodes in spec.store.modules"),
    ("commandlog", "use SLOWLOG"),
    ("hotkeys", "use redis-cli --hotkeys"),
];

/// The advice to append to the error for a name such as `client pause`; empty if there is no
/// alternative.
fn alternative(name: &str) -> String {
    let name = name.to_ascii_lowercase().replace(' ', "|");
    let is_named = |it: &str| it == name || name.split('|').next() == Some(it);
    let found = ALTERNATIVES
        .iter()
        .find(|(names, _)| names.split(' ').any(is_named));
    found.map_or_else(String::new, |(_, advice)| format!("; {advice}"))
}

const fn no(name: &'static str, reason: Refusal) -> Command {
    row(name, -1, Access::Write, Class::Refused(reason))
}

impl Command {
    /// Returns an error if the request's subcommand must not reach a store. This applies to
    /// requests from clients and from peers. All requests share one connection to the store, so no
    /// request may change that connection's mode, as `SCRIPT DEBUG` would.
    pub fn objection(&self, request: &Request) -> Option<Bytes> {
        let word = request.arg(1);
        let allowed = self.subcommands.is_empty() || request.len() == 1 || self.serves(word);
        (!allowed).then(|| subcommand(self, word))
    }
}

/// The most bytes of a subcommand that an error message quotes.
const SHOWN: usize = 32;

/// The error for a subcommand that must not reach a store.
fn subcommand(command: &Command, word: &[u8]) -> Bytes {
    let word = String::from_utf8_lossy(&word[..word.len().min(SHOWN)]).to_ascii_lowercase();
    let name = format!("{} {word}", command.name);
    match (command.name, word.as_str()) {
        ("acl", "setuser" | "deluser" | "load" | "save") => Refusal::Users,
        ("config", _) => Refusal::StoreSettings,
        _ => OneNode,
    }
    .reply(&name)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The command would wipe, stop or reconfigure one store without its replicas knowing.
    Dangerous,
    /// The command would block the shared connection to the store, and so all other clients.
    Blocking,
    /// The command would affect or show only one node, while the client means the whole ring.
    OneNode,
    /// The settings of all stores come from the `DynomiteCluster` resource.
    StoreSettings,
    /// The users of the ring come from the `DynomiteCluster` resource.
    Users,
    /// The command would swap whole databases.
    Databases,
    /// The command belongs to Redis Cluster. Clients recognise a standalone server by the exact
    /// error text.
    NoCluster,
    /// The store has this command, but the engine cannot tell to which node it should go.
    NotBuilt,
    /// The ring's kind of store cannot support the command, for this reason.
    KindOfStore(&'static str),
    /// A ring cannot support this command of a module, for this reason.
    OfModule(&'static str),
}

impl Refusal {
    pub fn reply(self, name: &str) -> Bytes {
        let advice = alternative(name);
        let why = match self {
            Self::Dangerous => {
                // Executed: no. The end of the error names an alternative.
                "ERR Dynomite: COMMAND is refused: it would change one store without its replicas"
            }
            Self::Blocking => {
                // Executed: no. Send blocking commands to the port for clients.
                "ERR Dynomite: COMMAND is not taken from a peer: it would block the store's connection"
            }
            Self::OneNode => {
                // Executed: no. The end of the error names an alternative.
                "ERR Dynomite: COMMAND is not supported: it would concern one node of the ring only"
            }
            Self::StoreSettings => {
                "ERR Dynomite: COMMAND is refused: it would change one store of the ring only; use spec.store.settings"
            }
            Self::Databases => {
                // Executed: no. The end of the error names an alternative.
                "ERR Dynomite: COMMAND is not supported: replicas could undo it only by a full copy"
            }
            Self::Users => {
                "ERR Dynomite: COMMAND is refused: it would change one node of the ring only; use spec.access"
            }
            Self::NoCluster => {
                return error_reply("ERR This instance has cluster support disabled");
            }
            Self::NotBuilt if advice.is_empty() => {
                "ERR Dynomite: COMMAND is not supported: a ring cannot choose a node for it; use commands that begin with \
                 their only key, or a store outside the ring"
            }
            // Executed: no. The end of the error names an alternative.
            Self::NotBuilt => "ERR Dynomite: COMMAND is not supported",
            // Executed: no. A ring cannot run this command of a module. The error says why.
            Self::OfModule(why) => &format!("ERR Dynomite: COMMAND is not supported: {why}"),
            Self::KindOfStore(why) => {
                // Executed: no. Kvrocks rings cannot run this command. The error says why.
                &format!("ERR Dynomite: COMMAND is not supported with this kind of store: {why}")
            }
        };
        error_text::about(name, &format!("{why}{advice}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refused_command_has_an_alternative() {
        for command in COMMANDS {
            let is_in_reason = matches!(command.class, Class::Refused(NoCluster));
            assert_eq!(
                alternative(command.name).is_empty(),
                is_in_reason,
                "{}",
                command.name
            );
        }
    }
}
