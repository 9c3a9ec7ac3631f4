//! Samples a ring's condition `Available` periodically. Each sample also shows whether an operator
//! was running to keep the condition up to date.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use jiff::Timestamp;

use crate::operator::NAMESPACE;
use crate::power::now;
use crate::ring::said;
use crate::{TestCluster, TestRing};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// One sample of the ring's condition `Available`. Times are milliseconds since 1970.
#[derive(Clone, Debug)]
pub struct StatusSample {
    pub(super) at: u64,
    /// `True`, `False`, `Unknown`, or empty.
    pub(super) available: String,
    pub(super) message: String,
    /// When the operator last renewed its leader election Lease.
    pub(super) renewed: u64,
}

/// Samples a ring's status during `work`. There are no samples while the API server is down or the
/// ring's resource does not exist.
pub fn sample_status<T>(
    cluster: &TestCluster,
    ring: &TestRing<'_>,
    work: impl FnOnce() -> T,
) -> (T, Vec<StatusSample>) {
    let mut samples = Vec::new();
    let outcome = thread::scope(|scope| {
        // Stop the sampling thread by dropping this sender, because that also happens if `work`
        // panics.
        let (_working, done) = mpsc::channel::<()>();
        let samples = &mut samples;
        scope.spawn(move || {
            while done.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                samples.extend(sample(cluster, ring));
            }
        });
        work()
    });
    (outcome, samples)
}

fn sample(cluster: &TestCluster, ring: &TestRing<'_>) -> Option<StatusSample> {
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases");
    let leases = cluster.read(&path).ok()?;
    let renewals = leases["items"].as_array()?.iter().filter_map(|lease| {
        lease["spec"]["renewTime"]
            .as_str()?
            .parse::<Timestamp>()
            .ok()
    });
    let renewed = u64::try_from(renewals.max()?.as_millisecond()).ok()?;
    let (available, _, message) = said(&ring.get().ok()?, "Available");
    Some(StatusSample {
        at: now(),
        available,
        message,
        renewed,
    })
}
