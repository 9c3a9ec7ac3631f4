//! Tests how the operator copes with admission policies, manual edits, quotas and
//! a pod's PodDisruptionBudget.

use std::time::Duration;

use dynomite_operator::actions::{dry_run, pods};
use dynomite_operator::apply_error::ApplyError;
use dynomite_operator::context::Context;
use dynomite_operator::leadership::Leadership;
use dynomite_operator::memory::Memory;
use dynomite_planner::{Cluster, LatestReplies, TrialVerdict};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::server::Server;
use super::{cluster, look, operator, server_with, settle, show, status};

/// The messages of all Events that have this reason.
pub(super) fn events(server: &Server, reason: &str) -> Vec<String> {
    let objects = server.objects();
    let events = objects.iter().filter(|(key, _)| key.0 == "events");
    let of_reason = events.filter(|(_, event)| event["reason"] == reason);
    of_reason
        .map(|(_, event)| event["note"].as_str().unwrap_or_default().to_owned())
        .collect()
}

/// Changes the engine's CPU request in each rack's StatefulSet, as a mutating policy would.
fn more_cpu(plural: &str, object: &mut Value) {
    let container = object.pointer_mut("/spec/template/spec/containers/1");
    if let Some(container) = container.filter(|_| plural == "statefulsets") {
        container["resources"]["requests"]["cpu"] = json!("100m");
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_writes_against_a_policy_and_the_field_is_named() {
    let server = server_with(cluster());
    server.enforce(Box::new(more_cpu));
    let ctx = operator(&server, Leadership::unlimited());
    settle(&server, &ctx).await;
    let told = events(&server, "FieldLeftToOthers");
    assert_eq!(told.len(), 3, "{told:?}");
    for words in ["resources.requests.cpu", "100m", "spec.dynomite.resources"] {
        assert!(told[0].contains(words), "{words}: {}", told[0]);
    }
    assert!(events(&server, "ChangeTakenBack").is_empty());
    let writes = server.writes();
    for _ in 0..10 {
        sleep(Duration::from_mins(1)).await;
        look(&server, &ctx).await.expect("a look");
    }
    assert_eq!(server.writes(), writes);
    // The next change of the spec is still applied.
    let key = ("dynomiteclusters".into(), "db".into(), "ring".into());
    let mut changed = server.objects()[&key].clone();
    changed["spec"]["store"] = json!({"image": "store:2"});
    server.put("dynomiteclusters", changed);
    settle(&server, &ctx).await;
    let set = &server.objects()[&("statefulsets".into(), "db".into(), "ring-dc1-a".into())];
    let containers = &set["spec"]["template"]["spec"]["containers"];
    assert_eq!(containers[0]["image"], "store:2");
    assert_eq!(containers[1]["resources"]["requests"]["cpu"], "100m");
}

#[tokio::test(start_paused = true)]
async fn a_field_that_others_keep_changing_is_left_alone() {
    let server = server_with(cluster());
    let ctx = operator(&server, Leadership::unlimited());
    settle(&server, &ctx).await;
    let key = (
        "statefulsets".to_owned(),
        "db".to_owned(),
        "ring-dc1-a".to_owned(),
    );
    let grace = |server: &Server| server.objects()[&key]["spec"]["minReadySeconds"].clone();
    let mut taken_back = 0;
    for _ in 0..6 {
        let mut changed = server.objects()[&key].clone();
        changed["spec"]["minReadySeconds"] = json!(9);
        server.put("statefulsets", changed);
        settle(&server, &ctx).await;
        taken_back += usize::from(grace(&server) == 0);
    }
    assert_eq!((taken_back, grace(&server)), (3, json!(9)));
    assert!(!events(&server, "ChangeTakenBack").is_empty());
    assert_eq!(events(&server, "FieldLeftToOthers").len(), 1);
}

/// A pod that runs, and an operator that has seen it.
fn with_pod(server: &Server) -> (crate::Operator, Cluster, String) {
    let ctx = operator(server, Leadership::unlimited());
    server.put("pods", pod("ring-dc1-a-0", "160Mi"));
    show(server, &ctx);
    let resource = status(server);
    let cluster = Cluster::new(&resource, &ctx.defaults).expect("a valid resource");
    let seen = ctx
        .watches
        .pods
        .get("db", "ring-dc1-a-0")
        .expect("it is shown");
    (ctx, cluster, seen.metadata.uid.clone().expect("it has one"))
}

fn pod(name: &str, memory: &str) -> Value {
    let store = json!({"name": "store", "resources": {"limits": {"memory": memory}}});
    json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [store]},
        "metadata": {"namespace": "db", "name": name,
            "labels": {"app.kubernetes.io/name": "dynomite", "app.kubernetes.io/instance": "ring"}}})
}

