//! The home: the datacenter that orders the writes of all linked datacenters.

use dynomite_protocol::home::{DesiredHome, HomeRole};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Token;

/// The datacenter that orders all writes. The others follow it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.epoch >= oldSelf.epoch").message("home.epoch cannot fall: keep it, or raise it to name another home"),
    validation = Rule::new("self.datacenter == oldSelf.datacenter || self.epoch > oldSelf.epoch").message("another home.datacenter needs a higher home.epoch: raise it in the same change, or use `kubectl dynomite promote`"),
    validation = Rule::new("!has(self.forceEpoch) || self.forceEpoch <= self.epoch").message("home.forceEpoch is above home.epoch, and would force a later switchover: set it to the epoch, or leave it out")
)]
pub struct HomeSpec {
    /// The home's name: this ring's datacenter, or one of remoteDatacenters.
    #[schemars(length(min = 1, max = 63))]
    pub datacenter: String,
    /// The home's epoch, a version number that grows with each new home. To make another ring the
    /// home, edit that ring: set datacenter to its own, and epoch above status.home.epoch.
    #[serde(default = "first_epoch")]
    #[schemars(range(min = 1, max = 16_383))]
    pub epoch: u16,
    /// While this equals epoch, the datacenter becomes the home without a handover. Writes that it
    /// has not received are lost, so use it only when the home is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16_383))]
    pub force_epoch: Option<u16>,
    /// While this ring is not the home, it answers simple writes and reads itself, even if the home
    /// is unreachable, and delivers the writes later. Quorum reads may then miss the latest writes
    /// of other datacenters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local_writes: bool,
    /// How many bytes of writes per token may wait to reach the home before more are refused.
    /// Absent: 64Mi. The operator lowers it to fit the engine's memory and the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("isQuantity(string(self)) && !quantity(string(self)).isLessThan(quantity('1Mi'))").message("home.journalSize must be a quantity of at least 1Mi, such as 256Mi"))]
    pub journal_size: Option<Quantity>,
    /// true makes this ring deliver its pending writes and disconnect from the home, so that the
    /// home can be scaled up. The ring keeps its data, answers DC_ONE reads, and refuses writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub detached: bool,
}

fn first_epoch() -> u16 {
    1
}

impl HomeSpec {
    /// The desired state for the engines; `None` for values that the schema refuses.
    pub fn desired(&self) -> Option<DesiredHome> {
        let is_forced = self.force_epoch == Some(self.epoch);
        DesiredHome::new(&self.datacenter, self.epoch, is_forced)
    }
}

/// The home that is in force, which may differ from spec.home.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HomeStatus {
    /// The home's name; empty if this ring has no link to the home.
    pub datacenter: String,
    /// The home's highest epoch (version number) that engines report; 0 at first.
    pub epoch: u16,
    /// This ring's role: Home, Following, TakingOver or HandingOver.
    #[schemars(with = "String")]
    pub role: HomeRole,
    /// How many tokens have their home in this ring. A switchover moves each token separately.
    #[serde(default)]
    pub tokens_at_home: usize,
    /// While the home is unreachable, the time of its last write that has arrived here. A forced
    /// promotion loses all later writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_write_at: Option<Time>,
    /// Whether this ring has yet to copy the home's data, or was promoted by force without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_data: bool,
    /// Why this ring should not become the home now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion_risk: Option<String>,
    /// How many of this ring's writes a new home was missing at its forced promotion.
    #[serde(default)]
    pub undelivered_writes: u64,
    /// undeliveredWrites, by promotion and token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub undelivered: Vec<UndeliveredStatus>,
    /// The other datacenters. A lag below 5 s shows as 0, and other values change every 10 s at
    /// most. The operator's metrics are exact.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub remotes: Vec<RemoteLagStatus>,
    /// When remotes last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remotes_changed_at: Option<Time>,
    /// Present while local writes are enabled or pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_writes: Option<LocalWritesStatus>,
}

impl HomeStatus {
    /// The prefix of `promotionRisk` if the only risk is a difference in the stores' releases or
    /// modules. An administrator may accept that risk.
    pub const STORE_RISK: &str = "the stores differ";

    /// The value of the annotation `accept-loss` that lets this ring become the home without the
    /// old home's data.
    pub fn consent_to_erase(uid: &str) -> String {
        format!("erase-other-datacenters-{uid}")
    }
}

/// The writes that this ring has answered without the home. The values change every 10 s at most.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LocalWritesStatus {
    /// The size limit of each token's queue of writes for the home; absent once local writes are
    /// switched off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal_bytes: Option<u64>,
    /// How full the fullest of those queues is.
    pub journal_percent: u64,
    /// The writes that the home has not confirmed; 0 while all are younger than 5 s.
    pub pending: u64,
    /// The age of the oldest pending write.
    pub oldest_seconds: u64,
    /// The keys of the pending writes, which wait for the home's value.
    pub waiting_keys: u64,
    /// Writes that lost a conflict with another datacenter or that the home rejected, since the
    /// engines started.
    pub overwritten: u64,
    /// The writes refused because a queue was full, since the engines started.
    pub refused: u64,
    /// When these values last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<Time>,
}

/// The writes of one token that the new home was missing at one forced promotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UndeliveredStatus {
    /// The home's epoch (version number) from that promotion.
    pub epoch: u16,
    /// The token.
    pub token: Token,
    /// The number of writes, on the replica with the most.
    pub writes: u64,
}

/// The replication lag between this ring and another datacenter. The values are absent if neither
/// is the home, or while their logs cannot be compared, as before the first copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RemoteLagStatus {
    /// The other datacenter.
    pub name: String,
    /// Whether every token can reach a replica there.
    pub reachable: bool,
    /// The age of the oldest write that the follower datacenter may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<u64>,
    /// How many writes the follower datacenter is known to be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_writes: Option<u64>,
    /// At the home: how much of the replication backlog the missing writes fill, for the worst
    /// token. Above 100, a full copy is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog_percent: Option<u64>,
    /// At the home, while the other datacenter is unreachable: the time until a full copy is
    /// needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overflow_seconds: Option<u64>,
}
