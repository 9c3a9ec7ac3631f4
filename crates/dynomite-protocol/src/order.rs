//! Leader-based replication of a token's writes ("one order"): its settings, and what engines
//! report about it to sidecars and the operator.
//!
//! One replica of a token, the leader, executes the writes and numbers their effects as entries of
//! a log. The other replicas apply the entries. The protocol itself is in `dynomite-order`.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use crate::home::{DesiredHome, HomeFacts, Tally};
use crate::rescale::RescaleFacts;
use crate::token::Token;

/// The HTTP header with which a seeds provider turns on one order. Its value is a [`DesiredOrder`].
pub const ORDER_HEADER: &str = "dynomite-order";

/// The HTTP header with which a seeds provider sets the feed address: the loopback address at which
/// the engine acts as a Redis primary. A follower's store replicates from this address.
pub const FEED_HEADER: &str = "dynomite-store-feed";

/// The key in which a follower's store keeps its applied position. Clients cannot access it.
pub const POSITION_KEY: &str = "dynomite.io/position";

/// The key of the *ledger*, which records which local writes of other datacenters have been applied
/// to the data. It is stored next to the applied position.
pub const LEDGER_KEY: &str = "dynomite.io/delivered";

/// The key that records rescues. A rescue restores a key that the home has expired, with a value
/// that already contains some local writes. Those writes must not be applied to that key again.
/// It is stored next to the ledger.
pub const RESCUED_KEY: &str = "dynomite.io/rescued";

/// The keys that are updated together with the data when local writes are delivered to the home.
pub const DELIVERY_KEYS: [&str; 2] = [LEDGER_KEY, RESCUED_KEY];

/// Whether this is the name of one of the engine's own keys in its records database.
#[must_use]
pub fn is_engine_key(name: &[u8]) -> bool {
    name == POSITION_KEY.as_bytes() || DELIVERY_KEYS.iter().any(|it| name == it.as_bytes())
}

/// The file name prefix of the journal of local writes. Its files are in the backlog's folder.
pub const JOURNAL_PREFIX: &str = "pending-";

/// The environment variable that sets the directory for an engine's votes and its backlog.
pub const LOG_DIR_VARIABLE: &str = "DYNOMITE_LOG_DIR";
/// The name of that directory on a node's data volume. `BACKLOG_FOLDER` is inside it.
pub const LOG_FOLDER: &str = "log";
pub const BACKLOG_FOLDER: &str = "backlog";

/// One period of leadership. Terms are ordered by counter, then by leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term {
    /// Grows with each election; 0 for a replica that leads without an election. With a home
    /// datacenter, its bits also hold the epoch, the home, and the next home during a handover.
    pub counter: u64,
    /// A random number that the leader chooses, so that no term has two leaders.
    pub leader: u64,
}

impl Term {
    /// Whether the term belongs to an election, won or not.
    pub fn is_elected(self) -> bool {
        self.counter > 0
    }
}

/// The index of an entry in a log, starting at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// Stands for the data before the first entry.
    pub const ZERO: Self = Self(0);
    pub const MAX: Self = Self(u64::MAX);
    /// More entries than a term can have: 100,000 a second for five years. When the leader of a
    /// durable ring has crashed, its last index is unknown, so its log continues this many entries
    /// after its term's first entry.
    pub const TERM_SPAN: u64 = 1 << 44;

    /// How many entries this index is ahead of `earlier`; 0 if it is not ahead.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The index that is `entries` earlier, or [`ZERO`](Self::ZERO).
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

