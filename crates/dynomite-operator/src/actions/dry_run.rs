//! Checks that a pod's replacement can start before the old pod is removed. It creates the pod as a
//! server-side dry run, and checks the free capacity of the Kubernetes nodes.
//!
//! This module creates nothing. It calls the API server only while a pod is due for replacement, or
//! the ring is about to grow.

use dynomite_api::annotations::FIELD_MANAGER;
use dynomite_planner::trial::{
    self, CandidateNode, Growth, Judgement, Obstacle, Packing, PackingStep, QuotaSeen,
};
use dynomite_planner::{Cluster, GrowthTrial, Resources, Trial, TrialVerdict, digest, pod_status};
use futures::FutureExt;
use k8s_openapi::api::core::v1::{
    Event, Node, PersistentVolume, PersistentVolumeClaim, Pod, PodSpec, ResourceQuota,
};
use kube::ResourceExt;
use kube::api::{Api, ListParams, PostParams};

use crate::api::at_once;
use crate::apply_error::ApplyError;
use crate::context::Context;
use crate::memory::Memory;

/// How many Kubernetes nodes have their pods listed concurrently.
const ASKED_AT_ONCE: usize = 4;

/// Dry-runs the pod that would replace a node's pod.
pub async fn successor(
    ctx: &Context,
    memory: &mut Memory,
    cluster: &Cluster,
    (node, uid): (&str, &str),
    pod: &Pod,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let goes = ctx
        .watches
        .pods
        .get_exactly(&cluster.id.namespace, node, uid);
    let goes = goes.ok_or(ApplyError::Outdated)?;
    let verdict = verdict(ctx, cluster, &goes, pod).await?;
    let now = ctx.now();
    let trials = memory.tried.replies.trials.get_or_insert_default();
    let refused = matches!(verdict, TrialVerdict::Refused { .. });
    let since = trials.get(node).and_then(|last| last.refused_since);
    let trial = Trial {
        pod_uid: uid.to_owned(),
        tried: digest(pod),
        at: now,
        refused_since: refused.then(|| since.unwrap_or(now)),
        verdict,
    };
    trials.insert(node.to_owned(), trial);
    Ok(())
}

