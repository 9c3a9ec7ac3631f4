//! Tests the patches that `version` prints for an upgrade from release 0.6, and for going back.

use dynomite_api::crd::{DynomiteClusterSpec, ResolvedAccess, RingFacts};
use serde_json::{Value, json};

use crate::server::{RING, Server, object};

/// A ring with these fields, whose status and token record are those of the current operator.
fn ring(racks: usize, fields: &Value, in_force: &ResolvedAccess) -> Server {
    let (mut ring, mut spec) = (object("ring.json"), fields.clone());
    let names = ["a", "b", "c"].map(|name| json!({"name": name}));
    (spec["racks"], spec["nodesPerRack"]) = (json!(names[..racks]), json!(1));
    let typed: DynomiteClusterSpec = serde_json::from_value(spec.clone()).unwrap();
    ring["status"]["effective"] = json!(typed.effective(&RingFacts::default()));
    if typed.home.is_some_and(|it| it.datacenter != "dc1") {
        ring["status"]["home"] =
            json!({"datacenter": "dc2", "epoch": 1, "role": "Following", "tokensAtHome": 0});
    }
    ring["spec"] = spec;
    let server = Server::with(ring);
    let record = json!({"data": {ResolvedAccess::KEY: in_force.text()}});
    server.put("configmaps/ring-tokens", &record);
    server
}

fn patch(said: &str) -> Value {
    let line = said
        .lines()
        .find(|it| it.contains("kubectl patch dyn ring"));
    let text = line.and_then(|it| it.split('\'').nth(1));
    text.map_or_default(|it| serde_json::from_str::<Value>(it).unwrap()["spec"].take())
}

#[test]
fn the_upgrade_removes_the_stored_defaults_but_for_two_racks() {
    let stored = json!({
        "consistency": {"read": "DC_ONE", "write": "DC_ONE"}, "recovery": {"afterwards": "Serve"},
    });
    let mut follower = stored.clone();
    follower["home"] = json!({"datacenter": "dc2"});
    let timer = json!({"recovery": {"afterwards": null}});
    let all =
        json!({"consistency": {"read": null, "write": null}, "recovery": {"afterwards": null}});
    for (racks, fields, expected, words) in [
        (3, &stored, &all, "consistency.read, consistency.write"),
        (2, &stored, &timer, "the levels stay DC_ONE"),
        (1, &follower, &all, "reads need the home"),
        (3, &json!({}), &Value::Null, "Nodes"),
    ] {
        let server = ring(racks, fields, &ResolvedAccess::open());
        assert_eq!(patch(&server.expect("version", 0, words)), *expected);
        let wait =
            json!({"step": "provision", "reason": "UpgradeAwaitsApproval", "message": "approve"});
        server.put(RING, &json!({"status": {"plan": [wait]}}));
        assert_eq!(patch(&server.expect("version", 0, "approve")), Value::Null);
    }
}

#[test]
fn the_downgrade_writes_every_default_in_the_terms_of_0_6() {
    let downgrade = |racks, fields: Value, in_force: &ResolvedAccess, words| {
        patch(&ring(racks, &fields, in_force).expect("version --downgrade", 0, words))
    };
    let (closed, open) = (ResolvedAccess::default(), ResolvedAccess::open());
    assert_eq!(
        downgrade(3, json!({}), &closed, ""),
        json!({
            "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM", "durability": "Disk"},
            "recovery": {"afterwards": "Ask"},
            "access": {"passwordRequired": null, "overlapSeconds": 300},
            "tls": {"clients": "required", "peers": "required"},
        })
    );
    for fields in [json!({}), json!({"access": {"passwordRequired": false}})] {
        let patch = downgrade(3, fields, &open, "");
        assert_eq!(patch.get("access"), Some(&Value::Null));
        assert_eq!(
            patch["tls"],
            json!({"clients": "disabled", "peers": "optional"})
        );
    }
    let single = downgrade(
        1,
        json!({"home": {"datacenter": "dc2"}}),
        &closed,
        "may be stale",
    );
    let levels = json!({"read": "DC_ONE", "write": "DC_ONE", "durability": "Memory"});
    assert_eq!(single["consistency"], levels);
    assert_eq!(single["store"]["settings"]["appendfsync"], "always");
    let local = json!({"home": {"datacenter": "dc1", "localWrites": true}});
    let home = downgrade(3, local, &closed, "a power cut can lose writes");
    assert_eq!(home["consistency"]["durability"], "Memory");
    let kvrocks = downgrade(3, json!({"store": {"kind": "kvrocks"}}), &closed, "");
    assert_eq!(kvrocks["store"]["image"], "docker.io/apache/kvrocks:2.14.0");
    Server::healthy().expect("version --downgrade", 1, "has not resolved");
}