fn replies(memory: &mut Memory, ctx: &Context) -> LatestReplies {
    let pods = ctx.watches.pods.all();
    let named = |pod: &std::sync::Arc<Pod>| {
        let name = pod.metadata.name.clone().unwrap_or_default();
        (name, pod.as_ref().clone())
    };
    memory
        .tried
        .look(&mut pods.iter().map(named).collect(), ctx.now())
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_tried_without_being_made() {
    type Words = fn(&str) -> Option<(u16, String)>;
    let quota: Words = |hard| {
        let said = format!(
            "pods \"x\" is forbidden: exceeded quota: q, requested: requests.memory=2Gi, used: requests.memory=480Mi, limited: requests.memory={hard}"
        );
        Some((403, said))
    };
    let rights: Words = |_| Some((403, "User \"o\" cannot create resource \"pods\"".to_owned()));
    for (said, hard, expected) in [
        (None, "", "comes"),
        // The pod that is replaced frees 160 MiB.
        (Some(quota), "2368Mi", "comes"),
        (Some(quota), "1Gi", "refused"),
        (Some(rights), "", "unknown"),
    ] {
        let server = server_with(cluster());
        let (ctx, cluster, uid) = with_pod(&server);
        if let Some(said) = said {
            server.refuse(Box::new(move |plural, _, _| {
                (plural == "pods").then(|| said(hard)).flatten()
            }));
        }
        let writes = server.writes();
        let mut memory = Memory::default();
        let comes = serde_json::from_value(pod("ring-dc1-a-0-trial", "2Gi")).expect("a pod");
        dry_run::successor(&ctx, &mut memory, &cluster, ("ring-dc1-a-0", &uid), &comes)
            .await
            .expect("it is tried");
        let trials = replies(&mut memory, &ctx).trials.expect("they are made");
        let verdict = match &trials["ring-dc1-a-0"].verdict {
            TrialVerdict::Comes(_) => "comes",
            TrialVerdict::Refused { .. } => "refused",
            TrialVerdict::NotPossible(_) => "unknown",
        };
        assert_eq!(verdict, expected, "{hard}");
        assert_eq!(server.writes(), writes, "nothing is made");
    }
}

#[tokio::test(start_paused = true)]
async fn a_disruption_budget_is_asked_and_remembered() {
    let server = server_with(cluster());
    let (ctx, _, uid) = with_pod(&server);
    let mut memory = Memory::default();
    let words = "Cannot evict pod as it would violate the pod's disruption budget.";
    server.refuse(Box::new(move |_, subresource, _| {
        (subresource == "eviction").then(|| (429, words.to_owned()))
    }));
    let evicted = pods::evict(&ctx, &mut memory, "db", ("ring-dc1-a-0", &uid), None).await;
    assert!(matches!(evicted, Err(ApplyError::Outdated)), "{evicted:?}");
    let refused = replies(&mut memory, &ctx).evictions;
    assert!(
        refused["ring-dc1-a-0"].why.contains("drained"),
        "{refused:?}"
    );
    server.refuse(Box::new(|_, _, _| None));
    for (of, gone) in [("another", false), (uid.as_str(), true)] {
        // Ignore the result, because the remaining objects show whether the eviction was refused.
        let _ = pods::evict(&ctx, &mut memory, "db", ("ring-dc1-a-0", of), None).await;
        let key = ("pods".into(), "db".into(), "ring-dc1-a-0".into());
        assert_eq!(!server.objects().contains_key(&key), gone, "{of}");
    }
    assert!(replies(&mut memory, &ctx).evictions.is_empty());
}

/// Tests that the operator deletes pods if it may not evict them, as after an upgrade that left its
/// Role unchanged.
#[tokio::test(start_paused = true)]
async fn without_the_right_to_evict_pods_are_deleted() {
    let server = server_with(cluster());
    let (ctx, _, uid) = with_pod(&server);
    server.refuse(Box::new(|_, subresource, _| {
        let words = "cannot create resource \"pods/eviction\" in API group \"\"";
        (subresource == "eviction").then(|| (403, words.to_owned()))
    }));
    let mut memory = Memory::default();
    pods::evict(&ctx, &mut memory, "db", ("ring-dc1-a-0", &uid), None)
        .await
        .expect("it is deleted");
    let key = ("pods".into(), "db".into(), "ring-dc1-a-0".into());
    assert!(!server.objects().contains_key(&key));
}

/// Tests that the operator removes a status field that somebody else has set. The mock API server
/// keeps every field that an apply leaves out, as a real server does for the fields of another
/// manager.
#[tokio::test(start_paused = true)]
async fn a_status_field_of_another_manager_is_taken_back() {
    for is_invalid in [false, true] {
        let server = server_with(cluster());
        let ctx = operator(&server, Leadership::unlimited());
        settle(&server, &ctx).await;
        let mut edited = json!(status(&server));
        edited["status"]["refresh"] = json!({"last": "2026-01-01T00:00:00Z"});
        server.put("dynomiteclusters", edited);
        server.refuse(Box::new(move |_, part, body| {
            let is_refused = is_invalid && part == "status" && body.is_object();
            is_refused.then(|| (422, "status.refresh: Required value".to_owned()))
        }));
        settle(&server, &ctx).await;
        assert_eq!(status(&server).status.expect("a status").refresh, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_that_the_api_server_refuses_has_an_event() {
    let server = server_with(cluster());
    let ctx = operator(&server, Leadership::unlimited());
    server.refuse(Box::new(|_, part, _| {
        (part == "status").then(|| (422, "status.phase: Unsupported value".to_owned()))
    }));
    look(&server, &ctx).await.expect_err("no status is written");
    let told = events(&server, "Stalled");
    assert!(told.concat().contains("status.phase"), "{told:?}");
}
