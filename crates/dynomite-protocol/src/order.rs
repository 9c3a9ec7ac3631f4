//! One order for the writes of a token: what engines tell sidecars and the operator about it.
//!
//! One replica of a token, the leader, executes the writes and numbers their effects as entries of
//! a log. The other replicas repeat the entries. The protocol itself is in `dynomite-order`.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use crate::home::{DesiredHome, HomeFacts, Tally};
use crate::rescale::RescaleFacts;
use crate::token::Token;

/// The header of a seeds provider's answer that asks for one order; its value is an [`DesiredOrder`].
pub const ORDER_HEADER: &str = "dynomite-order";

/// The header of a seeds provider's answer with the loopback address at which the engine feeds its
/// store. The store of a follower is a replica of this address.
pub const FEED_HEADER: &str = "dynomite-store-feed";

/// The key in which a following store keeps its position. No client reaches it.
pub const POSITION_KEY: &str = "dynomite.io/position";

/// The key beside the applied position that says which local writes of other datacenters the data has.
pub const LEDGER_KEY: &str = "dynomite.io/delivered";

/// The key beside the ledger that names the local writes which only some keys have, because a rescue has restored them.
pub const RESCUED_KEY: &str = "dynomite.io/rescued";

/// The keys that a delivery of local writes changes together with the data.
pub const DELIVERY_KEYS: [&str; 2] = [LEDGER_KEY, RESCUED_KEY];

/// Whether the engine keeps a key of this name in its database for records.
#[must_use]
pub fn is_engine_key(name: &[u8]) -> bool {
    name == POSITION_KEY.as_bytes() || DELIVERY_KEYS.iter().any(|it| name == it.as_bytes())
}

/// How the names of the files with local writes begin, in the folder of the backlog.
pub const JOURNAL_PREFIX: &str = "pending-";

/// The variable that names the directory for an engine's votes and its backlog.
pub const LOG_DIR_VARIABLE: &str = "DYNOMITE_LOG_DIR";
/// That directory on a node's data volume, and the folder of the backlog in it.
pub const LOG_FOLDER: &str = "log";
pub const BACKLOG_FOLDER: &str = "backlog";

/// One period of leadership. Terms are ordered by counter, then by leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term {
    /// Grows with each election; 0 for a replica that leads without an election. With a home datacenter,
    /// its bits also hold the epoch, the home and the heir.
    pub counter: u64,
    /// A random number of the leader, so that no term has two leaders.
    pub leader: u64,
}

impl Term {
    /// Whether the term belongs to an election, won or not.
    pub fn is_elected(self) -> bool {
        self.counter > 0
    }
}

/// The place of an entry in a log, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// Stands for the data before the first entry.
    pub const ZERO: Self = Self(0);
    pub const MAX: Self = Self(u64::MAX);
    /// More entries than a term can have: 100,000 a second for five years. The log of a leader that has
    /// crashed in a durable ring goes on so far after its term's first entry.
    pub const TERM_SPAN: u64 = 1 << 44;

    /// How many entries this index is ahead of `earlier`; 0 if it is not ahead.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The index so many entries earlier, or [`ZERO`](Self::ZERO).
    #[must_use]
    pub fn back(self, entries: u64) -> Self {
        Self(self.0.saturating_sub(entries))
    }
}

impl Add<u64> for LogIndex {
    type Output = Self;

    fn add(self, entries: u64) -> Self {
        Self(self.0 + entries)
    }
}

/// Identifies an entry. Two logs with the same entry are equal up to that entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct EntryId {
    pub term: Term,
    pub number: LogIndex,
}

/// A place in a log: its end in a heartbeat, and the last entry that the store has executed in a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct OrderPosition {
    /// Identifies the first election; 0 before it. Only positions of one history can be compared.
    pub history: u64,
    /// Identifies the data before the first entry. Stores with the same base and the same last entry
    /// are equal.
    pub base: u64,
    pub term: Term,
    /// The number of the last entry.
    pub last: LogIndex,
    /// The last entry of an elected leader. The replica with the highest one has every write that a
    /// majority acknowledged.
    pub elected: EntryId,
    /// Entries up to this number are known to be on a majority.
    pub committed: LogIndex,
    /// How many writes in later entries were acknowledged at `DC_ONE`.
    pub unconfirmed: u64,
    /// Whether the replica leads, or gets its leader's entries without delay.
    #[cfg_attr(feature = "serde", serde(rename = "level"))]
    pub in_sync: bool,
    /// In a report of received writes: the last entry that was confirmed on receipt, while the store lacks it.
    #[cfg_attr(
        feature = "serde",
        serde(default, skip_serializing_if = "Option::is_none")
    )]
    pub confirmed: Option<LogIndex>,

    #[cfg_attr(
        feature = "serde",
        serde(default, skip_serializing_if = "Tally::is_empty")
    )]
    pub tally: Tally,
}

