//! Tests that the rings, volumes and backups of an older release still work with this release. Run
//! these tests with `cargo xtask test e2e --from COMMIT`.
//!
//! If `DYNOMITE_E2E_RECORD` is set to a folder, the test also saves samples of the older release's
//! resources and reports there.

mod archive;
mod defaults;
mod linked;
mod modules;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::cluster::variable;
use dynomite_e2e::data::{self, DataDigest};
use dynomite_e2e::order::{wait_ordered, wait_primaries};
use dynomite_e2e::storage::{BUCKET, ENDPOINT, SECRET};
use dynomite_e2e::{
    Load, Namespace, ObjectStorage, Operator, TestCluster, TestRing, databases, harm, holds,
    prepare, recording, wait_for,
};
use dynomite_protocol::database::StoreDatabase;
use serde_json::{Value, json};

use crate::plugin::programs::Plugin;

/// The time limit for a ring to recover, and for a backup or restore.
const COMPLETION_TIMEOUT: Duration = Duration::from_mins(2);
/// The time limit for replacing all pods, one at a time.
const ROLL_TIMEOUT: Duration = Duration::from_mins(5);
const PODS: usize = 3;

fn manifest() -> Result<Value> {
    let store = variable("DYNOMITE_E2E_STORE_IMAGE")?;
    Ok(json!({
        "apiVersion": "dynomite.io/v1alpha1",
        "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            "datacenter": "dc1",
            "nodesPerRack": 1,
            "racks": [{"name": "dc1-a"}, {"name": "dc1-b"}, {"name": "dc1-c"}],
            "store": {"image": store},
            "storage": {"medium": "Volume", "size": "64Mi"},
            "backup": {"stores": [{
                "name": "main",
                "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true},
                "credentialsSecret": SECRET,
            }]},
        },
    }))
}

/// Whether the older release's `DynomiteCluster` CRD has this field.
fn earlier_release_knows(field: &str) -> Result<bool> {
    let root = variable("DYNOMITE_E2E_EARLIER_ROOT")?;
    let definition = Path::new(&root).join("crds/dynomiteclusters.dynomite.io.yaml");
    Ok(std::fs::read_to_string(definition)?.contains(&format!("  {field}:\n")))
}

/// Whether the test writes a "stray" key: a user's key in the store's database 1, where the engine
/// keeps its own metadata. Only upgrades from releases that know the field `home` do so. The
/// upgrades from other releases thus show that a ring without such a key can be rolled back without
/// an extra setting.
fn has_stray() -> Result<bool> {
    earlier_release_knows("home")
}

/// The number of the store's database in which the older release keeps the "stray" key, a user's
/// key in database 1. A release that has the field `durability` also supports `SELECT`, and keeps
/// the user's database 1 under another number.
fn first_place_of_stray() -> Result<u32> {
    let has_databases = earlier_release_knows("durability")?;
    Ok(if has_databases {
        StoreDatabase::of_backup(1).0
    } else {
        1
    })
}

struct World<'a> {
    cluster: &'a TestCluster,
    ring: TestRing<'a>,
}

