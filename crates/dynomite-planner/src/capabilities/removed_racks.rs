//! Deletes the racks that were removed from the spec, once the remaining racks have their data.

use dynomite_api::contract::Peer;
use kube::ResourceExt;

use crate::plan::{Action, Pass, Step, delete_seen};
use crate::spec::ObjectKind;
use crate::turns::racks::is_leaving;
use crate::wait::Wait;
use crate::{reason, safety};

/// Deletes at most one removed rack per reconcile. The rack's volumes stay, so that a removal by
/// mistake can be undone.
pub(crate) fn retire(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    let rack = safety::next_to_leave(pass.ring).unwrap_or_default();
    let next = pass.cluster.rack_name(rack);
    let sets = pass.underway.leaving_racks().iter();
    let Some(set) = sets.min_by_key(|it| {
        (
            it.metadata.deletion_timestamp.is_none(),
            it.name_any() != next,
        )
    }) else {
        services(pass, &mut step);
        return step;
    };
    let name = set.name_any();
    if set.metadata.deletion_timestamp.is_some() {
        step.wait(Wait::PodsLeaving { pods: vec![name] });
        return step;
    }
    if pass.is_moving() || pass.underway.moves_range() {
        return step;
    }
    let given_up = match safety::may_remove(pass.cluster, pass.ring, rack, pass.now) {
        Ok(given_up) => given_up,
        Err(refusal) => {
            step.wait(Wait::RackStays { set: name, refusal });
            return step;
        }
    };
    if let Some(action) = delete_seen(ObjectKind::StatefulSet, &set.metadata, false) {
        let why = "its rack is no longer in the spec";
        step.act(action, why);
        let message = format!("StatefulSet {name} is deleted: {why}; its volumes stay");
        step.act(Action::normal(reason::RACK_RETIRED, message), why);
        step.give_up(pass, given_up);
    }
    step
}

/// Deletes the Services of removed racks.
fn services(pass: &Pass<'_>, step: &mut Step) {
    for service in pass.observed.services.values() {
        let meta = &service.metadata;
        if is_leaving(pass.cluster, meta) && meta.deletion_timestamp.is_none() {
            let why = "its rack is no longer in the spec";
            step.delete(ObjectKind::Service, meta, false, why);
        }
    }
}

