//! Simulates a distant region for tests. The region is a ring that other regions reach through a
//! TCP relay. The relay adds latency, and forwards to the ring's gateway Service.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use dynomite_e2e::cluster::{endpoint, variable};
use dynomite_e2e::{Load, Namespace, TestCluster, TestRing, wait_for};
use serde_json::{Value, json};

use crate::plugin::programs::Plugin;

pub const WAIT_TIMEOUT: Duration = Duration::from_mins(3);
const COUNTERS: &str = "local all = {} for _, key in ipairs(redis.call('KEYS', 'count:*')) do all[key] = tonumber(redis.call('GET', key)) end return cjson.encode(all)";

pub fn tokens() -> usize {
    if test_tier::is_long() { 2 } else { 1 }
}

/// Keeps the regions disconnected from each other until this value is dropped.
pub struct Partition;

impl Partition {
    fn file() -> PathBuf {
        PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("partition-{}", std::process::id()))
    }

    pub fn begin() -> Result<Self> {
        fs::write(Self::file(), "")?;
        Ok(Self)
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(Self::file()) {
            eprintln!("the partition goes on: {error}");
        }
    }
}

pub struct Region<'a> {
    pub ring: TestRing<'a>,
    pub namespace: &'a Namespace,
    cluster: &'a TestCluster,
    relay: Option<Load>,
}