impl OrderPosition {
    pub fn entry(&self) -> EntryId {
        EntryId {
            term: self.term,
            number: self.last,
        }
    }

    /// How many entries `other` is ahead; at least 1 if it is ahead at all.
    pub fn lags(&self, other: &Self) -> u64 {
        let is_ahead = (other.elected, other.last) > (self.elected, self.last);
        match other.last.since(self.last) {
            _ if !is_ahead => 0,
            // Nobody knows how many entries a crashed leader has written.
            entries if entries > LogIndex::TERM_SPAN / 2 => 1,
            entries => entries.max(1),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum OrderRole {
    /// The order is off here: coordinators distribute their writes.
    #[default]
    Classical,
    /// The order is on, and the replica has no leader: it is on standby, or an election runs.
    Waiting,
    /// It repeats the entries of a leader.
    Follower,
    /// It leads, with or without a majority.
    Leader,
}

/// An engine's report on the order of its token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts, not states of one machine"
)]
pub struct OrderFacts {
    /// Whether the seeds provider asks for one order.
    pub wanted: bool,
    /// Why the order is wanted and cannot begin; empty otherwise.
    pub obstacle: String,
    pub role: OrderRole,
    /// The rack of its leader, which may be its own; empty without a leader.
    pub leader: String,
    /// Whether a majority follows that leader, so that `DC_QUORUM` works.
    pub majority: bool,
    /// Whether the replica counts for a majority. After a restart the others must admit it first.
    pub admitted: bool,
    /// Whether the replica has lacked a majority for so long that it fails `DC_QUORUM` requests. A classical
    /// engine of release 0.5 or earlier never says so.
    pub refuses_quorum: bool,
    /// Whether the node reaches no replica of some token, or in a classical ring too few for its level. Also
    /// reported while the order is off.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub misses_token: bool,
    /// The racks of the replicas that vote for a leader now, its own rack included. Only a leader
    /// reports them, and earlier engines do not.
    pub voters: Option<Vec<String>>,
    /// For how many seconds all missing voters have been unheard, or unable to save a vote; absent if none is missing.
    /// The wait for admission ends when this time reaches [`DesiredOrder::wait`].
    pub unheard_seconds: Option<u64>,
    /// Whether most other replicas serve and answer this node, but send it nothing: they do not
    /// list the node any more, or cannot connect to it. Also reported while the order is off.
    pub dropped: bool,
    /// The entries of its store; absent while the order is off, or the store's data is unknown.
    pub position: Option<OrderPosition>,
    /// Whether only a copy can make the store equal to its leader's. Until then other racks answer.
    pub needs_copy: bool,
    /// Whether the store has rejected an effect of its leader, as an older release of the store does
    /// with a newer command. `needs_copy` is set too, but the lasting remedy is a newer store.
    pub cannot_repeat: bool,
    /// Absent until the store rejects an effect, and at earlier engines.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub rejections: Option<Box<Rejections>>,
    /// Whether it hears a leader without a majority, and their logs cannot be joined. Both go on at
    /// `DC_ONE`, until one replica is given a copy of the other.
    pub apart: bool,
    /// By how many milliseconds its clock is ahead of most other replicas; 0 up to a second.
    pub clock_ahead_ms: i64,
    /// Keys for which a write at `DC_ONE` was given up, because both sides of a partition wrote
    /// them. Counted by the leader, since its start.
    pub conflicts: u64,
    /// Present while the log has entries that no other replica is known to have.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub lone_writes: Option<LoneWrites>,
    /// Whether another replica may have such writes, and need this one to merge them.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub awaits_writes: bool,
    /// The token's last losses, whichever replica has noticed them. Absent at earlier engines.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub losses: Option<Vec<Loss>>,
    /// Whether the store keeps its position with its data, so that the node may resume after a restart.
    pub resumable: bool,
    /// The [data id](crate::applied_position::AppliedPosition::data_id) in its saved votes; 0 if they have
    /// none. Absent at earlier engines, which also ignore [`DesiredOrder::is_durable`].
    #[cfg_attr(
        feature = "serde",
        serde(rename = "lineage", skip_serializing_if = "Option::is_none")
    )]
    pub data_id: Option<u64>,
    /// Whether the replica is admitted, and has each entry on its disk before it confirms that entry.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "isDurable", skip_serializing_if = "std::ops::Not::not")
    )]
    pub counts_on_disk: bool,
    /// Whether so many volumes of the token are nearly full that its leader refuses writes which add data.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub refuses_growth: bool,
    /// Why the engine cannot write to its volume, unless it merely lacks room.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub volume_failure: Option<String>,
    /// Present from the order to resume until the node serves or has a copy.
    pub resumption: Option<Resumption>,
    /// Earlier engines ignore the home in a desired state, and would elect a leader in each datacenter.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_homes: bool,
    /// Earlier engines would repair and move only the keys of database 0.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_databases: bool,
    /// Whether the engine knows [`DesiredOrder::archives`].
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_archive: bool,
    /// Earlier engines would route and repair only the first key of a module's command.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_modules: bool,
    /// Earlier engines would let clients use other databases beside an index, and would not undo its definition.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_search: bool,
    /// Present if the desired state names a home.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub home: Option<HomeFacts>,
    /// Absent at earlier engines, which know no ring map. Also reported while the order is off.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub rescale: Option<Box<RescaleFacts>>,
}

