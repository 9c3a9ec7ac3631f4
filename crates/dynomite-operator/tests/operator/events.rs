//! Tests that Events report only actions that succeeded, never refused ones.

use dynomite_operator::actions::apply;
use dynomite_operator::memory::Memory;
use dynomite_operator::status::recorder::write_event;
use dynomite_planner::{Action, Cluster, EventKind, Object, Planned, StepName};
use k8s_openapi::api::core::v1::ConfigMap;
use kube_runtime::events::EventType;

use super::*;

fn planned(step: StepName, action: Action) -> Planned {
    Planned {
        step,
        action,
        why: "a test".to_owned(),
    }
}

fn event(step: StepName, reason: &'static str) -> Planned {
    let event = Action::Event {
        kind: EventKind::Normal,
        reason,
        message: "it was done".to_owned(),
    };
    planned(step, event)
}

/// The reasons of all Events that were written.
fn reasons(server: &Server) -> Vec<String> {
    let objects = server.objects().into_iter();
    let events = objects.filter(|(key, _)| key.0 == "events");
    let mut reasons: Vec<String> = events
        .filter_map(|(_, event)| Some(event["reason"].as_str()?.to_owned()))
        .collect();
    reasons.sort();
    reasons
}

#[tokio::test(start_paused = true)]
async fn an_event_tells_only_of_what_was_done() {
    let server = server_with(cluster());
    let ctx = operator(&server, Leadership::unlimited());
    show(&server, &ctx);
    let resource = ctx.watches.clusters.get("db", "ring").expect("the cluster");
    let cluster = Cluster::new(&resource, &ctx.defaults).expect("it is valid");
    let mut record = ConfigMap::default();
    record.metadata.name = Some(cluster.token_record());
    let record = Action::Apply(Box::new(Object::ConfigMap(record)));
    let actions = [
        planned(StepName::WarmUp, record),
        event(StepName::WarmUp, "RingServes"),
        // This Event belongs to another step of the planner, so the refused write must not suppress
        // it.
        event(StepName::Answer, "BackupRequested"),
    ];
    server.fail(Some(Box::new(|call| {
        let refused = call.writes && call.plural == "configmaps";
        refused.then_some(StatusCode::FORBIDDEN)
    })));
    let memory = &mut Memory::default();
    let applied = apply(&ctx, memory, &resource, &cluster, &actions).await;
    assert_eq!(applied.outcome.failures.len(), 1, "the record is refused");
    assert_eq!(reasons(&server), ["BackupRequested"]);
    server.fail(None);
    apply(&ctx, memory, &resource, &cluster, &actions[..2]).await;
    assert_eq!(reasons(&server), ["BackupRequested", "RingServes"]);
}

#[tokio::test(start_paused = true)]
async fn events_of_one_reason_keep_their_own_messages() {
    let server = server_with(cluster());
    let ctx = operator(&server, Leadership::unlimited());
    show(&server, &ctx);
    let resource = ctx.watches.clusters.get("db", "ring").expect("the cluster");
    let messages = ["node ring-a-0 is lost", "node ring-b-0 is lost"];
    for message in messages {
        write_event(
            &ctx,
            &resource.object_ref(&()),
            EventType::Warning,
            "NodeLost",
            message,
        )
        .await;
    }
    let events = server
        .objects()
        .into_iter()
        .filter(|(key, _)| key.0 == "events");
    let notes: Vec<_> = events.map(|(_, event)| event["note"].clone()).collect();
    assert_eq!(notes, messages);
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_mount_reaches_the_status() {
    let server = server_with(cluster());
    let ctx = operator(&server, Leadership::unlimited());
    settle(&server, &ctx).await;
    let set = ("statefulsets".into(), "db".into(), "ring-dc1-a".into());
    let mut pod = server.objects()[&set]["spec"]["template"].clone();
    pod["metadata"]["namespace"] = json!("db");
    pod["metadata"]["name"] = json!("ring-dc1-a-0");
    pod["metadata"]["creationTimestamp"] = json!("2020-01-01T00:00:00Z");
    pod["spec"]["nodeName"] = json!("node3");
    server.put("pods", pod);
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "involvedObject": {},
        "metadata": {"namespace": "db", "name": "mount"}, "lastTimestamp": "2020-01-01T00:00:05Z",
        "type": "Warning", "reason": "FailedMount", "message": "bad superblock",
    });
    server.put("events", event);
    sleep(Duration::from_secs(11)).await;
    look(&server, &ctx).await.expect("a look");
    assert_eq!(
        status(&server).status.expect("a status").racks[0].nodes[0].message,
        "Kubernetes node node3 cannot start the pod: FailedMount: bad superblock"
    );
}
