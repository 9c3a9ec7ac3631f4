//! Checks the invariants that must hold for every plan of every test.

use super::{FakeCluster, Life, summary};
use crate::plan::{Action, Plan};
use crate::ring::{Ring, recreated_ring};
use crate::spec::ObjectKind;

impl FakeCluster {
    /// Checks the invariants of a plan.
    pub(crate) fn check(&self, plan: &Plan) {
        let disruptive = plan.disruptions();
        let stops_ring =
            || self.in_pass(|it| it.cluster.deleting || it.underway.restore_at_nodes().is_some());
        assert!(
            disruptive <= 1 || stops_ring(),
            "two disruptions: {:?}",
            summary(plan)
        );
        for planned in &plan.actions {
            if let Action::Delete {
                uid, name, kind, ..
            } = &planned.action.clone().without_budgets()
            {
                assert!(!uid.is_empty(), "{name} is deleted without a UID");
                if *kind == ObjectKind::Pod {
                    self.check_loss(name);
                }
            }
        }
    }

    /// Checks that a pod with proven data is deleted only if enough other replicas really have the
    /// data.
    fn check_loss(&self, pod: &str) {
        let proven = |name: &String| {
            let life = self.lives.get(name).filter(|life| life.proof.is_some());
            life.filter(|_| self.observed.pods.contains_key(name))
        };
        let cluster = self.cluster();
        // Skip the check for a ring that has never served, because it has no data to lose. Also
        // skip it for a ring with one rack, because no other replica could keep the data.
        let served = recreated_ring::served_since(&cluster, &self.observed).is_some();
        let matters = served && cluster.racks.len() > 1;
        let Some(life) = proven(&pod.to_owned()).filter(|_| matters) else {
            return;
        };
        let token = life.desired.as_ref().map(|d| d.node.token);
        let same = |other: &Life| other.desired.as_ref().map(|d| d.node.token) == token;
        let names = self.lives.keys().filter(|name| *name != pod);
        let stay = names.filter_map(proven).filter(|other| same(other)).count();
        let ring = Ring::new(&cluster, &self.observed);
        let required = token.map(|token| ring.headroom(&cluster, token, None).required);
        assert!(Some(stay) >= required, "{pod} leaves and {stay} stay");
    }
}
