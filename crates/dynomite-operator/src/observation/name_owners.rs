//! Finds out who owns each object name that a ring needs, so that the operator never overwrites
//! somebody else's object.

use std::time::Duration;

use dynomite_planner::{Cluster, Object, ObjectKind, Observed, is_ours, other_ring};
use tokio::time::Instant;

use crate::context::Context;
use crate::memory::Memory;

/// How often the operator rereads an object that has a name which the ring needs, but lacks the
/// operator's label.
const FOREIGN_OBJECT_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The kinds of objects that are named after the ring or its racks.
const NAMED: [ObjectKind; 4] = [
    ObjectKind::StatefulSet,
    ObjectKind::Service,
    ObjectKind::ConfigMap,
    ObjectKind::PodDisruptionBudget,
];

pub enum Holder {
    Nobody,
    /// This cluster owns the name. The value is the UID of the existing object.
    Us(Option<String>),
    /// Somebody else owns this object, so the operator must not change it.
    Stranger(Box<Object>),
}

/// Finds the owner of the name of an object that is about to be applied.
///
/// The watches hold only objects with our label, of any ring. Other names are looked up
/// at the API server.
pub async fn holder(
    ctx: &Context,
    cluster: &Cluster,
    object: &Object,
) -> Result<Holder, kube::Error> {
    let (kind, name) = (object.kind(), object.name());
    let namespace = cluster.id.namespace.as_str();
    if kind == ObjectKind::PersistentVolumeClaim {
        // Count a volume claim as ours, with the UID that the planner saw. The operator only
        // patches existing claims, and never creates them.
        return Ok(Holder::Us(object.metadata().uid.clone()));
    }
    let there = match watched(ctx, namespace, kind, name) {
        Some(there) => Some(there),
        None => look_up(ctx, namespace, kind, name).await?,
    };
    Ok(match there {
        None => Holder::Nobody,
        Some(there) if is_ours(cluster, kind, there.metadata()) => {
            Holder::Us(there.metadata().uid.clone())
        }
        Some(there) => Holder::Stranger(Box::new(there)),
    })
}

/// The cached object of this kind and name, of any ring.
pub fn watched(ctx: &Context, namespace: &str, kind: ObjectKind, name: &str) -> Option<Object> {
    let watches = &ctx.watches;
    Some(match kind {
        ObjectKind::StatefulSet => {
            Object::StatefulSet(watches.stateful_sets.get(namespace, name)?.as_ref().clone())
        }
        ObjectKind::Service => {
            Object::Service(watches.services.get(namespace, name)?.as_ref().clone())
        }
        ObjectKind::ConfigMap => {
            Object::ConfigMap(watches.config_maps.get(namespace, name)?.as_ref().clone())
        }
        ObjectKind::PodDisruptionBudget => {
            Object::PodDisruptionBudget(watches.budgets.get(namespace, name)?.as_ref().clone())
        }
        ObjectKind::PersistentVolumeClaim => {
            Object::PersistentVolumeClaim(watches.claims.get(namespace, name)?.as_ref().clone())
        }
        ObjectKind::Pod
        | ObjectKind::Secret
        | ObjectKind::DynomiteBackup
        | ObjectKind::DynomiteRestore => return None,
    })
}

/// The object of this kind and name as the API server has it.
async fn look_up(
    ctx: &Context,
    namespace: &str,
    kind: ObjectKind,
    name: &str,
) -> Result<Option<Object>, kube::Error> {
    Ok(match kind {
        ObjectKind::StatefulSet => ctx
            .api(namespace)
            .get_opt(name)
            .await?
            .map(Object::StatefulSet),
        ObjectKind::Service => ctx.api(namespace).get_opt(name).await?.map(Object::Service),
        ObjectKind::ConfigMap => ctx
            .api(namespace)
            .get_opt(name)
            .await?
            .map(Object::ConfigMap),
        ObjectKind::PodDisruptionBudget => ctx
            .api(namespace)
            .get_opt(name)
            .await?
            .map(Object::PodDisruptionBudget),
        ObjectKind::PersistentVolumeClaim
        | ObjectKind::Pod
        | ObjectKind::Secret
        | ObjectKind::DynomiteBackup
        | ObjectKind::DynomiteRestore => None,
    })
}

