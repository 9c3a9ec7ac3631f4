//! Reads the Secrets with a ring's certificates by name, and caches them. It notices their deletion
//! without permission to list or watch Secrets.
//!
//! ```text
//! Secret <ring>-ca -------+
//! Secret <ring>-node-tls -+-- owners of --> ConfigMap <ring>-certificates
//! Secret <ring>-admin-tls +
//! ```
//!
//! When a Secret is deleted, Kubernetes removes it from the owners of this guard `ConfigMap`, and
//! the watch on `ConfigMap`s reports that change. The ring is the controlling owner, so the
//! `ConfigMap` itself stays.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::annotations::{FIELD_MANAGER, LABEL_MANAGED_BY};
use dynomite_api::crd::DynomiteCluster;
use dynomite_planner::{Cluster, SecretFacts, Seen, digest};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use tokio::time::Instant;

use super::secrets::own_labels;
use crate::api::errors::{is_conflict, is_final};
use crate::apply_error::ApplyError;
use crate::authority::{self, inspection};
use crate::context::Context;
use crate::nodes::client::NodeClient;

/// How often the Secrets are read again, to notice edits.
const GUARDED_POLL_INTERVAL: Duration = Duration::from_hours(1);
/// How often the Secrets are read while no `ConfigMap` signals their deletion, or the CA is damaged.
const UNGUARDED_POLL_INTERVAL: Duration = Duration::from_mins(1);
/// The retry delay after a failed read of the Secrets. It also applies if a Secret is missing from
/// the owners of the `ConfigMap` that signals deletions.
const READ_BACKOFF: Duration = Duration::from_secs(2);
/// The retry delay after the API server has refused to write the `ConfigMap` that signals deleted
/// Secrets.
const GUARD_REFUSED_BACKOFF: Duration = Duration::from_mins(10);

/// A Secret with the parsed details of its certificates. They are cached because parsing takes
/// longer than computing a whole plan.
#[derive(Clone, Debug)]
pub struct CachedSecret {
    pub secret: Secret,
    facts: SecretFacts,
}

impl CachedSecret {
    pub fn ca(secret: Secret) -> Self {
        let facts = inspection::secret_facts(&secret);
        Self::new(secret, facts)
    }

    /// Caches the nodes' or the administrators' Secret.
    pub fn leaf(mut secret: Secret) -> Self {
        let facts = inspection::secret_facts(&secret);
        // Keep only the CA entry, because the operator never uses the key or the certificate again.
        if let Some(data) = &mut secret.data {
            data.retain(|key, _| key == authority::KEY_CA);
        }
        Self::new(secret, facts)
    }

    pub fn facts(&self) -> &SecretFacts {
        &self.facts
    }

    fn new(mut secret: Secret, facts: SecretFacts) -> Self {
        secret.metadata.managed_fields = None;
        Self { secret, facts }
    }
}

/// The result of reading a Secret; `None` if it does not exist.
pub type Read = Result<Option<CachedSecret>, String>;

#[derive(Default)]
pub struct CertificateCache {
    pub(super) secrets: Option<Secrets>,
    /// When the write of the `ConfigMap` that signals deleted Secrets was last refused.
    guard_refused: Option<Instant>,
    /// A digest of the CA's Secret, and the client for calls to sidecars that was built from that
    /// Secret.
    nodes: Option<(String, Arc<NodeClient>)>,
}

/// The Secrets of a cluster as they were last read.
#[derive(Debug)]
pub struct Secrets {
    pub ca: Read,
    pub node: Read,
    pub admin: Read,
    pub at: Instant,
    is_expired: bool,
}

impl Secrets {
    /// Makes the next reconcile read the Secrets again.
    pub(super) fn expire(&mut self) {
        self.is_expired = true;
    }

    /// Whether a Secret has owners, but this cluster is not among them. The garbage collector may
    /// be about to delete such a Secret.
    fn has_foreign(&self, cluster: &Cluster) -> bool {
        self.held()
            .map(ResourceExt::owner_references)
            .any(|owners| {
                !owners.is_empty() && owners.iter().all(|owner| owner.uid != cluster.id.uid)
            })
    }

    fn has_damaged_ca(&self) -> bool {
        matches!(&self.ca, Ok(Some(ca)) if ca.facts.ca_renewal.is_none())
    }

    /// Replaces a damaged `ca.crt` in the cached CA Secret by the copy in another Secret, if that
    /// copy matches `ca.key`. The CA's Secret counts as incomplete until it is written again.
    fn with_ca_from_copy(mut self) -> Self {
        let (true, Ok(Some(ca))) = (self.has_damaged_ca(), &self.ca) else {
            return self;
        };
        let repaired = self.held().find_map(|other| {
            let (entry, copy) = other.data.as_ref()?.get_key_value(authority::KEY_CA)?;
            let mut secret = ca.secret.clone();
            secret.data.as_mut()?.insert(entry.clone(), copy.clone());
            Some(CachedSecret::ca(secret)).filter(|ca| ca.facts.ca_renewal.is_some())
        });
        if let Some(mut ca) = repaired {
            ca.facts.complete = false;
            self.ca = Ok(Some(ca));
        }
        self
    }

