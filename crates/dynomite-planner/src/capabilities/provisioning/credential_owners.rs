//! Sets owner references so that the generated password and CA are kept for as long as the ring's
//! volumes exist.
//!
//! Their Secrets are owned by the ring and by the first volume claim of each rack. Kubernetes
//! deletes a Secret when its last owner is deleted. So a ring that is recreated on its old volumes
//! keeps its credentials, and its clients still connect. A ring that is recreated without data gets
//! a new CA, from which linked datacenters see that it is a new ring.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

use crate::objects::metadata::controller;
use crate::observed::ownership::is_of_predecessor;
use crate::observed::{is_ours, owned_by};
use crate::plan::{Action, AsSeen, Pass, Step};
use crate::spec::{ObjectKind, SourceName};

const CLAIM: &str = "PersistentVolumeClaim";

/// Adds the missing owner references to the Secrets.
pub(crate) fn complete(pass: &Pass<'_>) -> Step {
    let (cluster, observed) = (pass.cluster, pass.observed);
    let ca = observed.secrets.get(&cluster.ca_secret());
    let password = observed.access.as_ref().and_then(|sources| {
        let name = SourceName::secret(cluster.password_secret());
        Some(&sources.get(&name).ok()??.metadata)
    });
    let mut step = Step::default();
    for secret in ca.into_iter().chain(password) {
        if let Some(owners) = next_owners(pass, secret) {
            let seen = AsSeen::of(secret);
            let why = "generated credentials are kept for as long as the volumes exist";
            step.act(Action::SetSecretOwners { seen, owners }, why);
        }
    }
    step
}

/// Whether the ring and the volume claims that owned a Secret are all deleted, so that Kubernetes
/// is about to delete the Secret too.
pub(crate) fn is_left_over(pass: &Pass<'_>, secret: &ObjectMeta) -> bool {
    let owners = owners(secret);
    !owners.is_empty()
        && owners.iter().all(|owner| owner.kind == CLAIM)
        && !has_volume(pass, secret)
}

/// The Secret's new owner references. `None` if no owner is missing, or if a user has created the
/// Secret.
fn next_owners(pass: &Pass<'_>, secret: &ObjectMeta) -> Option<Vec<OwnerReference>> {
    let cluster = pass.cluster;
    let is_inherited = has_volume(pass, secret)
        && (is_ours(cluster, ObjectKind::Secret, secret) || is_of_predecessor(cluster, secret));
    if !is_inherited && !owned_by(secret, &cluster.id.uid) {
        return None;
    }
    let mut next = vec![controller(cluster)];
    next.extend(claims(pass));
    if next.iter().all(|owner| has_owner(secret, owner)) {
        return None;
    }
    let is_foreign =
        |owner: &&OwnerReference| owner.kind != CLAIM && owner.controller != Some(true);
    next.extend(owners(secret).iter().filter(is_foreign).cloned());
    Some(next)
}

fn claims(pass: &Pass<'_>) -> impl Iterator<Item = OwnerReference> {
    let claims = pass.observed.claims.iter();
    claims
        .filter(|(name, claim)| name.ends_with("-0") && claim.metadata.deletion_timestamp.is_none())
        .filter_map(|(name, claim)| {
            Some(OwnerReference {
                api_version: "v1".to_owned(),
                kind: CLAIM.to_owned(),
                name: name.clone(),
                uid: claim.metadata.uid.clone()?,
                ..OwnerReference::default()
            })
        })
}

fn has_volume(pass: &Pass<'_>, secret: &ObjectMeta) -> bool {
    claims(pass).any(|claim| has_owner(secret, &claim))
}

fn has_owner(secret: &ObjectMeta, owner: &OwnerReference) -> bool {
    owners(secret).iter().any(|it| it.uid == owner.uid)
}

fn owners(secret: &ObjectMeta) -> &[OwnerReference] {
    secret.owner_references.as_deref().unwrap_or_default()
}