/// Dry-runs the pods that a scale-up would add.
pub async fn growth(
    ctx: &Context,
    memory: &mut Memory,
    cluster: &Cluster,
    growth: &Growth,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    // Use the pods as admission control returns them. It adds the namespace's defaults and a
    // service mesh's containers, which need CPU and memory too.
    let mut admitted = growth.clone();
    let mut refusal = None;
    for pod in &mut admitted.pods {
        match admit(ctx, cluster, pod).await {
            Ok(answer) => *pod = answer,
            Err(kube::Error::Api(status)) => {
                match trial::judge_addition((status.code, &status.message), pod) {
                    Judgement::Refused(obstacle) => refusal = Some(obstacle),
                    Judgement::Again => return Err(kube::Error::Api(status).into()),
                    Judgement::Comes | Judgement::NotPossible(_) => {}
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    let obstacle = match admitted.exceeds(&quotas(ctx, cluster).await).or(refusal) {
        None => lack_of_places(ctx, cluster, &admitted).await,
        found => found,
    };
    memory.tried.replies.growth = Some(GrowthTrial {
        tried: digest(growth),
        at: ctx.now(),
        obstacle,
    });
    Ok(())
}

/// Why the new pods could not be scheduled, or `None` if they fit. A failed read does not block the
/// scale-up, because a new pod that stays pending harms no data.
async fn lack_of_places(ctx: &Context, cluster: &Cluster, growth: &Growth) -> Option<Obstacle> {
    ctx.watches.nodes.as_ref()?;
    let all = ListParams::default();
    let nodes = known(ctx, Api::<Node>::all(ctx.client.clone()).list(&all).await)?.items;
    let mut neighbours = Vec::new();
    if growth.pods.iter().any(trial::requires_neighbours) {
        let pods: Api<Pod> = ctx.api(&cluster.id.namespace);
        neighbours = known(ctx, pods.list(&all).await)?.items;
    }
    let mut packing = Packing::new(growth, &nodes, neighbours);
    loop {
        match packing.advance() {
            PackingStep::Fits => return None,
            PackingStep::Refused(obstacle) => return Some(obstacle),
            PackingStep::NeedsPodsOf(node) => packing.add_pods_of(node, pods_on(ctx, node).await?),
        }
    }
}

/// Creates the pod as a dry run, and returns it as the API server would store it.
async fn admit(ctx: &Context, cluster: &Cluster, pod: &Pod) -> Result<Pod, kube::Error> {
    let api: Api<Pod> = ctx.api(&cluster.id.namespace);
    let parameters = PostParams {
        dry_run: true,
        field_manager: Some(FIELD_MANAGER.to_owned()),
    };
    api.create(&parameters, pod).await
}

async fn verdict(
    ctx: &Context,
    cluster: &Cluster,
    goes: &Pod,
    comes: &Pod,
) -> Result<TrialVerdict, ApplyError> {
    let (admitted, verdict) = match admit(ctx, cluster, comes).await {
        Ok(admitted) => {
            let resources = Resources::of(admitted.spec.as_ref());
            (admitted, TrialVerdict::Comes(Some(resources)))
        }
        Err(kube::Error::Api(status)) => {
            let quotas = if status.message.contains("exceeded quota") {
                quotas(ctx, cluster).await
            } else {
                Vec::new()
            };
            let none = PodSpec::default();
            let spec = goes.spec.as_ref().unwrap_or(&none);
            match trial::judge((status.code, &status.message), spec, comes, &quotas) {
                Judgement::Comes => (comes.clone(), TrialVerdict::Comes(None)),
                Judgement::Refused(obstacle) => return Ok(refused(obstacle)),
                Judgement::NotPossible(why) => (comes.clone(), TrialVerdict::NotPossible(why)),
                Judgement::Again => return Err(kube::Error::Api(status).into()),
            }
        }
        Err(error) => return Err(error.into()),
    };
    Ok(match obstacle(ctx, cluster, goes, &admitted).await {
        Some(obstacle) => refused(obstacle),
        None => verdict,
    })
}

fn refused(obstacle: Obstacle) -> TrialVerdict {
    TrialVerdict::Refused {
        why: obstacle.why,
        remedy: obstacle.remedy,
    }
}

/// All quotas of the namespace, if the operator may read them. They are needed because the API
/// server's error mentions only the first quota that is exceeded.
async fn quotas(ctx: &Context, cluster: &Cluster) -> Vec<QuotaSeen> {
    let api: Api<ResourceQuota> = ctx.api(&cluster.id.namespace);
    let quotas = known(ctx, api.list(&ListParams::default()).await);
    let quotas = quotas.iter().flat_map(|list| &list.items);
    quotas.filter_map(QuotaSeen::of).collect()
}

/// Checks what a dry run does not: the volumes, and free capacity on a Kubernetes node. A failed
/// read does not block the replacement.
async fn obstacle(ctx: &Context, cluster: &Cluster, goes: &Pod, comes: &Pod) -> Option<Obstacle> {
    let spec = comes.spec.as_ref()?;
    let volumes = match volumes(ctx, cluster, goes, spec).await {
        Ok(volumes) => volumes,
        Err(obstacle) => return Some(obstacle),
    };
    ctx.watches.nodes.as_ref()?;
    let selector = spec.node_selector.iter().flatten();
    let labels: Vec<String> = selector
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let api: Api<Node> = Api::all(ctx.client.clone());
    let labelled = ListParams::default().labels(&labels.join(","));
    let nodes = known(ctx, api.list(&labelled).await)?.items;
    let mut places = match trial::candidates(&nodes, spec, &volumes) {
        Ok(places) => places,
        Err(obstacle) => return Some(obstacle),
    };
    let uid = goes.metadata.uid.as_deref().unwrap_or_default();
    if trial::requires_neighbours(comes) {
        let pods: Api<Pod> = ctx.api(&cluster.id.namespace);
        let mut pods = known(ctx, pods.list(&ListParams::default()).await)?.items;
        pods.retain(|pod| pod.metadata.uid.as_deref() != Some(uid));
        let all = known(ctx, api.list(&ListParams::default()).await)?.items;
        places.retain(|place| trial::has_right_neighbours(comes, place.name, &all, &pods));
        if places.is_empty() {
            return Some(Obstacle {
                why: "no Kubernetes node meets its required podAffinity and podAntiAffinity"
                    .to_owned(),
                remedy: "Correct spec.pod.affinity, or add a node".to_owned(),
            });
        }
    }
    // Check the pod's current Kubernetes node first, because the replacement usually runs there
    // too.
    let host = pod_status::host(goes).map(String::as_str);
    places.sort_by_key(|place| Some(place.name) != host);
    let mut lacks = None;
    for some in places.chunks(ASKED_AT_ONCE) {
        let mut work = Vec::new();
        for place in some {
            work.push(lacking(ctx, place, uid, comes).boxed());
        }
        for lacking in at_once(work).await {
            lacks.get_or_insert(lacking?);
        }
    }
    let lacks = lacks?;
    Some(Obstacle {
        why: format!("no Kubernetes node that it may run on has enough {lacks} left for it"),
        remedy: format!(
            "Request less in spec.store.resources, free resources on the nodes, or add a node. If an autoscaler adds nodes only for pending pods, delete the pod, which loses data that only its memory has: kubectl delete pod {} --namespace {}",
            goes.name_any(),
            cluster.id.namespace
        ),
    })
}

/// Names the resource, such as memory, that a Kubernetes node has too little of for the new pod.
/// Returns `None` if the pod fits beside the node's other pods, or if those cannot be listed.
async fn lacking(
    ctx: &Context,
    place: &CandidateNode<'_>,
    goes: &str,
    comes: &Pod,
) -> Option<String> {
    trial::lacks_room(place, &pods_on(ctx, place.name).await?, goes, comes)
}

async fn pods_on(ctx: &Context, node: &str) -> Option<Vec<Pod>> {
    let api: Api<Pod> = Api::all(ctx.client.clone());
    let of_node = ListParams::default().fields(&format!("spec.nodeName={node}"));
    Some(known(ctx, api.list(&of_node).await)?.items)
}

/// Unwraps the result of a read from the API server. A failure is counted in the metrics and gives
/// `None`.
fn known<T>(ctx: &Context, read: Result<T, kube::Error>) -> Option<T> {
    read.map_err(|error| ctx.failed("trial", &error)).ok()
}

/// The bound volumes that a pod mounts. Fails if a claim does not exist or cannot be bound, because
/// the pod would stay pending for ever.
async fn volumes(
    ctx: &Context,
    cluster: &Cluster,
    goes: &Pod,
    spec: &PodSpec,
) -> Result<Vec<PersistentVolume>, Obstacle> {
    let namespace = cluster.id.namespace.as_str();
    let claims: Api<PersistentVolumeClaim> = ctx.api(namespace);
    let api: Api<PersistentVolume> = Api::all(ctx.client.clone());
    let own = Cluster::claim_name(&goes.name_any());
    let mut found = Vec::new();
    for volume in spec.volumes.iter().flatten() {
        let Some(source) = &volume.persistent_volume_claim else {
            continue;
        };
        let name = &source.claim_name;
        let claim = match ctx.watches.claims.get(namespace, name) {
            Some(claim) => Some(claim.as_ref().clone()),
            None if *name == own => None,
            None => {
                let named = ListParams::default().fields(&format!("metadata.name={name}"));
                let Some(mut list) = known(ctx, claims.list(&named).await) else {
                    continue;
                };
                let claim = list.items.pop();
                if claim.is_none() {
                    return Err(Obstacle {
                        why: format!("volume claim {name} does not exist"),
                        remedy: format!(
                            "Create it, or correct spec.backup.stores[].local.claimName (kubectl get pvc --namespace {namespace})"
                        ),
                    });
                }
                if let Some(claim) = &claim
                    && let Some(why) = binding_failure(ctx, claim).await
                {
                    return Err(Obstacle {
                        why: format!("volume claim {name} gets no volume: {why}"),
                        remedy: "Correct the claim, or spec.backup.stores[].local.claimName"
                            .to_owned(),
                    });
                }
                claim
            }
        };
        let volume = claim.and_then(|claim| claim.spec?.volume_name);
        if let Some(volume) = volume.filter(|_| ctx.watches.nodes.is_some())
            && let Some(volume) = known(ctx, api.get_opt(&volume).await).flatten()
        {
            found.push(volume);
        }
    }
    Ok(found)
}

/// Why a PersistentVolumeClaim cannot be bound to a volume. This reads the claim's Events, because
/// nothing else distinguishes a failed claim from a claim that waits for its first pod.
async fn binding_failure(ctx: &Context, claim: &PersistentVolumeClaim) -> Option<String> {
    if claim.spec.as_ref()?.volume_name.is_some() {
        return None;
    }
    let api: Api<Event> = ctx.api(&claim.namespace()?);
    let of_claim = ListParams::default().fields(&format!("involvedObject.uid={}", claim.uid()?));
    let events = known(ctx, api.list(&of_claim).await)?.items;
    let last = events
        .into_iter()
        .max_by_key(|event| event.last_timestamp.clone())?;
    let failed = matches!(
        last.reason.as_deref(),
        Some("ProvisioningFailed" | "FailedBinding")
    );
    last.message.filter(|_| failed)
}