impl World<'_> {
    /// Creates a backup or a restore, and waits until it is completed.
    fn completes(&self, kind: &str, name: &str, spec: &Value) -> Result<()> {
        let namespace = self.ring.namespace();
        let object = json!({
            "apiVersion": "dynomite.io/v1alpha1",
            "kind": kind,
            "metadata": {"name": name},
            "spec": spec,
        });
        self.cluster.apply(namespace, &object.to_string())?;
        wait_for(&format!("{kind} {name} to end"), COMPLETION_TIMEOUT, || {
            let made = self.cluster.json(&["get", kind, name, "-n", namespace])?;
            let status = &made["status"];
            let phase = status["phase"].as_str().unwrap_or_default();
            ensure!(phase != "Failed" && phase != "RolledBack", "{status}");
            Ok(holds(phase == "Completed", status))
        })
    }

    /// Takes a backup, and returns the digest of the data that it must hold.
    fn backup(&self, name: &str) -> Result<DataDigest> {
        let held = self.held()?;
        self.completes("DynomiteBackup", name, &json!({"cluster": "ring"}))?;
        Ok(held)
    }

    /// Restores a backup, and compares the ring's data afterwards.
    fn restore(&self, name: &str, backup: &str, expected: DataDigest) -> Result<()> {
        let from = json!({"cluster": "ring", "from": {"backup": backup}});
        self.completes("DynomiteRestore", name, &from)?;
        ensure!(self.held()? == expected, "{name} brought something else");
        Ok(())
    }

    /// Gives a node a new pod and an empty volume. Only a warm-up can bring its data back.
    fn replace(&self, pod: &str) -> Result<()> {
        let namespace = self.ring.namespace();
        let claim = || {
            let claim = ["get", "pvc", &format!("data-{pod}"), "-n", namespace];
            self.cluster
                .json(&claim)
                .map(|it| it["metadata"]["uid"].clone())
        };
        let (held, old_claim, mut pods) = (self.held()?, claim()?, self.ring.pod_uids()?);
        pods.retain(|name, _| name == pod);
        let request = format!("dynomite.io/replace={}", pods[pod]);
        self.cluster
            .kubectl(&["annotate", "pod", pod, &request, "-n", namespace])?;
        renewed(&self.ring, &pods)?;
        ensure!(claim()? != old_claim, "{pod} has kept its volume");
        ensure!(self.held()? == held, "the data has changed");
        Ok(())
    }

    fn held(&self) -> Result<DataDigest> {
        Ok(data::in_sync(&self.ring)?.into_iter().sum())
    }

    fn fill(&self, seed: &str) -> Result<()> {
        data::fill(self.cluster, &self.ring, "ring-dc1-a-0", seed, 200)
    }

    fn leave_stray(&self) -> Result<()> {
        if has_stray()? {
            wait_ordered(self.cluster, &self.ring, COMPLETION_TIMEOUT)?;
            if first_place_of_stray()? != 1 {
                databases::wait_on(self.cluster, &self.ring, "ring-dc1-a-0")?;
            }
            let script = "redis.call('SELECT', 1) return redis.call('SET', KEYS[1], 'kept')";
            let line = format!("EVAL \"{script}\" 1 stray\n");
            data::ask_engine(self.cluster, &self.ring, "ring-dc1-a-0", &line)?;
        }
        self.stores_have_stray(first_place_of_stray()?)
    }

    fn stores_have_stray(&self, in_store: u32) -> Result<()> {
        if !has_stray()? {
            return Ok(());
        }
        for pod in self.ring.pod_uids()?.keys() {
            let what = format!("the stray in database {in_store} of the store of {pod}");
            wait_for(&what, COMPLETION_TIMEOUT, || {
                let value = self
                    .ring
                    .redis_cli(pod, &["-n", &in_store.to_string(), "GET", "stray"])?;
                Ok(holds(value == "kept", format!("it is {value:?}")))
            })?;
        }
        Ok(())
    }

    /// Checks that clients can select database 1. They must find none of the engine's own keys
    /// there, only the user's key that the test may have written.
    fn has_databases(&self) -> Result<()> {
        let pod = "ring-dc1-b-0";
        databases::wait_on(self.cluster, &self.ring, pod)?;
        self.stores_have_stray(StoreDatabase::of_backup(1).0)?;
        let expected = if has_stray()? {
            "OK\nkept\n1"
        } else {
            "OK\n\n0"
        };
        wait_for("a client to read database 1", COMPLETION_TIMEOUT, || {
            let read = data::ask_engine(
                self.cluster,
                &self.ring,
                pod,
                "SELECT 1\nGET stray\nDBSIZE\n",
            )?;
            Ok(holds(read == expected, format!("it reads {read:?}")))
        })
    }
}

fn runs_earlier_image(ring: &TestRing<'_>) -> Result<()> {
    let earlier = variable("DYNOMITE_E2E_EARLIER_IMAGE")?;
    for pod in ring.pods()? {
        let lists = ["initContainers", "containers"].map(|it| pod["spec"][it].as_array());
        let containers = lists.into_iter().flatten().flatten();
        let ours = containers.filter(|it| it["name"] != "store");
        let images: Vec<_> = ours.map(|it| &it["image"]).collect();
        ensure!(images == [&json!(earlier); 2], "a pod runs {images:?}");
    }
    Ok(())
}

fn renewed(ring: &TestRing<'_>, before: &BTreeMap<String, String>) -> Result<()> {
    ring.wait_replaced(before, ROLL_TIMEOUT)?;
    ring.wait_settled(PODS, COMPLETION_TIMEOUT)
}

/// Approves the pods' upgrade to the image that the environment variable `image` names, and
/// waits until all pods run it.
fn approve(ring: &TestRing<'_>, image: &str) -> Result<()> {
    let annotations = json!({"dynomite.io/update-images": variable(image)?});
    let pods = ring.pod_uids()?;
    ring.patch(&json!({"metadata": {"annotations": annotations}}))?;
    renewed(ring, &pods)
}

/// Applies the patch that `kubectl dynomite version` prints with these arguments.
fn apply_printed_patch(ring: &TestRing<'_>, arguments: &str) -> Result<()> {
    let words = format!("version {}{arguments}", ring.name);
    let said = wait_for("the plugin's patch", COMPLETION_TIMEOUT, || {
        let said = Plugin(ring.namespace()).try_run(&words)?;
        Ok(said.success.then_some(said.stdout).ok_or(said.stderr))
    })?;
    let patch = said.split('\'').rev().nth(1).context(said.clone())?;
    ring.patch(&serde_json::from_str(patch)?)?;
    ring.wait_settled(ring.pods()?.len(), COMPLETION_TIMEOUT)
}

