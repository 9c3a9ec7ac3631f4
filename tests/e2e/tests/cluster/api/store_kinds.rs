//! Tests that the API server and the operator reject the same fields for each kind of store.

use anyhow::{Context as _, Result};
use dynomite_api::contract::StoreKind;
use dynomite_api::crd::DynomiteClusterSpec;
use serde_json::{Value, json};

use super::server::Server;
use super::{merged, valid};

fn ring(kind: StoreKind, fields: &Value) -> Value {
    let ring = merged(
        valid(),
        &json!({"metadata": {"name": kind}, "spec": {"store": {"kind": kind}}}),
    );
    // A ring of memcached must say how clients log in.
    let open = json!({"access": {"passwordRequired": false}});
    let login = fields.get("access").map_or(open, |_| json!({}));
    merged(ring, &json!({"spec": merged(login, fields)}))
}

/// Spec patches that are valid with Redis, each with the kinds of store that reject it.
fn cases() -> Vec<(Value, &'static str)> {
    let certificates = json!({"clientCertificates": {"caSecret": "ca", "required": true}});
    let backup = json!({"stores": [{"name": "main", "local": {"claimName": "backups"}}]});
    vec![
        (json!({}), ""),
        (
            json!({"store": {"resources": {"limits": {"memory": "128Mi"}}}}),
            "",
        ),
        (json!({"store": {"resources": {"limits": {"cpu": 1}}}}), ""),
        (json!({"access": {}, "tls": certificates}), ""),
        (
            json!({"access": {"passwordSecret": "own"}, "tls": certificates}),
            "memcached",
        ),
        (
            json!({"access": {}, "tls": {"clientCertificates": {"caSecret": "ca"}}}),
            "",
        ),
        (
            json!({"access": {"passwordRequired": true}, "tls": certificates}),
            "memcached",
        ),
        (json!({"access": {}, "tls": {}}), "memcached"),
        (json!({"consistency": {"order": "One"}}), "memcached"),
        (json!({"consistency": {"order": "Classical"}}), "kvrocks"),
        (json!({"storage": {"medium": "None"}}), "kvrocks"),
        (
            json!({"storage": {"size": "1Ti", "backlogSize": "1Gi"}}),
            "memcached",
        ),
        (json!({"store": {"persistence": "none"}}), "kvrocks"),
        (json!({"store": {"persistence": "aof"}}), "memcached"),
        (
            json!({"store": {"persistence": "rdb"}}),
            "kvrocks memcached",
        ),
        (
            json!({"store": {"modules": [{"name": "JSON"}]}}),
            "kvrocks memcached",
        ),
        (json!({"hibernated": true}), "memcached"),
        (
            json!({"backup": {"stores": backup["stores"], "log": {}}}),
            "kvrocks memcached",
        ),
        (
            json!({"backup": backup, "bootstrap": {"restoreFrom": {"from": {"latest": true}}}}),
            "memcached",
        ),
        (
            json!({"home": {"datacenter": "dc1"}, "gateway": {}}),
            "memcached",
        ),
        (
            json!({"home": {"datacenter": "dc1", "localWrites": true}}),
            "kvrocks memcached",
        ),
        (
            json!({"remoteDatacenters": [{"name": "dc2", "acceptMissedWrites": true, "seeds": ["host:8101:a:dc2:1"]}]}),
            "kvrocks memcached",
        ),
        (
            json!({"tls": {"netflix": {"keySecret": "key"}}}),
            "kvrocks memcached",
        ),
    ]
}

#[test]
fn a_kind_refuses_what_it_cannot_do_and_stays_for_life() -> Result<()> {
    let server = Server::new("e2e-api-kinds")?;
    for kind in StoreKind::ALL {
        for (fields, refusing) in cases() {
            let ring = ring(kind, &fields);
            let said = server.try_create(&ring)?.err().map_or_default(|it| it.0);
            let spec: DynomiteClusterSpec = serde_json::from_value(ring["spec"].clone())?;
            let missing: Vec<_> = spec.missing_abilities().collect();
            let accepts = !refusing.contains(kind.name());
            assert_eq!(
                [said.is_empty(), missing.is_empty()],
                [accepts; 2],
                "{ring}: {said}"
            );
            assert!(
                missing.iter().all(|(_, why)| said.contains(why)),
                "{ring}: {said}"
            );
        }
    }
    let ring = server.create(&ring(StoreKind::Kvrocks, &json!({})))??;
    for (suffix, fields, words) in [
        (
            "",
            json!({"store": {"kind": "memcached"}}),
            "store.kind cannot be changed",
        ),
        ("", json!({"store": null}), "store.kind cannot be changed"),
        (
            "",
            json!({"store": {"resources": {"limits": {"memory": "64Mi"}}}}),
            "at least 128Mi",
        ),
        (
            "/scale",
            json!({"replicas": 3}),
            "moving keys between tokens",
        ),
    ] {
        let answer = server.try_patch(&ring, suffix, &json!({"spec": fields}))?;
        let refusal = answer.err().context(words)?;
        assert!(refusal.0.contains(words), "{refusal}");
    }
    Ok(())
}
