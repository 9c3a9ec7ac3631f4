//! Tests that rings can grow and shrink while they serve.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::chaos::{LIST_LENGTH, RaceHistory};
use dynomite_e2e::cluster::{run, variable};
use dynomite_e2e::data::{DataDigest, fill, in_sync, in_sync_for, key_names};
use dynomite_e2e::harm::{self, ENGINE, STORE};
use dynomite_e2e::order::{facts, wait_ordered};
use dynomite_e2e::storage::{BUCKET, ENDPOINT, SECRET};
use dynomite_e2e::{
    Load, Namespace, ObjectStorage, Operator, Tally, TestCluster, TestRing, canary, databases,
    holds, prepare, wait_for,
};
use dynomite_protocol::hash::{HashTag, Placement};
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;
use dynomite_protocol::ring_map::Owners;
use dynomite_protocol::token::Token;
use serde_json::{Value, json};

use crate::order::complete;
use crate::plugin::programs::Background;

/// The timeout for one rescale. On a busy machine, migrating the test's list of a million elements
/// takes minutes.
const RESCALE_TIMEOUT: Duration = Duration::from_mins(8);
const RACKS: [&str; 3] = ["dc1-a", "dc1-b", "dc1-c"];
const FIRST_POD: &str = "ring-dc1-a-0";

struct Scene<'a> {
    cluster: &'a TestCluster,
    namespace: &'a Namespace,
    ring: TestRing<'a>,
    racks: usize,
    /// The digest of the keys that are written once at the start, and that no client changes
    /// afterwards.
    resting: DataDigest,
    begun: Instant,
}

fn token_of(key: &[u8]) -> Token {
    let hash_tag = Some(HashTag {
        open: b'{',
        close: b'}',
    });
    Placement {
        hash_tag,
        ..Placement::default()
    }
    .token(key)
}

