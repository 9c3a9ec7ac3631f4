//! The storage of a node's data.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The storage of each node's data, and whether it outlives the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.medium == oldSelf.medium").message("storage.medium cannot be changed: create a second cluster and let it warm up as a rack, or restore a backup into it"),
    validation = Rule::new("!has(self.backlogSize) || self.medium == 'None' || !isQuantity(string(self.size)) || !isQuantity(string(self.backlogSize)) || !quantity(string(self.backlogSize)).add(quantity(string(self.backlogSize))).isGreaterThan(quantity(string(self.size)))").message("storage.backlogSize may take at most half of storage.size: lower it, or make the volume larger")
)]
pub struct StorageSpec {
    /// `Volume` gives each node a PersistentVolumeClaim; `None` keeps the data
    /// in memory only. A ring of memcached never has volumes.
    #[serde(default)]
    pub medium: StorageMedium,
    /// Size of each node's volume. It can always grow, but shrink only before the ring first
    /// serves.
    #[serde(default = "default_size")]
    #[x_kube(validation = Rule::new("isQuantity(string(self)) && quantity(string(self)).isGreaterThan(quantity('0'))").message("storage.size must be a quantity above zero, such as 10Gi: the units are Mi, Gi and Ti, without a B and without blanks"))]
    pub size: Quantity,
    /// How many bytes of recent writes each node keeps, so that a replica that was down needs no
    /// full copy. Default: 5% of `size`, at most 1Gi, and less when the volume fills up. Without
    /// persistence the writes are in the engines' memory, and 64Mi is the default and the minimum.
    /// A ring of one rack keeps them only if this field is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("isQuantity(string(self)) && (quantity(string(self)).compareTo(quantity('0')) == 0 || !quantity(string(self)).isLessThan(quantity('1Mi')))").message("storage.backlogSize must be 0, or a quantity of at least 1Mi, such as 512Mi"))]
    pub backlog_size: Option<Quantity>,
    /// The StorageClass of the volumes; the cluster's default when absent. It can
    /// be corrected until the ring has served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,
    /// What happens to the volumes when the DynomiteCluster is deleted. `Retain` keeps them, and a
    /// cluster of the same name adopts them. `Delete` deletes them with the cluster.
    #[serde(default)]
    pub retention: Retention,
}

impl Default for StorageSpec {
    fn default() -> Self {
        Self {
            medium: StorageMedium::default(),
            size: default_size(),
            backlog_size: None,
            class_name: None,
            retention: Retention::default(),
        }
    }
}

fn default_size() -> Quantity {
    Quantity("10Gi".into())
}

/// The medium that holds the data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StorageMedium {
    /// A PersistentVolumeClaim per node.
    #[default]
    Volume,
    /// Memory only: data is lost when all replicas of a token lose it.
    None,
}

/// What happens to the volumes when their cluster is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Retention {
    /// The volumes stay.
    #[default]
    Retain,
    /// The volumes are deleted with the cluster.
    Delete,
}
