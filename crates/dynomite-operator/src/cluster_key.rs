//! Identifies a cluster by namespace and name, and finds the cluster that an object belongs to.

use dynomite_api::annotations::LABEL_INSTANCE;
use dynomite_planner::Cluster;
use kube::{Resource, ResourceExt};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterKey {
    /// The namespace of the cluster and of everything that belongs to it.
    pub namespace: String,
    pub name: String,
}

impl ClusterKey {
    pub fn of(cluster: &Cluster) -> Self {
        Self {
            namespace: cluster.id.namespace.clone(),
            name: cluster.id.name.clone(),
        }
    }

    /// The cluster in the object's label `app.kubernetes.io/instance`.
    pub fn of_child<K: Resource>(object: &K) -> Option<Self> {
        Self::named_by(object, object.labels().get(LABEL_INSTANCE)?)
    }

    /// The cluster of that name in the object's namespace.
    pub fn named_by<K: Resource>(object: &K, cluster: &str) -> Option<Self> {
        Some(Self {
            namespace: object.meta().namespace.clone()?,
            name: cluster.to_owned(),
        })
    }

    pub fn of_self<K: Resource>(object: &K) -> Option<Self> {
        Self::named_by(object, object.meta().name.as_ref()?)
    }

    /// Always returns `None`. It is used for kinds of objects that are looked up by name only,
    /// never by cluster.
    pub fn none<K: Resource>(_: &K) -> Option<Self> {
        None
    }
}

impl std::fmt::Display for ClusterKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}
