//! Tests backups to a real S3 server, and restores from them.
//!
//! All tests share one ring and one server.

mod interrupted;
pub(crate) mod point_in_time;
mod policies;

use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::canary;
use dynomite_e2e::data::{DataDigest, in_sync};
use dynomite_e2e::shared_ring::NAMESPACE;
use dynomite_e2e::storage::CANARY;
use dynomite_e2e::storage::{BUCKET, ENDPOINT, SECRET};
use dynomite_e2e::{
    EndpointWatch, Namespace, ObjectStorage, Person, SharedRing, TestCluster, TestRing, data,
    databases, holds, wait_for,
};
use serde_json::{Value, json};

/// How long a backup or a restore of little data may take.
pub(crate) const COMPLETION_TIMEOUT: Duration = Duration::from_mins(2);
/// How many numbered keys each call of `fill` writes, in addition to its fixed sample keys.
const KEYS: usize = 500;

struct Fixture {
    cluster: TestCluster,
    namespace: &'static Namespace,
}

impl Fixture {
    /// Returns the S3 server and the ring, and creates them on first use.
    fn get() -> Result<&'static Self> {
        static FIXTURE: OnceLock<Fixture> = OnceLock::new();
        if let Some(fixture) = FIXTURE.get() {
            return Ok(fixture);
        }
        let shared = SharedRing::get()?;
        let (cluster, namespace) = (shared.cluster.clone(), &shared.namespace);
        let fixture = FIXTURE.get_or_init(|| Self { cluster, namespace });
        ObjectStorage::start(&fixture.cluster, fixture.namespace)?;
        Ok(fixture)
    }

    fn storage(&self) -> ObjectStorage<'_> {
        ObjectStorage::of(&self.cluster, self.namespace)
    }

    /// Applies the example ring with a backup store and with `changes`, and waits until it is
    /// Ready.
    fn ring(&self, name: &str, changes: &Value) -> Result<TestRing<'_>> {
        let ring = TestRing::manifest(&self.cluster, self.namespace, &manifest(name, changes)?)?;
        ring.wait_ready()?;
        Ok(ring)
    }

    fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.namespace.kubectl(args)
    }

    /// Waits with `kubectl wait`, as a user would, until a backup or a restore is completed.
    fn completed(&self, kind: &str, name: &str) -> Result<Value> {
        let what = format!("{kind}/{name}");
        let limit = format!("--timeout={}s", COMPLETION_TIMEOUT.as_secs());
        let args = [
            "-n",
            NAMESPACE,
            "wait",
            "--for=condition=Finished",
            &limit,
            &what,
        ];
        let said = self.cluster.try_kubectl(&args, None)?;
        let told = || self.kubectl(&["describe", kind, name]).unwrap_or_default();
        ensure!(said.success, "{}\n{}", said.stderr, told());
        let object = self.cluster.json(&["-n", NAMESPACE, "get", kind, name])?;
        ensure!(text(&object, "/status/phase") == "Completed", "{}", told());
        Ok(object)
    }

    fn backup(&self, name: &str) -> Result<Value> {
        let object = json!({
            "apiVersion": "dynomite.io/v1alpha1",
            "kind": "DynomiteBackup",
            "metadata": {"name": name},
            "spec": {"cluster": "ring"},
        });
        self.cluster.apply(NAMESPACE, &object.to_string())?;
        self.completed("dynb", name)
    }

    /// Requests the verification of a backup, and waits until its condition `Verified` has the
    /// `expected` status.
    fn verified(&self, name: &str, expected: &str) -> Result<Value> {
        let what = format!("dynb/{name}");
        let request = r#"{"spec":{"verify":true}}"#;
        self.kubectl(&["patch", &what, "--type", "merge", "-p", request])?;
        let limit = format!("--timeout={}s", COMPLETION_TIMEOUT.as_secs());
        let condition = format!("--for=condition=Verified={expected}");
        let args = ["-n", NAMESPACE, "wait", &condition, &limit, &what];
        let said = self.cluster.try_kubectl(&args, None)?;
        let told = || {
            self.kubectl(&["describe", "dynb", name])
                .unwrap_or_default()
        };
        ensure!(said.success, "{}\n{}", said.stderr, told());
        wait_for("the pod to be gone", COMPLETION_TIMEOUT, || {
            let pods = self
                .cluster
                .read(&format!("/api/v1/namespaces/{NAMESPACE}/pods"))?;
            let mut pods = pods["items"].as_array().into_iter().flatten();
            let is_there = pods.any(|pod| text(pod, "/metadata/name").contains("scratch"));
            Ok(holds(!is_there, "a scratch pod is left"))
        })?;
        self.cluster.json(&["-n", NAMESPACE, "get", "dynb", name])
    }

    /// Creates a restore. `of` is merged into its spec, and can limit the restore to a part of the
    /// ring.
    fn begin_restore(&self, name: &str, from: &Value, of: &Value) -> Result<()> {
        let mut object = json!({
            "apiVersion": "dynomite.io/v1alpha1",
            "kind": "DynomiteRestore",
            "metadata": {"name": name},
            "spec": {"cluster": "ring", "from": from},
        });
        for (field, value) in of.as_object().into_iter().flatten() {
            object["spec"][field] = value.clone();
        }
        self.cluster.apply(NAMESPACE, &object.to_string())
    }

    /// Like [`Self::begin_restore`], and waits until the restore is completed.
    fn restore_some(&self, name: &str, from: &Value, of: &Value) -> Result<Value> {
        self.begin_restore(name, from, of)?;
        self.completed("dynr", name)
    }

    fn restore(&self, name: &str, from: &Value) -> Result<Value> {
        self.restore_some(name, from, &json!({}))
    }

    /// Fills a ring through one of its nodes, with data derived from `seed`.
    fn fill(&self, ring: &TestRing<'_>, seed: &str) -> Result<()> {
        let pods = ring.pod_uids()?;
        let pod = pods.keys().next().context("the ring has pods")?;
        data::fill(&self.cluster, ring, pod, seed, KEYS)
    }
}

