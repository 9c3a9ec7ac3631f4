//! Gathers a cluster's observed state from the watches, its Secrets and its nodes'
//! reports.
//!
//! Observing never fails. Whatever cannot be read is marked `Unknown`, and the planner decides what
//! that means.

pub mod machines;
pub mod name_owners;
pub mod warnings;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

use dynomite_api::annotations::{APP_SCRATCH, LABEL_NAME};
use dynomite_api::contract::NodeReport;
use dynomite_planner::{Cluster, Observed, Scratch, Seen, pod_status};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use tokio::time::Instant;

use crate::access;
use crate::backup::credentials::{key_ids, look_at_stores};
use crate::certificates::cache;
use crate::cluster_key::ClusterKey;
use crate::context::Context;
use crate::memory::Memory;
use crate::nodes::client::{NodeClient, NodeError, Target};
use crate::nodes::polling::Answer;
use crate::nodes::refusals::Refusals;
use crate::watch::cache::Index;
use crate::watch::restore_sources::is_open;
use machines::look_at_volumes;
use name_owners::add_strangers;

/// How many nodes of a cluster are asked at once.
const ASKED_AT_ONCE: usize = 64;

pub async fn observe(ctx: &Context, memory: &mut Memory, cluster: &Cluster) -> Observed {
    let key = ClusterKey::of(cluster);
    let now = Instant::now();
    let watches = &ctx.watches;
    cache::look(ctx, &mut memory.certificates, cluster, now).await;
    let (mut pods, mut no_nodes): (BTreeMap<_, _>, BTreeMap<_, _>) =
        of(&watches.pods, &key).into_iter().partition(|(_, pod)| {
            pod.labels()
                .get(LABEL_NAME)
                .is_none_or(|of| of != APP_SCRATCH)
        });
    let scratch = no_nodes.remove(&cluster.scratch_pod());
    let replies = memory.tried.look(&mut pods, ctx.now());
    memory.resizes_refused.retain(|name, refused| {
        let pod = pods.get(name).and_then(|pod| pod.metadata.uid.as_ref());
        pod == Some(&refused.pod_uid)
    });
    memory.refusals.retain(|name, refusals| {
        let pod = pods.get(name).and_then(|pod| pod.metadata.uid.as_deref());
        refusals.is_of(pod)
    });
    let refused = |(name, refusals): (&String, &Refusals)| {
        Some((name.clone(), refusals.lasting()?.to_owned()))
    };
    let documents_refused = memory.refusals.iter().filter_map(refused).collect();
    let stateful_sets = of(&watches.stateful_sets, &key);
    let asked = Instant::now();
    let (reports, scratch) = ask_nodes(memory, cluster, &pods, scratch, asked).await;
    memory.asking = asked.elapsed();
    let claims = of(&watches.claims, &key);
    let volumes = look_at_volumes(ctx, memory, &pods, &claims, now).await;
    let backups = of(&watches.backups, &key);
    let restores = of(&watches.restores, &key);
    let backup = cluster.spec.backup.as_ref();
    let being_restored = if backup.is_some_and(|it| it.retention.is_some() || it.log.is_some()) {
        watches.being_restored()
    } else {
        Seen::Known(BTreeSet::new())
    };
    let needed = restores.values().any(is_open);
    let store_credentials =
        look_at_stores(ctx, &mut memory.stores, cluster, &backups, needed, now).await;
    let bucket_tasks = memory.bucket_tasks.states(ctx.now());
    let mut observed = Observed {
        stateful_sets,
        services: of(&watches.services, &key),
        config_maps: of(&watches.config_maps, &key),
        pod_disruption_budgets: of(&watches.budgets, &key),
        claims,
        foreign_claims: BTreeMap::new(),
        pods,
        scratch,
        image_checks: Some(no_nodes),
        ca_secret: cache::seen(&memory.certificates, |secrets| &secrets.ca),
        node_secret: cache::seen(&memory.certificates, |secrets| &secrets.node),
        admin_secret: cache::seen(&memory.certificates, |secrets| &secrets.admin),
        secrets: cache::metadata(&memory.certificates),
        access: None,
        kubernetes_nodes: match watches.kubernetes_nodes() {
            Some(nodes) => Seen::Known(nodes),
            None => {
                Seen::Unknown("the operator may not or cannot read all Kubernetes nodes".to_owned())
            }
        },
        reports,
        volumes,
        warnings: BTreeMap::new(),
        documents_refused,
        resizes_refused: memory.resizes_refused.clone(),
        restores,
        backups,
        being_restored,
        encryption_keys: key_ids(&memory.stores),
        store_credentials,
        bucket_tasks,
        described: memory.remotes.look(ctx, cluster, now),
        replies,
    };
    observed.warnings = warnings::look(ctx, memory, &key.namespace, &observed, now).await;
    add_strangers(ctx, memory, cluster, &mut observed, now).await;
    // A ring may keep Secrets that its spec no longer names, and the token record lists those.
    let resolved = cluster.clone().given(&observed);
    observed.access = Some(access::look(ctx, &mut memory.access, &resolved, now).await);
    observed
}

