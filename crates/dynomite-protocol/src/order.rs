//! Defines the settings for leader-based replication of a token's writes, and what engines report
//! about it to sidecars and the operator. The code calls this replication mode "one order".
//!
//! One replica of a token, the leader, executes the writes and appends the resulting changes to a
//! log. The other replicas apply the log's entries. The protocol itself is in `dynomite-order`.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use crate::home::{DesiredHome, HomeFacts, Tally};
use crate::rescale::RescaleFacts;
use crate::token::Token;

/// The HTTP header that turns on leader-based replication. The sidecar sets it when the engine
/// polls for its list of peers. Its value is a [`DesiredOrder`].
pub const ORDER_HEADER: &str = "dynomite-order";

/// The HTTP header with which the sidecar, when the engine polls it for peers, sets the feed
/// address. That is the loopback address at which the engine acts as a Redis primary. A follower's
/// store replicates from this address.
pub const FEED_HEADER: &str = "dynomite-store-feed";

/// The key in which a follower's store keeps its last applied log position. Clients cannot access
/// it.
pub const POSITION_KEY: &str = "dynomite.io/position";

/// The key of the *ledger*. Other datacenters acknowledge some writes themselves ("local writes"),
/// and deliver them to the home later. The ledger records which of those writes have been applied.
/// It is stored next to `POSITION_KEY`.
pub const LEDGER_KEY: &str = "dynomite.io/delivered";

/// The key that records *rescues*; it is stored next to the ledger. In a rescue, another datacenter
/// restores a key that has expired in the home. The restored value already contains some of that
/// datacenter's local writes, so those writes must not be applied to the key again.
pub const RESCUED_KEY: &str = "dynomite.io/rescued";

/// The engine's own keys that are updated together with the data, when another datacenter delivers
/// its local writes to the home.
pub const DELIVERY_KEYS: [&str; 2] = [LEDGER_KEY, RESCUED_KEY];

/// Whether this is one of the keys that the engine keeps for itself, in the store's database 1.
#[must_use]
pub fn is_engine_key(name: &[u8]) -> bool {
    name == POSITION_KEY.as_bytes() || DELIVERY_KEYS.iter().any(|it| name == it.as_bytes())
}

/// The file name prefix of the journal, which is the queue of local writes that wait for the home.
/// Its files are in `BACKLOG_FOLDER`.
pub const JOURNAL_PREFIX: &str = "pending-";

/// The environment variable that sets the directory for an engine's Raft votes and its replication
/// backlog.
pub const LOG_DIR_VARIABLE: &str = "DYNOMITE_LOG_DIR";
/// The name of that directory on a node's data volume. `BACKLOG_FOLDER` is inside it.
pub const LOG_FOLDER: &str = "log";
pub const BACKLOG_FOLDER: &str = "backlog";

/// A Raft term, which is one period of leadership. Terms are ordered by `counter`, then by
/// `leader`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term {
    /// Grows with each election; 0 for a replica that leads without an election. If the ring has a
    /// home datacenter, the counter's bits also identify the home, how often the home has changed,
    /// and the next home during a handover.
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
    /// An upper bound on the number of entries in one term: 100,000 a second for five years. It is
    /// needed with `durability: Disk`, where the last index of a crashed leader is unknown. That
    /// leader's log then continues this many entries after the first entry of its term.
    pub const TERM_SPAN: u64 = 1 << 44;

    /// How many entries this index is ahead of `earlier`; 0 if it is not ahead.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The index that is `entries` earlier, but at least [`ZERO`](Self::ZERO).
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

