//! The objects of a cluster as the operator wants them: only the fields it owns.

mod affinity;
mod default_images;
mod disruption_budgets;
mod image_check_pod;
pub(crate) mod mesh;
pub(crate) mod no_prune;
mod pod;
mod scratch_pod;
mod services;
mod statefulset;
mod template_origin;
mod token_record;
mod trial_pod;

use std::collections::BTreeMap;

use dynomite_api::annotations::{
    ANNOTATION_APPLIED_HASH, APP_NAME, FIELD_MANAGER, LABEL_INSTANCE, LABEL_MANAGED_BY, LABEL_NAME,
    LABEL_RACK,
};
use dynomite_api::crd::GROUP;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;
use serde::Serialize;

pub(crate) use default_images::Images;
pub(crate) use disruption_budgets::disruption_budgets;
pub(crate) use image_check_pod::image_check;
pub(crate) use pod::resizable;
pub(crate) use scratch_pod::scratch;
pub(crate) use services::{services, single_stack_notice};
pub(crate) use statefulset::{Template, stateful_set, template_class, template_size};
pub(crate) use template_origin::changes_template;
pub(crate) use token_record::token_record;
pub(crate) use trial_pod::successor;

use crate::digest;
use crate::spec_validation::Cluster;

/// Labels or annotations.
pub(crate) type Pairs = BTreeMap<String, String>;

pub(crate) fn pairs<const N: usize>(list: [(&str, &str); N]) -> Pairs {
    list.into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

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

/// Annotates the object with its digest, so that a removed field is detected too.
pub(crate) fn seal<T: Serialize + ResourceExt>(mut object: T) -> T {
    let digest = digest(&object);
    let annotations = object.annotations_mut();
    annotations.insert(ANNOTATION_APPLIED_HASH.to_owned(), digest);
    object
}