impl<'a> Scene<'a> {
    /// Starts and fills a ring with one node in each rack.
    fn new(
        cluster: &'a TestCluster,
        namespace: &'a Namespace,
        racks: usize,
        persistence: &str,
    ) -> Result<Self> {
        let names: Vec<Value> = RACKS[..racks]
            .iter()
            .map(|name| json!({"name": name}))
            .collect();
        let consistency = if racks == 1 { "DC_ONE" } else { "DC_QUORUM" };
        let manifest = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
            "metadata": {"name": "ring"},
            "spec": {
                "datacenter": "dc1", "nodesPerRack": 1, "racks": names,
                "consistency": {"read": consistency, "write": consistency, "durability": null},
                // Turn the background comparison of replicas off, because it would repair a
                // difference before the test could see it.
                "compare": {"enabled": false},
                "store": {
                    "persistence": persistence,
                    "resources": {"requests": {"cpu": "20m", "memory": "32Mi"}},
                },
                "storage": {"size": "1Gi"},
                "backup": {"stores": [{
                    "name": "main",
                    "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true},
                    "credentialsSecret": SECRET,
                }]},
            },
        });
        let begun = Instant::now();
        let ring = TestRing::manifest(cluster, namespace, &manifest.to_string())?;
        ObjectStorage::start(cluster, namespace)?;
        ring.wait_ready()?;
        if racks > 1 {
            wait_ordered(cluster, &ring, RESCALE_TIMEOUT)?;
            databases::fill(cluster, &ring, "resting")?;
        }
        fill(cluster, &ring, FIRST_POD, "resting", 200)?;
        let resting = in_sync(&ring)?.into_iter().sum();
        Ok(Self {
            cluster,
            namespace,
            ring,
            racks,
            resting,
            begun,
        })
    }

    /// Runs a command through an engine.
    fn ask(&self, command: &[&str]) -> Result<String> {
        let client = [
            "exec",
            FIRST_POD,
            "-c",
            "store",
            "--",
            "redis-cli",
            "-p",
            "8102",
        ];
        Ok(self
            .namespace
            .kubectl(&[&client, command].concat())?
            .trim()
            .to_owned())
    }

    fn set(&self, field: &str, value: impl Into<Value>) -> Result<()> {
        self.ring
            .patch(&json!({"spec": {"rescale": {field: value.into()}}}))
    }

    fn scale(&self, nodes: usize) -> Result<()> {
        let replicas = format!("--replicas={nodes}");
        self.namespace
            .kubectl(&["scale", "dyn", "ring", &replicas])
            .map(drop)
    }

    /// Waits until the status reflects the current spec and satisfies `holds`. Prints the steps of
    /// the rescale on the way.
    fn wait(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        wait_for(what, RESCALE_TIMEOUT, || {
            let ring = self.ring.get()?;
            let (status, change) = (&ring["status"], &ring["status"]["rescale"]);
            if change["reason"] != last {
                last = change["reason"].clone();
                println!(
                    "{} s: {last} {}",
                    self.begun.elapsed().as_secs(),
                    change["message"]
                );
            }
            let is_current = status["observedGeneration"] == ring["metadata"]["generation"];
            Ok(if is_current && holds(status) {
                Ok(status.clone())
            } else {
                Err(change.to_string())
            })
        })
        .with_context(|| self.ring.describe())
    }

    fn wait_size(&self, nodes: usize) -> Result<()> {
        self.wait("the change to end", |status| {
            status["rescale"].is_null() && range_count(status) == nodes
        })?;
        self.ring.wait_settled(self.racks * nodes, RESCALE_TIMEOUT)
    }

    fn resize(&self, nodes: usize) -> Result<()> {
        self.scale(nodes)?;
        self.wait_size(nodes)
    }

    fn owners(&self) -> Result<Owners> {
        let ring = self.ring.get()?;
        let ranges = ring["status"]["ranges"].as_array().into_iter().flatten();
        let owners = ranges.map(|it| json!({"token": it["end"], "group": it["token"]}));
        Ok(serde_json::from_value(owners.collect())?)
    }

    fn group_of(&self, pod: &str) -> Result<Token> {
        Ok(Token(self.ring.tokens()?[pod].try_into()?))
    }

    /// Checks that the replicas are in sync, that the keys which no client writes are unchanged,
    /// and that no node has a key of another token.
    fn check_stores(&self) -> Result<()> {
        in_sync(&self.ring)?;
        let resting: DataDigest = in_sync_for(&self.ring, "resting:*")?.into_iter().sum();
        assert_eq!(resting, self.resting);
        if self.racks > 1 {
            databases::check(self.cluster, &self.ring, "resting")?;
        }
        let owners = self.owners()?;
        for pod in self.ring.pod_uids()?.keys() {
            let group = self.group_of(pod)?;
            for key in key_names(&self.ring, pod)? {
                let is_own =
                    owners.group_of(token_of(&key)) == group && !key.starts_with(MOVE_KEY_PREFIX);
                ensure!(is_own, "{pod} holds {}", key.escape_ascii());
            }
        }
        Ok(())
    }

    /// The key for the test's very long list. The key is chosen so that it migrates from the first
    /// node to a new node when the ring grows.
    fn long_list(&self) -> Result<String> {
        self.key_in_tenth(4)
    }

    /// A key that hashes into the `wanted` tenth of the hash range, counted from the first node's
    /// token.
    fn key_in_tenth(&self, wanted: u32) -> Result<String> {
        let first = self.group_of(FIRST_POD)?.0;
        let tenth = |key: &String| token_of(key.as_bytes()).0.wrapping_sub(first) / (u32::MAX / 10);
        let mut names = (0..1000).map(|number| format!("long:{number}"));
        names
            .find(|key| tenth(key) == wanted)
            .context("no name fits")
    }

    /// Runs `change` while two sets of test clients use the ring. Then checks their replies and the
    /// stores' data.
    fn under_load(&self, change: impl FnOnce() -> Result<()>) -> Result<Tally> {
        let (targets, list) = (self.ring.rack_targets()?.join(","), self.long_list()?);
        let mixed = Load::start_program(
            "dynomite-history",
            &["mixed", "--targets", &targets, "--list", &list],
        )?;
        let race = Load::start_program("dynomite-history", &["race", "--targets", &targets])?;
        change()?;
        let (race, tally) = (race.end()?, mixed.stop()?);
        println!("{} s: {tally:?}", self.begun.elapsed().as_secs());
        serde_json::from_slice::<RaceHistory>(&race)?.judge()?;
        self.check_stores()?;
        Ok(tally)
    }

    fn check_that_only_the_plugin_names(&self, key: &str) -> Result<()> {
        let mut plugin = self.cluster.plugin(&self.namespace.name)?;
        plugin.arg("obstacles");
        let said = run(plugin, None)?;
        ensure!(
            said.success && said.stdout.contains(key),
            "{}{}",
            said.stdout,
            said.stderr
        );
        canary::check(self.cluster, &self.namespace.name, &[])
    }

    /// Makes a key migration fail. It shrinks a ring of two nodes while a client keeps overwriting
    /// a large key on the second node.
    fn fail_a_move(&self) -> Result<()> {
        let (owners, staying) = (self.owners()?, self.group_of(FIRST_POD)?);
        let mut names = (0..1000).map(|number| format!("canary-{number}"));
        let key = names.find(|it| owners.group_of(token_of(it.as_bytes())) != staying);
        let key = key.context("no name fits")?;
        self.ask(&["SETRANGE", &key, "9000000", "x"])?;
        self.set("maxBytesPerSecond", "1Mi")?;
        // Let redis-cli repeat the command itself, because any gap between the writes would let the
        // migration of the key succeed.
        let replace = format!(
            "exec -n {} {FIRST_POD} -c store -- redis-cli -p 8102 -r 3000 -i 0.05 BITOP NOT {key} {key}",
            self.namespace.name
        );
        let mut client = self
            .cluster
            .command(&replace.split(' ').collect::<Vec<_>>());
        let _client = Background::start(client.stdout(Stdio::null()))?;
        wait_for("the client to change the key", RESCALE_TIMEOUT, || {
            let first = self.ask(&["GETBIT", &key, "0"])?;
            Ok(holds(first == "1", "it is unchanged"))
        })?;
        self.scale(1)?;
        wait_for("the key to stop the move", RESCALE_TIMEOUT, || {
            let change = self.ring.get()?["status"]["rescale"].to_string();
            let has_failed =
                change.contains("cannot move") && change.contains("dynomite obstacles");
            Ok(has_failed.then_some(()).ok_or(change))
        })?;
        // Kill redis-cli before checking for leaked keys. Its command line contains the key, and it
        // keeps running after its `kubectl exec` has exited.
        harm::kill(&self.ring.pod_uids()?[FIRST_POD], &["redis-cli"])?;
        self.check_that_only_the_plugin_names(&key)
    }

    fn back_up(&self) -> Result<()> {
        complete(
            self.cluster,
            &self.ring,
            "DynomiteBackup",
            &json!({"cluster": "ring"}),
        )
    }

    fn restore(&self) -> Result<()> {
        assert_eq!(self.ask(&["SET", "resting:later", "1"])?, "OK");
        if self.racks > 1 {
            databases::fill(self.cluster, &self.ring, "later")?;
        }
        let restore = json!({"cluster": "ring", "from": {"backup": "saved"}});
        complete(self.cluster, &self.ring, "DynomiteRestore", &restore)?;
        self.ring.wait_ready()?;
        self.check_stores()
    }

    /// Waits until a key migration is running, and returns the pod of the leader on one side of the
    /// migration. `side` is `source` or `target`.
    fn leader_in_move(&self, side: &str) -> Result<String> {
        let status = self.wait("a copy", |status| status["rescale"]["moving"].is_object())?;
        let ordinal = &status["rescale"]["moving"][side];
        wait_for("a leader", RESCALE_TIMEOUT, || {
            let facts = facts(self.cluster, &self.ring, &format!("ring-dc1-a-{ordinal}"))?;
            let rack = facts["leader"].as_str().filter(|rack| !rack.is_empty());
            Ok(rack
                .map(|rack| format!("ring-{rack}-{ordinal}"))
                .ok_or(facts.to_string()))
        })
    }
}