impl OrderFacts {
    /// Whether the replica leads a majority, or follows such a leader without delay.
    pub fn is_in_step(&self) -> bool {
        self.majority && self.position.is_some_and(|it| it.in_sync)
    }
}

/// Writes at `DC_ONE` that end with their replica, unless it passes them on first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct LoneWrites {
    /// How many were acknowledged.
    pub count: u64,
    /// Whether a replica that could take them has served when it was last heard, or was never heard.
    pub has_taker: bool,
    /// Whether such a replica is heard now.
    pub hears_taker: bool,
}

/// The acknowledged writes that one run of an engine has lost for one cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Loss {
    pub id: u64,
    pub cause: LossCause,
    /// The rack of that engine.
    pub rack: String,
    /// It only grows, and is 0 if the number is unknown.
    pub writes: u64,
    /// When it last happened, in milliseconds since 1970.
    pub at: u64,
}

/// The numbers are sent between replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LossCause {
    /// The replica has led a merge, and has kept its own values of keys that both sides had written.
    Conflict = 1,
    /// No leader could merge the replica's writes, and it has given its data up.
    Unmerged = 2,
    /// The replica has stopped or lost its store, with writes that no other replica was known to have.
    Unshared = 3,
    /// The replica has ended without notice, while it may have acknowledged writes at `DC_ONE` alone.
    Ended = 4,
    /// The replica was elected without the replicas that may have had the last writes.
    GivenUp = 5,
    /// The replica's store has rejected a write, and no replica could repair its keys.
    Rejected = 6,
    /// A cause of a later release.
    #[cfg_attr(feature = "serde", serde(other))]
    Other = 0,
}

impl LossCause {
    pub fn of(number: u64) -> Self {
        let mut known = [
            Self::Conflict,
            Self::Unmerged,
            Self::Unshared,
            Self::Ended,
            Self::GivenUp,
            Self::Rejected,
        ]
        .into_iter();
        known.find(|it| *it as u64 == number).unwrap_or(Self::Other)
    }
}

/// The effects of leaders that a replica's store has rejected since the engine's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct Rejections {
    /// Rejections after which only the affected keys were repaired.
    pub repaired: u64,
    /// Keys that got the leader's values in those repairs.
    pub keys: u64,
    /// Rejections that cost a copy of the whole node instead.
    pub copied: u64,
    /// Whether keys wait for the leader's values now.
    pub repairing: bool,
    /// Whether a rejection is the reason why [`OrderFacts::needs_copy`] is set now.
    pub awaits_copy: bool,
    /// The commands in the last rejected batches, at most [`Self::MAX_COMMANDS`]. They reach Events,
    /// so they are only names, without keys or other arguments.
    pub commands: Vec<String>,
}

impl Rejections {
    pub const MAX_COMMANDS: usize = 8;
}

/// How far a node is that goes on from its own files. The numbers count entries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(tag = "kind"))]
pub enum Resumption {
    Running {
        done: u64,
        left: u64,
    },
    /// The store is as good as a fresh copy of a leader.
    CaughtUp {
        done: u64,
    },
    Refused {
        why: String,
    },
}

