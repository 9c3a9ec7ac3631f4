//! Failures and other events that a test can inject into a node.

use dynomite_api::contract::{
    Broken, CompareRound, CompareTally, FINDING_WRITES_MISSED, Finding, Received,
};

use super::{FakeCluster, Life};
use crate::capabilities::restore::tests;
use crate::observed::Seen;

impl FakeCluster {
    /// Removes a pod and its in-memory state. Its volume keeps the store's files, and the last
    /// desired state that the operator sent.
    pub(crate) fn kill(&mut self, pod: &str) {
        self.observed.pods.remove(pod);
        self.observed.reports.remove(pod);
        if let Some(life) = self.lives.get_mut(pod) {
            *life = Life {
                desired: life.desired.take(),
                keys: life.files.unwrap_or(life.keys),
                before: life.before,
                served_until: life.served_until,
                account: life.account.take(),
                data: std::mem::take(&mut life.data),
                previous: life.previous.take(),
                received: life.received.as_ref().map(|_| Received::default()),
                ..Life::default()
            };
        }
    }

    /// Crashes a store. The store keeps the keys in its files, unless loading a backup has
    /// overwritten the files.
    pub(crate) fn crash_store(&mut self, name: &str) {
        if let Some(life) = self.lives.get_mut(name) {
            (life.proof, life.warming) = (None, false);
            life.keys = life.files.take().unwrap_or(life.keys);
            tests::store_ended(life);
        }
    }

    /// Makes a node report that it has missed writes, and that it continues to serve until a donor
    /// answers.
    pub(crate) fn misses_writes(&mut self, name: &str) {
        let Some(Seen::Known(report)) = self.observed.reports.get_mut(name) else {
            panic!("it was heard");
        };
        report.findings.push(Finding {
            reason: FINDING_WRITES_MISSED.to_owned(),
            message: "it serves until a donor answers".to_owned(),
            since: report.at,
            remedies: 0,
        });
    }

    /// Makes the node that leads a comparison of the replicas' data report `found` as the result.
    /// If the comparison was aborted, `broken` is the reason.
    pub(crate) fn ends_comparison(
        &mut self,
        leader: &str,
        found: CompareTally,
        broken: Option<&str>,
    ) {
        let now = self.now;
        let life = self.lives.get_mut(leader).expect("it lives");
        let order = life.desired.as_ref().and_then(|d| d.compare.clone());
        let order = order.expect("it was told");
        assert_eq!(order.leader, leader);
        let said = life.compare.as_mut().expect("it knows comparisons");
        said.left = found.left;
        said.last = Some(CompareRound {
            round: order.round,
            basis: order.basis,
            started_at: now,
            finished_at: Some(now),
            broken: broken.map(|reason| Broken {
                reason: reason.to_owned(),
                message: "it ended early".to_owned(),
            }),
            found,
        });
        self.tick();
    }
}