/// The digest of the whole ring's data, once all racks are equal.
fn whole(ring: &TestRing<'_>) -> Result<DataDigest> {
    Ok(in_sync(ring)?.into_iter().sum())
}

/// The current time in whole seconds, as a user would write it in a restore.
fn now() -> Result<String> {
    let date = std::process::Command::new("date")
        .args(["-u", "+%Y-%m-%dT%H:%M:%SZ"])
        .output()?;
    Ok(String::from_utf8(date.stdout)?.trim().to_owned())
}

/// The S3 server's bucket, as a value for `spec.backup.stores`.
pub(crate) fn stores() -> Value {
    json!([{
        "name": "main",
        "prefix": "team/backups",
        "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true},
        "credentialsSecret": SECRET,
    }])
}

fn manifest(name: &str, changes: &Value) -> Result<String> {
    let text = dynomite_e2e::ring::open_example("three-zones.yaml")?;
    let mut ring: Value = serde_yaml::from_str(&text)?;
    ring["metadata"]["name"] = name.into();
    ring["spec"]["storage"]["retention"] = "Delete".into();
    ring["spec"]["backup"] = json!({"stores": stores()});
    for (field, value) in changes.as_object().into_iter().flatten() {
        ring["spec"][field] = value.clone();
    }
    Ok(ring.to_string())
}

fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// Tests that a backup can be requested by a resource or by an annotation. Each backup must end up
/// in the bucket, with a backup manifest that counts every key.
#[test]
fn a_backup_that_is_completed_lies_in_the_bucket() -> Result<()> {
    let fixture = Fixture::get()?;
    let ring = fixture.ring("ring", &json!({}))?;
    fixture.fill(&ring, "first")?;
    let keys = whole(&ring)?.keys;
    let backup = fixture.backup("first")?;
    ensure!(
        backup.pointer("/status/keys") == Some(&json!(keys)),
        "{keys} keys: {backup}"
    );
    let directory = text(&backup, "/status/directory");
    ensure!(
        directory.starts_with(&format!("team/backups/{NAMESPACE}/ring/")),
        "{directory}"
    );
    let prefix = format!("{}/", directory.trim_end_matches('/'));
    let objects = fixture.storage().keys(&prefix)?;
    ensure!(
        objects.len() == 3,
        "a manifest and two snapshots: {objects:?}"
    );
    let manifest: Value =
        serde_json::from_str(&fixture.storage().read(&format!("{prefix}manifest.json"))?)?;
    ensure!(
        manifest["snapshots"].as_array().map(Vec::len) == Some(2),
        "{manifest}"
    );

    fixture.kubectl(&[
        "annotate",
        "dyn",
        "ring",
        "dynomite.io/backup=before-upgrade",
    ])?;
    wait_for("the annotation to be taken off", COMPLETION_TIMEOUT, || {
        let ring = ring.get()?;
        let there = ring["metadata"]["annotations"]["dynomite.io/backup"].is_string();
        Ok(if there {
            Err("still there".to_owned())
        } else {
            Ok(())
        })
    })?;
    let made: Value = fixture.cluster.json(&["-n", NAMESPACE, "get", "dynb"])?;
    let names: Vec<&str> = made["items"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|backup| text(backup, "/metadata/name"))
        .filter(|name| name.contains("before-upgrade"))
        .collect();
    ensure!(names.len() == 1, "one backup was asked for: {names:?}");
    fixture.completed("dynb", names[0])?;
    refuse_a_backup(fixture, &ring)
}

