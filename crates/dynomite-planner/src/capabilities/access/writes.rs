//! Plans the writes to the Kubernetes objects behind access control: Secrets, Certificates and
//! network policies.

use dynomite_api::annotations::ANNOTATION_APPLIED_HASH;
use serde_json::Value;

use crate::helpers::digest;
use crate::objects;
use crate::observed::SourceObject;
use crate::plan::{AccessWrite, Action, AsSeen, Content, Step};
use crate::spec::{Cluster, SourceName};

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
            // Also compare a hash of the wanted spec, because `holds` does not notice that a field
            // was removed from that spec.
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

/// Whether `seen` contains every value of `wanted`. The API server adds defaults and drops empty
/// values, so the two need not be equal. But a list must have no extra items, because an extra rule
/// in a network policy allows more traffic. (The check in `provision` allows extra items.)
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
