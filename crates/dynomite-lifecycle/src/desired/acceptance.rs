//! Decides whether a node accepts a *desired document*, the configuration that the operator sends
//! to it. The update is a compare-and-set on the document's generation number. The document must be
//! for this pod and cluster, and must not be older than the current document.

use std::cmp::Ordering;

use dynomite_api::contract::{ClusterRef, NodeDesired};
use thiserror::Error;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DesiredRefusal {
    #[error("this is pod {own:?}, the document is for pod {given:?}")]
    Pod { own: String, given: String },
    /// The document is for another cluster, or for an earlier cluster of the same name.
    #[error(
        "this pod belongs to cluster {held:?}, the document is of cluster {given:?}, which is not known to be a later one of the same name"
    )]
    Cluster { held: String, given: String },
    #[error("the document that follows must have generation {expected}, this one has {given}")]
    Generation {
        /// The only generation that the node accepts now.
        expected: u64,
        given: u64,
    },
    /// The new document was derived from an older version of the DynomiteCluster than the current
    /// document.
    #[error("the node holds a document of cluster generation {held}, this one is of {given}")]
    ClusterGeneration { held: i64, given: i64 },
    #[error(
        "the node's ring was rescaled, and the document has no ring map: use an operator that can rescale rings"
    )]
    RingMap,
    /// The new document changes the node's token, rack or datacenter. That is refused, because the
    /// node's data belongs to them.
    #[error("{what} is {held} and cannot change, but the document says {given}")]
    Identity {
        what: &'static str,
        held: String,
        given: String,
    },
}

/// Whether the pod `pod_uid` accepts the new desired document `given` in place of its current
/// document `held`.
///
/// A `DynomiteCluster` that was recreated under its old name takes over the running pods. This
/// works in one direction only: an operator that still sees the deleted resource cannot take the
/// pods back.
///
/// A document that a previous pod left on the volume counts as `held`, and generations continue
/// from it. Any cluster may replace such a document, because a new ring adopts the volumes that it
/// is given. The only exception is an older cluster with the same name as the document's cluster.
pub fn accept(
    pod_uid: &str,
    held: Option<&NodeDesired>,
    given: &NodeDesired,
) -> Result<(), DesiredRefusal> {
    if given.node.pod_uid != pod_uid {
        return Err(DesiredRefusal::Pod {
            own: pod_uid.to_owned(),
            given: given.node.pod_uid.clone(),
        });
    }
    let expected = held.map_or(1, |held| held.generation.saturating_add(1));
    let Some(held) = held else {
        return follows(expected, given);
    };
    if held.rescale.is_some() && given.rescale.is_none() {
        return Err(DesiredRefusal::RingMap);
    }
    if held.cluster.uid == given.cluster.uid {
        same_identity(held, given)?;
        follows(expected, given)?;
        if given.cluster_generation < held.cluster_generation {
            return Err(DesiredRefusal::ClusterGeneration {
                held: held.cluster_generation,
                given: given.cluster_generation,
            });
        }
        return Ok(());
    }
    let same_pod = held.node.pod_uid == pod_uid;
    let may_follow = match order(&held.cluster, &given.cluster) {
        Some(order) => order.is_gt(),
        None => !same_pod,
    };
    if !may_follow {
        return Err(DesiredRefusal::Cluster {
            held: held.cluster.uid.clone(),
            given: given.cluster.uid.clone(),
        });
    }
    if same_pod {
        same_identity(held, given)?;
    }
    follows(expected, given)
}

/// Compares the creation time of cluster `given` with that of `held`, if both have the same name. A
/// cluster without a creation time counts as the earliest, because only an older operator omits it.
fn order(held: &ClusterRef, given: &ClusterRef) -> Option<Ordering> {
    let name = |of: &ClusterRef| (of.namespace.clone(), of.name.clone());
    let known = held.created.is_some() || given.created.is_some();
    (known && name(held) == name(given)).then(|| given.created.cmp(&held.created))
}