/// The peer list entries for removed racks that are still running. Their nodes get all writes,
/// because clients may still read from them.
///
/// Such a rack is listed with all its tokens, even if some of its nodes are gone. Otherwise the
/// engines would assign a missing node's keys to its neighbour, which does not have them.
pub(crate) fn leaving_peers(pass: &Pass<'_>) -> Vec<Peer> {
    let (cluster, mut peers) = (pass.cluster, Vec::new());
    let running = || pass.ring.leaving.iter().filter(|it| it.address().is_some());
    peers.extend(running().map(|it| it.as_peer(cluster, it.address())));
    for neighbour in running() {
        for (ordinal, token) in pass.ring.tokens.by_ordinal.iter().enumerate() {
            let host = cluster.host(&cluster.node_name(&neighbour.rack.name, ordinal));
            if peers.iter().all(|it| it.host != host) {
                peers.push(Peer {
                    host,
                    token: *token,
                    ..neighbour.as_peer(cluster, None)
                });
            }
        }
    }
    peers
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{CompareReport, CompareTally, Source};
    use dynomite_api::crd::LossReason;

    use crate::fake_cluster::{FakeCluster, Life};
    use crate::wait::Wait;

    #[test]
    fn a_removed_rack_goes_when_the_others_are_whole() {
        let mut world = FakeCluster::settled(3, 2);
        world.kill("ring-a-0");
        world.edit(|spec| {
            spec.racks.pop();
            spec.consistency = crate::fake_cluster::at_one();
        });
        let first = world.pass();
        assert!(!first.actions.iter().any(|p| p.action.disrupts()));
        assert!(world.observed.stateful_sets.contains_key("ring-c"));
        world.settle();
        assert!(!world.observed.stateful_sets.contains_key("ring-c"));
        assert!(!world.observed.services.contains_key("ring-c"));
        // The rack's volume claims are kept, and so are its entries in the ConfigMap of tokens.
        assert!(world.observed.claims.contains_key("data-ring-c-0"));
        let record = &world.observed.config_maps["ring-tokens"].data;
        assert!(record.as_ref().expect("data")["tokens.json"].contains("ring-c-1"));
    }

    /// Replaces all racks of a ring that holds keys.
    fn replace_all(from: usize, to: &[&str]) -> FakeCluster {
        let mut world = FakeCluster::settled(from, 1);
        for life in world.lives.values_mut() {
            life.keys = 8;
        }
        world.tick();
        let racks = to.iter().map(|name| serde_json::json!({ "name": name }));
        let racks: serde_json::Value = racks.collect();
        world.edit(|spec| {
            spec.racks = serde_json::from_value(racks).expect("racks");
            spec.consistency = crate::fake_cluster::at_one();
        });
        world
    }

    #[test]
    fn racks_that_replace_all_others_copy_them_first() {
        for (from, to) in [
            (1, &["z"][..]),
            (3, &["z"][..]),
            (3, &["x", "y", "z"][..]),
            (3, &["a"][..]),
        ] {
            let mut world = replace_all(from, to);
            for _ in 0..60 {
                let stalled = world.waits().into_iter().find(Wait::stalls);
                assert_eq!(stalled, None, "{from} racks replaced by {to:?}");
                world.pass();
            }
            let nodes: Vec<_> = world.observed.pods.keys().cloned().collect();
            let expected: Vec<_> = to.iter().map(|rack| format!("ring-{rack}-0")).collect();
            assert_eq!(nodes, expected);
            for node in &nodes {
                assert_eq!(world.lives[node].keys, 8, "{node} of {from} to {to:?}");
            }
        }
    }

    /// A ring of three racks that shrinks to rack `a`. For each node, `has` gives the writes that
    /// it has received from the node named `of`.
    fn only_a(of: &str, has: [Source; 3]) -> FakeCluster {
        let mut world = FakeCluster::settled(3, 1);
        let incarnation = format!("{}-engine", world.pod_uid(of));
        for (life, source) in world.lives.values_mut().zip(has) {
            life.received = Some([(incarnation.clone(), source)].into_iter().collect());
        }
        world.tick();
        world.edit(|spec| {
            spec.racks.truncate(1);
            spec.consistency = crate::fake_cluster::at_one();
        });
        world
    }

    fn source(last: u64, missing: &[(u64, u64)], closed_seconds: Option<u64>) -> Source {
        Source {
            last,
            missing: missing.to_vec(),
            closed_seconds,
        }
    }

    #[test]
    fn a_rack_that_stays_copies_what_it_missed_before_the_others_go() {
        let whole = || source(20, &[], None);
        let mut world = only_a("ring-b-0", [source(20, &[(4, 7)], None), whole(), whole()]);
        world.settle();
        assert_eq!(world.uids().len(), 1);
        let received = world.lives["ring-a-0"].received.clone();
        let received = received.expect("it numbers");
        assert!(received.sources().values().all(|s| s.missing.is_empty()));
    }

    #[test]
    fn racks_stay_while_nobody_knows_what_they_have() {
        type Trouble = fn(&mut FakeCluster) -> &mut Vec<String>;
        let troubles: [Trouble; 2] = [|world| &mut world.mute, |world| &mut world.starting];
        for trouble in troubles {
            let whole = || source(20, &[], None);
            let mut world = only_a("ring-b-0", [source(20, &[(4, 7)], None), whole(), whole()]);
            let unknown = ["ring-b-0", "ring-c-0"].map(str::to_owned);
            trouble(&mut world).extend(unknown);
            world.tick();
            for _ in 0..10 {
                world.pass();
            }
            assert_eq!(world.uids().len(), 3);
            let waits = world.waits();
            let stays = waits.iter().find(|w| w.reason() == "OtherNodeUnknown");
            let message = stays.expect("it is told").message();
            assert!(message.ends_with("bring it back"), "{message}");
            trouble(&mut world).clear();
            world.settle();
            assert_eq!(world.uids().len(), 1);
            let received = world.lives["ring-a-0"].received.clone();
            let received = received.expect("it numbers");
            assert!(received.sources().values().all(|s| s.missing.is_empty()));
        }
    }

    #[test]
    fn racks_stay_while_a_partition_lasts() {
        let has = || source(20, &[], None);
        let mut world = only_a("ring-b-0", [source(9, &[], Some(8)), has(), has()]);
        for _ in 0..10 {
            world.pass();
        }
        assert_eq!(world.uids().len(), 3);
        assert!(world.reasons().contains(&"OtherNodeCutOff"));
    }

    #[test]
    fn an_event_reports_writes_that_only_a_retired_rack_had() {
        let has = |gap| source(20, &[(gap, gap)], None);
        let mut world = only_a("ring-b-0", [has(2), has(2), has(9)]);
        for _ in 0..10 {
            world.pass();
        }
        assert_eq!(world.uids().len(), 1);
        assert_eq!(world.losses(), [(LossReason::WritesDropped, 1)]);
    }

    /// Rack `c` was partitioned off: it misses a write that the majority has, but has more writes
    /// in total.
    fn only_a_after_a_partition() -> FakeCluster {
        let majority = || source(20, &[(4, 7)], None);
        let minority = source(20, &[(9, 9)], None);
        only_a("ring-b-0", [majority(), majority(), minority])
    }

    fn assert_the_majority_won(world: &FakeCluster) {
        assert_eq!(world.uids().len(), 1);
        let received = world.lives["ring-a-0"].received.clone();
        let received = received.expect("it numbers");
        let gaps = received.sources().values().flat_map(|it| &it.missing);
        assert_eq!(gaps.collect::<Vec<_>>(), [&(4, 7)]);
    }

    #[test]
    fn the_minority_does_not_win_when_a_rack_of_the_majority_is_retired() {
        let mut world = only_a_after_a_partition();
        world.settle();
        assert_the_majority_won(&world);
    }

    #[test]
    fn the_minority_does_not_win_while_a_leaving_node_of_the_majority_is_silent() {
        let mut world = only_a_after_a_partition();
        world.mute.push("ring-b-0".to_owned());
        world.tick();
        for _ in 0..10 {
            world.pass();
        }
        world.mute.clear();
        world.settle();
        assert_the_majority_won(&world);
    }

    #[test]
    fn racks_stay_until_scattered_writes_are_compared() {
        let has = |gap| source(20, &[(gap, gap)], None);
        let mut world = only_a("ring-b-0", [has(1), has(2), has(3)]);
        for life in world.lives.values_mut() {
            life.compare = Some(CompareReport::default());
        }
        world.tick();
        for _ in 0..10 {
            world.pass();
        }
        assert_eq!(world.uids().len(), 3);
        assert!(world.reasons().contains(&"ComparedFirst"));
        world.ends_comparison("ring-a-0", CompareTally::default(), None);
        world.settle();
        assert_eq!(world.uids().len(), 1);
        assert_eq!(world.losses(), []);
    }

    #[test]
    fn a_rack_stays_until_the_others_have_its_data_in_their_files() {
        let mut world = replace_all(3, &["z"]);
        world.unwritten.push("ring-z-0".to_owned());
        for _ in 0..20 {
            world.pass();
        }
        assert!(world.lives["ring-z-0"].proof.is_some());
        assert_eq!(world.uids().len(), 4);
        assert!(
            world.reasons().contains(&"NotOnDisk"),
            "{:?}",
            world.reasons()
        );
        // The store loads its old, empty files.
        world.crash_store("ring-z-0");
        world.pass();
        world.unwritten.clear();
        world.settle();
        assert_eq!(world.uids().len(), 1);
        assert_eq!(world.lives["ring-z-0"].keys, 8);
    }

    #[test]
    fn nodes_that_leave_know_those_that_come() {
        let mut world = replace_all(3, &["z"]);
        let before = world.lives["ring-a-0"].desired.clone();
        world.slow.push("ring-z-0".to_owned());
        for _ in 0..4 {
            world.pass();
        }
        let life = &world.lives["ring-a-0"];
        assert_ne!(life.desired, before);
        let racks = |life: &Life| {
            let peers = &life.desired.as_ref().expect("it has one").peers;
            peers.iter().map(|p| p.rack.clone()).collect::<Vec<_>>()
        };
        assert_eq!(racks(life), ["b", "c", "z"]);
    }

    #[test]
    fn until_it_is_gone_its_nodes_are_peers() {
        let mut world = FakeCluster::settled(3, 1);
        world.mute.push("ring-a-0".to_owned());
        world.tick();
        world.edit(|spec| {
            spec.racks.pop();
            spec.consistency = crate::fake_cluster::at_one();
        });
        world.pass();
        world.pass();
        let desired = world.lives["ring-b-0"]
            .desired
            .as_ref()
            .expect("it has one");
        assert_eq!(desired.cluster_generation, 2);
        assert!(desired.peers.iter().any(|peer| peer.rack == "c"));
        world.mute.clear();
        world.settle();
        let desired = world.lives["ring-b-0"]
            .desired
            .as_ref()
            .expect("it has one");
        assert!(!desired.peers.iter().any(|peer| peer.rack == "c"));
    }
}