/// Writes the ring's defaults into its spec, as the guide demands before going back.
fn prepare_downgrade(ring: &TestRing<'_>) -> Result<()> {
    apply_printed_patch(ring, " --downgrade")
}

/// Creates a ring with an ACL file of users, if the older release supports users.
fn ring_with_users<'a>(
    cluster: &'a TestCluster,
    namespace: &'a Namespace,
) -> Result<Option<TestRing<'a>>> {
    if !earlier_release_knows("overlapSeconds")? {
        return Ok(None);
    }
    let users = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "users"},
        "stringData": {"users.acl": "user shop on >a-password +ping"}});
    cluster.apply(&namespace.name, &users.to_string())?;
    let ring = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster", "metadata": {"name": "closed"},
        "spec": {
            "nodesPerRack": 1, "racks": [{"name": "a"}],
            "store": {"image": variable("DYNOMITE_E2E_STORE_IMAGE")?},
            "storage": {"size": "64Mi", "retention": "Delete"},
            "access": {"users": [{"secret": "users"}]},
        },
    });
    let ring = TestRing::manifest(cluster, namespace, &ring.to_string())?;
    ring.wait_ready()?;
    Ok(Some(ring))
}

/// Waits until the operator's Secret with the state of the ring's users (the "access record") says
/// which ACL file a user comes from. The older operator did not record that.
fn access_record_learns_the_file(ring: &TestRing<'_>) -> Result<()> {
    wait_for(
        "the access record to name the file",
        COMPLETION_TIMEOUT,
        || {
            let record = ring.secret("closed-access-record")?;
            let record: Value = serde_json::from_str(&record["record.json"])?;
            let file = &record["goal"]["users"]["shop"]["file"];
            Ok(
                if record["format"] == 2 && file == "Secret/users/users.acl" {
                    Ok(())
                } else {
                    Err(format!("format {}, file {file}", record["format"]))
                },
            )
        },
    )?;
    ring.wait_settled(1, COMPLETION_TIMEOUT)
}

#[test]
fn a_ring_of_an_earlier_release_goes_on() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    Operator::earlier(&cluster)?;
    let namespace = Namespace::create(&cluster, "e2e-earlier")?;
    let storage = ObjectStorage::start(&cluster, &namespace)?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest()?.to_string())?;
    ring.wait_ready()?;
    let world = World {
        cluster: &cluster,
        ring,
    };
    world.fill("first")?;
    world.leave_stray()?;
    let first = world.backup("first")?;
    if let Some(folder) = std::env::var_os("DYNOMITE_E2E_RECORD") {
        // Restore the ring and then kill node b's store, so that the saved samples have both kinds
        // of proof. Node a gets its proof from the restore, and node b from a warm-up.
        world.restore("recorded", "first", first)?;
        let pods = world.ring.pod_uids()?;
        harm::kill_and_see_others(&pods["ring-dc1-b-0"], harm::STORE, COMPLETION_TIMEOUT)?;
        world.ring.wait_settled(PODS, COMPLETION_TIMEOUT)?;
        recording::save(&cluster, &world.ring, &storage, Path::new(&folder))?;
    }
    let closed = ring_with_users(&cluster, &namespace)?;

    println!("the new operator, and pods of the earlier release");
    let pods = world.ring.pod_uids()?;
    let load = Load::new_keys(&world.ring, "upgraded", 2)?;
    Operator::ensure(&cluster)?;
    world
        .ring
        .wait_status(&["UpgradeAwaitsApproval"], COMPLETION_TIMEOUT)?;
    world.ring.wait_settled(PODS, COMPLETION_TIMEOUT)?;
    ensure!(
        world.ring.pod_uids()? == pods,
        "pods were restarted unasked"
    );
    if let Some(closed) = closed {
        access_record_learns_the_file(&closed)?;
        namespace.kubectl(&["delete", "dyn", "closed"])?;
    }
    for pod in ["ring-dc1-a-0", "ring-dc1-b-0"] {
        harm::kill_and_see_others(&pods[pod], harm::STORE, COMPLETION_TIMEOUT)?;
        world.ring.wait_settled(PODS, COMPLETION_TIMEOUT)?;
    }
    no_write_is_lost(load)?;
    world.replace("ring-dc1-c-0")?;
    let second = world.backup("second")?;
    ensure!(second.keys > first.keys, "the load has added no keys");
    world.restore("first-by-old-pods", "first", first)?;
    world.restore("second-by-old-pods", "second", second)?;

    println!("all pods of the earlier release are off at once");
    let pods = world.ring.pod_uids()?;
    namespace.kubectl(&["delete", "pod", "-l", "app.kubernetes.io/instance=ring"])?;
    renewed(&world.ring, &pods)?;
    ensure!(world.held()? == second, "the volumes have something else");
    runs_earlier_image(&world.ring)?;
    world.stores_have_stray(first_place_of_stray()?)?;

    println!("the pods are renewed");
    let load = Load::new_keys(&world.ring, "renewed", 2)?;
    approve(&world.ring, "DYNOMITE_E2E_OPERATOR_IMAGE")?;
    wait_ordered(&cluster, &world.ring, ROLL_TIMEOUT)?;
    world.ring.wait_settled(PODS, COMPLETION_TIMEOUT)?;
    no_write_is_lost(load)?;
    world.has_databases()?;
    let third = world.backup("third")?;
    world.restore("second-by-new-pods", "second", second)?;
    world.restore("third-by-new-pods", "third", third)?;
    world.has_databases()?;
    world.restore("first-by-new-pods", "first", first)?;
    world.has_databases()?;

    println!("the ring is deleted, and made again on its volumes");
    let pods = world.ring.pod_uids()?;
    let delete = ["delete", "dyn", "ring", "-n", &namespace.name];
    cluster.kubectl(&delete)?;
    let mut again = manifest()?;
    // Release 0.1 has no TLS, so its pods could not join peers that require it.
    again["spec"]["tls"] = json!({"peers": "optional"});
    if has_stray()? {
        // Raise the number of databases before the rollback. The user's database 1 is kept in the
        // store's database 16, which the older release's stores could not load with the default of
        // 16 databases.
        again["spec"]["store"]["settings"] = json!({"databases": "18"});
    }
    cluster.apply(&namespace.name, &again.to_string())?;
    renewed(&world.ring, &pods)?;
    ensure!(world.held()? == first, "the volumes have something else");

    go_back(&world)?;
    namespace.delete(COMPLETION_TIMEOUT)?;
    Operator::ensure(&cluster).map(drop)
}

