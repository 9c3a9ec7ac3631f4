//! Annotations that keep Argo CD from deleting the objects of a ring that have no owner.
//!
//! Argo CD 2 finds an application's objects by the label `app.kubernetes.io/instance`. The operator
//! puts the ring's name into the same label, and cannot stop, because selectors are frozen. If
//! application and ring have one name, Argo CD prunes such an object as "not in Git".

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Pairs, pairs};

/// The annotations: do not prune, do not delete with the application, do not report `OutOfSync`.
pub(crate) fn annotations() -> Pairs {
    pairs([
        (
            "argocd.argoproj.io/sync-options",
            "Prune=false,Delete=false",
        ),
        ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
    ])
}

/// The annotations for an existing object. A value that is there stays: a person may have chosen it.
pub(crate) fn annotations_for(seen: &ObjectMeta) -> Pairs {
    let mut wanted = annotations();
    for (key, value) in &mut wanted {
        if let Some(present) = seen.annotations.as_ref().and_then(|all| all.get(key)) {
            value.clone_from(present);
        }
    }
    wanted
}

pub(crate) fn missing(seen: &ObjectMeta) -> Pairs {
    let mut wanted = annotations();
    wanted.retain(|key, _| !seen.annotations.iter().any(|all| all.contains_key(key)));
    wanted
}
