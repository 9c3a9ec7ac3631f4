//! Tests that the operator notices a deleted certificate Secret without permission to list Secrets,
//! and that it replaces only what is broken.

use dynomite_operator::authority::new_ca;
use jiff::{SignedDuration, Timestamp};

use super::other_actors::events;
use super::*;

fn guard(server: &Server) -> Value {
    let key = ("configmaps".into(), "db".into(), "ring-certificates".into());
    server.objects()[&key].clone()
}

/// Deletes a Secret. As the garbage collector would, also removes it from the owners of the
/// `ConfigMap` that signals such deletions to the operator.
fn delete(server: &Server, name: &str) {
    let key = ("secrets".into(), "db".into(), name.into());
    let uid = server.objects()[&key]["metadata"]["uid"].clone();
    server.remove("secrets", "db", name);
    let mut map = guard(server);
    let owners = map["metadata"]["ownerReferences"].as_array_mut();
    owners
        .expect("it has owners")
        .retain(|owner| owner["uid"] != uid);
    server.put("configmaps", map);
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_was_deleted_is_made_again_at_once() {
    let server = server_with(cluster());
    let ctx = operator(&server, Leadership::unlimited());
    settle(&server, &ctx).await;
    let names_of = |server: &Server| shape(server).into_keys().collect::<Vec<_>>();
    let reference = names_of(&server);
    let names = ["ring-ca", "ring-node-tls", "ring-admin-tls"];
    let single = names.map(|name| vec![name]);
    for gone in single.into_iter().chain([names.to_vec()]) {
        sleep(Duration::from_mins(5)).await;
        for name in &gone {
            delete(&server, name);
        }
        look(&server, &ctx).await.expect("a look");
        let there = server.objects();
        for name in gone {
            let key = ("secrets".into(), "db".into(), name.into());
            assert!(there.contains_key(&key), "{name} is made again");
        }
        settle(&server, &ctx).await;
        assert_eq!(names_of(&server), reference);
        let owners = guard(&server)["metadata"]["ownerReferences"].clone();
        assert_eq!(
            owners.as_array().map(Vec::len),
            Some(1 + names.len()),
            "{owners}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_secret_for_backups_that_does_not_exist_is_told_at_once() {
    let mut resource = cluster();
    resource["spec"]["backup"] = json!({"stores": [{
        "name": "s3", "credentialsSecret": "keys",
        "s3": {"bucket": "backups", "region": "eu-central-1"},
    }]});
    let server = server_with(resource);
    let ctx = operator(&server, Leadership::unlimited());
    settle(&server, &ctx).await;
    let healthy = || {
        let conditions = status(&server).status.expect("a status").conditions;
        condition(&conditions, ConditionType::BackupHealthy)
            .expect("it is set")
            .clone()
    };
    assert_eq!(healthy().reason, "CredentialsUnknown");
    assert!(healthy().message.contains("Secret keys does not exist"));
    let data = json!({"AWS_ACCESS_KEY_ID": "YQ==", "AWS_SECRET_ACCESS_KEY": "Yg=="});
    server.put(
        "secrets",
        json!({"apiVersion": "v1", "kind": "Secret", "data": data,
            "metadata": {"namespace": "db", "name": "keys"}}),
    );
    sleep(Duration::from_mins(1)).await;
    settle(&server, &ctx).await;
    assert_eq!(healthy().reason, "NoBackupYet");
    // Once the Secret exists, the operator must not keep reading it.
    server.fail(Some(Box::new(|call| {
        assert_ne!(call.name.as_deref(), Some("keys"));
        None
    })));
    for _ in 0..5 {
        sleep(Duration::from_mins(1)).await;
        look(&server, &ctx).await.expect("a look");
    }
}

const SECRETS: [&str; 3] = ["ring-ca", "ring-node-tls", "ring-admin-tls"];

fn secret(server: &Server, name: &str) -> Value {
    server.objects()[&("secrets".into(), "db".into(), name.into())].clone()
}

fn set_data(server: &Server, name: &str, data: &Value) {
    let mut edited = secret(server, name);
    edited["data"] = data.clone();
    edited["metadata"]["namespace"] = json!("db");
    server.put("secrets", edited);
}

/// Starts a new operator, lets it finish its work, and returns the entries of [`SECRETS`].
async fn after_restart(server: &Server) -> [Value; 3] {
    settle(server, &operator(server, Leadership::unlimited())).await;
    SECRETS.map(|name| secret(server, name)["data"].take())
}

/// The entries of a CA's Secret that was created `days` days ago.
fn ca_of_age(days: i64) -> Value {
    let then = Timestamp::now() - SignedDuration::from_hours(24 * days);
    json!(new_ca("ring", None, then).expect("a CA"))
}

#[tokio::test(start_paused = true)]
async fn only_the_damaged_secret_is_written_again_and_the_ca_stays() {
    let (garbage, foreign) = (json!("Z2FyYmFnZQ=="), ca_of_age(0));
    let edits = [
        json!({"tls.crt": garbage}),
        json!({"ca.crt": garbage}),
        json!({"tls.key": foreign["tls.key"]}),
        json!({"tls.key": foreign["tls.key"], "tls.crt": foreign["tls.crt"]}),
    ];
    for (index, name) in SECRETS.into_iter().enumerate() {
        for edit in &edits {
            let server = server_with(cluster());
            let before = after_restart(&server).await;
            let mut damaged = before[index].clone();
            for (entry, text) in edit.as_object().expect("entries") {
                damaged[entry] = text.clone();
            }
            set_data(&server, name, &damaged);
            let after = after_restart(&server).await;
            assert!(after[index] != damaged, "{name} stays damaged");
            for other in 0..SECRETS.len() {
                assert_eq!(after[other]["ca.crt"], before[other]["ca.crt"], "{name}");
                assert!(other == index || after[other] == before[other], "{name}");
            }
            let told = events(&server, "CertificateRepaired");
            assert!(told.len() == 1 && told[0].contains(name), "{told:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_ca_with_a_damaged_key_is_replaced_only_when_a_person_deletes_it() {
    let server = server_with(cluster());
    let mut before = after_restart(&server).await;
    before[0]["ca.key"] = json!("Z2FyYmFnZQ==");
    set_data(&server, "ring-ca", &before[0]);
    assert_eq!(after_restart(&server).await, before);
    assert_eq!(
        stalled(&server, "ring").expect("it stalls").0,
        "CaUnreadable"
    );
    assert!(events(&server, "CaReplaced").is_empty());
    delete(&server, "ring-ca");
    assert_ne!(
        after_restart(&server).await[1]["ca.crt"],
        before[1]["ca.crt"]
    );
    assert_eq!(events(&server, "CaReplaced").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_ca_outlives_the_certificate_of_the_operator() {
    for (days, stays) in [(300, true), (-300, true), (3000, false)] {
        let server = server_with(cluster());
        after_restart(&server).await;
        let old = ca_of_age(days);
        set_data(&server, "ring-ca", &old);
        let [new, ..] = after_restart(&server).await;
        assert_ne!(new["tls.crt"], old["tls.crt"], "{days}");
        assert_eq!(new["ca.crt"] == old["ca.crt"], stays, "{days}");
    }
}