fn go_back(world: &World<'_>) -> Result<()> {
    println!("back to the earlier release");
    wait_ordered(world.cluster, &world.ring, COMPLETION_TIMEOUT)?;
    world.ring.wait_settled(PODS, COMPLETION_TIMEOUT)?;
    let before = world.held()?;
    let load = Load::new_keys(&world.ring, "back", 2)?;
    world
        .ring
        .patch(&json!({"spec": {"consistency": {"order": "Classical"}}}))?;
    wait_primaries(&world.ring, PODS, COMPLETION_TIMEOUT)?;
    prepare_downgrade(&world.ring)?;
    Operator::earlier(world.cluster)?;
    approve(&world.ring, "DYNOMITE_E2E_EARLIER_IMAGE")?;
    no_write_is_lost(load)?;
    ensure!(world.held()?.keys > before.keys, "the writes are gone");
    world.stores_have_stray(StoreDatabase::of_backup(1).0)
}

fn no_write_is_lost(load: Load) -> Result<()> {
    let wrote = load.stop().context("the load")?;
    println!("{wrote:?}");
    ensure!(wrote.acknowledged > 200, "hardly anything was written");
    ensure!(wrote.lost == 0, "acknowledged writes are lost");
    Ok(())
}

#[test]
fn an_earlier_operator_leaves_a_rescaled_ring_alone() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-earlier-rescaled")?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest()?.to_string())?;
    ring.wait_ready()?;
    let world = World {
        cluster: &cluster,
        ring,
    };
    let ring = &world.ring;
    world.fill("first")?;
    ring.patch(&json!({"spec": {"nodesPerRack": 2, "rescale": {"allowSeparateKeys": true}}}))?;
    ring.wait_settled(2 * PODS, ROLL_TIMEOUT)?;
    let (pods, ranges) = (ring.pod_uids()?, ring.get()?["status"]["ranges"].take());
    assert_eq!(ranges.as_array().map(Vec::len), Some(2));

    let load = Load::new_keys(ring, "refused", 2)?;
    prepare_downgrade(ring)?;
    Operator::earlier(&cluster)?;
    ring.wait_status(&["TokenRecordUnreadable"], COMPLETION_TIMEOUT)?;
    Operator::ensure(&cluster)?;
    ring.wait_settled(2 * PODS, COMPLETION_TIMEOUT)?;
    no_write_is_lost(load)?;
    assert_eq!(ring.pod_uids()?, pods);
    assert_eq!(ring.get()?["status"]["ranges"], ranges);
    namespace.delete(COMPLETION_TIMEOUT)
}
