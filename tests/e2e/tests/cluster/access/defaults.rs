//! Tests the ring that a manifest with only three racks and `nodesPerRack` gives.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::Stdio;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::harm::{self, NODES};
use dynomite_e2e::{Operator, TestRing, data, holds, prepare, wait_for};
use serde_json::json;

use super::manifest;
use super::scene::{CHANGE_TIMEOUT, Scene};
use crate::durability::wait_durable;

const SMALLEST: &str = "
apiVersion: dynomite.io/v1alpha1
kind: DynomiteCluster
metadata: {name: ring}
spec:
  nodesPerRack: 1
  racks: [{name: a}, {name: b}, {name: c}]
";
const PODS: usize = 3;

#[test]
fn the_smallest_manifest_is_closed_and_keeps_every_write() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-defaults")?;
    let other = manifest("other", &["a"], &json!({}));
    let scene = Scene {
        cluster: &cluster,
        namespace: &namespace,
        ring: TestRing::as_written(&cluster, &namespace, SMALLEST)?,
        other: TestRing::as_written(&cluster, &namespace, &other)?,
        files: PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("defaults"),
    };
    fs::create_dir_all(&scene.files)?;
    scene.other.wait_ready()?;
    scene.wait_followed("AllClosed")?;
    wait_durable(&scene.ring)?;
    scene.check_settings()?;
    scene.walk(&Operator::ensure(&cluster)?)?;
    let warnings = scene.ring.warnings()?;
    ensure!(warnings.is_empty(), "{warnings:?}");
    namespace.kubectl(&["delete", "dyn", "other"])?;

    scene.publish()?;
    scene.cut_the_power()?;
    scene.create_again()?;
    namespace.delete(CHANGE_TIMEOUT)
}

impl Scene<'_> {
    fn check_settings(&self) -> Result<()> {
        let listed = self.namespace.kubectl(&["get", "dyn", "ring", "-o=wide"])?;
        let words = listed.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in [
            "DC_QUORUM Disk True",
            "DC_QUORUM durability is Disk by default",
        ] {
            ensure!(words.contains(part), "{listed}");
        }
        let pods = self.ring.pods()?;
        let machines = pods.iter().map(|it| it["spec"]["nodeName"].to_string());
        ensure!(machines.collect::<BTreeSet<_>>().len() == PODS);
        for (ring, pod) in [(&self.ring, "ring-b-0"), (&self.other, "other-a-0")] {
            let said = ring.redis_cli(pod, &["CONFIG", "GET", "appendfsync"])?;
            ensure!(said.ends_with("always"), "{pod}: {said}");
        }
        Ok(())
    }

    fn publish(&self) -> Result<()> {
        let service = json!({"type": "LoadBalancer"});
        self.ring.patch(&json!({"spec": {"service": service}}))?;
        wait_for("only the clients' port", CHANGE_TIMEOUT, || {
            let fields = "-o=jsonpath={.spec.type} {.spec.ports[*].port}";
            let said = self
                .namespace
                .kubectl(&["get", "service", "ring", fields])?;
            Ok(holds(said == "LoadBalancer 8102", said))
        })
    }

    /// The page cache survives here, so this shows the recovery. The simulation and the tests on
    /// loopback drop what was not synced.
    fn cut_the_power(&self) -> Result<()> {
        let pods = self.ring.pod_uids()?;
        let exec = [
            "exec",
            "-n",
            &self.namespace.name,
            "ring-a-0",
            "-c",
            "store",
        ];
        let mut client = self.cluster.command(&exec);
        client.args(["--", "redis-cli", "-s", "/run/dynomite/engine.sock"]);
        client.args(["-r", "100000", "-i", "0.001", "INCR", "counter"]);
        let mut client = client.stdout(Stdio::piped()).spawn()?;
        let replies = BufReader::new(client.stdout.take().context("an output")?).lines();
        let mut replies = replies.map_while(|it| it.ok()?.parse::<u64>().ok());
        let first = replies.nth(200).context("the ring takes no writes")?;
        let last = thread::spawn(move || replies.last());
        harm::signal_all(pods.values(), "STOP")?;
        for action in ["stop", "start"] {
            for node in NODES {
                harm::cluster(&["node", node, action])?;
            }
        }
        client.kill()?;
        client.wait()?;
        let acknowledged = last.join().ok().flatten().unwrap_or(first);
        let kept = wait_for("the ring to answer", 2 * CHANGE_TIMEOUT, || {
            let said = data::ask_engine(self.cluster, &self.ring, "ring-b-0", "GET counter\n");
            let said = said.unwrap_or_else(|error| error.to_string());
            Ok(said.parse::<u64>().map_err(|_| said))
        })?;
        ensure!(kept >= acknowledged, "{kept} of {acknowledged} are left");
        self.ring.wait_settled(PODS, 2 * CHANGE_TIMEOUT)?;
        let losses = &self.ring.get()?["status"]["lostWrites"];
        ensure!(losses.is_null(), "{losses}");
        Ok(())
    }

    /// A ring on its old volumes keeps what it had, and waits for its spec if that is unknown.
    fn create_again(&self) -> Result<()> {
        let apply_after = |delete: &[&str]| {
            self.namespace.kubectl(&["delete", "dyn", "ring"])?;
            if !delete.is_empty() {
                self.namespace.kubectl(delete)?;
            }
            self.cluster.apply(&self.namespace.name, SMALLEST)
        };
        let clients = json!({"spec": {"tls": {"clients": "optional"}}});
        self.ring.patch(&clients)?;
        self.wait_followed("PartlyOpen")?;
        let secret = self.secret("ring-app")?;
        apply_after(&[])?;
        self.wait_followed("PartlyOpen")?;
        let access = &self.ring.get()?["status"]["access"];
        ensure!(access["passwordRequired"] == true && access["clientTls"] == "optional");
        ensure!(self.secret("ring-app")? == secret);

        let forget = r#"--patch={"data":{"access.json":null}}"#;
        apply_after(&["patch", "configmap", "ring-tokens", forget])?;
        self.ring
            .wait_unready("AccessUndecided", "passwordRequired", CHANGE_TIMEOUT)?;
        ensure!(self.ring.endpoints("ring")?.is_empty());
        self.ring.patch(&json!({"spec": {
            "access": {"passwordRequired": true}, "tls": {"clients": "required"},
        }}))?;
        self.wait_followed("AllClosed")?;
        let counter = data::ask_engine(self.cluster, &self.ring, "ring-c-0", "GET counter\n")?;
        ensure!(counter.parse::<u64>()? > 200);
        Ok(())
    }
}
