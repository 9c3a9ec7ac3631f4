//! Tests that a secret in a backup store's URL leaks from the spec into no status, Event or other
//! object.

use dynomite_api::contract::{FINDING_SETTING_REFUSED, ServiceUrl};
use serde_json::Value;

use super::*;

const MARK: &str = "hush-hush";

fn with_store(mut store: Value) -> FakeCluster {
    let mut world = with_backups(3, 1);
    store["name"] = json!("s3");
    world.edit(|spec| spec.backup = serde_json::from_value(json!({"stores": [store]})).unwrap());
    world.settle();
    world
}

fn ask_for_restore(world: &mut FakeCluster, from: &Value) {
    // Rewrite the backups to an older RDB format, because the fake stores cannot read the format
    // that they write.
    for text in world.storage.objects.values_mut() {
        *text = text.replace("REDIS0010", "REDIS0009");
    }
    let backups = world.observed.backups.values_mut();
    for status in backups.flat_map(|it| &mut it.status) {
        status.manifest_digest.clear();
    }
    let restore = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
        "metadata": {"name": "back", "namespace": "data", "uid": "restore-uid"},
        "spec": {"cluster": "ring", "from": from},
    });
    let restore = serde_json::from_value(restore).unwrap();
    world.observed.restores.insert("back".to_owned(), restore);
}

/// Reconciles repeatedly, and checks that nothing published contains the secret. Returns the
/// endpoints that the nodes were given.
fn run(world: &mut FakeCluster) -> BTreeSet<String> {
    let mut endpoints = BTreeSet::new();
    for _ in 0..30 {
        let plan = world.pass();
        let mut open = vec![format!("{:?} {:?}", plan.waits, world.resource.status)];
        for planned in &plan.actions {
            match &planned.action {
                Action::Assign { desired, .. } => {
                    let places = desired.snapshot.iter().map(|it| &it.place);
                    let places = places.chain(desired.restore.iter().map(|it| &it.place));
                    let given = places.filter_map(|it| it.provider.endpoint());
                    endpoints.extend(given.map(ServiceUrl::reveal).map(str::to_owned));
                }
                // Skip this action. It holds the annotation's value for a comparison, but the
                // operator logs only the action's target.
                Action::TakeAnnotation { .. } => {}
                other => open.push(format!("{other:?}")),
            }
        }
        assert_eq!(open.iter().find(|text| text.contains(MARK)), None);
    }
    endpoints
}

#[test]
fn a_store_with_a_secret_in_its_url_works_and_gets_a_notice() {
    let login = "http://u:hush-hush-password@h:9000";
    let signed = "https://h/a?sv=1&sig=hush-hush-signature";
    let role = json!({"roleArn": "r", "stsEndpoint": "https://u:hush-hush-password@h"});
    for (store, for_nodes) in [
        (
            json!({"s3": {"bucket": "b", "endpoint": login}}),
            "http://h:9000",
        ),
        (
            json!({"google": {"bucket": "b", "endpoint": login}}),
            "http://h:9000",
        ),
        (
            json!({"azure": {"account": "a", "container": "c", "endpoint": signed}}),
            signed,
        ),
        (
            json!({"s3": {"bucket": "b", "endpoint": "http://h", "identity": role}}),
            "http://h",
        ),
    ] {
        let mut world = with_store(store);
        assert_eq!(world.reasons(), ["SecretInUrl"]);
        assert!(world.waits()[0].message().contains("credentialsSecret"));
        ask_for(&mut world, "one");
        assert_eq!(run(&mut world), [for_nodes.to_owned()].into());
        assert_eq!(said(&world, "one").phase, Some(BackupPhase::Completed));
        ask_for_restore(&mut world, &json!({"backup": "one"}));
        let given = run(&mut world);
        let status = world.observed.restores["back"].status.as_ref().unwrap();
        assert_eq!(status.reason, "Completed", "{}", status.message);
        assert_eq!(given, [for_nodes.to_owned()].into());
    }
}

