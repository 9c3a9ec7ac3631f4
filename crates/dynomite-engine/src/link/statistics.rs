//! Collects connection statistics for three kinds of link: to the store, to peers in this
//! datacenter, and to peers in other datacenters. The links do not own these counters, because a
//! peer with a new address gets a new link, and a counter must never decrease.

use super::connection::{Link, LinkCounters};
use crate::interface::{Histogram, StoreTraffic};

#[derive(Debug, Default)]
pub struct LinkStatistics {
    pub store: LinkGroup,
    /// The peers of this datacenter.
    pub local: LinkGroup,
    pub remote: LinkGroup,
    pub store_traffic: StoreTraffic,
}

#[derive(Debug, Default)]
pub struct LinkGroup {
    /// Microseconds from a request to its answer.
    pub latency: Histogram,
    /// The number of unanswered requests on a link, sampled each time a request is sent.
    pub queue: Histogram,
    /// Connections that could not be established, had an error, or closed with unanswered requests.
    pub errors: u64,
    /// How often a working link has gone down. Each such event is an *eject*.
    pub ejects: u64,
    /// The time of the last eject in milliseconds since 1970; 0 before the first.
    pub ejected_at: u64,
    /// The summed counters of the links that were removed.
    pub removed: LinkCounters,
}

impl LinkStatistics {
    pub(super) fn of(&mut self, link: &Link) -> &mut LinkGroup {
        match (&link.peer, link.same_dc) {
            (None, _) => &mut self.store,
            (Some(_), true) => &mut self.local,
            (Some(_), false) => &mut self.remote,
        }
    }

    pub(crate) fn reset_histograms(&mut self) {
        for group in [&mut self.store, &mut self.local, &mut self.remote] {
            (group.latency, group.queue) = Default::default();
        }
    }
}

impl std::ops::AddAssign for LinkCounters {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.request_bytes += other.request_bytes;
        self.responses += other.responses;
        self.response_bytes += other.response_bytes;
        self.disconnects += other.disconnects;
        self.missed_writes += other.missed_writes;
        self.timeouts += other.timeouts;
        self.mismatches += other.mismatches;
    }
}
