//! Decides how often a cluster is reconciled without a watch event (its resync interval). Also
//! decides for how many rings the operator keeps its connections to the sidecars open.

use std::time::Duration;

use crate::queue::Priority;

/// The reconcile interval of a cluster that is changing.
const CHANGING_RESYNC_INTERVAL: Duration = Duration::from_millis(300);

/// The reconcile interval of a cluster that does not match its spec, and whose status has not
/// changed for [`STUCK_THRESHOLD`].
pub(crate) const STUCK_RESYNC_INTERVAL: Duration = Duration::from_secs(2);

/// The reconcile interval of a settled cluster, for which the plan has nothing to do or to wait
/// for.
const SETTLED_RESYNC_INTERVAL: Duration = Duration::from_secs(5);

/// The reconcile interval of a cluster without a node to poll. The watches report all
/// other changes.
const NO_NODES_RESYNC_INTERVAL: Duration = Duration::from_secs(20);

/// The limit on periodic reconciles per second. With more clusters the intervals grow, so the idle
/// cost stays constant.
pub(crate) const RESYNCS_PER_SECOND: u32 = 10;

/// For how many rings the operator keeps its connections to the sidecars open. A connection takes
/// more memory than everything else that the operator keeps for a node. The limit applies to
/// unhealthy rings too, because after an outage all rings are unhealthy at once.
const CONNECTED_RINGS_MAX: usize = 50;

/// A cluster that does not match its spec is reconciled less often once its status has not changed
/// for this long.
const STUCK_THRESHOLD: Duration = Duration::from_mins(1);

/// The inputs that scale a cluster's resync interval. With many clusters, each is reconciled less
/// often.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorLoad {
    pub rings: usize,
    /// The number of clusters that do not match their spec.
    pub unhealthy: usize,
    /// Whether this cluster has a node that can be polled.
    pub has_nodes_to_poll: bool,
}

impl OperatorLoad {
    /// Whether the connections to a ring's nodes stay open until the next reconcile.
    pub fn keeps_connections(self, need: Priority) -> bool {
        let rings = match need {
            Priority::Resync => self.rings,
            Priority::Change | Priority::Unhealthy => self.unhealthy,
        };
        rings <= CONNECTED_RINGS_MAX
    }

    /// Lengthens the requeue delay of an unhealthy cluster when there are many, so that all of them
    /// get reconciled.
    pub fn pause(self, pause: Duration) -> Duration {
        pause.max(min_resync_interval(self.unhealthy))
    }
}

/// The shortest interval per cluster that keeps this many clusters within [`RESYNCS_PER_SECOND`].
fn min_resync_interval(clusters: usize) -> Duration {
    Duration::from_secs(1) * u32::try_from(clusters).unwrap_or(u32::MAX) / RESYNCS_PER_SECOND
}

/// The delay before a cluster's next periodic reconcile.
pub fn resync_interval(settled: bool, unchanged_for: Duration, crowd: OperatorLoad) -> Duration {
    match (settled, unchanged_for > STUCK_THRESHOLD) {
        (true, _) => SETTLED_RESYNC_INTERVAL.max(min_resync_interval(crowd.rings)),
        (false, _) if !crowd.has_nodes_to_poll => crowd.pause(NO_NODES_RESYNC_INTERVAL),
        // Poll often while a node copies or starts, but limit the CPU cost when many clusters do
        // so.
        (false, false) => CHANGING_RESYNC_INTERVAL.max(min_resync_interval(crowd.unhealthy) / 4),
        (false, true) => crowd.pause(STUCK_RESYNC_INTERVAL),
    }
}
