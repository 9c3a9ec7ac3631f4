//! Writes the Secrets with a cluster's certificates. A Secret is overwritten only if it has not
//! changed since it was read.
//!
//! Annotates all pods of a ring when the nodes' certificate is renewed.

use std::collections::BTreeMap;

use dynomite_api::annotations::{
    ANNOTATION_CERTIFICATE_ISSUED, APP_NAME, FIELD_MANAGER, LABEL_INSTANCE, LABEL_MANAGED_BY,
    LABEL_NAME,
};
use dynomite_api::crd::DynomiteCluster;
use dynomite_planner::{AsSeen, Certificates};
use futures::FutureExt as _;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use serde_json::json;

use super::cache::{CachedSecret, CertificateCache};
use crate::api::{at_once, patch_parameters, post_parameters};
use crate::apply_error::ApplyError;
use crate::authority::{self, KEY_CA};
use crate::cluster_key::ClusterKey;
use crate::context::Context;

/// Issues the wanted certificates. After a failed write the Secrets are read again,
/// because another writer may have come first.
pub async fn certificates(
    ctx: &Context,
    cache: &mut CertificateCache,
    resource: &DynomiteCluster,
    wanted: &Certificates,
) -> Result<(), ApplyError> {
    let result = issue(ctx, cache, resource, wanted).await;
    if result.is_err() {
        cache.secrets = None;
    }
    result
}

async fn issue(
    ctx: &Context,
    cache: &mut CertificateCache,
    resource: &DynomiteCluster,
    wanted: &Certificates,
) -> Result<(), ApplyError> {
    let now = ctx.now();
    let name = resource.name_any();
    // Replace only Secrets that were read successfully: a Secret that could not be read may still
    // exist.
    let Some(secrets) = &mut cache.secrets else {
        return Err(ApplyError::Outdated);
    };
    let (Ok(held_ca), Ok(held_node), Ok(held_admin)) =
        (&mut secrets.ca, &mut secrets.node, &mut secrets.admin)
    else {
        return Err(ApplyError::Outdated);
    };
    if wanted.new_ca {
        let trusted = [held_ca.as_ref(), held_node.as_ref()]
            .into_iter()
            .flatten()
            .find_map(|held| authority::value(&held.secret, KEY_CA));
        let data = authority::new_ca(&name, trusted, now)?;
        let secret = write(ctx, resource, &wanted.ca_secret, held_ca.as_ref(), data).await?;
        *held_ca = Some(CachedSecret::ca(secret));
    }
    let Some(ca) = held_ca else {
        return Err(ApplyError::Outdated);
    };
    if ca.facts().is_stale(now) {
        let data = authority::renew_operator(&ca.secret, now)?;
        *ca = CachedSecret::ca(write(ctx, resource, &wanted.ca_secret, Some(&*ca), data).await?);
    }
    if wanted.new_node {
        let data = authority::new_node(&ca.secret, &wanted.dns_names, now)?;
        let secret = write(ctx, resource, &wanted.node_secret, held_node.as_ref(), data).await?;
        *held_node = Some(CachedSecret::leaf(secret));
    }
    if wanted.new_admin {
        let data = authority::new_admin(&ca.secret, now)?;
        let name = &wanted.admin_secret;
        let secret = write(ctx, resource, name, held_admin.as_ref(), data).await?;
        *held_admin = Some(CachedSecret::leaf(secret));
    }
    if wanted.new_node {
        hurry_kubelets(ctx, resource, now).await?;
    }
    Ok(())
}

/// Creates the Secret if it was absent, else replaces the observed version.
async fn write(
    ctx: &Context,
    resource: &DynomiteCluster,
    name: &str,
    seen: Option<&CachedSecret>,
    data: BTreeMap<String, ByteString>,
) -> Result<Secret, ApplyError> {
    ctx.leadership.check()?;
    let secret = Secret {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            labels: Some(own_labels(resource)),
            owner_references: resource.controller_owner_ref(&()).map(|owner| vec![owner]),
            resource_version: seen.and_then(|held| held.secret.resource_version()),
            ..ObjectMeta::default()
        },
        data: Some(data),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    };
    let namespace = resource.namespace().unwrap_or_default();
    let api: Api<Secret> = ctx.api(&namespace);
    let written = if seen.is_some() {
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        api.patch(name, &parameters, &Patch::Apply(&secret)).await
    } else {
        api.create(&post_parameters(), &secret).await
    };
    written.map_err(ApplyError::of_write)
}

/// Replaces the owners of the observed version of a Secret.
pub async fn set_owners(
    ctx: &Context,
    cache: &mut CertificateCache,
    namespace: &str,
    seen: &AsSeen,
    owners: &[OwnerReference],
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    // Expire the cache, because it is outdated whether the write succeeds or conflicts.
    if let Some(secrets) = &mut cache.secrets {
        secrets.expire();
    }
    let metadata = json!({"resourceVersion": seen.version, "ownerReferences": owners});
    let patch = Patch::Merge(json!({"metadata": metadata}));
    let api: Api<Secret> = ctx.api(namespace);
    let written = api.patch(&seen.name, &patch_parameters(), &patch).await;
    written.map(drop).map_err(ApplyError::of_write)
}

/// The labels of the certificate Secrets, and of the `ConfigMap` that signals their deletion.
pub(crate) fn own_labels(resource: &DynomiteCluster) -> BTreeMap<String, String> {
    let labels = [
        (LABEL_NAME, APP_NAME.to_owned()),
        (LABEL_INSTANCE, resource.name_any()),
        (LABEL_MANAGED_BY, FIELD_MANAGER.to_owned()),
    ];
    labels.map(|(key, value)| (key.to_owned(), value)).into()
}

/// Annotates the pods, which makes kubelet refresh the mounted certificate within seconds.
/// Otherwise kubelet takes up to two minutes, and after a CA rotation the nodes would refuse the
/// operator for that long.
async fn hurry_kubelets(
    ctx: &Context,
    resource: &DynomiteCluster,
    now: Timestamp,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let key = ClusterKey::of_self(resource).unwrap_or_default();
    let api: Api<Pod> = ctx.api(&key.namespace);
    let change =
        Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION_CERTIFICATE_ISSUED: now}}}));
    let (api, change) = (&api, &change);
    let pods = ctx.watches.pods.of_cluster(&key).into_iter();
    let patches = pods.map(|pod| {
        async move {
            if let Err(error) = api.patch(&pod.name_any(), &PatchParams::default(), change).await {
                tracing::warn!(pod = pod.name_any(), %error, "could not annotate a pod, so kubelet may take two minutes to deliver its new certificate");
            }
        }
        .boxed()
    });
    at_once(patches.collect()).await;
    Ok(())
}