/// Makes a backup fail with a wrong access key, at an endpoint URL that contains a password.
/// Neither secret may leak into logs, Events or statuses.
fn refuse_a_backup(fixture: &Fixture, ring: &TestRing<'_>) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "wrong"},
        "stringData": {"AWS_ACCESS_KEY_ID": "canary-id", "AWS_SECRET_ACCESS_KEY": "canary-key"},
    });
    fixture.cluster.apply(NAMESPACE, &secret.to_string())?;
    let endpoint = ENDPOINT.replace("//", "//user:canary-password@");
    let mut refusing = json!({
        "name": "refusing", "credentialsSecret": "wrong",
        "s3": {"bucket": BUCKET, "endpoint": endpoint, "pathStyle": true},
    });
    ring.patch(&json!({"spec": {"backup": {"stores": [stores()[0], refusing]}}}))?;
    ring.wait_status(&["SecretInUrl", "credentialsSecret"], COMPLETION_TIMEOUT)?;
    let backup = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup", "metadata": {"name": "refused"},
        "spec": {"cluster": "ring", "store": "refusing", "deletionPolicy": "Retain"},
    });
    fixture.cluster.apply(NAMESPACE, &backup.to_string())?;
    wait_for("the bucket to refuse", COMPLETION_TIMEOUT, || {
        let backup = fixture
            .cluster
            .json(&["-n", NAMESPACE, "get", "dynb", "refused"])?;
        let status = backup["status"].to_string();
        Ok(status.contains("Forbidden").then_some(()).ok_or(status))
    })?;
    canary::check(&fixture.cluster, NAMESPACE, &[CANARY])?;
    // Correct the access key before deleting the backup. With the wrong key, the deletion would
    // keep trying to clean up the bucket for five minutes.
    refusing["credentialsSecret"] = SECRET.into();
    ring.patch(&json!({"spec": {"backup": {"stores": [stores()[0], refusing]}}}))?;
    fixture.kubectl(&["delete", "dynb", "refused"])?;
    ring.patch(&json!({"spec": {"backup": {"stores": stores()}}}))
}

/// Tests backup verification. It must load a good backup into a store, and must detect a single
/// flipped bit in the bucket.
#[test]
fn a_backup_is_proven_and_a_changed_one_is_found() -> Result<()> {
    let fixture = Fixture::get()?;
    let ring = fixture.ring("ring", &json!({}))?;
    fixture.fill(&ring, "proven")?;
    fixture.backup("proven")?;
    let proven = fixture.verified("proven", "True")?;
    let status = &proven["status"];
    ensure!(
        status["verification"]["keys"] == status["keys"] && status["verifiedAt"].is_string(),
        "{status}"
    );
    let harmed = fixture.backup("harmed")?;
    let directory = text(&harmed, "/status/directory");
    let objects = fixture.storage().keys(directory)?;
    let object = objects.iter().find(|key| !key.ends_with("manifest.json"));
    fixture
        .storage()
        .flip(object.context("there is an object")?)?;
    let found = fixture.verified("harmed", "False")?;
    let reason = text(&found, "/status/verification/reason");
    ensure!(["Damaged", "DigestDiffers"].contains(&reason), "{found}");
    wait_for("the ring to say so", COMPLETION_TIMEOUT, || {
        let ring = ring.get()?;
        let all = ring["status"]["conditions"].as_array().cloned();
        let all = all.unwrap_or_default();
        let found = all.iter().find(|c| c["type"] == "BackupHealthy");
        let reason = found.map(|found| text(found, "/reason"));
        Ok(holds(
            reason == Some("VerificationFailed"),
            format!("{found:?}"),
        ))
    })?;
    fixture.kubectl(&["delete", "dynb", "harmed"])?;
    canary::check(&fixture.cluster, NAMESPACE, &[CANARY])
}