/// A position in a log. In a heartbeat, it is the end of the log. In a report, it is the last entry
/// that the store has executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct OrderPosition {
    /// Identifies the log's first election; 0 before that election. Only positions with the same
    /// history can be compared.
    pub history: u64,
    /// Identifies the data before the first entry. Stores with the same base and the same last entry
    /// are equal.
    pub base: u64,
    pub term: Term,
    /// The number of the last entry.
    pub last: LogIndex,
    /// The last entry that an elected leader wrote. The replica where this entry is highest has
    /// every write that a majority acknowledged.
    pub elected: EntryId,
    /// Entries up to this number are known to be on a majority.
    pub committed: LogIndex,
    /// How many writes in entries after `committed` were acknowledged to clients at `DC_ONE`.
    pub unconfirmed: u64,
    /// Whether the replica is the leader, or keeps up with its leader's entries.
    #[cfg_attr(feature = "serde", serde(rename = "level"))]
    pub in_sync: bool,
    /// Only in a report of received writes: the last entry that the replica acknowledged on
    /// receipt, but that its store has not yet applied.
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
            // The last index of a crashed leader is only an upper bound (see `TERM_SPAN`), so the
            // real lag is unknown.
            entries if entries > LogIndex::TERM_SPAN / 2 => 1,
            entries => entries.max(1),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum OrderRole {
    /// One order is off on this replica: coordinators send their writes to each replica directly.
    #[default]
    Classical,
    /// One order is on, but the replica has no leader: it is on standby, or an election is running.
    Waiting,
    /// The replica applies the entries of a leader.
    Follower,
    /// The replica is the leader, with or without a majority.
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
    /// Why one order cannot start although it is wanted; empty otherwise.
    pub obstacle: String,
    pub role: OrderRole,
    /// The rack of the replica's leader, which may be the replica itself; empty without a leader.
    pub leader: String,
    /// Whether a majority follows that leader, so that `DC_QUORUM` works.
    pub majority: bool,
    /// Whether the replica counts for a majority. After a restart, the other replicas must admit it
    /// first.
    pub admitted: bool,
    /// Whether the replica has been without a majority for so long that it fails `DC_QUORUM`
    /// requests. In a classical ring, engines of release 0.5 or older never report this.
    pub refuses_quorum: bool,
    /// Whether there is a token of which the node reaches no replica or, in a classical ring, too
    /// few replicas for its consistency level. Also reported while the order is off.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub misses_token: bool,
    /// The racks of the replicas that can currently vote for a leader, including this replica's
    /// rack. Only a leader reports them, and engines of older releases do not.
    pub voters: Option<Vec<String>>,
    /// For how many seconds all missing voters have been unreachable, or unable to save a vote;
    /// absent if no voter is missing. Restarted replicas stop waiting for admission when this time
    /// reaches [`DesiredOrder::wait`].
    pub unheard_seconds: Option<u64>,
    /// Whether most other replicas serve and answer this node, but send it nothing. That means that
    /// they have removed the node from their peers, or cannot connect to it. Also reported while
    /// the order is off.
    pub dropped: bool,
    /// The log position of the replica's store; absent while the order is off, or the store's data
    /// is unknown.
    pub position: Option<OrderPosition>,
    /// Whether only a full copy can bring the store in sync with its leader's. Until then, other
    /// racks answer its requests.
    pub needs_copy: bool,
    /// Whether the store has rejected a command that its leader replicated, as an older release of
    /// the store does with a newer command. `needs_copy` is set too, but the lasting fix is a newer
    /// store.
    pub cannot_repeat: bool,
    /// Absent until the store rejects a replicated command, and for engines of older releases.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub rejections: Option<Box<Rejections>>,
    /// Whether the replica has diverged: it is in contact with a leader that has no majority, and
    /// their logs cannot be merged. Both keep serving at `DC_ONE` until one of them is replaced
    /// with a copy of the other.
    pub apart: bool,
    /// By how many milliseconds the node's clock is ahead of most other replicas; 0 if that is at
    /// most a second.
    pub clock_ahead_ms: i64,
    /// Keys for which a write at `DC_ONE` was discarded, because both sides of a partition wrote
    /// them. Counted by the leader, since its start.
    pub conflicts: u64,
    /// Present while the log has entries that no other replica is known to have.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub lone_writes: Option<LoneWrites>,
    /// Whether another replica may have unreplicated writes, and may need this replica in order to
    /// merge them.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub awaits_writes: bool,
    /// The token's most recent losses of acknowledged writes, whichever replica noticed them.
    /// Absent for engines of older releases.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub losses: Option<Vec<Loss>>,
    /// Whether the store keeps its position with its data, so that the node may resume after a restart.
    pub resumable: bool,
    /// The [data id](crate::applied_position::AppliedPosition::data_id) in the replica's hard
    /// state; 0 if that has no id. Absent for engines of older releases, which also ignore
    /// [`DesiredOrder::is_durable`].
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
    /// Why the engine cannot write to its volume, unless the volume is merely full.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub volume_failure: Option<String>,
    /// Present from the moment that the node is told to resume from its own files, until it serves
    /// or has a full copy.
    pub resumption: Option<Resumption>,
    /// Whether the engine supports a home datacenter. Engines of older releases ignore that
    /// setting, and would elect a leader in each datacenter.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_homes: bool,
    /// Whether the engine supports databases 1 to 15. Engines of older releases would repair and
    /// move only the keys of database 0.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_databases: bool,
    /// Whether the engine supports [`DesiredOrder::archives`].
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_archive: bool,
    /// Whether the engine supports modules. Engines of older releases would route and repair only
    /// the first key of a module's command.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_modules: bool,
    /// Whether the engine supports the module Search. Engines of older releases would let clients
    /// use other databases while an index exists, and would not roll back an index definition.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_search: bool,
    /// Present if the desired state sets a home.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub home: Option<HomeFacts>,
    /// Absent for engines of older releases, which do not support a ring map. Also reported while
    /// the order is off.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub rescale: Option<Box<RescaleFacts>>,
}