/// A position in a token's replicated log. In a heartbeat between replicas, it is the end of the
/// log. In a report to the sidecar, it is the last entry that the store has executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct OrderPosition {
    /// Identifies the log, by its first election; 0 before that election. Only positions with the
    /// same `history` can be compared.
    pub history: u64,
    /// Identifies the data that existed before the log's first entry. Stores with the same `base`
    /// and the same last entry have equal data.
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
    /// The last entry that the replica has acknowledged on receipt, although its store has not
    /// applied it yet. Set only in a node's report of the writes that it has received.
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

    /// By how many entries `other` is ahead of this position. The result is 0 if it is not ahead,
    /// and otherwise at least 1.
    pub fn lags(&self, other: &Self) -> u64 {
        let is_ahead = (other.elected, other.last) > (self.elected, self.last);
        match other.last.since(self.last) {
            _ if !is_ahead => 0,
            // Report a lag of 1, because the real lag is unknown. So large a difference comes from
            // a crashed leader, whose last index is only an upper bound (see `TERM_SPAN`).
            entries if entries > LogIndex::TERM_SPAN / 2 => 1,
            entries => entries.max(1),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum OrderRole {
    /// Leader-based replication is off. The node that receives a write sends it to each replica
    /// directly.
    #[default]
    Classical,
    /// Leader-based replication is on, but the replica has no leader. It is on standby, or an
    /// election is running.
    Waiting,
    /// The replica applies the entries of a leader.
    Follower,
    /// The replica is the leader, with or without a majority.
    Leader,
}

/// What an engine reports about the leader-based replication of its token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts, not states of one machine"
)]
pub struct OrderFacts {
    /// Whether the sidecar has told the engine to use leader-based replication.
    pub wanted: bool,
    /// Why leader-based replication cannot start although it is wanted; empty otherwise.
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
    /// requests. In a leaderless ring, engines of release 0.5 or older never report this.
    pub refuses_quorum: bool,
    /// Whether the node cannot reach any replica of some token. In a leaderless ring, also true if
    /// it reaches too few of them for its consistency level. This is reported in both replication
    /// modes.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub misses_token: bool,
    /// The racks of the replicas that can currently vote for a leader, including this replica's
    /// rack. Only a leader reports them, and engines of older releases do not.
    pub voters: Option<Vec<String>>,
    /// For how many seconds all missing voters have been unreachable, or unable to save a vote;
    /// absent if no voter is missing. Restarted replicas wait for those voters before they count
    /// for a majority again. They stop waiting when this time reaches [`DesiredOrder::wait`].
    pub unheard_seconds: Option<u64>,
    /// Whether the other replicas seem to have dropped this node. Most of them serve and answer
    /// this node, but send it nothing of their own. So they have removed the node from their peers,
    /// or cannot connect to it. This is reported in both replication modes.
    pub dropped: bool,
    /// The log position of the replica's store. Absent while leader-based replication is off, or
    /// the store's data is unknown.
    pub position: Option<OrderPosition>,
    /// Whether only a full resync can bring the store in sync with the leader's store. Until then,
    /// other racks answer the node's requests.
    pub needs_copy: bool,
    /// Whether the store has rejected a command that its leader replicated, as an older release of
    /// the store does with a newer command. `needs_copy` is set too, but the lasting fix is a newer
    /// store.
    pub cannot_repeat: bool,
    /// Statistics on the replicated commands that the store has rejected. Absent until the first
    /// rejection, and for engines of older releases.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub rejections: Option<Box<Rejections>>,
    /// Whether the replica has diverged: it is in contact with a leader that has no majority, and
    /// their logs cannot be merged. Both keep serving at `DC_ONE` until one of them is replaced
    /// with a copy of the other.
    pub apart: bool,
    /// By how many milliseconds the node's clock is ahead of most other replicas; 0 if that is at
    /// most a second.
    pub clock_ahead_ms: i64,
    /// The number of keys for which a `DC_ONE` write was discarded, because both sides of a network
    /// partition wrote them. The leader counts them since its start.
    pub conflicts: u64,
    /// The replica's unreplicated writes. Present while its log has entries that no other replica
    /// is known to have.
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
    /// Whether the store keeps its log position with its data. After a restart, the node can then
    /// load its own files and fetch only the writes that it has missed.
    pub resumable: bool,
    /// The [data id](crate::applied_position::AppliedPosition::data_id) in the replica's Raft hard
    /// state, which identifies the copy that its data descends from; 0 if there is none. Absent for
    /// engines of older releases, which also ignore [`DesiredOrder::is_durable`].
    #[cfg_attr(
        feature = "serde",
        serde(rename = "lineage", skip_serializing_if = "Option::is_none")
    )]
    pub data_id: Option<u64>,
    /// Whether the replica counts for a majority, and writes each log entry to its disk before it
    /// acknowledges that entry.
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
    /// The node's progress in catching up from its own files after a restart. Present from the
    /// moment that it is told to do so, until it serves or has done a full resync.
    pub resumption: Option<Resumption>,
    /// Whether the engine supports a home datacenter. Engines of older releases ignore that
    /// setting, and would elect a leader in each datacenter.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_homes: bool,
    /// Whether the engine supports databases 1 to 15. Engines of older releases would repair and
    /// move only the keys of database 0.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_databases: bool,
    /// Whether the engine supports archiving the log for point-in-time recovery
    /// ([`DesiredOrder::archives`]).
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_archive: bool,
    /// Whether the engine supports Redis modules. Engines of older releases would route and repair
    /// only the first key of a module's command.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_modules: bool,
    /// Whether the engine supports the module Search. Engines of older releases would let clients
    /// use other databases while an index exists, and would not roll back an index definition.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_search: bool,
    /// The state of the replication across datacenters. Present if the engine's configuration sets
    /// a home.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub home: Option<HomeFacts>,
    /// The engine's state in a rescale. Absent for engines of older releases, which do not support
    /// rescaling. This is reported in both replication modes.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub rescale: Option<Box<RescaleFacts>>,
}

impl OrderFacts {
    /// Whether the replica is in sync: it is a leader with a majority, or keeps up with such a
    /// leader.
    pub fn is_in_step(&self) -> bool {
        self.majority && self.position.is_some_and(|it| it.in_sync)
    }

    /// Whether the replica has dropped its log, because its store has failed or rejected a write.
    pub fn has_lost_log(&self) -> bool {
        self.needs_copy && self.position.is_none()
    }
}