/// A node's response to the REST call `status`, which imitates Netflix's sidecar, Dynomite-manager.
fn rest_status(fixture: &Fixture, pod: &str) -> Result<Value> {
    let pods = format!("/api/v1/namespaces/{NAMESPACE}/pods");
    let path = format!("{pods}/{pod}:8080/proxy/REST/v1/admin/status");
    let text = fixture.cluster.kubectl(&["get", "--raw", &path])?;
    Ok(serde_json::from_str(&text)?)
}

/// Waits until a node reports that one of its processes is running or, if `alive` is false,
/// stopped.
fn wait_alive(fixture: &Fixture, pod: &str, process: &str, alive: bool) -> Result<()> {
    let what = format!("{process} of {pod} to be {alive}");
    wait_for(&what, COMPLETION_TIMEOUT, || {
        let status = rest_status(fixture, pod)?;
        Ok(holds(status["health"][process] == json!(alive), &status))
    })
}

/// Waits until every node reports this object as the ring's last `backup` or `restore`.
fn wait_last_run(fixture: &Fixture, field: &str, object: &Value) -> Result<()> {
    let wanted = json!({"status": "completed", "time": object["status"]["completedAt"]});
    let what = format!("all nodes to report the {field} as {wanted}");
    let selector = "app.kubernetes.io/instance=ring,dynomite.io/rack";
    wait_for(&what, COMPLETION_TIMEOUT, || {
        let pods = fixture.kubectl(&["get", "pods", "-l", selector, "-o", "name"])?;
        ensure!(!pods.trim().is_empty(), "the ring has no pods");
        for pod in pods.lines() {
            let status = rest_status(fixture, pod.trim_start_matches("pod/"))?;
            if status[field] != wanted {
                return Ok(Err(format!("{pod}: {status}")));
            }
        }
        Ok(Ok(()))
    })
}

/// Tests the REST calls that imitate Netflix's sidecar, Dynomite-manager. An administrator stops
/// and starts a node's processes, and requests a backup.
#[test]
fn people_stop_start_and_back_up_by_rest() -> Result<()> {
    let fixture = Fixture::get()?;
    let ring = fixture.ring("ring", &json!({}))?;
    fixture.fill(&ring, "rest")?;
    // Use a different node from the one through which the test writes.
    let pod = "ring-dc1-b-0";
    let back = Duration::from_mins(1);
    let admin = Person::with(&fixture.cluster, &ring, "admin-tls")?;
    let ok = |what: &str| -> Result<Vec<String>> {
        let (status, text) = admin.call(pod, what, true)?;
        ensure!(status == 200, "{what}: {status} {text}");
        let words: Vec<String> = serde_json::from_str(&text)?;
        ensure!(words.first().is_some_and(|word| word == "ok"), "{words:?}");
        Ok(words)
    };

    let node = Person::with(&fixture.cluster, &ring, "node-tls")?;
    for what in ["stop", "stopstorageprocess", "backup", "restore"] {
        let (status, text) = node.call(pod, what, true)?;
        ensure!(status == 403, "a node may not {what}: {status} {text}");
    }
    let nobody = admin.call(pod, "stop", false);
    ensure!(nobody.is_err(), "without a certificate: {nobody:?}");
    wait_alive(fixture, pod, "Overall", true)?;

    let words = ok("backup?name=by-rest")?;
    ensure!(words[1] == "DynomiteBackup by-rest", "{words:?}");
    let backup = fixture.completed("dynb", "by-rest")?;
    wait_last_run(fixture, "backup", &backup)?;
    let (status, text) = admin.call(pod, "backup?name=by-rest", true)?;
    ensure!(status == 409 && text.contains("another name"), "{text}");
    let keys = whole(&ring)?.keys;
    ensure!(backup["status"]["keys"] == json!(keys), "{keys}: {backup}");
    let (status, text) = admin.call(pod, "restore?from=no-such-backup", true)?;
    ensure!(status == 409 && text.contains("DynomiteBackup"), "{text}");

    ok("stopstorageprocess")?;
    ring.wait_endpoint(pod, false, back)?;
    wait_alive(fixture, pod, "storageAlive", false)?;
    fixture.fill(&ring, "missed")?;
    let status = rest_status(fixture, pod)?;
    ensure!(
        status["health"]["storageAlive"] == json!(false),
        "it came back: {status}"
    );
    ok("startstorageprocess")?;
    ring.wait_endpoint(pod, true, back)?;
    let status = rest_status(fixture, pod)?;
    ensure!(status["warmup"]["status"] == "completed", "{status}");
    in_sync(&ring)?;

    ok("stop")?;
    ring.wait_endpoint(pod, false, back)?;
    wait_alive(fixture, pod, "dynomiteAlive", false)?;
    ok("start")?;
    ring.wait_endpoint(pod, true, back)?;
    wait_alive(fixture, pod, "dynomiteAlive", true)?;
    ring.wait_ready()?;

    ensure!(whole(&ring)?.keys > keys, "the ring has more by now");
    let words = ok("restore?from=by-rest")?;
    let restore = words[1].strip_prefix("DynomiteRestore ");
    let restore = fixture.completed("dynr", restore.with_context(|| format!("{words:?}"))?)?;
    ring.wait_ready()?;
    wait_last_run(fixture, "restore", &restore)?;
    ensure!(whole(&ring)?.keys == keys, "it has what the backup has");
    Ok(())
}

