//! Tests that the operator writes only to the observed version of a backup or restore, and never
//! takes over one that belongs to another cluster.

use dynomite_api::crd::{DynomiteBackup, DynomiteRestore, DynomiteRestoreStatus, RestorePhase};
use dynomite_operator::apply_error::ApplyError;
use dynomite_operator::backup::dependents;
use dynomite_operator::backup::orphans::{fail_orphaned, release_orphaned};
use dynomite_planner::AsSeen;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::*;

fn restore(cluster: &str) -> Value {
    json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"namespace": "db", "name": "back"},
        "spec": {"cluster": cluster, "from": {"latest": true}},
    })
}

fn held(server: &Server, plural: &str) -> Value {
    let mut objects = server.objects().into_iter();
    let found = objects.find(|(key, _)| key.0 == plural);
    found.expect("it is there").1
}

fn seen(server: &Server) -> AsSeen {
    let held = held(server, "dynomiterestores");
    let held: DynomiteRestore = serde_json::from_value(held).expect("a restore");
    AsSeen::of(&held.metadata)
}

fn says(phase: RestorePhase) -> DynomiteRestoreStatus {
    DynomiteRestoreStatus {
        phase: Some(phase),
        ..DynomiteRestoreStatus::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_that_was_decided_from_an_older_one_is_not_written() {
    let server = Server::default();
    server.put("dynomiterestores", restore("ring"));
    let ctx = operator(&server, Leadership::unlimited());
    let write = |seen: AsSeen, phase| {
        let ctx = &ctx;
        async move { dependents::write::<DynomiteRestore>(ctx, "db", &seen, &says(phase)).await }
    };
    let late = seen(&server);
    write(late.clone(), RestorePhase::Leveling)
        .await
        .expect("it is written");
    // A write that is based on a stale read must be refused, such as one from an operator that has
    // lost its leadership.
    let refused = write(late, RestorePhase::Loading).await;
    assert!(matches!(refused, Err(ApplyError::Outdated)), "{refused:?}");
    let status = &held(&server, "dynomiterestores")["status"];
    assert_eq!(status["phase"], "Leveling");
    write(seen(&server), RestorePhase::Completed)
        .await
        .expect("it has looked again");
}

/// Tests that a restore's finalizer and its annotation change in one write. So a copy of the
/// resource that a Kubernetes backup tool saves either has both, or is from before the restore
/// began.
#[tokio::test(start_paused = true)]
async fn a_restore_is_marked_in_the_write_that_holds_it_and_in_the_one_that_lets_it_go() {
    let server = Server::default();
    let mut there = restore("ring");
    there["metadata"]["annotations"] = json!({"of/others": "1"});
    server.put("dynomiterestores", there);
    let ctx = operator(&server, Leadership::unlimited());
    let objects = server.objects();
    super::show_kind(&objects, "dynomiterestores", &ctx.watches.restores, false);
    let uid = seen(&server).uid;
    for (present, mark, finalizers) in [
        (true, "uid", json!(["dynomite.io/restore"])),
        (false, "uid,Completed", json!([])),
    ] {
        let before = seen(&server).version;
        let mark = ("dynomite.io/begun", mark);
        dependents::set_finalizer::<DynomiteRestore>(&ctx, "db", "back", &uid, present, Some(mark))
            .await
            .expect("it is written");
        let metadata = held(&server, "dynomiterestores")["metadata"].clone();
        assert_eq!(metadata["finalizers"], finalizers);
        let annotations = json!({"of/others": "1", "dynomite.io/begun": mark.1});
        assert_eq!(metadata["annotations"], annotations);
        let (before, after) = (before.parse::<u64>(), seen(&server).version.parse::<u64>());
        assert_eq!(before.map(|before| before + 1), after, "one write");
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_that_another_cluster_uses_is_no_success() {
    let server = Server::default();
    let ctx = operator(&server, Leadership::unlimited());
    let wanted: DynomiteRestore = serde_json::from_value(restore("ring")).expect("a restore");
    dependents::make(&ctx, &wanted).await.expect("it is made");
    dependents::make(&ctx, &wanted).await.expect("it is there");
    let other: DynomiteRestore = serde_json::from_value(restore("ring-2")).expect("a restore");
    let refused = dependents::make(&ctx, &other).await;
    assert!(matches!(refused, Err(ApplyError::Taken(_))), "{refused:?}");
    let backup = |cluster: &str| -> DynomiteBackup {
        let backup = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
            "metadata": {"namespace": "db", "name": "monday"}, "spec": {"cluster": cluster},
        });
        serde_json::from_value(backup).expect("a backup")
    };
    dependents::make(&ctx, &backup("ring"))
        .await
        .expect("it is made");
    let refused = dependents::make(&ctx, &backup("ring-2")).await;
    assert!(matches!(refused, Err(ApplyError::Taken(_))), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_cannot_be_made_is_told_in_the_status() {
    let mut ring = cluster();
    ring["spec"]["backup"] = json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}}]});
    ring["spec"]["bootstrap"] = json!({"restoreFrom": {"from": {"latest": true}}});
    let server = server_with(ring);
    let mut taken = restore("elsewhere");
    taken["metadata"]["name"] = json!("ring-bootstrap");
    server.put("dynomiterestores", taken.clone());
    let ctx = operator(&server, Leadership::unlimited());
    settle(&server, &ctx).await;
    let conditions = status(&server).status.expect("a status").conditions;
    let words = "DynomiteRestore ring-bootstrap belongs to cluster elsewhere";
    let told = |c: &Condition| c.reason == "NameTaken" && c.message.contains(words);
    assert!(conditions.iter().any(told), "{conditions:#?}");
    assert_eq!(held(&server, "dynomiterestores")["spec"], taken["spec"]);
    // The operator continues once the name is free.
    server.remove("dynomiterestores", "db", "ring-bootstrap");
    let successor = operator(&server, Leadership::unlimited());
    settle(&server, &successor).await;
    let made = &held(&server, "dynomiterestores")["spec"];
    assert_eq!(made["cluster"], "ring");
}

