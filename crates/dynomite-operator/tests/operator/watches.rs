//! Tests an operator with real watches when some objects cannot be decoded, or may not be listed.

use dynomite_operator::runtime::main_loop::reconcile_all;
use dynomite_operator::watch::cache::Scope;
use futures::future::join_all;

use super::*;

/// How long a test waits for the operator. It is longer than the creation of a ring, and longer
/// than the backoff of the watches.
const SETTLE_DELAY: Duration = Duration::from_mins(2);

/// Runs a freshly started operator for these namespaces during a test.
async fn operate(ctx: &Operator, namespaces: &[&str], test: impl Future<Output = ()>) {
    let scopes = namespaces.iter().map(|name| Some((*name).to_owned()));
    let scopes: Vec<Scope> = scopes.collect();
    let watches = ctx.watches.start(&ctx.client, &scopes);
    tokio::select! {
        _ = join_all(watches) => panic!("the watches have ended"),
        () = reconcile_all(&ctx.0, CancellationToken::new()) => panic!("it has ended"),
        () = test => {}
    }
}

/// The objects of a namespace with this name prefix, without Events.
fn named_like(server: &Server, namespace: &str, name: &str) -> BTreeMap<Key, Value> {
    let mut objects = server.objects();
    objects.retain(|key, _| key.0 != "events" && key.1 == namespace && key.2.starts_with(name));
    objects
}

fn has_racks(server: &Server, namespace: &str) -> bool {
    let made = ("statefulsets".into(), namespace.into(), "ring-dc1-a".into());
    server.objects().contains_key(&made)
}

/// A restore to a time that the API server accepts, but that the operator cannot decode.
fn unreadable_restore(cluster: &str) -> Value {
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"namespace": "db", "name": format!("{cluster}-back")},
        "spec": {"cluster": cluster, "from": {"asOf": "9999-12-31T23:59:59Z"}},
    })
}

#[tokio::test(start_paused = true)]
async fn an_object_that_cannot_be_read_stops_no_other_ring_and_loses_nothing() {
    let server = server_with(cluster());
    server.put("dynomiterestores", unreadable_restore("ring"));
    // A cluster as a newer operator may have written it, together with its objects.
    let mut broken = named("broken", &["dc1-a"]);
    broken["spec"]["nodesPerRack"] = json!({"dc1-a": 2});
    broken["metadata"]["finalizers"] = json!([dynomite_api::annotations::FINALIZER]);
    server.put("dynomiteclusters", broken);
    let labels = json!({"app.kubernetes.io/name": "dynomite",
        "app.kubernetes.io/instance": "broken", LABEL_MANAGED_BY: FIELD_MANAGER});
    server.put(
        "statefulsets",
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet",
            "metadata": {"namespace": "db", "name": "broken-dc1-a", "labels": labels}}),
    );
    server.put(
        "dynomitebackups",
        json!({"apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
            "metadata": {"namespace": "db", "name": "broken-nightly",
                "finalizers": ["dynomite.io/backup"]},
            "spec": {"cluster": "broken"}}),
    );
    let before = named_like(&server, "db", "broken");
    assert_eq!(before.len(), 3);
    let ctx = operator(&server, Leadership::unlimited());
    operate(&ctx, &["db"], sleep(SETTLE_DELAY)).await;
    assert!(has_racks(&server, "db"), "the healthy ring is made");
    assert_eq!(named_like(&server, "db", "broken"), before);
    let mut counts = ctx.watches.unreadable();
    counts.retain(|(_, count)| *count > 0);
    let one = |kind: &str| (kind.to_owned(), 1_usize);
    assert_eq!(counts, [one("DynomiteCluster"), one("DynomiteRestore")]);
}

/// Tests that the operator leaves a ring alone while its running restore cannot be decoded. If the
/// operator ignored that restore, it could let half of the nodes serve the new data and half the
/// old.
#[tokio::test(start_paused = true)]
async fn a_ring_with_an_unreadable_running_restore_stays_unchanged() {
    let server = server_with(cluster());
    let mut restore = unreadable_restore("ring");
    restore["status"] = json!({"phase": "Loading"});
    server.put("dynomiterestores", restore);
    let before = named_like(&server, "db", "ring");
    let ctx = operator(&server, Leadership::unlimited());
    operate(&ctx, &["db"], sleep(SETTLE_DELAY)).await;
    assert_eq!(named_like(&server, "db", "ring"), before);
}

/// Tests that a namespace which the operator may not read does not block other namespaces. That
/// happens when a namespace is deleted together with the operator's Role in it.
#[tokio::test(start_paused = true)]
async fn a_namespace_that_may_not_be_read_keeps_no_other_waiting() {
    let server = server_with(cluster());
    let mut elsewhere = cluster();
    elsewhere["metadata"]["namespace"] = json!("forbidden");
    server.put("dynomiteclusters", elsewhere);
    let before = named_like(&server, "forbidden", "");
    // Forbid only the list of pods. The operator must still not act in that namespace, because a
    // plan without the pods would be wrong.
    server.fail(Some(Box::new(|call| {
        let refused = call.namespace == "forbidden" && call.plural == "pods";
        refused.then_some(StatusCode::FORBIDDEN)
    })));
    let ctx = operator(&server, Leadership::unlimited());
    operate(&ctx, &["db", "forbidden"], async {
        sleep(SETTLE_DELAY).await;
        assert!(ctx.watches.is_synced(), "it is ready");
        assert!(has_racks(&server, "db"), "the other ring is made");
        assert_eq!(named_like(&server, "forbidden", ""), before);
        server.fail(None);
        sleep(SETTLE_DELAY).await;
        assert!(has_racks(&server, "forbidden"), "the right is back");
    })
    .await;
}