/// Adds to `observed` the objects that have one of this cluster's names but belong to somebody
/// else. Other rings' objects come from the watches, and unlabelled objects from the last lookup.
pub async fn add_strangers(
    ctx: &Context,
    memory: &mut Memory,
    cluster: &Cluster,
    observed: &mut Observed,
    now: Instant,
) {
    let namespace = cluster.id.namespace.as_str();
    for name in cluster.object_names() {
        for kind in NAMED {
            // Skip the ring's own objects: decompressing them from the cache again is expensive,
            // and adds nothing.
            if is_shown(observed, kind, &name) {
                continue;
            }
            let there = watched(ctx, namespace, kind, &name);
            if let Some(there) = there.filter(|o| !is_ours(cluster, kind, o.metadata())) {
                show(observed, there);
            }
        }
    }
    add_foreign_claims(ctx, cluster, observed);
    poll_foreign_objects(ctx, memory, namespace, now).await;
    for (_, object) in memory.strangers.values() {
        show(observed, object.clone());
    }
}

/// Adds the volume claims that other rings have left under names which this ring's nodes would use.
fn add_foreign_claims(ctx: &Context, cluster: &Cluster, observed: &mut Observed) {
    if !cluster.has_volumes() {
        return;
    }
    for rack in &cluster.racks {
        for ordinal in 0..cluster.tokens.len() {
            let name = Cluster::claim_name(&cluster.node_name(&rack.name, ordinal));
            let claim = ctx.watches.claims.get(&cluster.id.namespace, &name);
            if let Some(claim) = claim.filter(|c| other_ring(cluster, &c.metadata).is_some()) {
                observed.foreign_claims.insert(name, claim.as_ref().clone());
            }
        }
    }
}

/// Reads unlabelled objects again when they are due. If the read fails, the object is
/// assumed to exist still.
async fn poll_foreign_objects(ctx: &Context, memory: &mut Memory, namespace: &str, now: Instant) {
    let due: Vec<(ObjectKind, String)> = memory
        .strangers
        .iter()
        .filter(|(_, (at, _))| now.duration_since(*at) >= FOREIGN_OBJECT_POLL_INTERVAL)
        .map(|(key, _)| key.clone())
        .collect();
    for (kind, name) in due {
        match look_up(ctx, namespace, kind, &name).await {
            Ok(Some(there)) => drop(memory.strangers.insert((kind, name), (now, there))),
            Ok(None) => drop(memory.strangers.remove(&(kind, name))),
            Err(error) => drop(ctx.failed("observe", &error)),
        }
    }
}

fn is_shown(observed: &Observed, kind: ObjectKind, name: &str) -> bool {
    match kind {
        ObjectKind::StatefulSet => observed.stateful_sets.contains_key(name),
        ObjectKind::Service => observed.services.contains_key(name),
        ObjectKind::ConfigMap => observed.config_maps.contains_key(name),
        ObjectKind::PodDisruptionBudget => observed.pod_disruption_budgets.contains_key(name),
        _ => false,
    }
}

fn show(observed: &mut Observed, object: Object) {
    let name = object.name().to_owned();
    match object {
        Object::StatefulSet(o) => {
            observed.stateful_sets.entry(name).or_insert(o);
        }
        Object::Service(o) => {
            observed.services.entry(name).or_insert(o);
        }
        Object::ConfigMap(o) => {
            observed.config_maps.entry(name).or_insert(o);
        }
        Object::PodDisruptionBudget(o) => {
            observed.pod_disruption_budgets.entry(name).or_insert(o);
        }
        // Skip volume claims, because those of other rings go into `foreign_claims`.
        Object::PersistentVolumeClaim(_) => {}
    }
}
