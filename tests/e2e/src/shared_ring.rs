//! Provides one ring that all tests in a process share, because creating a ring would take most of
//! a test's time.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::{Load, Namespace, Operator, TestCluster, TestRing};

/// The namespace of the ring.
pub const NAMESPACE: &str = "e2e-shared";
/// How many keys `dynomite-load fill` writes to the ring at the start.
pub const KEYS: &str = "2000";

/// A ring from `deploy/examples/three-zones.yaml`, filled with keys. Each test must leave it Ready.
#[derive(Debug)]
pub struct SharedRing {
    /// The Kubernetes cluster that runs the ring.
    pub cluster: TestCluster,
    /// The operator that manages the ring.
    pub operator: Operator,
    /// The ring's namespace.
    pub namespace: Namespace,
    /// The time from applying the ring's manifest until the ring was Ready.
    pub startup: Duration,
}

impl SharedRing {
    /// Returns the shared ring, and creates it on first use.
    pub fn get() -> Result<&'static Self> {
        static SHARED: OnceLock<SharedRing> = OnceLock::new();
        if let Some(shared) = SHARED.get() {
            return Ok(shared);
        }
        let cluster = TestCluster::from_env()?;
        let mut shared = Self {
            operator: Operator::ensure(&cluster)?,
            namespace: Namespace::create(&cluster, NAMESPACE)?,
            startup: Duration::ZERO,
            cluster,
        };
        let begun = Instant::now();
        let targets = shared.ring()?.rack_targets()?;
        shared.startup = begun.elapsed();
        Load::run(&["fill", "--target", &targets[0], "--keys", KEYS])?;
        Ok(SHARED.get_or_init(|| shared))
    }

    /// Applies the example's manifest again, and returns the ring once it is Ready.
    pub fn ring(&self) -> Result<TestRing<'_>> {
        let ring = TestRing::example(&self.cluster, &self.namespace, "three-zones.yaml")?;
        ring.wait_ready()?;
        Ok(ring)
    }

    /// Runs kubectl in the ring's namespace.
    pub fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.namespace.kubectl(args)
    }
}