fn range_count(status: &Value) -> usize {
    status["ranges"].as_array().map_or(0, Vec::len)
}

#[test]
fn three_racks_grow_and_shrink_under_load() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-rescale")?;
    let scene = Scene::new(&cluster, &namespace, 3, "aof")?;
    let (first_pods, list) = (scene.ring.pod_uids()?, scene.long_list()?);
    // Write a large key to slow down the second key migration when the ring grows to three nodes.
    // Together with a rate limit, this gives the test time to pause the rescale.
    let ballast = scene.key_in_tenth(5)?;
    scene.ask(&["SETRANGE", &ballast, "32000000", "x"])?;

    scene.ask(&["SUNIONSTORE", "canary-here", "canary-there"])?;
    scene.scale(2)?;
    scene.wait("the request for consent", |status| {
        let message = status["rescale"]["message"].to_string();
        message.contains("allowSeparateKeys") && message.to_uppercase().contains("SUNIONSTORE")
    })?;
    scene.check_that_only_the_plugin_names("canary-there")?;
    let tally = scene.under_load(|| {
        assert_eq!(scene.ring.pod_uids()?, first_pods);
        scene.set("allowSeparateKeys", true)?;
        scene.wait_size(2)?;
        let owner = scene.owners()?.group_of(token_of(list.as_bytes()));
        assert_ne!(owner, scene.group_of(FIRST_POD)?, "the long list moves");

        scene.set("maxBytesPerSecond", "2Mi")?;
        scene.scale(3)?;
        scene.wait("the first of two moves", |status| range_count(status) == 3)?;
        scene.set("paused", true)?;
        scene.wait("the pause", |status| {
            status["rescale"]["reason"] == "RescalePaused"
        })?;
        scene.ask(&["UNLINK", &ballast])?;
        scene.set("maxBytesPerSecond", Value::Null)?;
        scene.back_up()?;
        let halfway = scene.owners()?;
        scene.set("paused", false)?;
        scene.wait_size(3)?;
        assert_ne!(
            scene.owners()?,
            halfway,
            "the backup lies between two moves"
        );
        scene.resize(2)
    })?;
    ensure!(tally.failed * 10_000 < tally.acknowledged, "{tally:?}");
    let pods = scene.ring.pod_uids()?;
    assert!(first_pods.iter().all(|(pod, uid)| pods[pod] == *uid));

    scene.restore()?;
    assert_eq!(scene.ask(&["LLEN", &list])?, LIST_LENGTH.to_string());
    scene.ask(&["UNLINK", &list])?;
    scene.fail_a_move()
}

