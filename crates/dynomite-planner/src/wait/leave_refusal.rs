//! Defines the reasons why a node may not be taken down, and their messages. The module `safety`
//! decides which reason applies.

use std::fmt;

use dynomite_api::contract::{FINDING_SETTING_REFUSED, FINDING_STORE_FULL};

use crate::reason;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaveRefusal {
    /// Another node is not ready, and only one node may be down at a time.
    OtherNodeDown { other: String, message: String },
    /// Another replica of the token is warming up.
    PeerWarmingUp { peer: String },
    /// Another node has missed writes, and must copy a replica first.
    OtherBehind { other: String },
    /// A store has reached its memory limit, so its node would miss writes again after a full
    /// resync.
    StoreFull { other: String },
    /// No replica of the token has all writes, so their keys are compared and repaired first.
    ComparedFirst,
    /// No replica has all writes that a majority acknowledged. The replicas' keys cannot be
    /// compared and repaired, and the spec forbids losing writes automatically.
    CannotCompare,
    /// The node's store is too old to follow the leader, and the rolling restart upgrades that
    /// store next.
    UpgradedFirst,
    /// The node's store cannot load the data of any replica, and the spec has no newer store image.
    StoreTooOld { why: String },
    /// The network is partitioned, so a ready replica may be unreachable for the nodes that need
    /// it.
    OtherCutOff { other: String },
    /// Too few replicas of the token would remain.
    NoHeadroom {
        /// The number of ready replicas that would remain.
        ready: usize,
        /// The number of replicas that the consistency levels need.
        required: usize,
    },
    /// The node's data would not survive the restart, and there is no replica.
    WouldLoseData,
    /// A node would lose writes that its datacenter has acknowledged, but that the home has not
    /// confirmed yet.
    WritesPending { holder: String },
    /// A node has writes at `DC_ONE` that no other replica has.
    WritesUnmerged { holder: String },
    /// A node has copied its data from a donor, but has not yet written that data to disk.
    NotOnDisk { other: String },
    /// The ring would depend on a node whose files are incomplete or whose volume is failing.
    FilesUnreliable { other: String },
    /// No other replica is known to have the node's data.
    OnlyCopy,
    /// Engines still count the rack for quorums.
    StillCounted { rack: String },
    /// A setting of the spec is invalid, and the new pod would start without it.
    SettingRefused,
    /// An unreachable node may have writes that no other node has.
    OtherUnknown { other: String, why: String },
}

impl LeaveRefusal {
    /// The `CamelCase` reason for conditions.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::OtherNodeDown { .. } => reason::OTHER_NODE_DOWN,
            Self::PeerWarmingUp { .. } => reason::PEER_WARMING_UP,
            Self::OtherBehind { .. } => reason::OTHER_NODE_BEHIND,
            Self::OtherCutOff { .. } | Self::WritesUnmerged { .. } => reason::OTHER_NODE_CUT_OFF,
            Self::StoreFull { .. } => FINDING_STORE_FULL,
            Self::ComparedFirst | Self::CannotCompare => reason::COMPARED_FIRST,
            Self::UpgradedFirst => reason::UPGRADED_FIRST,
            Self::StoreTooOld { .. } => reason::STORE_TOO_OLD,
            Self::NoHeadroom { .. } => reason::NO_HEADROOM,
            Self::WouldLoseData => reason::WOULD_LOSE_DATA,
            Self::SettingRefused => FINDING_SETTING_REFUSED,
            Self::NotOnDisk { .. } | Self::FilesUnreliable { .. } => reason::NOT_ON_DISK,
            Self::OtherUnknown { .. } => reason::OTHER_NODE_UNKNOWN,
            Self::WritesPending { .. } => reason::LOCAL_WRITES_PENDING,
            Self::OnlyCopy => reason::ONLY_COPY,
            Self::StillCounted { .. } => reason::STILL_COUNTED,
        }
    }
}

impl fmt::Display for LeaveRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherNodeDown { other, message } => {
                write!(f, "node {other} is not ready ({message}), and only one node may be down at a time")
            }
            Self::PeerWarmingUp { peer } => {
                write!(f, "node {peer} of the same token is copying its data")
            }
            Self::OtherBehind { other } => {
                write!(f, "node {other} is behind and copies a replica first")
            }
            Self::StoreFull { other } => write!(
                f,
                "the store of node {other} is full, so a copy would miss the next writes as well: give it more memory, let keys expire, or set maxmemory-policy to evict keys"
            ),
            Self::ComparedFirst => f.write_str(
                "no replica of the token has all writes, so their keys are compared first, as soon as all of them serve and accept writes",
            ),
            Self::CannotCompare => f.write_str(
                "no replica of the token has all writes of a majority, and their keys cannot be compared: set spec.compare.enabled and spec.compare.repair to true. With spec.recovery.afterwards: Serve, those writes are discarded",
            ),
            Self::UpgradedFirst => f.write_str(
                "its store is too old to follow the leader, so its pod gets the new image first",
            ),
            Self::StoreTooOld { why } => write!(f, "{why} as spec.store.image"),
            Self::OtherCutOff { other } => write!(
                f,
                "node {other} is cut off from another node: the network is partitioned"
            ),
            Self::NoHeadroom { ready, required } => write!(
                f,
                "{ready} ready replicas of its token would stay and the consistency needs {required}"
            ),
            Self::SettingRefused => f.write_str(
                "a setting of the spec is refused, so no node is restarted: correct it first",
            ),
            Self::NotOnDisk { other } => write!(
                f,
                "node {other} has its copied data in memory only: its store is still writing it to disk"
            ),
            Self::FilesUnreliable { other } => write!(
                f,
                "the files of node {other} are incomplete, or its volume is failing: its findings say what it needs"
            ),
            Self::OtherUnknown {
                other,
                why,
            } => write!(
                f,
                "node {other} may have writes that no other node has, and cannot be queried ({why}): bring it back"
            ),
            Self::StillCounted { rack } => {
                write!(f, "not every engine has taken rack {rack} off the racks that count for a quorum")
            }
            Self::WritesPending { holder } => write!(
                f,
                "node {holder} has local writes that the home has not confirmed: repair the link. If the home is lost, see docs/runbooks/datacenters.md"
            ),
            Self::WritesUnmerged { holder } => write!(
                f,
                "node {holder} has acknowledged writes that no other replica has: repair its network. After spec.recovery.waitSeconds without its replicas, those writes are discarded, unless spec.recovery.afterwards is Ask"
            ),
            Self::OnlyCopy => f.write_str("no other node is known to hold its data"),
            Self::WouldLoseData => f.write_str(
                "its data would not survive the restart and no other rack holds it: revert the change, or delete the pod yourself and lose all its keys",
            ),
        }
    }
}
