//! Writes the Secrets with a cluster's certificates. A Secret is overwritten only in the
//! version that was read.

use std::collections::BTreeMap;

use dynomite_api::annotations::{
    APP_NAME, FIELD_MANAGER, LABEL_INSTANCE, LABEL_MANAGED_BY, LABEL_NAME,
};
use dynomite_api::crd::DynomiteCluster;
use dynomite_planner::Certificates;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};

use crate::annotate_pods_after_renewal::hurry_kubelets;
use crate::apply::ApplyError;
use crate::certificate_cache::CachedSecret;
use crate::context::{Context, Memory, post_parameters};
use crate::sign_certificates::{self, KEY_CA};

/// Issues the wanted certificates. After a failed write the Secrets are read again,
/// because another writer may have come first.
pub async fn certificates(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    wanted: &Certificates,
) -> Result<(), ApplyError> {
    let result = issue(ctx, memory, resource, wanted).await;
    if result.is_err() {
        memory.secrets = None;
    }
    result
}

async fn issue(
    ctx: &Context,
    memory: &mut Memory,
    resource: &DynomiteCluster,
    wanted: &Certificates,
) -> Result<(), ApplyError> {
    let now = ctx.now();
    let name = resource.name_any();
    // Replace only Secrets that were read: unknown is not absent.
    let Some(secrets) = &mut memory.secrets else {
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
            .find_map(|held| sign_certificates::value(&held.secret, KEY_CA));
        let data = sign_certificates::new_ca(&name, trusted, now)?;
        let secret = write(ctx, resource, &wanted.ca_secret, held_ca.as_ref(), data).await?;
        *held_ca = Some(CachedSecret::ca(secret));
    }
    let Some(ca) = held_ca else {
        return Err(ApplyError::Outdated);
    };
    if ca.facts().is_stale(now) {
        let data = sign_certificates::renew_operator(&ca.secret, now)?;
        *ca = CachedSecret::ca(write(ctx, resource, &wanted.ca_secret, Some(&*ca), data).await?);
    }
    if wanted.new_node {
        let data = sign_certificates::new_node(&ca.secret, &wanted.dns_names, now)?;
        let secret = write(ctx, resource, &wanted.node_secret, held_node.as_ref(), data).await?;
        *held_node = Some(CachedSecret::leaf(secret));
    }
    if wanted.new_admin {
        let data = sign_certificates::new_admin(&ca.secret, now)?;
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

/// The labels of the Secrets, and of the `ConfigMap` that they own.
pub(crate) fn own_labels(resource: &DynomiteCluster) -> BTreeMap<String, String> {
    let labels = [
        (LABEL_NAME, APP_NAME.to_owned()),
        (LABEL_INSTANCE, resource.name_any()),
        (LABEL_MANAGED_BY, FIELD_MANAGER.to_owned()),
    ];
    labels.map(|(key, value)| (key.to_owned(), value)).into()
}