fn of<K>(index: &Index<K>, key: &ClusterKey) -> BTreeMap<String, K>
where
    K: Resource<DynamicType = ()> + Clone,
{
    let objects = index.of_cluster(key);
    objects
        .into_iter()
        .map(|object| (object.name_any(), Arc::unwrap_or_clone(object)))
        .collect()
}

/// Fetches the status reports of all pods that have an address. That includes the scratch pod, a
/// temporary pod that verifies a backup.
async fn ask_nodes(
    memory: &mut Memory,
    cluster: &Cluster,
    pods: &BTreeMap<String, Pod>,
    scratch: Option<Pod>,
    now: Instant,
) -> (BTreeMap<String, Seen<NodeReport>>, Option<Scratch>) {
    let beside = scratch.iter().map(|pod| (pod.name_any(), pod));
    let all = pods.iter().map(|(name, pod)| (name.clone(), pod));
    let mut reports = ask_all(memory, cluster, all.chain(beside), now).await;
    let scratch = scratch.map(|pod| {
        let report = reports.remove(&pod.name_any());
        let unknown = || Seen::Unknown("it has no address yet".to_owned());
        Scratch {
            report: report.unwrap_or_else(unknown),
            pod,
        }
    });
    (reports, scratch)
}

async fn ask_all(
    memory: &mut Memory,
    cluster: &Cluster,
    pods: impl Iterator<Item = (String, &Pod)>,
    now: Instant,
) -> BTreeMap<String, Seen<NodeReport>> {
    let targets: Vec<(String, Target)> = pods
        .filter_map(|(name, pod)| {
            let target = target(cluster, &name, pod)?;
            Some((name, target))
        })
        .collect();
    let there: HashSet<&str> = targets
        .iter()
        .map(|(_, target)| target.pod_uid.as_str())
        .collect();
    memory.poll_backoffs.keep_only(|uid| there.contains(uid));
    let client = match memory.certificates.node_client() {
        Ok(client) => client,
        Err(why) => {
            let unknown = |(name, _)| (name, Seen::Unknown(why.clone()));
            return targets.into_iter().map(unknown).collect();
        }
    };
    client.keep_only(&there);
    let mut reports = BTreeMap::new();
    let mut asked = Vec::new();
    for (name, target) in targets {
        match memory
            .poll_backoffs
            .reason(&target.pod_uid, target.address, now)
        {
            Some(why) => {
                reports.insert(name, Seen::Unknown(why));
            }
            None => asked.push((name, target)),
        }
    }
    let answers: Vec<_> = stream::iter(asked)
        .map(|(name, target)| {
            let client = Arc::clone(&client);
            async move {
                let answer = ask(&client, &target).await;
                (name, target, answer)
            }
        })
        .buffer_unordered(ASKED_AT_ONCE)
        .collect()
        .await;
    for (name, target, answer) in answers {
        let now = Instant::now();
        let report = memory
            .poll_backoffs
            .note(&target.pod_uid, target.address, answer, now);
        reports.insert(name, report);
    }
    reports
}

async fn ask(client: &Arc<NodeClient>, target: &Target) -> Answer {
    match client.report(target).await {
        Ok(report) => Answer::Report(Box::new(report)),
        Err(error @ NodeError::Deadline(_)) => Answer::Hung(error.to_string()),
        Err(error) => Answer::Refused(error.to_string()),
    }
}

/// The pod as a target for requests, once it has an address.
fn target(cluster: &Cluster, name: &str, pod: &Pod) -> Option<Target> {
    let status = pod
        .status
        .as_ref()
        .filter(|_| !pod_status::has_ended(pod))?;
    let address: IpAddr = status.pod_ip.as_ref()?.parse().ok()?;
    Some(Target {
        pod_uid: pod.uid()?,
        address,
        host: cluster.host(name),
    })
}
