//! Tests that the generated password and CA are kept for as long as the ring's volumes exist.

use super::*;

const CLAIMS: &str = "persistentvolumeclaims";
const CLAIM: &str = "data-ring-dc1-a-0";

fn closed_ring() -> Value {
    let mut ring = cluster();
    ring["spec"]["racks"] = json!([{"name": "dc1-a"}]);
    (ring["spec"]["access"], ring["spec"]["tls"]) = (json!({}), json!({}));
    ring
}

fn make_claim(server: &Server) {
    let labels =
        json!({"app.kubernetes.io/name": "dynomite", "app.kubernetes.io/instance": "ring"});
    let metadata = json!({"namespace": "db", "name": CLAIM, "labels": labels});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata});
    server.put(CLAIMS, claim);
}

/// Simulates the garbage collector: removes deleted owners from each object, and deletes an object
/// whose last owner is gone.
fn collect_garbage(server: &Server) {
    let before = server.objects();
    let exists = |owner: &Value| {
        before
            .values()
            .any(|it| it["metadata"]["uid"] == owner["uid"])
    };
    for ((plural, namespace, name), mut object) in before.clone() {
        let owners = object["metadata"]["ownerReferences"].as_array_mut();
        let Some(owners) = owners.filter(|owners| !owners.iter().all(exists)) else {
            continue;
        };
        owners.retain(exists);
        if owners.is_empty() {
            server.remove(&plural, &namespace, &name);
        } else {
            object["metadata"]["namespace"] = json!(namespace);
            server.put(&plural, object);
        }
    }
    if server.objects() != before {
        collect_garbage(server);
    }
}

/// The password and the CA that applications get.
fn credentials(server: &Server) -> [String; 2] {
    let secret = &server.objects()[&("secrets".into(), "db".into(), "ring-app".into())];
    ["password", "ca.crt"].map(|entry| secret["data"][entry].as_str().expect(entry).to_owned())
}

/// A ring with a volume claim. The claim is created last, so at first only the ring owns the
/// Secrets, as after an operator upgrade.
async fn ring_with_volume() -> (Server, Operator) {
    let server = server_with(closed_ring());
    let ctx = operator(&server, Leadership::unlimited());
    settle(&server, &ctx).await;
    make_claim(&server);
    settle(&server, &ctx).await;
    (server, ctx)
}

/// Creates the ring again. The operator sees it before Kubernetes' garbage collector has run.
async fn apply_again(server: &Server, ctx: &Operator) {
    server.put("dynomiteclusters", closed_ring());
    settle(server, ctx).await;
    collect_garbage(server);
    sleep(Duration::from_secs(5)).await;
    settle(server, ctx).await;
}

#[tokio::test(start_paused = true)]
async fn a_ring_that_is_applied_again_over_its_volumes_keeps_its_credentials() {
    let (server, ctx) = ring_with_volume().await;
    let before = credentials(&server);
    for is_collected_first in [true, false] {
        server.remove("dynomiteclusters", "db", "ring");
        if is_collected_first {
            collect_garbage(&server);
        }
        apply_again(&server, &ctx).await;
        assert_eq!(credentials(&server), before);
        // While a volume is replaced, the recreated ring owns the Secrets and so keeps them from
        // being deleted.
        server.remove(CLAIMS, "db", CLAIM);
        collect_garbage(&server);
        make_claim(&server);
        settle(&server, &ctx).await;
    }
}

#[tokio::test(start_paused = true)]
async fn credentials_go_with_the_volumes() {
    let (server, ctx) = ring_with_volume().await;
    let before = credentials(&server);
    server.remove("dynomiteclusters", "db", "ring");
    collect_garbage(&server);
    server.remove(CLAIMS, "db", CLAIM);
    apply_again(&server, &ctx).await;
    let after = credentials(&server);
    assert!(after[0] != before[0] && after[1] != before[1]);
}