#[tokio::test(start_paused = true)]
async fn a_mark_is_written_beside_others_and_on_no_successor() {
    let server = Server::default();
    let backup = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"namespace": "db", "name": "monday", "annotations": {"of/others": "1"}},
        "spec": {"cluster": "ring"},
    });
    server.put("dynomitebackups", backup.clone());
    let ctx = operator(&server, Leadership::unlimited());
    let objects = server.objects();
    super::show_kind(&objects, "dynomitebackups", &ctx.watches.backups, false);
    let uid = held(&server, "dynomitebackups")["metadata"]["uid"].clone();
    let uid = uid.as_str().expect("it has one");
    let mark = [("dynomite.io/ended".to_owned(), "Completed".to_owned())].into();
    let write = || dependents::annotate::<DynomiteBackup>(&ctx, "db", "monday", uid, &mark);
    write().await.expect("it is written");
    let annotations = held(&server, "dynomitebackups")["metadata"]["annotations"].clone();
    let both = json!({"of/others": "1", "dynomite.io/ended": "Completed"});
    assert_eq!(annotations, both);
    server.put("dynomitebackups", backup);
    let refused = write().await;
    assert!(matches!(refused, Err(ApplyError::Outdated)), "{refused:?}");
}

/// Tests that the backups and restores of a deleted cluster lose their finalizers. They may be
/// deleted after the operator is uninstalled, and then nothing would remove those finalizers.
#[tokio::test(start_paused = true)]
async fn dependents_of_a_deleted_cluster_lose_their_finalizers() {
    let server = Server::default();
    let mut backup = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"namespace": "db", "name": "nightly", "finalizers": ["dynomite.io/backup", "of/others"]},
        "spec": {"cluster": "ring"},
    });
    server.put("dynomitebackups", backup.clone());
    backup["metadata"]["name"] = json!("weekly");
    backup["spec"]["deletionPolicy"] = json!("Delete");
    backup["status"] = json!({"phase": "Completed", "directory": "a/b/"});
    server.put("dynomitebackups", backup.clone());
    backup["metadata"]["name"] = json!("of-another");
    backup["spec"]["cluster"] = json!("other");
    server.put("dynomitebackups", backup);
    let ctx = operator(&server, Leadership::unlimited());
    let objects = server.objects();
    super::show_kind(&objects, "dynomitebackups", &ctx.watches.backups, false);
    let gone = ClusterKey {
        namespace: "db".into(),
        name: "ring".into(),
    };
    release_orphaned::<DynomiteBackup>(&ctx, &gone).await;
    let objects = server.objects();
    let finalizers = |name: &str| {
        let key = ("dynomitebackups".into(), "db".into(), name.into());
        objects[&key]["metadata"]["finalizers"].clone()
    };
    assert_eq!(finalizers("nightly"), json!(["of/others"]));
    let events = objects.iter().filter(|(key, _)| key.0 == "events");
    let mut told: Vec<String> = events
        .map(|(_, event)| format!("{} {}", event["regarding"]["name"], event["reason"]))
        .collect();
    told.sort();
    assert_eq!(
        told,
        [
            r#""nightly" "NoSuchCluster""#,
            r#""weekly" "BackupObjectsLeft""#
        ]
    );
    assert_eq!(
        finalizers("of-another"),
        json!(["dynomite.io/backup", "of/others"])
    );
}