#[test]
fn statuses_of_an_earlier_operator_lose_their_secrets_and_the_backup_goes_on() {
    let login = "http://u:hush-hush-password@h";
    let mut world = with_store(json!({"s3": {"bucket": "b", "endpoint": login}}));
    ask_for(&mut world, "old");
    run(&mut world);
    ask_for_restore(&mut world, &json!({"backup": "old"}));
    run(&mut world);
    ask_for(&mut world, "running");
    for _ in 0..10 {
        if said(&world, "running").place.is_empty() {
            world.pass();
        }
    }
    let leak = |text: &mut String| {
        assert!(text.contains("http://h"), "{text}");
        *text = text.replace("http://h", login);
    };
    let observed = &mut world.observed;
    let mut backups = observed.backups.values_mut().flat_map(|it| &mut it.status);
    backups.next().unwrap().message = format!("endpoint `{login}` is no URL");
    leak(&mut backups.next().unwrap().place);
    let restore = observed.restores.get_mut("back").unwrap();
    leak(&mut restore.status.as_mut().unwrap().tokens[0].load);
    run(&mut world);
    let all = json!([world.observed.backups, world.observed.restores]).to_string();
    assert!(!all.contains(MARK), "{all}");
    assert_eq!(said(&world, "running").phase, Some(BackupPhase::Completed));
    assert_eq!(world.plan().actions, []);
}

#[test]
fn a_url_in_place_of_a_key_or_a_name_is_refused_without_its_secret() {
    let url = "https://u:hush-hush-password@h/dump.rdb?X-Amz-Signature=hush-hush";
    for from in [
        json!({"file": url}),
        json!({"files": ["a", url]}),
        json!({"manager": {"base": url}}),
    ] {
        let mut world = with_backups(3, 1);
        ask_for_restore(&mut world, &from);
        run(&mut world);
        let status = world.observed.restores["back"].status.as_ref().unwrap();
        assert!(status.message.contains("credentialsSecret"), "{status:?}");
    }
    for name in ["restore", "backup", "catalog", "no-leaders-in"] {
        let mut world = with_backups(3, 1);
        let annotations = world.resource.metadata.annotations.get_or_insert_default();
        annotations.insert(format!("dynomite.io/{name}"), url.to_owned());
        run(&mut world);
    }
}

#[test]
fn a_refused_setting_or_seed_is_named_without_its_value() {
    let seeds = json!([{"name": "dc2", "seeds": ["u:hush-hush-password@h:8101:r:dc2:1"]}]);
    let mut world = with_backups(3, 1);
    world.edit(|spec| {
        let settings = json!({
            "requirepass": "hush-hush-password",
            "masterauth hush-hush-password": "",
            "requirepass=hush-hush-password": true,
            "databases": "1 requirepass hush-hush-password",
        });
        spec.store.settings = serde_json::from_value(settings).unwrap();
        let settings = json!({"hash_tag": "hush-hush-password", "auth: hush-hush-password": "1"});
        spec.dynomite.settings = serde_json::from_value(settings).unwrap();
        spec.remote_datacenters = serde_json::from_value(seeds).unwrap();
    });
    run(&mut world);
    let reasons = world.reasons();
    assert!(reasons.contains(&"SettingRefused") && reasons.contains(&"FieldLeftOut"));
}

#[test]
fn the_value_that_a_released_sidecar_quotes_is_not_passed_on() {
    let mut world = with_backups(3, 1);
    let left_out = |name| {
        format!("store.settings {name} is left out, because of (>>> '{name}' Bad directive); ")
    };
    let quoted = left_out("requirepas \"hush-hush \\\"1\"") + &left_out("masterpass \"hush-hush\"");
    let finding = json!({"reason": FINDING_SETTING_REFUSED, "message": quoted, "since": world.now});
    let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
        panic!("the node was heard");
    };
    report
        .findings
        .push(serde_json::from_value(finding).unwrap());
    let clean = left_out("requirepas") + &left_out("masterpass");
    assert!(world.waits().iter().any(|wait| wait.message() == clean));
    run(&mut world);
}
