//! Gathers the facts about a ring on which the defaults of its spec depend.

use dynomite_api::crd::RingFacts;

use crate::objects::Images;
use crate::observed::{Observed, Seen};
use crate::ring::access::past;
use crate::spec::{Cluster, settings};

impl Cluster {
    /// Resolves the defaults that depend on the ring's pods and on its past.
    #[must_use]
    pub fn given(self, observed: &Observed) -> Self {
        let mut images = (self.racks.iter()).map(|it| Images::of_rack(&self, observed, &it.name));
        let facts = RingFacts {
            awaits_upgrade: !images.any(|it| it.safe_defaults),
            has_netflix_engine: has_netflix_engine(&self, observed),
            access: past::find(&self, observed),
            ..self.facts
        };
        self.with_facts(facts)
    }
}

/// Whether a node runs an engine without a log. The spec cannot tell, because any image may hold
/// either engine. The last answer stands while an engine is down, so that a restart does not change
/// the durability.
fn has_netflix_engine(cluster: &Cluster, observed: &Observed) -> bool {
    let had = cluster.facts.has_netflix_engine;
    if !had && settings::runs_our_engine(&cluster.spec, &cluster.defaults) {
        return false;
    }
    let reports = observed.reports.values().filter_map(Seen::known);
    let engines = reports.filter_map(|report| report.engine.as_ref());
    let (ours, others): (Vec<_>, Vec<_>) = engines.partition(|it| it.order.is_some());
    !others.is_empty() || had && ours.len() < cluster.racks.len() * cluster.tokens.len()
}