    fn all(&self) -> [&Read; 3] {
        [&self.ca, &self.node, &self.admin]
    }

    fn held(&self) -> impl Iterator<Item = &Secret> {
        let all = self.all().into_iter();
        all.filter_map(|read| Some(&read.as_ref().ok()?.as_ref()?.secret))
    }
}

/// The state of the guard `ConfigMap`. The Secrets are its owners, so its list of owners shows when
/// a Secret is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    /// All Secrets are owners.
    Stands,
    Missing,
    /// A Secret is missing from the owners: it was deleted, or it is new.
    Differs,
}

fn guard_of(ctx: &Context, cluster: &Cluster, secrets: &Secrets) -> Guard {
    let name = cluster.certificates_guard();
    let Some(map) = ctx.watches.config_maps.get(&cluster.id.namespace, &name) else {
        return Guard::Missing;
    };
    let owners = map.owner_references();
    let named = |secret: &Secret| {
        owners
            .iter()
            .any(|owner| Some(&owner.uid) == secret.metadata.uid.as_ref())
    };
    if secrets.held().all(named) {
        Guard::Stands
    } else {
        Guard::Differs
    }
}

/// Reads the Secrets again if one was deleted or the cache is too old.
pub async fn look(ctx: &Context, cache: &mut CertificateCache, cluster: &Cluster, now: Instant) {
    if let Some(held) = cache.secrets.as_ref().filter(|held| !held.is_expired) {
        let pause = match guard_of(ctx, cluster, held) {
            _ if held.all().iter().any(|read| read.is_err()) => READ_BACKOFF,
            _ if held.has_foreign(cluster) && !cluster.paused() => READ_BACKOFF,
            Guard::Stands if held.has_damaged_ca() => UNGUARDED_POLL_INTERVAL,
            Guard::Stands => GUARDED_POLL_INTERVAL,
            _ if cache.guard_refused.is_some() => GUARD_REFUSED_BACKOFF,
            Guard::Differs if !cluster.paused() => READ_BACKOFF,
            Guard::Missing | Guard::Differs => UNGUARDED_POLL_INTERVAL,
        };
        if now.duration_since(held.at) < pause {
            return;
        }
    }
    let api: Api<Secret> = ctx.api(&cluster.id.namespace);
    let (ca, node) = (cluster.ca_secret(), cluster.node_secret());
    let admin = cluster.admin_secret();
    let (ca, node, admin) =
        futures::join!(api.get_opt(&ca), api.get_opt(&node), api.get_opt(&admin));
    let earlier = cache.secrets.take();
    let (was_ca, was_node, was_admin) = earlier.map_or((None, None, None), |held| {
        (held.ca.ok(), held.node.ok(), held.admin.ok())
    });
    let understood = |read: Result<Option<Secret>, kube::Error>,
                      was: Option<Option<CachedSecret>>,
                      hold: fn(Secret) -> CachedSecret| {
        match read {
            Ok(secret) => Ok(secret.map(hold)),
            Err(error) => {
                let failure = ctx.failed("observe", &error);
                // Keep the cached certificate while the API server is unreachable.
                was.flatten().map(Some).ok_or(failure.message)
            }
        }
    };
    let secrets = Secrets {
        ca: understood(ca, was_ca, CachedSecret::ca),
        node: understood(node, was_node, CachedSecret::leaf),
        admin: understood(admin, was_admin, CachedSecret::leaf),
        at: now,
        is_expired: false,
    };
    cache.secrets = Some(secrets.with_ca_from_copy());
}

/// Writes the `ConfigMap` that signals the deletion of a Secret.
pub async fn guard(
    ctx: &Context,
    cache: &mut CertificateCache,
    resource: &DynomiteCluster,
    cluster: &Cluster,
    now: Instant,
) {
    let Some(secrets) = &cache.secrets else {
        return;
    };
    let whole = secrets.held().count() == secrets.all().len();
    let refused = cache
        .guard_refused
        .is_some_and(|at| now.duration_since(at) < GUARD_REFUSED_BACKOFF);
    let idle = cluster.deleting || cluster.paused() || refused;
    // A missing owner is the only sign of a deleted Secret, so read the Secrets before
    // rewriting the owners.
    let fresh = now.duration_since(secrets.at) < READ_BACKOFF;
    match guard_of(ctx, cluster, secrets) {
        Guard::Stands => return,
        _ if !whole || idle => return,
        Guard::Differs if !fresh => return,
        Guard::Missing | Guard::Differs => {}
    }
    let map = guard_map(resource, cluster.certificates_guard(), secrets);
    cache.guard_refused = match write(ctx, resource, map).await {
        Err(ApplyError::Api(error)) if is_final(&error) => Some(now),
        Err(ApplyError::Taken(_)) => Some(now),
        // The write succeeded, or the next reconcile should retry it without a backoff.
        Ok(()) | Err(_) => None,
    };
}

