//! Reads from a pod's logs how long the node's last restart took, and whether its warm-up needed a
//! full copy.

use std::time::Duration;

use anyhow::{Context as _, Result};
use jiff::Timestamp;

use crate::{TestCluster, TestRing, wait_for};

/// What a pod's logs show about the last start of its store.
#[derive(Clone, Copy, Debug)]
pub struct Restart {
    /// When the store had loaded its files.
    pub loaded: Timestamp,
    /// When the node was ready.
    pub ready: Timestamp,
    /// Whether the node resumed from its own files. Otherwise it made a full copy from a donor.
    pub has_resumed: bool,
}

impl Restart {
    /// Waits until a node is ready with a store that has started after `since`.
    pub fn after(
        cluster: &TestCluster,
        ring: &TestRing<'_>,
        pod: &str,
        since: Timestamp,
        limit: Duration,
    ) -> Result<Self> {
        wait_for(&format!("{pod} to serve again"), limit, || {
            let mut log = String::new();
            for container in ["store", "sidecar"] {
                let path = format!(
                    "/api/v1/namespaces/{}/pods/{pod}/log?container={container}&timestamps=true",
                    ring.namespace()
                );
                log += &cluster.kubectl(&["get", "--raw", &path])?;
            }
            let first = |words: &str, after: Timestamp| {
                let lines = log
                    .lines()
                    .filter(|line| line.to_lowercase().contains(words));
                let times =
                    lines.filter_map(|line| line.split(' ').next()?.parse::<Timestamp>().ok());
                times
                    .filter(|time| *time > after)
                    .min()
                    .with_context(|| format!("no line says {words:?}"))
            };
            let loaded = first("ready to accept connections", since)?;
            let ready = first("the node is ready", loaded)?;
            Ok(Ok(Self {
                loaded,
                ready,
                has_resumed: first("has resumed", loaded).is_ok(),
            }))
        })
        .with_context(|| ring.logs(pod))
    }
}