#[tokio::test(start_paused = true)]
async fn dependents_without_a_cluster_fail_unless_it_may_still_come() {
    let table = [
        ("2020-01-01T00:00:00Z", Value::Null, Some("NoSuchCluster")),
        ("2999-01-01T00:00:00Z", Value::Null, None),
        (
            "2999-01-01T00:00:00Z",
            json!({"phase": "Pending"}),
            Some("ClusterDeleted"),
        ),
    ];
    for (created, status, reason) in table {
        let server = Server::default();
        let mut object = restore("ring");
        object["metadata"]["creationTimestamp"] = json!(created);
        object["status"] = status;
        server.put("dynomiterestores", object.clone());
        (object["kind"], object["spec"]) = (json!("DynomiteBackup"), json!({"cluster": "ring"}));
        server.put("dynomitebackups", object);
        let ctx = operator(&server, Leadership::unlimited());
        let objects = server.objects();
        super::show_kind(&objects, "dynomiterestores", &ctx.watches.restores, false);
        super::show_kind(&objects, "dynomitebackups", &ctx.watches.backups, false);
        let gone = ClusterKey {
            namespace: "db".into(),
            name: "ring".into(),
        };
        let backups = fail_orphaned::<DynomiteBackup>(&ctx, &gone).await;
        let restores = fail_orphaned::<DynomiteRestore>(&ctx, &gone).await;
        for (plural, again) in [("dynomitebackups", backups), ("dynomiterestores", restores)] {
            let status = &held(&server, plural)["status"];
            assert_eq!(status["reason"].as_str(), reason, "{plural}");
            assert_eq!(status["phase"] == "Failed", again.is_none(), "{plural}");
        }
    }
}

/// Tests that backup stores which share a Secret get different credential IDs. A node is sent
/// credentials only if it does not report their ID.
#[tokio::test(start_paused = true)]
async fn stores_that_share_a_secret_have_different_ids() {
    let store = |name| json!({"name": name, "s3": {"bucket": name}, "credentialsSecret": "keys"});
    let server = Server::default();
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "db", "name": "keys"}});
    server.put("secrets", secret);
    let ctx = operator(&server, Leadership::unlimited());
    let mut memory = dynomite_operator::backup::credentials::CredentialCache::default();
    let mut ids = Vec::new();
    for stores in [vec![store("first")], vec![store("first"), store("second")]] {
        let mut ring = cluster();
        ring["metadata"]["uid"] = json!("uid");
        ring["spec"]["backup"] = json!({"stores": stores});
        let ring = serde_json::from_value(ring).expect("a cluster");
        let ring = dynomite_planner::Cluster::new(&ring, &ctx.defaults).expect("a valid spec");
        let (backups, now) = (
            std::collections::BTreeMap::new(),
            tokio::time::Instant::now(),
        );
        let read = dynomite_operator::backup::credentials::look_at_stores(
            &ctx,
            &mut memory,
            &ring,
            &backups,
            true,
            now,
        )
        .await;
        ids = read.values().filter_map(|id| id.known().cloned()).collect();
    }
    assert!(ids.len() == 2 && ids[0] != ids[1], "{ids:?}");
}