/// Tests undoing a bad deploy by restoring to a date, as an administrator in a hurry would. Later
/// writes must be gone, deleted keys must be back, and a backup taken after that date must not be
/// used.
#[test]
fn a_ring_is_restored_in_place() -> Result<()> {
    let fixture = Fixture::get()?;
    let ring = fixture.ring("ring", &json!({}))?;
    fixture.fill(&ring, "good")?;
    let before = in_sync(&ring)?;
    let good = fixture.backup("in-place")?;
    // Timestamps have whole seconds. Wait for the next second, so that the restore's date is
    // certainly after the end of the backup.
    let ended = text(&good, "/status/completedAt").to_owned();
    let then = wait_for("the next second", Duration::from_secs(5), || {
        let now = now()?;
        Ok(if now > ended { Ok(now) } else { Err(now) })
    })?;
    fixture.fill(&ring, "wrong")?;
    ensure!(in_sync(&ring)? != before, "the ring has changed");
    fixture.backup("too-late")?;
    let failures_before = ring.events("NodeFailed")?;
    let request = format!("dynomite.io/restore={then}");
    fixture.kubectl(&["annotate", "dyn", "ring", &request])?;
    let name = format!("ring.{}-0", then.to_lowercase().replace(['-', ':'], ""));
    wait_for("the request to be taken", COMPLETION_TIMEOUT, || {
        let asked = ring.get()?["metadata"]["annotations"]["dynomite.io/restore"].is_string();
        let made = fixture.kubectl(&["get", "dynr", "-o", "name"])?;
        Ok(holds(!asked && made.contains(&name), made))
    })?;
    fixture.completed("dynr", &name)?;
    ring.wait_ready()?;
    ensure!(
        in_sync(&ring)? == before,
        "the ring holds what it held then"
    );
    let failures = ring.events("NodeFailed")?;
    ensure!(
        failures.len() <= failures_before.len(),
        "a successful restore reported failed nodes: {failures:?}"
    );
    fixture.fill(&ring, "after")?;
    ensure!(in_sync(&ring)? != before, "the ring takes writes again");
    Ok(())
}

