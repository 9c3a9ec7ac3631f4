//! The writes to objects that are read by name.

use std::collections::BTreeMap;

use dynomite_api::annotations::ANNOTATION_APPLIED_HASH;
use dynomite_api::contract::Hidden;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::source_objects::{CertificateFacts, SourceName, SourceObject};
use crate::owners_and_name_conflicts::is_ours;
use crate::plan::{Action, AsSeen, ObjectKind};
use crate::spec_validation::Cluster;
use crate::step::Step;
use crate::{digest, objects};

/// A write to one object. It fails if the object is not as it was seen.
#[derive(Clone, Debug, PartialEq)]
pub struct AccessWrite {
    pub name: SourceName,
    /// Its version; `None` if it did not exist.
    pub seen: Option<AsSeen>,
    pub metadata: ObjectMeta,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// A Secret with exactly these entries.
    Entries {
        kind: &'static str,
        entries: BTreeMap<String, Hidden>,
    },
    /// A Secret with a new certificate by the ring's CA, for these host names and addresses.
    Certificate(Vec<String>),
    Spec(Value),
    Nothing,
}

impl SourceObject {
    /// The facts of its certificate, if that can serve.
    pub(super) fn facts(&self) -> Option<&CertificateFacts> {
        self.certificate.as_ref()?.as_ref().ok()
    }

    /// Whether the operator may write it.
    pub(super) fn is_ours(&self, cluster: &Cluster) -> bool {
        is_ours(cluster, ObjectKind::Secret, &self.metadata)
    }
}

/// Plans a write, unless the object has that content already.
pub(super) fn write(
    cluster: &Cluster,
    step: &mut Step,
    (name, seen): (&SourceName, Option<&SourceObject>),
    content: Content,
    why: &str,
) {
    let mut metadata = objects::owned(cluster, name.name.clone(), None);
    let is_there = match (&content, seen) {
        (Content::Entries { entries, .. }, Some(seen)) => seen.entries == *entries,
        (Content::Spec(spec), _) => {
            // Only the digest shows a field that the spec has lost.
            let hash = objects::pairs([(ANNOTATION_APPLIED_HASH, &digest(spec))]);
            metadata.annotations = Some(hash);
            seen.is_some_and(|seen| {
                seen.metadata.annotations == metadata.annotations && holds(spec, &seen.spec)
            })
        }
        (Content::Nothing, None) => true,
        _ => false,
    };
    if !is_there {
        let write = AccessWrite {
            name: name.clone(),
            seen: seen.map(|seen| AsSeen::of(&seen.metadata)),
            metadata,
            content,
        };
        step.act(Action::WriteAccess(Box::new(write)), why);
    }
}

/// Whether `seen` says all that `wanted` says. The API server adds defaults and drops what is empty.
/// Unlike in the objects of `provision`, no list is shared: one more rule is one more open door.
fn holds(wanted: &Value, seen: &Value) -> bool {
    match wanted {
        Value::Object(fields) => fields.iter().all(|(key, field)| holds(field, &seen[key])),
        Value::Array(items) => {
            let seen = seen.as_array().map_or(&[][..], Vec::as_slice);
            items.len() == seen.len() && items.iter().zip(seen).all(|(a, b)| holds(a, b))
        }
        _ => wanted == seen,
    }
}
