//! When this node takes part in a comparison or a merge, and when it withdraws from a running round.

use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{
    Broken, CompareOrder, CompareRound, CompareTally, NodeDesired, OrderRole, ProofKind,
};
use dynomite_lifecycle::settle_time;
use jiff::Timestamp;
use tokio::sync::watch;

use super::{Assignment, Comparer, broken};
use crate::driver_channels::SidecarView;

impl Comparer {
    pub(super) fn order<'a>(&self, desired: Option<&'a NodeDesired>) -> Option<&'a CompareOrder> {
        let order = desired?.compare.as_ref()?;
        (order.pod_uid == self.site.pod_uid).then_some(order)
    }

    /// The node's current work: a comparison while it serves, a merge while it has no proof.
    pub(super) fn work(&self, view: &SidecarView) -> Option<Assignment> {
        let desired = view.desired.as_deref()?;
        let order = self.order(Some(desired))?;
        let takes_part = match order.merge {
            Some(_) => view.report.proof.kind == ProofKind::Unproven,
            None => view.donates && view.ready,
        };
        if !takes_part {
            return None;
        }
        let timeout = Duration::from_millis(u64::from(desired.engine.timeout_ms));
        let facts = view.report.engine.as_ref().and_then(|it| it.order.as_ref());
        let has_role = facts.is_some_and(|facts| facts.role != OrderRole::Classical);
        Some(Assignment {
            is_ordered: has_role && order.merge.is_none(),
            order: order.clone(),
            own: desired.node.name.clone(),
            cluster_uid: desired.cluster.uid.clone(),
            token: desired.node.token,
            settle: settle_time(self.settle, timeout),
        })
    }

    /// Follows the orders in the desired document until the driver ends.
    pub(crate) async fn attend(self: Arc<Self>, mut view: watch::Receiver<SidecarView>) {
        loop {
            let work = self.work(&view.borrow_and_update());
            let led = |order: &CompareOrder| {
                let mut state = self.state();
                let last = state
                    .round(order)
                    .as_ref()
                    .filter(|last| last.round == order.round);
                last.is_some_and(|last| last.finished_at.is_some())
            };
            match work {
                Some(work) if work.order.leader == work.own && !led(&work.order) => {
                    let goes_on = |view: &SidecarView| self.work(view).as_ref() == Some(&work);
                    let withdrawn = async {
                        // An error means that the driver has ended.
                        let _ = view.wait_for(|view| !goes_on(view)).await;
                    };
                    self.begins(&work);
                    let ended = tokio::select! {
                        ended = self.lead(&work) => ended,
                        () = withdrawn => match work.order.merge {
                            // The operator repeats the order when it reaches all replicas again.
                            Some(_) => continue,
                            None => Err(broken("Withdrawn", "the ring is not settled any more")),
                        },
                    };
                    self.ends(&work.order, ended);
                }
                other => {
                    if other.is_none() {
                        *self.own.lock().await = None;
                    }
                    if view.changed().await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn begins(&self, work: &Assignment) {
        tracing::info!(round = work.order.round, "comparison of replicas started");
        let mut state = self.state();
        let last = state.round(&work.order);
        if work.order.merge.is_some()
            && last
                .as_ref()
                .is_some_and(|last| last.round == work.order.round)
        {
            return;
        }
        *last = Some(CompareRound {
            round: work.order.round,
            basis: work.order.basis.clone(),
            started_at: Timestamp::now(),
            finished_at: None,
            broken: None,
            found: CompareTally::default(),
        });
    }

    fn ends(&self, order: &CompareOrder, ended: Result<(), Broken>) {
        let state = &mut *self.state();
        if let Some(last) = state.round(order) {
            last.finished_at = Some(Timestamp::now());
            last.broken = ended.err();
            tracing::info!(round = last.round, found = ?last.found, broken = ?last.broken, "comparison of replicas ended");
            if last.broken.is_none() && order.merge.is_none() {
                state.left = last.found.left;
            }
        }
    }
}
