//! Decides when the operator polls a node for its report. A node that answers or refuses is polled
//! in every reconcile. A node that times out is polled with backoff.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use dynomite_api::contract::NodeReport;
use dynomite_planner::Seen;
use dynomite_protocol::backoff::doubled;
use tokio::time::Instant;

/// The backoff after a node's first timeout.
pub(crate) const MIN_POLL_BACKOFF: Duration = Duration::from_millis(250);
/// The longest backoff.
const MAX_POLL_BACKOFF: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub enum Answer {
    Report(Box<NodeReport>),
    /// The request failed at once. A starting pod refuses connections until its sidecar
    /// listens.
    Refused(String),
    /// The request timed out.
    Hung(String),
}

/// The backoff of nodes that time out, by pod UID.
#[derive(Default)]
pub struct PollBackoffs {
    silent: HashMap<String, Silence>,
}

struct Silence {
    address: IpAddr,
    why: String,
    tries: u32,
    until: Instant,
}

impl PollBackoffs {
    /// The node's last error, if its backoff has not ended.
    pub fn reason(&self, pod_uid: &str, address: IpAddr, now: Instant) -> Option<String> {
        let silence = self.silent.get(pod_uid)?;
        (silence.address == address && now < silence.until).then(|| silence.why.clone())
    }

    /// Records a node's answer, and returns it as the planner sees it.
    pub fn note(
        &mut self,
        pod_uid: &str,
        address: IpAddr,
        answer: Answer,
        now: Instant,
    ) -> Seen<NodeReport> {
        let why = match answer {
            Answer::Report(report) => {
                self.silent.remove(pod_uid);
                return Seen::Known(*report);
            }
            Answer::Refused(why) => {
                self.silent.remove(pod_uid);
                return Seen::Unknown(why);
            }
            Answer::Hung(why) => why,
        };
        let tries = self
            .silent
            .get(pod_uid)
            .filter(|silence| silence.address == address)
            .map_or(0, |silence| silence.tries);
        let silence = Silence {
            address,
            why: why.clone(),
            tries: tries.saturating_add(1),
            until: now + poll_backoff(tries),
        };
        self.silent.insert(pod_uid.to_owned(), silence);
        Seen::Unknown(why)
    }

    /// Forgets the backoff of each pod for which `is_there` returns false.
    pub fn keep_only(&mut self, is_there: impl Fn(&str) -> bool) {
        self.silent.retain(|uid, _| is_there(uid));
    }
}

/// The backoff after `tries` earlier failures: doubled each time, with a limit.
pub fn poll_backoff(tries: u32) -> Duration {
    doubled(MIN_POLL_BACKOFF, tries, MAX_POLL_BACKOFF)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::queue::Priority;
    use crate::requeue::interval::OperatorLoad;
    use crate::requeue::interval::resync_interval;
    use crate::requeue::interval::{RESYNCS_PER_SECOND, STUCK_RESYNC_INTERVAL};

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[tokio::test(start_paused = true)]
    async fn a_silent_node_is_asked_ever_more_rarely_and_a_new_address_at_once() {
        let mut pauses = PollBackoffs::default();
        let mut now = Instant::now();
        let mut asked = 0;
        let end = now + Duration::from_mins(1);
        while now < end {
            if pauses.reason("uid", HERE, now).is_none() {
                asked += 1;
                pauses.note("uid", HERE, Answer::Hung("silent".into()), now);
            }
            now += Duration::from_millis(50);
        }
        // Backoffs of 0.25 + 0.5 + 1 + 2 + 4 seconds, then one poll every five seconds.
        assert!((14..=18).contains(&asked), "{asked}");
        assert_eq!(pauses.reason("uid", HERE, now).as_deref(), Some("silent"));
        let elsewhere = IpAddr::V4(Ipv4Addr::BROADCAST);
        assert_eq!(pauses.reason("uid", elsewhere, now), None);
        pauses.keep_only(|_| false);
        assert_eq!(pauses.reason("uid", HERE, now), None);
    }

    #[test]
    fn connections_are_bounded_when_all_rings_are_in_need() {
        let among = |rings, in_need| OperatorLoad {
            rings,
            unhealthy: in_need,
            has_nodes_to_poll: true,
        };
        assert!(among(10, 0).keeps_connections(Priority::Resync));
        assert!(among(1000, 1).keeps_connections(Priority::Unhealthy));
        assert!(!among(1000, 1).keeps_connections(Priority::Resync));
        assert!(!among(1000, 1000).keeps_connections(Priority::Unhealthy));
    }

    #[test]
    fn pauses_grow_and_never_pass_the_limit() {
        let all: Vec<Duration> = (0..40).map(poll_backoff).collect();
        assert!(all.windows(2).all(|pair| pair[0] <= pair[1]));
        assert_eq!((all[0], all[39]), (MIN_POLL_BACKOFF, MAX_POLL_BACKOFF));
    }

    #[test]
    fn a_settled_cluster_is_looked_at_most_rarely() {
        let (long, crowd) = (Duration::from_hours(1), crowd(1, 1, true));
        assert!(
            resync_interval(false, Duration::ZERO, crowd) < resync_interval(false, long, crowd)
        );
        assert!(resync_interval(false, long, crowd) < resync_interval(true, Duration::ZERO, crowd));
    }

    fn crowd(rings: usize, in_need: usize, asks: bool) -> OperatorLoad {
        OperatorLoad {
            rings,
            unhealthy: in_need,
            has_nodes_to_poll: asks,
        }
    }

    #[test]
    fn however_many_rings_there_are_looks_without_a_cause_cost_the_same() {
        let long = Duration::from_hours(1);
        for rings in [50_usize, 200, 1000, 5000] {
            for (settled, in_need, asks) in
                [(true, 0, true), (false, rings, true), (false, rings, false)]
            {
                let pause = resync_interval(settled, long, crowd(rings, in_need, asks));
                let looks = rings as u128 * 1000 / pause.as_millis();
                assert!(
                    looks <= u128::from(RESYNCS_PER_SECOND),
                    "{rings} rings: {looks} a second"
                );
            }
        }
        // One unhealthy ring among thousands of healthy rings is reconciled as often as if it were
        // alone.
        assert_eq!(
            resync_interval(false, long, crowd(5000, 1, true)),
            STUCK_RESYNC_INTERVAL
        );
    }
}