fn guard_map(resource: &DynomiteCluster, name: String, secrets: &Secrets) -> ConfigMap {
    let secrets = secrets.held().map(|secret| OwnerReference {
        api_version: "v1".to_owned(),
        kind: "Secret".to_owned(),
        name: secret.name_any(),
        uid: secret.uid().unwrap_or_default(),
        ..OwnerReference::default()
    });
    let owners = resource
        .controller_owner_ref(&())
        .into_iter()
        .chain(secrets);
    let why = "The operator notices by the owners of this ConfigMap when a Secret with the ring's \
               certificates is deleted, and makes the Secret again.";
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(name),
            labels: Some(own_labels(resource)),
            owner_references: Some(owners.collect()),
            ..ObjectMeta::default()
        },
        data: Some(BTreeMap::from([("why".to_owned(), why.to_owned())])),
        ..ConfigMap::default()
    }
}

/// Writes the `ConfigMap`, unless somebody else has created a `ConfigMap` of the same name.
async fn write(
    ctx: &Context,
    resource: &DynomiteCluster,
    map: ConfigMap,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let (namespace, name) = (resource.namespace().unwrap_or_default(), map.name_any());
    let api: Api<ConfigMap> = ctx.api(&namespace);
    let mut parameters = PatchParams::apply(FIELD_MANAGER);
    parameters.force = ctx.watches.config_maps.get(&namespace, &name).is_some();
    match api.patch(&name, &parameters, &Patch::Apply(&map)).await {
        Ok(written) => {
            ctx.watches.config_maps.absorb(written);
            Ok(())
        }
        Err(error) if is_conflict(&error) => match api.get_opt(&name).await? {
            Some(there) if there.labels().get(LABEL_MANAGED_BY).is_none() => Err(
                ApplyError::Taken(format!("somebody else created ConfigMap {name}")),
            ),
            _ => Err(ApplyError::Outdated),
        },
        Err(error) => Err(error.into()),
    }
}

/// The parsed details of one cached Secret, without its key material.
pub fn seen(cache: &CertificateCache, which: fn(&Secrets) -> &Read) -> Seen<Option<SecretFacts>> {
    match cache.secrets.as_ref().map(which) {
        Some(Ok(held)) => Seen::Known(held.as_ref().map(|held| held.facts.clone())),
        Some(Err(why)) => Seen::Unknown(why.clone()),
        None => Seen::Unknown("not read yet".to_owned()),
    }
}

pub fn metadata(cache: &CertificateCache) -> BTreeMap<String, ObjectMeta> {
    let held = cache.secrets.iter().flat_map(Secrets::held);
    held.map(|secret| (secret.name_any(), secret.metadata.clone()))
        .collect()
}

impl CertificateCache {
    pub(crate) fn ca(&self) -> Option<&CachedSecret> {
        self.secrets.as_ref()?.ca.as_ref().ok()?.as_ref()
    }

    /// Drops the cached Secrets, so that the next reconcile reads them again and cannot fall back
    /// to them.
    pub(crate) fn forget_secrets(&mut self) {
        self.secrets = None;
    }

    /// Closes the connections to the nodes.
    pub(crate) fn rest(&self) {
        if let Some((_, client)) = &self.nodes {
            client.rest();
        }
    }

    /// The client for the cluster's nodes, rebuilt when the CA's Secret has changed.
    ///
    /// # Errors
    /// The reason why no client can be built.
    pub fn node_client(&mut self) -> Result<Arc<NodeClient>, String> {
        let secret = match self.secrets.as_ref().map(|secrets| &secrets.ca) {
            Some(Ok(Some(held))) => &held.secret,
            Some(Err(why)) => return Err(format!("the operator's certificate is unknown: {why}")),
            Some(Ok(None)) | None => return Err("there are no certificates yet".to_owned()),
        };
        // Rebuild the client only if the Secret's data has changed, not just its version. A rebuilt
        // client keeps only the previous client's CA as a fallback, so a needless rebuild would
        // lose the old CA.
        let content = digest(&secret.data);
        if let Some((made_from, client)) = &self.nodes
            && *made_from == content
        {
            return Ok(Arc::clone(client));
        }
        let earlier = self.nodes.take().map(|(_, client)| client);
        let client = NodeClient::new(secret).map_err(|error| error.to_string())?;
        let client = Arc::new(client.after(earlier.as_deref()));
        self.nodes = Some((content, Arc::clone(&client)));
        Ok(client)
    }
}