impl<'a> Region<'a> {
    /// Creates a region's ring. The rings and racks of all regions get the same names, as when one
    /// manifest is applied everywhere.
    pub fn create(
        cluster: &'a TestCluster,
        namespace: &'a Namespace,
        datacenter: &str,
        port: u16,
        size: usize,
    ) -> Result<Self> {
        // Use the API server's IP address as the address of the latency relay, because the relay
        // runs in the control plane's network.
        let slice = cluster.json(&["get", "endpointslice", "kubernetes", "-n", "default"])?;
        let host = slice["endpoints"][0]["addresses"][0].as_str();
        let address = endpoint(host.context("an address")?, port);
        let manifest = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
            "metadata": {"name": "ring"},
            "spec": {
                "datacenter": datacenter, "nodesPerRack": size,
                "racks": [{"name": "a"}, {"name": "b"}, {"name": "c"}],
                "consistency": {"read": "DC_ONE", "write": "DC_QUORUM", "durability": null},
                "gateway": {"address": address},
                "store": {"image": variable("DYNOMITE_E2E_STORE_IMAGE")?},
                "storage": {"size": "1Gi", "backlogSize": "16Mi"},
            },
        });
        let ring = TestRing::manifest(cluster, namespace, &manifest.to_string())?;
        Ok(Self {
            ring,
            namespace,
            cluster,
            relay: Some(start_relay(namespace, &address)?),
        })
    }

    /// Creates a deleted ring again, at the same published address.
    pub fn create_again(&mut self, spec: &Value) -> Result<()> {
        self.relay.take().map(Load::end).transpose()?;
        let manifest = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
            "metadata": {"name": "ring"}, "spec": spec,
        });
        let address = spec["gateway"]["address"].as_str().context("an address")?;
        self.ring = TestRing::manifest(self.cluster, self.namespace, &manifest.to_string())?;
        self.relay = Some(start_relay(self.namespace, address)?);
        Ok(())
    }

    pub fn size(&self) -> Result<usize> {
        Ok(serde_json::from_value(
            self.ring.get()?["spec"]["nodesPerRack"].take(),
        )?)
    }

    pub fn plugin(&self, words: &str) -> Result<String> {
        Plugin(&self.namespace.name).run(words)
    }

    /// Runs redis-cli against an engine.
    pub fn cli(&self, words: &[&str]) -> Result<String> {
        let exec = [
            "exec",
            "ring-a-0",
            "-c",
            "store",
            "--",
            "redis-cli",
            "-p",
            "8102",
        ];
        Ok(self
            .namespace
            .kubectl(&[&exec, words].concat())?
            .trim()
            .to_owned())
    }

    pub fn start_counting(&self, stage: &str) -> Result<Load> {
        let prefix = format!("count:{stage}:{}", self.namespace.name);
        let width = if test_tier::is_long() { "100" } else { "10" };
        Load::start_program(
            "dynomite-counters",
            &[&service(self.namespace, "ring", 8102)?, &prefix, width],
        )
    }

    /// Starts a client that writes the same keys in every region. It sends every kind of write that
    /// a follower region may acknowledge locally.
    pub fn start_sharing(&self, stage: &str) -> Result<Load> {
        let target = service(self.namespace, "ring", 8102)?;
        Load::start_program(
            "dynomite-counters",
            &[&target, &format!("count:{stage}"), "10", "--shared"],
        )
    }

    fn report(&self, pod: &str) -> Result<Value> {
        self.cluster.read(&format!(
            "/api/v1/namespaces/{}/pods/{pod}:8080/proxy/REST/v1/admin/info",
            self.namespace.name
        ))
    }

    /// Waits until the `localWrites` part of each engine's report satisfies `is_wanted`. That part
    /// describes the writes that this region has acknowledged without the home.
    pub fn wait_journals(&self, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Result<()> {
        self.ring.pod_uids()?.keys().try_for_each(|pod| {
            wait_for(what, WAIT_TIMEOUT, || {
                let facts = self.report(pod)?["engine"]["order"]["home"]["localWrites"].take();
                Ok(is_wanted(&facts)
                    .then_some(())
                    .ok_or(format!("{pod} reports {facts}")))
            })
        })
    }

    /// Reads the test's counters, by key, from the stores of rack `a`.
    pub fn counters(&self) -> Result<BTreeMap<String, u64>> {
        let mut all = BTreeMap::new();
        for ordinal in 0..self.size()? {
            let text = self
                .ring
                .redis_cli(&format!("ring-a-{ordinal}"), &["EVAL", COUNTERS, "0"])?;
            all.append(&mut serde_json::from_str(&text).context(text)?);
        }
        Ok(all)
    }

    /// The report of the last warm-up of each pod, but only for the pods whose last warm-up was a
    /// full copy.
    pub fn copies(&self) -> Result<BTreeMap<String, Value>> {
        let mut copies = BTreeMap::new();
        for pod in self.ring.pod_uids()?.into_keys() {
            let last = self.report(&pod)?["lastWarmUp"].take();
            if last["reason"] == dynomite_api::contract::REASON_COPIED {
                copies.insert(pod, last);
            }
        }
        Ok(copies)
    }

    /// Waits until `status.home` satisfies `is_wanted`, and returns it.
    pub fn wait_home(&self, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        wait_for(what, WAIT_TIMEOUT, || {
            let home = self.ring.get()?["status"]["home"].take();
            Ok(if is_wanted(&home) {
                Ok(home)
            } else {
                Err(home.to_string())
            })
        })
    }

    pub fn wait_in_sync(&self) -> Result<()> {
        self.wait_home("the regions to be in sync", |home| {
            home["remotes"][0]["reachable"] == true && home["remotes"][0]["lagSeconds"] == 0
        })?;
        dynomite_e2e::order::wait_ordered(self.cluster, &self.ring, WAIT_TIMEOUT)?;
        self.ring.wait_settled(3 * self.size()?, WAIT_TIMEOUT)
    }

    pub fn print_state(&self) {
        eprintln!("{}", self.ring.describe());
        for pod in self.ring.pod_uids().unwrap_or_default().keys() {
            eprintln!("{}", self.ring.logs(pod));
        }
    }
}

fn start_relay(namespace: &Namespace, address: &str) -> Result<Load> {
    let gateway = wait_for("the gateway Service", WAIT_TIMEOUT, || {
        service(namespace, "ring-gateway", 8443).map(Ok)
    })?;
    let partition = Partition::file();
    Load::start_program(
        "dynomite-distance",
        &[address, &gateway, &partition.to_string_lossy()],
    )
}

fn service(namespace: &Namespace, name: &str, port: u16) -> Result<String> {
    let path = format!("/api/v1/namespaces/{}/services/{name}", namespace.name);
    let service = TestCluster::from_env()?.read(&path)?;
    let address = service["spec"]["clusterIP"]
        .as_str()
        .context("an address")?;
    Ok(endpoint(address, port))
}
