//! How often a cluster is reconciled when nothing wakes it, and how many rings keep their connections.

use std::time::Duration;

use crate::queue::Priority;

/// The reconcile interval of a cluster that is changing.
const LOOK_MOVING: Duration = Duration::from_millis(300);

/// The reconcile interval of an unsettled cluster without a change for [`PATIENCE`].
pub(crate) const LOOK_STUCK: Duration = Duration::from_secs(2);

/// The reconcile interval of a settled cluster.
const LOOK_SETTLED: Duration = Duration::from_secs(5);

/// The reconcile interval of a cluster without a node to poll. The watches report all
/// other changes.
const LOOK_UNHEARD: Duration = Duration::from_secs(20);

/// The limit on periodic reconciles a second. With more clusters the intervals grow, so
/// the idle cost stays constant.
pub(crate) const LOOKS_A_SECOND: u32 = 10;

/// How many rings keep their connections open. A connection takes more memory than the rest of its
/// node, and after an outage all rings are in need at once.
const CONNECTED_RINGS_MAX: usize = 50;

/// After this long without a change, an unsettled cluster is reconciled less often.
const PATIENCE: Duration = Duration::from_mins(1);

/// The operator's load, which stretches a cluster's intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crowd {
    pub rings: usize,
    /// The number of clusters that are not as declared.
    pub in_need: usize,
    /// Whether a node of this cluster can be asked.
    pub asks: bool,
}

impl Crowd {
    /// Whether the connections to a ring's nodes stay open until the next reconcile.
    pub fn keeps_connections(self, need: Priority) -> bool {
        let rings = match need {
            Priority::Nothing => self.rings,
            Priority::Change | Priority::Help => self.in_need,
        };
        rings <= CONNECTED_RINGS_MAX
    }

    /// Stretches the pause of an unhealthy cluster to leave time for the others.
    pub fn pause(self, pause: Duration) -> Duration {
        pause.max(share(self.in_need))
    }
}

/// The shortest interval for each of so many clusters.
fn share(clusters: usize) -> Duration {
    Duration::from_secs(1) * u32::try_from(clusters).unwrap_or(u32::MAX) / LOOKS_A_SECOND
}

/// The pause before a cluster's next periodic reconcile.
pub fn next_look(settled: bool, unchanged_for: Duration, crowd: Crowd) -> Duration {
    match (settled, unchanged_for > PATIENCE) {
        (true, _) => LOOK_SETTLED.max(share(crowd.rings)),
        (false, _) if !crowd.asks => crowd.pause(LOOK_UNHEARD),
        // A node that copies or starts is asked often, within a limit for the processor.
        (false, false) => LOOK_MOVING.max(share(crowd.in_need) / 4),
        (false, true) => crowd.pause(LOOK_STUCK),
    }
}