/// Where a replica keeps committed entries for peers that are away, and how many bytes of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BacklogSize {
    /// Only the log in memory, with its usual size. Earlier sidecars ask for nothing else.
    #[default]
    Usual,
    InMemory(u64),
    /// The store then also keeps its position in [`POSITION_KEY`].
    OnVolume(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct DesiredOrder {
    /// If restarts leave no majority that remembers its votes, the replicas wait until all of them
    /// are heard. A replica that has been silent for this long is not waited for; `None` waits for
    /// ever.
    pub wait: Option<Duration>,
    pub backlog: BacklogSize,
    /// The replica leads only while no other can.
    pub yields: bool,
    pub home: Option<DesiredHome>,
    /// The node has no links, as in a detached ring. Only its errors depend on this.
    pub is_unlinked: bool,
    /// Outside the home, plain writes are answered locally, until so many bytes of them are pending.
    pub local_writes: Option<u64>,
    /// A write is answered when a majority has it on disk. The store must be set to sync.
    pub is_durable: bool,
    /// The id of the group that holds databases 1 to 15. Without it, clients have only database 0.
    pub first_group: Option<Token>,
    /// The backlog is archived, so a leader gives its entries a [`Stamp`](crate::archive::Stamp).
    pub archives: bool,
}

impl DesiredOrder {
    /// Reads `one`, with the parameters `wait=<seconds>`, `volume=<bytes>` or `memory=<bytes>`,
    /// `home=<datacenter>:<epoch>[:forced]`, `local=<bytes>`, `first=<group>`, `disk`, `archives`, `yields` and
    /// `unlinked`, each behind a semicolon. Unknown parameters are ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let parts = || text.split(';').map(str::trim);
        let number = |name| parts().find_map(|part| part.strip_prefix(name)?.parse().ok());
        let in_memory = number("memory=").map_or(BacklogSize::Usual, BacklogSize::InMemory);
        (parts().next() == Some("one")).then(|| Self {
            wait: number("wait=").map(Duration::from_secs),
            backlog: number("volume=").map_or(in_memory, BacklogSize::OnVolume),
            yields: parts().any(|part| part == "yields"),
            is_unlinked: parts().any(|part| part == "unlinked"),
            is_durable: parts().any(|part| part == "disk"),
            archives: parts().any(|part| part == "archives"),
            local_writes: number("local="),
            first_group: parts().find_map(|part| part.strip_prefix("first=")?.parse().ok()),
            home: parts().find_map(|part| DesiredHome::parse(part.strip_prefix("home=")?)),
        })
    }
}

impl fmt::Display for DesiredOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one")?;
        if let Some(wait) = self.wait {
            write!(f, "; wait={}", wait.as_secs())?;
        }
        match self.backlog {
            BacklogSize::Usual => {}
            BacklogSize::InMemory(bytes) => write!(f, "; memory={bytes}")?,
            BacklogSize::OnVolume(bytes) => write!(f, "; volume={bytes}")?,
        }
        if let Some(home) = self.home {
            write!(f, "; home={home}")?;
        }
        if let Some(bytes) = self.local_writes {
            write!(f, "; local={bytes}")?;
        }
        if let Some(group) = self.first_group {
            write!(f, "; first={group}")?;
        }
        f.write_str(if self.is_durable { "; disk" } else { "" })?;
        f.write_str(if self.archives { "; archives" } else { "" })?;
        f.write_str(if self.is_unlinked { "; unlinked" } else { "" })?;
        f.write_str(if self.yields { "; yields" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_desired_order_is_read_as_it_was_written() {
        for wait in [None, Some(Duration::ZERO), Some(Duration::from_mins(5))] {
            let backlog = wait.map_or(BacklogSize::InMemory(7), |_| BacklogSize::OnVolume(0));
            let desired = DesiredOrder {
                wait,
                backlog,
                yields: wait.is_some(),
                is_unlinked: wait.is_none(),
                home: None,
                local_writes: None,
                is_durable: wait.is_none(),
                first_group: wait.map(|_| Token(u32::MAX)),
                archives: wait.is_some(),
            };
            assert_eq!(DesiredOrder::parse(&desired.to_string()), Some(desired));
        }
        let newer = DesiredOrder::parse("one; colour=red; wait=7");
        assert_eq!(newer.and_then(|it| it.wait), Some(Duration::from_secs(7)));
        assert_eq!(DesiredOrder::parse("classical"), None);
    }

    #[test]
    fn a_later_term_is_ahead_of_a_longer_log() {
        let at = |counter, last| {
            let (term, last) = (Term { counter, leader: 1 }, LogIndex(last));
            OrderPosition {
                term,
                last,
                elected: EntryId { term, number: last },
                ..OrderPosition::default()
            }
        };
        assert_eq!(at(1, 10).lags(&at(1, 14)), 4);
        assert_eq!(at(1, 14).lags(&at(2, 10)), 1);
        assert_eq!(at(1, 14).lags(&at(1, LogIndex::TERM_SPAN)), 1);
        assert_eq!(at(2, 10).lags(&at(1, 14)), 0);
    }
}