impl OrderFacts {
    /// Whether the replica is in sync: it is a leader with a majority, or keeps up with such a
    /// leader.
    pub fn is_in_step(&self) -> bool {
        self.majority && self.position.is_some_and(|it| it.in_sync)
    }
}

/// Unreplicated writes at `DC_ONE`. They are lost if their replica fails before it has passed them
/// on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct LoneWrites {
    /// How many were acknowledged.
    pub count: u64,
    /// Whether some other replica could receive these writes: it was serving at the last contact,
    /// or has never been in contact.
    pub has_taker: bool,
    /// Whether such a replica is reachable now.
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
    /// The number of lost writes. It only grows, and is 0 if the number is unknown.
    pub writes: u64,
    /// When the most recent of these writes was lost, in milliseconds since 1970.
    pub at: u64,
}

/// Why acknowledged writes were lost. The numbers are part of the wire format between replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LossCause {
    /// The replica merged two logs as leader, and kept its own values for keys that both sides had
    /// written.
    Conflict = 1,
    /// No leader could merge the replica's writes, so the replica discarded its data.
    Unmerged = 2,
    /// The replica stopped or lost its store while it had writes that no other replica was known to
    /// have.
    Unshared = 3,
    /// The replica exited without a graceful shutdown, while it may have had unreplicated writes at
    /// `DC_ONE`.
    Ended = 4,
    /// The replica was elected without the replicas that may have had the last writes.
    GivenUp = 5,
    /// The replica's store has rejected a write, and no replica could repair its keys.
    Rejected = 6,
    /// A cause that only a newer release knows.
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

/// Statistics on the replicated commands that a replica's store has rejected since the engine's
/// start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct Rejections {
    /// Rejections after which only the affected keys were repaired.
    pub repaired: u64,
    /// Keys that got the leader's values in those repairs.
    pub keys: u64,
    /// Rejections that required a full copy of the node instead.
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

/// The progress of a node that resumes from its own files after a restart. The numbers count
/// entries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(tag = "kind"))]
pub enum Resumption {
    Running {
        done: u64,
        left: u64,
    },
    /// The store has caught up, and is equivalent to a fresh copy of a leader.
    CaughtUp {
        done: u64,
    },
    Refused {
        why: String,
    },
}

/// Where a replica keeps committed entries for peers that are down, and how many bytes of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BacklogSize {
    /// Only the in-memory log, with its default size. Sidecars of older releases always ask for
    /// this.
    #[default]
    Usual,
    InMemory(u64),
    /// A backlog on the volume. The store then also keeps its position in [`POSITION_KEY`].
    OnVolume(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct DesiredOrder {
    /// If restarts leave no majority that remembers its votes, the replicas wait until all of them
    /// are reachable. They stop waiting for a replica that has been unreachable for this long;
    /// `None` waits for ever.
    pub wait: Option<Duration>,
    pub backlog: BacklogSize,
    /// The replica becomes or stays leader only if no other replica can.
    pub yields: bool,
    pub home: Option<DesiredHome>,
    /// The node has no links to other datacenters, as in a detached ring. This only affects its
    /// error messages.
    pub is_unlinked: bool,
    /// Outside the home datacenter, plain writes are answered locally until this many bytes of them
    /// are pending.
    pub local_writes: Option<u64>,
    /// A write is answered when a majority has it on disk. The store must be set to sync.
    pub is_durable: bool,
    /// The id of the group that holds databases 1 to 15. Without it, clients have only database 0.
    pub first_group: Option<Token>,
    /// The backlog is archived, so a leader adds a timestamp ([`Stamp`](crate::archive::Stamp)) to
    /// its entries.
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