/// Tests that a backup restores a token whose replicas have all lost their volumes. The data of the
/// other token must stay untouched.
#[test]
fn a_token_comes_back_after_losing_all_replicas() -> Result<()> {
    let fixture = Fixture::get()?;
    let ring = fixture.ring("ring", &json!({}))?;
    fixture.fill(&ring, "replicated")?;
    let before = in_sync(&ring)?;
    fixture.backup("replicated")?;
    let pods = ring.pod_uids()?;
    let lost: Vec<&String> = pods.keys().filter(|pod| pod.ends_with("-1")).collect();
    let of = |kind: &str| lost.iter().map(|pod| format!("{kind}{pod}")).collect();
    let (claims, pods): (Vec<String>, Vec<String>) = (of("pvc/data-"), of("pod/"));
    for objects in [claims, pods] {
        let mut delete = vec!["delete", "--wait=false"];
        delete.extend(objects.iter().map(String::as_str));
        fixture.kubectl(&delete)?;
    }
    let nodes = json!({"nodes": [lost[0]]});
    fixture.restore_some("lost-token", &json!({"backup": "replicated"}), &nodes)?;
    ring.wait_ready()?;
    let after = in_sync(&ring)?;
    ensure!(after == before, "{before:?} was there, {after:?} came back");
    Ok(())
}

/// Checks that a refresh (a scheduled restore from another ring's backup) discards the writes to
/// `ring`. `source` selects one of several source rings that had the same name.
fn refreshed(
    fixture: &Fixture,
    ring: &TestRing<'_>,
    source: &str,
    of_backup: DataDigest,
) -> Result<()> {
    fixture.fill(ring, "discarded")?;
    ensure!(whole(ring)?.keys > of_backup.keys, "the ring has more");
    let source = json!({"name": "ring", "uid": source});
    let refresh = json!({"cron": "* * * * *", "sourceCluster": source, "keep": 1});
    ring.patch(&json!({"spec": {"refresh": refresh}}))?;
    let last = wait_for("a refresh", Duration::from_mins(3), || {
        let status = ring.get()?;
        Ok(match text(&status, "/status/refresh/lastCompleted") {
            "" => Err("none yet".to_owned()),
            name => Ok(name.to_owned()),
        })
    })?;
    ring.patch(&json!({"spec": {"refresh": {"suspend": true}}}))?;
    ensure!(
        last.starts_with(&format!("{}.refresh-", ring.name)),
        "{last}"
    );
    ring.wait_settled(9, COMPLETION_TIMEOUT)?;
    let after = whole(ring)?;
    ensure!(after == of_backup, "{after:?}, not {of_backup:?}");
    Ok(())
}

/// Tests that a ring which is lost with all its volumes can be recreated from its backup. The first
/// new ring has another name and size. The second has the same name. It must also start from the
/// backup, although the leftover ConfigMap with the old ring's tokens says that the ring has
/// already served.
#[test]
fn a_lost_ring_comes_back_under_another_name_and_size_and_under_its_own() -> Result<()> {
    let fixture = Fixture::get()?;
    let ring = fixture.ring("ring", &json!({}))?;
    fixture.fill(&ring, "lost")?;
    let has_databases = databases::are_possible(&ring)?;
    if has_databases {
        databases::fill(&fixture.cluster, &ring, "lost")?;
        databases::check(&fixture.cluster, &ring, "lost")?;
    }
    let before = whole(&ring)?;
    fixture.backup("everything")?;
    let source = text(&ring.get()?, "/metadata/uid").to_owned();
    ring.patch(&json!({"spec": {"storage": {"retention": "Retain"}}}))?;
    fixture.kubectl(&["delete", "dyn", "ring", "--timeout=120s"])?;
    let volumes = "app.kubernetes.io/instance=ring";
    fixture.kubectl(&["delete", "pvc", "-l", volumes, "--timeout=120s"])?;
    fixture.kubectl(&["get", "configmap", "ring-tokens"])?;
    let bootstrap = json!({
        "restoreFrom": {"from": {"id": "everything"}, "sourceCluster": {"name": "ring"}},
    });
    let of_bootstrap = json!({"bootstrap": &bootstrap});
    let again = fixture.ring("again", &json!({"nodesPerRack": 3, "bootstrap": bootstrap}))?;
    let after = whole(&again)?;
    ensure!(before == after, "{before:?} was there, {after:?} came back");
    if has_databases {
        databases::check(&fixture.cluster, &again, "lost")?;
    }
    let tag = again.get()?["status"]["hashTag"].clone();
    ensure!(tag == "{}", "the backup's hash tag has become {tag}");
    if test_tier::is_long() {
        refreshed(fixture, &again, &source, before)?;
    }
    fixture.kubectl(&["delete", "dyn", "again", "--timeout=120s"])?;
    // Recreate the shared ring, which the following tests need.
    let ring = fixture.ring("ring", &of_bootstrap)?;
    let after = whole(&ring)?;
    ensure!(before == after, "{before:?} was there, {after:?} came back");
    if has_databases {
        databases::check(&fixture.cluster, &ring, "lost")?;
        // Clear the other databases, because later tests compare a backup's key count with that of
        // database 0.
        databases::clear(&fixture.cluster, &ring)?;
    }
    Ok(())
}