/// Unreplicated writes at `DC_ONE`. They are lost if their replica fails before it has passed them
/// on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct LoneWrites {
    /// How many of these writes were acknowledged to clients.
    pub count: u64,
    /// Whether some other replica could receive these writes: it was serving at the last contact,
    /// or has never been in contact.
    pub has_taker: bool,
    /// Whether such a replica is reachable now.
    pub hears_taker: bool,
}

/// A record of the acknowledged writes that one engine process has lost for one cause.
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
    /// The replica, as leader, merged the logs of the two sides of a network partition. It kept its
    /// own values for the keys that both sides had written.
    Conflict = 1,
    /// No leader could merge the replica's unreplicated writes into its log, so the replica
    /// discarded its data.
    Unmerged = 2,
    /// The replica stopped or lost its store while it had writes that no other replica was known to
    /// have.
    Unshared = 3,
    /// The replica exited without a graceful shutdown, while it may have had unreplicated writes at
    /// `DC_ONE`.
    Ended = 4,
    /// The replica was elected without the replicas that may have had the last writes.
    GivenUp = 5,
    /// The replica's store has rejected a replicated write, and no other replica could supply the
    /// values of the affected keys.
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
    /// The number of rejections that were fixed by fetching only the affected keys from the leader.
    pub repaired: u64,
    /// The number of keys that got the leader's values in those fixes.
    pub keys: u64,
    /// The number of rejections that required a full resync of the node instead.
    pub copied: u64,
    /// Whether any keys are currently waiting for the leader's values.
    pub repairing: bool,
    /// Whether a rejection is the reason why [`OrderFacts::needs_copy`] is set now.
    pub awaits_copy: bool,
    /// The names of the commands in the last rejected batches, at most [`Self::MAX_COMMANDS`]. Keys
    /// and other arguments are left out, because the names appear in Kubernetes Events.
    pub commands: Vec<String>,
}

impl Rejections {
    pub const MAX_COMMANDS: usize = 8;
}

/// The progress of a restarted node that has loaded its own files, and fetches only the writes that
/// it has missed. The numbers count log entries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(tag = "kind"))]
pub enum Resumption {
    Running {
        done: u64,
        left: u64,
    },
    /// The store has caught up, and has the same data as after a full resync from a leader.
    CaughtUp {
        done: u64,
    },
    Refused {
        why: String,
    },
}

/// The location and size in bytes of a replica's replication backlog. The backlog keeps committed
/// log entries for replicas that are down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BacklogSize {
    /// Only the in-memory log, with its default size. Sidecars of older releases always ask for
    /// this.
    #[default]
    Usual,
    InMemory(u64),
    /// A backlog of this many bytes on the volume. The store then also keeps its log position in
    /// [`POSITION_KEY`].
    OnVolume(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct DesiredOrder {
    /// How long restarted replicas wait for an unreachable replica; `None` waits for ever. They
    /// wait only if the restarts have left no majority that remembers its votes. All replicas must
    /// then be reachable before they continue.
    pub wait: Option<Duration>,
    pub backlog: BacklogSize,
    /// Whether the replica avoids leading. It then becomes or stays leader only if no other replica
    /// can.
    pub yields: bool,
    /// Whether the node is shutting down, and serves only its remaining clients.
    pub drains: bool,
    pub home: Option<DesiredHome>,
    /// Whether the node has no connections to other datacenters configured, as in a ring that was
    /// detached from its home. This only affects its error messages.
    pub is_unlinked: bool,
    /// If set, a datacenter other than the home acknowledges simple writes itself, and sends them
    /// to the home later. The value limits the bytes of such writes that may be pending.
    pub local_writes: Option<u64>,
    /// Whether a write is acknowledged only when a majority has it on disk. The store must then be
    /// configured to fsync.
    pub is_durable: bool,
    /// The token whose replicas hold databases 1 to 15. Without it, clients have only database 0.
    pub first_group: Option<Token>,
    /// Whether the log is archived for point-in-time recovery. A leader then adds a timestamp
    /// ([`Stamp`](crate::archive::Stamp)) to its entries.
    pub archives: bool,
}

impl DesiredOrder {
    /// Parses the value of [`ORDER_HEADER`]. It is the word `one`, followed by parameters that are
    /// separated by semicolons. The parameters are `wait=<seconds>`, `volume=<bytes>` or
    /// `memory=<bytes>`, `home=<datacenter>:<epoch>[:forced]`, `local=<bytes>`, `first=<token>`,
    /// `disk`, `archives`, `yields`, `drains` and `unlinked`. Unknown parameters are ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let parts = || text.split(';').map(str::trim);
        let number = |name| parts().find_map(|part| part.strip_prefix(name)?.parse().ok());
        let in_memory = number("memory=").map_or(BacklogSize::Usual, BacklogSize::InMemory);
        (parts().next() == Some("one")).then(|| Self {
            wait: number("wait=").map(Duration::from_secs),
            backlog: number("volume=").map_or(in_memory, BacklogSize::OnVolume),
            yields: parts().any(|part| part == "yields"),
            drains: parts().any(|part| part == "drains"),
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
        f.write_str(if self.drains { "; drains" } else { "" })?;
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
                drains: wait.is_some(),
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