fn follows(expected: u64, given: &NodeDesired) -> Result<(), DesiredRefusal> {
    if given.generation == expected {
        return Ok(());
    }
    Err(DesiredRefusal::Generation {
        expected,
        given: given.generation,
    })
}

/// Checks that the new document keeps the node's token, rack and datacenter. They never change
/// while the cluster exists.
fn same_identity(held: &NodeDesired, given: &NodeDesired) -> Result<(), DesiredRefusal> {
    let (was, is) = (&held.node, &given.node);
    let parts = [
        ("the token", was.token.to_string(), is.token.to_string()),
        ("the rack", was.rack.clone(), is.rack.clone()),
        (
            "the datacenter",
            was.datacenter.clone(),
            is.datacenter.clone(),
        ),
    ];
    for (what, held, given) in parts {
        if held != given {
            return Err(DesiredRefusal::Identity { what, held, given });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use dynomite_api::Token;
    use dynomite_api::contract::{
        DesiredWriteOrder, EngineSettings, HealthSettings, NodeIdentity, ReadWriteConsistency,
        StoreSettings,
    };

    use super::*;

    fn at(second: i64) -> jiff::Timestamp {
        jiff::Timestamp::from_second(second).expect("in range")
    }

    fn document(generation: u64) -> NodeDesired {
        NodeDesired {
            cluster: ClusterRef {
                namespace: "default".to_owned(),
                name: "ring".to_owned(),
                uid: "c1".to_owned(),
                created: Some(at(100)),
            },
            cluster_generation: 5,
            generation,
            node: NodeIdentity {
                name: "ring-a-0".to_owned(),
                pod_uid: "p1".to_owned(),
                datacenter: "dc1".to_owned(),
                rack: "a".to_owned(),
                token: Token(7),
                host: "ring-a-0.nodes".to_owned(),
            },
            peers: Vec::new(),
            donors: Vec::new(),
            grant: None,
            copy_not_before: None,
            snapshot: None,
            restore: None,
            compare: None,
            distrust: None,
            hold: None,
            serve: true,
            majority_elsewhere: false,
            rescale: None,
            save_copy: None,
            leaving_modules: dynomite_protocol::store::Modules::NONE,
            archive: None,
            links: Vec::new(),
            consistency: ReadWriteConsistency::default(),
            quorum_racks: Vec::new(),
            history: dynomite_api::contract::RingHistory::default(),
            order: DesiredWriteOrder::Classical,
            log: dynomite_api::contract::DesiredLog::default(),
            access: None,
            engine: EngineSettings::default(),
            store: StoreSettings::default(),
            health: HealthSettings::default(),
        }
    }

    fn with(generation: u64, change: impl FnOnce(&mut NodeDesired)) -> NodeDesired {
        let mut document = document(generation);
        change(&mut document);
        document
    }

    fn verdict(held: Option<&NodeDesired>, given: &NodeDesired) -> &'static str {
        match accept("p1", held, given) {
            Ok(()) => "taken",
            Err(DesiredRefusal::Pod { .. }) => "pod",
            Err(DesiredRefusal::RingMap) => "ring map",
            Err(DesiredRefusal::Cluster { .. }) => "cluster",
            Err(DesiredRefusal::Generation { .. }) => "generation",
            Err(DesiredRefusal::ClusterGeneration { .. }) => "cluster generation",
            Err(DesiredRefusal::Identity { what, .. }) => what,
        }
    }

    #[test]
    fn the_first_document_has_generation_one_and_names_this_pod() {
        assert_eq!(verdict(None, &document(1)), "taken");
        assert_eq!(verdict(None, &document(0)), "generation");
        assert_eq!(verdict(None, &document(9)), "generation");
        let other = with(1, |given| given.node.pod_uid = "p2".to_owned());
        assert_eq!(verdict(None, &other), "pod");
    }

    #[test]
    fn a_document_follows_the_one_that_is_held() {
        let held = document(3);
        let table: Vec<(&str, NodeDesired)> = vec![
            ("taken", document(4)),
            ("generation", document(3)),
            ("generation", document(2)),
            ("generation", document(5)),
            ("taken", with(4, |given| given.cluster_generation = 6)),
            (
                "cluster generation",
                with(4, |given| given.cluster_generation = 4),
            ),
            ("pod", with(4, |given| given.node.pod_uid = "p0".to_owned())),
            (
                "cluster",
                with(4, |given| given.cluster.uid = "c2".to_owned()),
            ),
            ("the token", with(4, |given| given.node.token = Token(8))),
            (
                "the rack",
                with(4, |given| given.node.rack = "b".to_owned()),
            ),
            (
                "the datacenter",
                with(4, |given| given.node.datacenter = "dc2".to_owned()),
            ),
        ];
        for (expected, given) in table {
            assert_eq!(verdict(Some(&held), &given), expected, "{given:?}");
        }
    }

    #[test]
    fn only_a_later_incarnation_takes_over_a_pod_that_runs() {
        type ProcessChange = fn(&mut NodeDesired);
        let table: Vec<(&str, ProcessChange)> = vec![
            ("taken", |given| given.cluster.created = Some(at(101))),
            ("cluster", |_| ()),
            ("cluster", |given| given.cluster.created = Some(at(99))),
            ("cluster", |given| given.cluster.created = None),
            ("cluster", |given| {
                given.cluster.created = Some(at(101));
                given.cluster.name = "other".to_owned();
            }),
            ("cluster", |given| {
                given.cluster.created = Some(at(101));
                given.cluster.namespace = "other".to_owned();
            }),
            ("the token", |given| {
                given.cluster.created = Some(at(101));
                given.node.token = Token(8);
            }),
            ("generation", |given| {
                given.cluster.created = Some(at(101));
                given.generation = 1;
            }),
        ];
        let held = document(3);
        for (expected, change) in table {
            let given = with(4, |given| {
                given.cluster.uid = "c2".to_owned();
                // A recreated resource starts again at generation 1.
                given.cluster_generation = 1;
                change(given);
            });
            assert_eq!(verdict(Some(&held), &given), expected, "{given:?}");
            if expected == "taken" {
                // An operator that still sees the earlier cluster cannot take the pod back.
                let late = with(5, |late| late.cluster_generation = 99);
                assert_eq!(verdict(Some(&given), &late), "cluster");
            }
        }
        // A cluster without a creation time, which an older operator did not send, counts as the
        // earlier cluster.
        let untold = with(3, |held| held.cluster.created = None);
        let later = with(4, |given| given.cluster.uid = "c2".to_owned());
        assert_eq!(verdict(Some(&untold), &later), "taken");
        let mut both = later.clone();
        both.cluster.created = None;
        assert_eq!(verdict(Some(&untold), &both), "cluster");
    }

    #[test]
    fn an_earlier_incarnation_does_not_get_a_volume_that_moved() {
        let moved = |created: i64| {
            with(3, |held| {
                held.node.pod_uid = "p0".to_owned();
                held.cluster.uid = "c2".to_owned();
                held.cluster.created = Some(at(created));
            })
        };
        assert_eq!(verdict(Some(&moved(99)), &document(4)), "taken");
        assert_eq!(verdict(Some(&moved(101)), &document(4)), "cluster");
    }

    #[test]
    fn a_volume_that_moved_to_a_new_pod_keeps_the_order_and_the_token() {
        let held = with(3, |held| held.node.pod_uid = "p0".to_owned());
        assert_eq!(verdict(Some(&held), &document(4)), "taken");
        assert_eq!(verdict(Some(&held), &document(1)), "generation");
        let other_token = with(4, |given| given.node.token = Token(8));
        assert_eq!(verdict(Some(&held), &other_token), "the token");
    }

    #[test]
    fn a_cluster_made_again_adopts_the_volume_of_its_predecessor() {
        let held = with(3, |held| {
            held.node.pod_uid = "p0".to_owned();
            held.cluster.uid = "c0".to_owned();
            held.cluster.created = None;
            held.cluster_generation = 99;
        });
        assert_eq!(verdict(Some(&held), &document(4)), "taken");
        assert_eq!(verdict(Some(&held), &document(1)), "generation");
    }
}
