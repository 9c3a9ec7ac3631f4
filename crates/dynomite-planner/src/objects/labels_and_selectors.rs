//! The labels by which a ring's objects and pods are found, and the owner of its objects.

use dynomite_api::annotations::{
    APP_NAME, FIELD_MANAGER, LABEL_INSTANCE, LABEL_MANAGED_BY, LABEL_NAME, LABEL_RACK,
};
use dynomite_api::crd::GROUP;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

use super::{Pairs, pairs};
use crate::spec_validation::Cluster;

/// The labels that select a cluster's pods. Selectors are immutable, so never add a label.
pub(crate) fn selector(cluster: &Cluster, rack: Option<&str>) -> Pairs {
    let mut labels = pairs([(LABEL_NAME, APP_NAME), (LABEL_INSTANCE, &cluster.id.name)]);
    if let Some(rack) = rack {
        labels.insert(LABEL_RACK.to_owned(), rack.to_owned());
    }
    labels
}

pub(crate) fn labels(cluster: &Cluster, rack: Option<&str>) -> Pairs {
    let mut labels = selector(cluster, rack);
    labels.insert(LABEL_MANAGED_BY.to_owned(), FIELD_MANAGER.to_owned());
    labels
}

/// The metadata of an object that goes with its cluster.
pub(crate) fn owned(cluster: &Cluster, name: String, rack: Option<&str>) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(cluster.id.namespace.clone()),
        labels: Some(labels(cluster, rack)),
        owner_references: Some(vec![OwnerReference {
            api_version: format!("{GROUP}/v1alpha1"),
            kind: "DynomiteCluster".to_owned(),
            name: cluster.id.name.clone(),
            uid: cluster.id.uid.clone(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        }]),
        ..ObjectMeta::default()
    }
}