#[test]
fn one_rack_with_snapshots_grows_restores_and_shrinks() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-rescale-one")?;
    let scene = Scene::new(&cluster, &namespace, 1, "rdb")?;
    let resize = |nodes: usize| {
        let targets = scene.ring.rack_targets()?.join(",");
        let load = Load::start_program("dynomite-history", &["race", "--targets", &targets])?;
        scene.resize(nodes)?;
        serde_json::from_slice::<RaceHistory>(&load.end()?)?.judge()?;
        scene.check_stores()
    };
    scene.back_up()?;
    scene.set("allowSeparateKeys", true)?;
    resize(2)?;

    // Kill the new node's store. It has no replica, so it must recover the migrated keys from its
    // own snapshot.
    let new = &scene.ring.pod_uids()?["ring-dc1-a-1"];
    harm::kill_and_see_others(new, STORE, RESCALE_TIMEOUT)?;
    scene.wait_size(2)?;
    // Wait until the operator has cleaned up again. The snapshot has brought back keys that the
    // node does not own, and that the last cleanup had deleted.
    wait_for("the sweep after the restart", RESCALE_TIMEOUT, || {
        scene.check_stores().map(Ok)
    })?;
    scene.restore()?;
    resize(1)
}

#[test]
fn five_nodes_come_and_go_while_pods_are_killed() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let operator = Operator::ensure(&cluster)?;
    let namespace = Namespace::create(&cluster, "e2e-rescale-five")?;
    let scene = Scene::new(&cluster, &namespace, 3, "aof")?;
    scene.set("allowSeparateKeys", true)?;
    let tally = scene.under_load(|| {
        for (nodes, side) in [(3, "source"), (5, "target")] {
            scene.scale(nodes)?;
            let leader = scene.leader_in_move(side)?;
            let uid = &scene.ring.pod_uids()?[&leader];
            harm::kill(uid, ENGINE)?;
            harm::kill(uid, STORE)?;
            scene.wait_size(nodes)?;
        }
        scene.back_up()?;
        scene.scale(2)?;
        namespace.kubectl(&["delete", "pod", &scene.leader_in_move("source")?])?;
        scene.wait("an emptied group", |status| range_count(status) < 5)?;
        operator.kill()?;
        scene.wait_size(2)
    })?;
    ensure!(tally.failed * 10_000 < tally.acknowledged, "{tally:?}");

    // Delete all pods at once, so that the replicas must recover from their volumes.
    let (pods, data) = (scene.ring.pod_uids()?, in_sync(&scene.ring)?);
    namespace.kubectl(&["delete", "pod", "-l", "app.kubernetes.io/instance=ring"])?;
    scene.ring.wait_replaced(&pods, RESCALE_TIMEOUT)?;
    scene.wait_size(2)?;
    assert_eq!(in_sync(&scene.ring)?, data);
    scene.restore()
}

#[test]
fn the_dyno_client_works_through_changes_of_size() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    Operator::ensure(&cluster)?;
    let app = format!("{}/tests/applications/app", variable("DYNOMITE_E2E_ROOT")?);
    let mut install = std::process::Command::new(&app);
    install.args(["install", "dyno"]);
    let installed = run(install, None)?;
    ensure!(installed.success, "{installed:?}");
    let namespace = Namespace::create(&cluster, "e2e-rescale-dyno")?;
    let scene = Scene::new(&cluster, &namespace, 3, "aof")?;
    scene.set("allowSeparateKeys", true)?;
    let host = namespace.kubectl(&["get", "service", "ring", "-o=jsonpath={.spec.clusterIP}"])?;
    let racks = scene.ring.rack_targets()?.join(",").replace(":8102", "");
    for (nodes, host) in [(2, &host), (3, &host), (2, &racks)] {
        let load = Load::start_program(&app, &["run", "dyno", host, "8102", &nodes.to_string()])?;
        scene.resize(nodes)?;
        let tally = load.stop()?;
        ensure!(
            tally.right > 100 && (tally.failed, tally.lost) == (0, 0),
            "to {nodes} nodes: {tally:?}"
        );
    }
    scene.check_stores()
}
