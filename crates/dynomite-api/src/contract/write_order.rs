//! Defines a node's replication mode (leaderless, or with one leader per token), and the settings
//! of its replicated log.

use std::time::Duration;

use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::home::DesiredHome;
use dynomite_protocol::order::{BacklogSize, DesiredOrder};
use dynomite_protocol::token::Token;
use serde::{Deserialize, Serialize};

use super::{NodeDesired, Persistence};

/// The replication mode that the operator wants a node to use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum DesiredWriteOrder {
    /// Leaderless: the node that receives a write from a client sends it to all replicas.
    #[default]
    Classical,
    /// One replica, the leader, orders the writes.
    One {
        /// After restarts that leave no majority with its Raft state, how many seconds the replicas
        /// wait for an unreachable replica ([`DesiredOrder::wait`]). Absent means for ever.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait_seconds: Option<u32>,
    },
}

impl DesiredWriteOrder {
    /// Whether replication is leaderless.
    pub fn is_classical(&self) -> bool {
        *self == Self::Classical
    }
}

/// The position of the last applied log entry, which a store saves together with its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub enum StoredPosition {
    /// The files have no position, or the sidecar is too old to read one.
    #[default]
    Absent,
    /// The position is not known yet, because the store or the engine has not answered.
    Unread,
    /// The files have this position.
    Found(Box<AppliedPosition>),
}

impl StoredPosition {
    /// The position, if there is one.
    pub fn found(&self) -> Option<&AppliedPosition> {
        match self {
            Self::Found(found) => Some(found),
            Self::Absent | Self::Unread => None,
        }
    }

    /// Whether there is no position, so that the field can be left out of the JSON.
    pub fn is_absent(&self) -> bool {
        *self == Self::Absent
    }
}

impl From<Option<AppliedPosition>> for StoredPosition {
    fn from(found: Option<AppliedPosition>) -> Self {
        found.map_or(Self::Absent, |it| Self::Found(Box::new(it)))
    }
}

/// The settings of a node's replicated log, and whether the node may be the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DesiredLog {
    /// How many bytes of committed log entries the node keeps, so that a replica that was down can
    /// catch up. If absent, the node keeps only its default in-memory log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_bytes: Option<u64>,
    /// Whether the node avoids leadership. It is then the leader only while no other replica can
    /// be.
    pub yields: bool,
    /// The home datacenter, whose leaders order the writes of all datacenters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<DesiredHome>,
    /// If present, a node outside the home acknowledges plain writes itself, until this many bytes
    /// of them wait to reach the home. See [`DesiredOrder::local_writes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_writes: Option<u64>,
    /// Whether a write is acknowledged only when a majority has it on disk. See
    /// [`DesiredOrder::is_durable`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_durable: bool,
    /// The token of the replicas that hold databases 1 to 15 ([`DesiredOrder::first_group`]). If
    /// absent, clients have only database 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_group: Option<Token>,
}

impl DesiredLog {
    /// The feature name that a sidecar reports if it supports a home, and can connect to and copy
    /// from other datacenters.
    pub const FEATURE_HOME: &str = "home";
    /// The feature name that a sidecar reports if it passes the setting `local_writes` on to its
    /// engine.
    pub const FEATURE_LOCAL_WRITES: &str = "localWrites";
    /// The feature name that a sidecar reports if it supports `is_durable`.
    pub const FEATURE_DURABILITY: &str = "durability";
    /// The feature name that a sidecar reports if it gives its store the databases 1 to 15, and
    /// manages their keys.
    pub const FEATURE_DATABASES: &str = "databases";

    /// Whether all settings have their defaults, so that the field can be left out of the JSON.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl NodeDesired {
    /// The settings for leader-based replication that the sidecar passes on to its engine; `None`
    /// in leaderless mode.
    pub fn desired_order(&self) -> Option<DesiredOrder> {
        let DesiredWriteOrder::One { wait_seconds } = self.order else {
            return None;
        };
        Some(DesiredOrder {
            // With `durability: Disk`, wait for missing replicas for ever, because a timeout could
            // lose acknowledged writes.
            wait: wait_seconds
                .filter(|_| !self.log.is_durable)
                .map(|seconds| Duration::from_secs(seconds.into())),
            is_durable: self.log.is_durable,
            backlog: match (self.log.backlog_bytes, self.store.persistence) {
                (None, _) => BacklogSize::Usual,
                (Some(bytes), Persistence::None) => BacklogSize::InMemory(bytes),
                (Some(bytes), _) => BacklogSize::OnVolume(bytes),
            },
            yields: self.log.yields,
            drains: false,
            home: self.log.home,
            is_unlinked: self.log.home.is_some() && self.links.is_empty(),
            local_writes: self.log.local_writes,
            first_group: self.log.first_group,
            archives: self.archive.is_some(),
        })
    }

    /// Like [`Self::desired_order`], but a node that is shutting down also hands over leadership.
    /// The node must hand over while it still serves. Once its engine is on standby, it cannot wait
    /// for clients to finish their open `WATCH` transactions.
    pub fn desired_order_at(&self, is_draining: bool) -> Option<DesiredOrder> {
        let mut order = self.desired_order()?;
        order.yields |= is_draining;
        order.drains = is_draining;
        Some(order)
    }

    /// Whether the store saves the position of the last applied log entry together with its data.
    /// Such a store must start as a Redis replica of its engine. As a primary, it would expire keys
    /// whose TTL the leader extended while the store was down.
    pub fn keeps_position(&self) -> bool {
        self.desired_order()
            .is_some_and(|it| matches!(it.backlog, BacklogSize::OnVolume(_)))
    }
}
