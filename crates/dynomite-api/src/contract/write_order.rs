//! A node's replication mode (leaderless, or ordered by one leader per token), and the settings of
//! its log.

use std::time::Duration;

use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::home::DesiredHome;
use dynomite_protocol::order::{BacklogSize, DesiredOrder};
use dynomite_protocol::token::Token;
use serde::{Deserialize, Serialize};

use super::{NodeDesired, Persistence};

/// How the writes of a token are to reach its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum DesiredWriteOrder {
    /// Each coordinator distributes its own writes.
    #[default]
    Classical,
    /// One replica, the leader, orders the writes.
    One {
        /// The [`DesiredOrder::wait`] in seconds; absent means no timeout.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait_seconds: Option<u32>,
    },
}

impl DesiredWriteOrder {
    /// Whether coordinators distribute their own writes.
    pub fn is_classical(&self) -> bool {
        *self == Self::Classical
    }
}

/// The log position that a store keeps with its data.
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

    /// Whether a report can leave it out.
    pub fn is_absent(&self) -> bool {
        *self == Self::Absent
    }
}

impl From<Option<AppliedPosition>> for StoredPosition {
    fn from(found: Option<AppliedPosition>) -> Self {
        found.map_or(Self::Absent, |it| Self::Found(Box::new(it)))
    }
}

/// How a node keeps the log of its token, and whether it may lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DesiredLog {
    /// Bytes of committed entries that the node keeps for replicas that are down; absent for no
    /// backlog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_bytes: Option<u64>,
    /// The node leads only while no other replica can.
    pub yields: bool,
    /// The datacenter whose replicas write the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<DesiredHome>,
    /// The [`DesiredOrder::local_writes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_writes: Option<u64>,
    /// The [`DesiredOrder::is_durable`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_durable: bool,
    /// The [`DesiredOrder::first_group`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_group: Option<Token>,
}

impl DesiredLog {
    /// The feature of a sidecar that knows homes, links and donors in other datacenters.
    pub const FEATURE_HOME: &str = "home";
    /// The feature of a sidecar that passes local writes on to its engine.
    pub const FEATURE_LOCAL_WRITES: &str = "localWrites";
    /// The feature of a sidecar that knows durable rings.
    pub const FEATURE_DURABILITY: &str = "durability";
    /// The feature of a sidecar that gives its store the databases 1 to 15, and manages their keys.
    pub const FEATURE_DATABASES: &str = "databases";

    /// Whether a document can leave it out.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl NodeDesired {
    /// The desired state that the sidecar passes on to its engine.
    pub fn desired_order(&self) -> Option<DesiredOrder> {
        let DesiredWriteOrder::One { wait_seconds } = self.order else {
            return None;
        };
        Some(DesiredOrder {
            // A durable ring never discards a write because of a timeout.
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
            home: self.log.home,
            is_unlinked: self.log.home.is_some() && self.links.is_empty(),
            local_writes: self.log.local_writes,
            first_group: self.log.first_group,
            archives: self.archive.is_some(),
        })
    }

    /// Like [`Self::desired_order`], but a draining node also hands over leadership. It must do so
    /// while it still serves, because a leader on standby cannot wait for clients' open `WATCH`es
    /// to finish.
    pub fn desired_order_at(&self, is_draining: bool) -> Option<DesiredOrder> {
        let mut order = self.desired_order()?;
        order.yields |= is_draining;
        Some(order)
    }

    /// Whether the store keeps its log position with its data. The store must then start as a
    /// replica of its engine. As a primary, it would expire keys whose TTL was extended while it
    /// was down.
    pub fn keeps_position(&self) -> bool {
        self.desired_order()
            .is_some_and(|it| matches!(it.backlog, BacklogSize::OnVolume(_)))
    }
}
