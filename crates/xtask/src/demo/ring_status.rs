//! Reads the status of the demo's ring, and formats it as a table.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::installation::{NAMESPACE, RING};
use crate::cluster::RunningCluster;
use crate::stage::{Stage, say};
use crate::{plugin, process};

/// The timeout for each change of the ring, and the interval at which the status is polled.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns what `kubectl dynomite status` prints. Its exit code is ignored, because it reports the
/// ring's health and not a failure of the command.
pub(super) fn view(cluster: &RunningCluster) -> Result<String> {
    let mut status = Command::new(plugin::program());
    status
        .args(["status", RING, "--namespace", NAMESPACE])
        .env("KUBECTL_PATH", &cluster.kubectl)
        .env("KUBECONFIG", &cluster.kubeconfig);
    let output = status.output().context("starting the plugin")?;
    ensure!(
        !output.stdout.is_empty(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

/// The parts of a `DynomiteCluster` that the demo needs.
#[derive(Debug, Default)]
pub(crate) struct Ring {
    /// Whether the condition Ready is true, and the status refers to the spec's current generation.
    pub(crate) ready: bool,
    /// The message of the condition Ready.
    pub(crate) message: String,
    /// How many nodes the spec asks for.
    pub(crate) size: usize,
    /// The nodes that the status lists, rack by rack.
    pub(crate) nodes: Vec<Node>,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) rack: String,
    pub(crate) name: String,
    pub(crate) ready: bool,
    token: String,
    phase: String,
    /// The name of the Kubernetes node that runs this node's pod.
    pub(crate) machine: String,
    pub(crate) zone: String,
}

impl Ring {
    fn read(cluster: &RunningCluster) -> Result<Self> {
        let get = ["--namespace", NAMESPACE, "get", "dyn", RING];
        let printed = process::read(cluster.kubectl().args(get).args(["--output", "json"]))?;
        Ok(Self::new(&serde_json::from_str(&printed)?))
    }

    fn new(resource: &Value) -> Self {
        let status = &resource["status"];
        let generation = &resource["metadata"]["generation"];
        let condition = list(&status["conditions"])
            .iter()
            .find(|condition| condition["type"] == "Ready");
        let current = status["observedGeneration"] == *generation;
        let racks = list(&resource["spec"]["racks"]).len();
        let nodes_per_rack = resource["spec"]["nodesPerRack"].as_u64().unwrap_or(0);
        Self {
            ready: current && condition.is_some_and(|condition| condition["status"] == "True"),
            message: condition.map_or_else(
                || "the operator has not reconciled the ring yet".to_owned(),
                |condition| text(&condition["message"]),
            ),
            size: racks * usize::try_from(nodes_per_rack).unwrap_or(0),
            nodes: list(&status["racks"])
                .iter()
                .flat_map(|rack| {
                    list(&rack["nodes"])
                        .iter()
                        .map(|node| Node::new(text(&rack["name"]), node))
                })
                .collect(),
        }
    }

    /// Polls the status until `is_reached` is true, and prints each change of a node since `self`.
    /// `goal` describes the awaited state, for the timeout error.
    pub(crate) fn follow(
        &self,
        cluster: &RunningCluster,
        goal: &str,
        is_reached: impl Fn(&Self) -> bool,
        stage: &Stage,
    ) -> Result<Self> {
        let begun = Instant::now();
        let mut known = self.lines();
        loop {
            let ring = Self::read(cluster)?;
            let lines = ring.lines();
            // Print no changes while a new ring starts, because every phase of every node would get
            // a line.
            if !self.nodes.is_empty() {
                for line in lines.iter().filter(|line| !known.contains(line)) {
                    say(&format!("      {line}"));
                }
            }
            known = lines;
            if is_reached(&ring) {
                return Ok(ring);
            }
            stage.live(&ring.message);
            ensure!(
                begun.elapsed() < CHANGE_TIMEOUT,
                "the ring did not {goal} in {} s: {}\n{}",
                CHANGE_TIMEOUT.as_secs(),
                ring.message,
                ring.table()
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn lines(&self) -> Vec<String> {
        let line = |node: &Node| format!("{}: {}", node.name, node.health());
        self.nodes.iter().map(line).collect()
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.ready && self.nodes.iter().filter(|node| node.ready).count() == self.size
    }

    pub(crate) fn first_of(&self, rack: &str) -> Result<&Node> {
        let first = self.nodes.iter().find(|node| node.rack == rack);
        first.with_context(|| format!("the rack {rack} has no node"))
    }

    /// The racks' names, in order.
    pub(crate) fn racks(&self) -> Vec<String> {
        let mut racks: Vec<_> = self.nodes.iter().map(|node| node.rack.clone()).collect();
        racks.dedup();
        racks
    }

    /// One line for each node.
    pub(crate) fn table(&self) -> String {
        let header = ["RACK", "NODE", "TOKEN", "HEALTH", "RUNS ON"].map(str::to_owned);
        let rows: Vec<_> = std::iter::once(header)
            .chain(self.nodes.iter().map(Node::row))
            .collect();
        let mut widths = [0; 5];
        for row in &rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.len().max(*width);
            }
        }
        rows.iter()
            .map(|row| {
                let cells: Vec<_> = row
                    .iter()
                    .zip(widths)
                    .map(|(cell, width)| format!("{cell:<width$}"))
                    .collect();
                cells.join("  ").trim_end().to_owned()
            })
            .collect::<Vec<_>>()
            .join("\n")
    }
}

impl Node {
    fn new(rack: String, node: &Value) -> Self {
        Self {
            rack,
            name: text(&node["name"]),
            ready: node["ready"] == true,
            token: text(&node["token"]),
            phase: text(&node["phase"]),
            machine: text(&node["kubernetesNode"]),
            zone: text(&node["zone"]),
        }
    }

    fn health(&self) -> String {
        let health = if self.ready {
            format!("{}, ready", self.phase)
        } else {
            format!("{}, not ready", self.phase)
        };
        health.trim_start_matches(", ").to_owned()
    }

    fn row(&self) -> [String; 5] {
        [
            self.rack.clone(),
            self.name.clone(),
            self.token.clone(),
            self.health(),
            format!("{} {}", self.machine, self.zone),
        ]
    }
}

/// The items of a JSON array; empty for any other value.
fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A string or number as text; empty for any other value.
fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn resource(observed: u64, ready: &str) -> Value {
        json!({
            "metadata": { "generation": 2 },
            "spec": { "nodesPerRack": 1, "racks": [{ "name": "a" }, { "name": "b" }] },
            "status": {
                "observedGeneration": observed,
                "conditions": [{ "type": "Ready", "status": ready, "message": "why" }],
                "racks": [
                    { "name": "a", "nodes": [{ "name": "r-a-0", "token": 1_383_429_731, "ready": true, "phase": "Serving", "kubernetesNode": "node1", "zone": "zone-a" }] },
                    { "name": "b", "nodes": [{ "name": "r-b-0", "token": "7", "ready": false }] },
                ],
            },
        })
    }

    #[test]
    fn status_of_an_older_generation_is_not_ready() {
        assert!(Ring::new(&resource(2, "True")).ready);
        assert!(!Ring::new(&resource(1, "True")).ready);
        assert!(!Ring::new(&resource(2, "False")).ready);
        assert!(!Ring::new(&json!({ "metadata": { "generation": 1 } })).ready);
    }

    #[test]
    fn table_has_a_line_for_each_node() {
        let ring = Ring::new(&resource(2, "True"));
        assert_eq!(ring.racks(), ["a", "b"]);
        assert_eq!(ring.size, 2);
        let table = ring.table();
        let lines: Vec<_> = table.lines().collect();
        assert_eq!(lines[0], "RACK  NODE   TOKEN       HEALTH          RUNS ON");
        assert_eq!(
            lines[1],
            "a     r-a-0  1383429731  Serving, ready  node1 zone-a"
        );
        assert_eq!(lines[2], "b     r-b-0  7           not ready");
    }
}
