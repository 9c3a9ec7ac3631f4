//! Builds the desired Kubernetes objects of a cluster. Each has only the fields that the operator
//! owns.
//!
//! Begin with `statefulset`, `pod` and `services`. Each other file builds one object or one part.

mod disruption_budgets;
mod image_check_pod;
mod images;
pub(crate) mod mesh;
pub(crate) mod metadata;
mod placement;
mod pod;
mod scratch_pod;
mod services;
mod statefulset;
mod template_origin;
mod token_record;
mod trial_pod;

use std::collections::BTreeMap;

use dynomite_api::annotations::ANNOTATION_APPLIED_HASH;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt;
use serde::Serialize;

use crate::helpers::digest;

pub(crate) use disruption_budgets::disruption_budgets;
pub(crate) use image_check_pod::{image_check, module_trials};
pub(crate) use images::Images;
pub(crate) use metadata::{owned, selector};
pub(crate) use pod::resizable;
pub(crate) use scratch_pod::scratch;
pub use services::knows_same_zone;
pub(crate) use services::{hides_rest_port, services, single_stack_notice};
pub(crate) use statefulset::{Template, stateful_set, template_class, template_size};
pub(crate) use template_origin::changes_template;
pub(crate) use token_record::{rescaled_token_record, token_record};
pub(crate) use trial_pod::{additional_pod, successor};

pub(crate) type Pairs = BTreeMap<String, String>;

pub(crate) fn pairs<const N: usize>(list: [(&str, &str); N]) -> Pairs {
    list.into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

fn matching(labels: Pairs) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels),
        ..LabelSelector::default()
    }
}

/// Annotates the object with a digest of itself. By comparing digests, the operator notices any
/// change to the desired object, even the removal of a field.
pub(crate) fn seal<T: Serialize + ResourceExt>(mut object: T) -> T {
    let digest = digest(&object);
    let annotations = object.annotations_mut();
    annotations.insert(ANNOTATION_APPLIED_HASH.to_owned(), digest);
    object
}