/// Tests that three kinds of restore keep every key, type and expiry time. The first restores the
/// RDB file of a standalone Redis. The second restores one token while the other token serves, from
/// a backup whose resource was deleted. The third restores backup files of Netflix's sidecar,
/// Dynomite-manager.
#[test]
fn files_of_others_and_single_tokens_are_restored() -> Result<()> {
    let fixture = Fixture::get()?;
    let ring = fixture.ring("ring", &json!({}))?;
    let file = data::foreign(&fixture.cluster, &ring, "moved", KEYS)?;
    let storage = fixture.storage();
    storage.write("moved/dump.rdb", &file)?;
    storage.write("backup/us-east-1/us-east-1c/7/1795132800000", &file)?;
    fixture.restore("move-in", &json!({"file": "moved/dump.rdb"}))?;
    let moved = in_sync(&ring)?;
    let keys: u64 = moved.iter().map(|held| held.keys).sum();
    ensure!(keys > KEYS as u64, "{moved:?}");
    fixture.backup("moved")?;
    fixture.kubectl(&["delete", "dynb", "moved"])?;
    fixture.kubectl(&["annotate", "dyn", "ring", "dynomite.io/catalog=rebuild"])?;
    let found = wait_for(
        "the lost object to be created again",
        COMPLETION_TIMEOUT,
        || {
            let made = [
                "-n",
                NAMESPACE,
                "get",
                "dynb",
                "-l",
                "dynomite.io/found=true",
            ];
            let made = fixture.cluster.json(&made)?;
            let of_ours = |backup: &&Value| {
                let is = text(backup, "/metadata/name").ends_with("-moved");
                is && text(backup, "/status/phase") == "Completed"
            };
            let mut items = made["items"].as_array().into_iter().flatten();
            let found = items
                .find(of_ours)
                .map(|b| text(b, "/metadata/name").to_owned());
            Ok(found.ok_or_else(|| made.to_string()))
        },
    )?;
    let then = now()?;
    fixture.fill(&ring, "wrong")?;
    fixture.backup("wrong")?;
    let wrong = in_sync(&ring)?;
    ensure!(
        wrong[0] != moved[0] && wrong[1] != moved[1],
        "both tokens have changed"
    );
    let pods = ring.pod_uids()?;
    let of = |ordinal: &str| pods.keys().find(|pod| pod.ends_with(ordinal)).cloned();
    let (other, node) = (of("-0").context("a pod")?, of("-1").context("a pod")?);
    let limit = Duration::from_secs(20);
    let mut watch = EndpointWatch::start(&fixture.cluster, NAMESPACE, "ring", &other, limit)?;
    fixture.restore_some(
        "one-node",
        &json!({"backup": found}),
        &json!({"nodes": [node]}),
    )?;
    ensure!(
        watch.wait(&other, false, Duration::from_secs(1)).is_err(),
        "{other} has served all the time"
    );
    ring.wait_ready()?;
    ensure!(
        in_sync(&ring)? == [wrong[0], moved[1]],
        "only that token went back"
    );
    let tokens = ring.tokens()?;
    let token = tokens.get(&other).context("it has a token")?;
    fixture.restore_some(
        "one-token",
        &json!({"asOf": then}),
        &json!({"tokens": [token]}),
    )?;
    ring.wait_ready()?;
    ensure!(in_sync(&ring)? == moved, "the other token went back too");

    fixture.fill(&ring, "wrong")?;
    let manager = json!({"manager": {"datacenter": "us-east-1", "date": "2026-11-20"}});
    fixture.restore("old-manager", &manager)?;
    ring.wait_ready()?;
    ensure!(
        in_sync(&ring)? == moved,
        "the old ring's only file is on both tokens"
    );
    Ok(())
}
