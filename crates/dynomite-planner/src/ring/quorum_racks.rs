//! Decides which racks count for a quorum.
//!
//! Every rack gets every write. A rack counts from the moment when all its nodes hold the data,
//! until the racks that replace it hold its data:
//!
//! ```text
//! spec.racks     a b c    a b c d        x y z                       x y z
//! racks count    a b c -> a b c d ...    a b c -> +x +y +z -> -a -b -c
//!                         ^ d has all data                    ^ x, y and z can do without them
//! ```
//!
//! Each engine has a *list* of the racks that count. Two majorities must always share a replica,
//! although engines learn of a new list at different times. This holds for two lists that differ by
//! one rack, as in Raft's single-server membership changes. So the list changes by one rack at a
//! time, and only while every engine reports the current list. The operator reads the list from the
//! nodes' reports. It uses the list in the status only while no node with a list is reachable.

use std::collections::BTreeSet;

use super::comparisons::Comparison;
use super::holdings::Holdings;
use super::{Node, Ring, durability};
use crate::observed::pod_status::may_run;
use crate::reason;
use crate::spec::Cluster;
use crate::wait::Notice;

/// The names of racks, in alphabetical order.
pub(crate) type Racks = Vec<String>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// The lists of voting racks that engines use or are about to use. Empty if the engines count
    /// every rack.
    pub in_use: Vec<Racks>,
    /// The list of voting racks that every node should have. A rack that was removed from the spec
    /// stays in it until the `safety` module allows its removal. Empty if every rack counts.
    pub wanted: Racks,
    /// Whether every engine uses `wanted`, and no other change is due.
    is_at_rest: bool,
    /// The name of a node whose engine does not support such a list, and always counts every rack.
    pub unaware: Option<String>,
}

enum ReportedList<'a> {
    /// No engine runs on the node, and none will start there with an old list of voting racks.
    Nothing,
    /// An engine may be running on the node, or may come back, and its list of voting racks is
    /// unknown.
    Unknown,
    /// The node's engine does not support a list of voting racks, and counts every rack.
    Unaware,
    /// The list of voting racks that the sidecar has received, and the list that the engine uses,
    /// if the engine runs.
    Holds(&'a [String], Option<&'a [String]>),
}

impl ReportedList<'_> {
    fn of<'a>(cluster: &Cluster, ring: &Ring<'_>, node: &'a Node<'_>) -> ReportedList<'a> {
        let Ok(report) = &node.report else {
            return match node.pod {
                Some(pod) if may_run(pod) => ReportedList::Unknown,
                _ => ReportedList::Nothing,
            };
        };
        let Some(held) = &report.desired else {
            return ReportedList::Nothing;
        };
        let engine = report.engine.as_ref();
        let uses = engine.map(|engine| engine.quorum_racks.as_deref());
        // Ignore a list of voting racks that a restarted pod has read from its volume, if the pod's
        // rack does not vote or was removed. The list can keep changing while such a rack is down.
        // So this copy may be many changes old, and the other nodes must not go back to it.
        let is_outdated = |list: &[String]| {
            let is_from_volume = held.pod_uid != report.pod_uid;
            let is_awaited =
                list.contains(&node.rack.name) && cluster.rack_spec(&node.rack.name).is_some();
            is_from_volume && !list.is_empty() && (!is_awaited || is_dropped(ring, &node.rack.name))
        };
        match (held.quorum_racks.as_deref(), uses) {
            (None, _) | (_, Some(None)) => ReportedList::Unaware,
            (Some(held), _) if is_outdated(held) => ReportedList::Unknown,
            (Some(_), None) if report.engine_process.running => ReportedList::Unknown,
            (Some(held), None) => ReportedList::Holds(held, None),
            (Some(held), Some(uses)) => ReportedList::Holds(held, uses),
        }
    }
}

/// Whether the rack does not vote according to any up-to-date pod. A pod is up to date if the
/// operator has sent it a list of voting racks since it started.
fn is_dropped(ring: &Ring<'_>, rack: &String) -> bool {
    let mut lists = (ring.all().filter_map(Node::heard))
        .filter_map(|report| {
            let held = report.desired.as_ref();
            held.filter(|it| it.pod_uid == report.pod_uid)?
                .quorum_racks
                .as_ref()
        })
        .peekable();
    lists.peek().is_some() && lists.all(|it| !it.is_empty() && !it.contains(rack))
}

impl Counted {
    /// Reads the lists of voting racks from the nodes' reports, and decides which list the nodes
    /// should get next.
    pub(crate) fn new(cluster: &Cluster, ring: &Ring<'_>) -> Self {
        let (mut held, mut in_use, mut unheard) = (Vec::new(), BTreeSet::new(), false);
        for node in ring.all() {
            match ReportedList::of(cluster, ring, node) {
                ReportedList::Nothing => {}
                ReportedList::Unknown => unheard = true,
                ReportedList::Unaware => {
                    return Self {
                        unaware: Some(node.name.clone()),
                        ..Self::default()
                    };
                }
                ReportedList::Holds(document, engine) => {
                    // Treat an engine that has not got its list of voting racks yet as unknown,
                    // because until then it counts the racks of whichever peers it knows.
                    unheard |= !document.is_empty() && engine.is_some_and(<[String]>::is_empty);
                    held.push(document);
                    in_use.extend([document].into_iter().chain(engine));
                }
            }
        }
        let is_new = in_use.iter().all(|list| list.is_empty());
        in_use.remove(&[][..]);
        let recorded = &cluster.status_quorum_racks;
        if ring.served_since.is_some() && is_new && unheard && !recorded.is_empty() {
            // Use the list of voting racks from the status. The unreachable nodes still use that
            // list, so a new node must get the same one.
            return Self {
                in_use: vec![recorded.clone()],
                wanted: recorded.clone(),
                ..Self::default()
            };
        }
        if ring.served_since.is_none() || is_new {
            let leaving = ring.leaving.iter().map(|node| &node.rack.name);
            let all = cluster.racks.iter().map(|rack| &rack.name).chain(leaving);
            let all: BTreeSet<&String> = all.collect();
            return Self {
                wanted: all.into_iter().cloned().collect(),
                ..Self::default()
            };
        }
        let in_use: Vec<Racks> = in_use.into_iter().map(<[String]>::to_vec).collect();
        let present = present(cluster, ring, &held);
        let mut nodes = ring.nodes.iter().chain(ring.leaving_with_returning());
        let is_known = !unheard && !nodes.any(|node| may_return(cluster, node, &present));
        let is_settled = in_use.len() == 1 && held.iter().all(|list| *list == present);
        let may_change = is_known && is_settled;
        let next = may_change.then(|| next(cluster, ring, &present)).flatten();
        Self {
            in_use,
            is_at_rest: may_change && next.is_none(),
            wanted: next
                .filter(|it| keeps_writes(cluster, ring, &present, it))
                .unwrap_or(present),
            unaware: None,
        }
    }

    /// The list of voting racks without `rack`, which is being removed. `None` unless the engines
    /// can safely switch to that list now.
    pub(crate) fn without(&self, cluster: &Cluster, ring: &Ring<'_>, rack: &str) -> Option<Racks> {
        let next = without(&self.wanted, rack).filter(|it| it.len() < self.wanted.len())?;
        (self.is_at_rest && keeps_writes(cluster, ring, &self.wanted, &next)).then_some(next)
    }

    /// Warns if engines that do not support a list of quorum racks count racks that hold no data.
    pub(crate) fn notice(&self, cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
        let node = self.unaware.as_ref()?;
        let of_many = cluster.required_of(3) > 1;
        let racks = cluster.racks.iter().map(|rack| rack.name.as_str());
        let empty: Vec<&str> = racks.filter(|rack| has_nothing(ring, rack)).collect();
        (of_many && !empty.is_empty() && ring.served_since.is_some()).then(|| {
            let message = format!(
                "racks without data ({}) count for every quorum, so writes may fail: the engine of \
                 node {node} cannot leave them out. Take them out of spec.racks until their nodes \
                 can start, or run the engine of this project on every node",
                empty.join(", ")
            );
            Notice::informs(reason::EMPTY_RACKS_COUNT, message)
        })
    }

    pub(crate) fn racks(&self, cluster: &Cluster) -> usize {
        let longest = self.in_use.iter().map(Vec::len).max();
        longest.unwrap_or(cluster.racks.len())
    }

    /// Whether a rack is in any list of voting racks that an engine uses.
    pub(crate) fn counts(&self, rack: &str) -> bool {
        let mut lists = self.in_use.iter();
        lists.any(|list| list.iter().any(|counted| counted == rack))
    }

    /// Whether a node is not running and its rack does not count: the ring works without it.
    pub(crate) fn is_dispensable(&self, node: &Node<'_>) -> bool {
        !self.in_use.is_empty() && !self.counts(&node.rack.name) && node.address().is_none()
    }
}

/// Whether a node is down, and has a list of voting racks saved on its volume. The node may restart
/// while the operator is down, and use that old list. So the other nodes' list must not get more
/// than one change ahead of it, even if its rack no longer votes. A pod that cannot start counts only
/// in a voting rack of the spec, because a lost zone must not block its own removal.
fn may_return(cluster: &Cluster, node: &Node<'_>, present: &[String]) -> bool {
    let rack = &node.rack.name;
    let is_needed = cluster.rack_spec(rack).is_some() && present.contains(rack);
    let is_away = node.report.is_err() && !node.pod.is_some_and(may_run);
    is_away && has_volume(node) && (is_needed || node.is_on_its_way())
}

/// The list of voting racks that all nodes must have before the next change. If the nodes have two
/// different lists, this is the later one.
fn present(cluster: &Cluster, ring: &Ring<'_>, held: &[&[String]]) -> Racks {
    let lists: BTreeSet<&[String]> = held.iter().copied().filter(|l| !l.is_empty()).collect();
    let follows = |list: &&&[String]| {
        let mut others = lists.iter().filter(|other| other != list);
        others.any(|other| {
            let leaving = other.iter().filter(|it| cluster.rack_spec(it).is_none());
            let shorter = leaving.filter_map(|rack| without(other, rack));
            shorter
                .chain(next(cluster, ring, other))
                .any(|it| it == **list)
        })
    };
    let later = lists.iter().find(follows).or(lists.first());
    later.map_or_default(|list| list.to_vec())
}

fn without(list: &[String], rack: &str) -> Option<Racks> {
    let others = list.iter().filter(|other| *other != rack);
    Some(others.cloned().collect()).filter(|racks: &Racks| !racks.is_empty())
}

/// The list of voting racks that should follow `present`. It adds one rack that has all data, or
/// removes one rack that has no data to lose.
fn next(cluster: &Cluster, ring: &Ring<'_>, present: &[String]) -> Option<Racks> {
    let with = |rack: &str| {
        let racks = present.iter().map(String::as_str).chain([rack]);
        let racks: BTreeSet<&str> = racks.collect();
        racks.into_iter().map(str::to_owned).collect()
    };
    let mut declared = cluster.racks.iter().map(|rack| &rack.name);
    if let Some(rack) =
        declared.find(|rack| !present.contains(rack) && holds_all_data(cluster, ring, rack))
    {
        return Some(with(rack));
    }
    let is_declared = |rack: &String| cluster.rack_spec(rack).is_some();
    let empty = |rack: &&String| is_declared(rack) && has_nothing(ring, rack);
    if let Some(rack) = present.iter().find(empty) {
        return without(present, rack).filter(|_| !awaits_majority(ring, present));
    }
    let gone = |rack: &&String| !is_declared(rack) && !runs(ring, rack);
    without(present, present.iter().find(gone)?)
}

/// Whether a rack without data must stay in the list of voting racks for now. This concerns lists
/// of odd length. Once such a list is one shorter, half of its racks count as having every
/// committed write, because they overlap with every majority. But that half may miss writes that a
/// majority of the longer list committed. So the empty rack stays until the racks with data are in
/// sync, provided that they are enough for a majority.
fn awaits_majority(ring: &Ring<'_>, present: &[String]) -> bool {
    let others = || present.iter().filter(|it| !has_nothing(ring, it));
    let is_in_step = |node: &Node<'_>| {
        node.order().is_some_and(|it| it.majority) && !ring.sync.trails(&node.name)
    };
    !present.len().is_multiple_of(2)
        && others().count() > present.len() / 2
        && ring.all().any(|it| ring.sync.is_ordered(&it.name))
        && !others().all(|rack| ring.of_rack(rack).all(is_in_step))
}

/// Whether changing the voting racks from `present` to `next` is safe for a ring with durability
/// `Disk`. Such a ring keeps a rack voting for as long as that rack may have the only remaining
/// copy of a write.
fn keeps_writes(cluster: &Cluster, ring: &Ring<'_>, present: &[String], next: &[String]) -> bool {
    let stays = |node: &Node<'_>| next.contains(&node.rack.name);
    let mut tokens = ring.tokens.by_ordinal.iter();
    next.len() > present.len()
        || tokens
            .all(|it| durability::shortfall(cluster, ring, *it, present.len(), stays).is_none())
}

/// Whether every node of a rack in the spec is ready and has all writes, so that the rack may start
/// to vote.
fn holds_all_data(cluster: &Cluster, ring: &Ring<'_>, rack: &str) -> bool {
    let level = |node: &Node<'_>| {
        let is_behind = ring.sync.behind(&node.name).is_some();
        // Do not let the rack vote while a comparison of the replicas' keys is due. The rack's
        // values could outvote the writes that it has missed.
        let holdings = ring.sync.holdings(node.token);
        let is_scattered = holdings.is_some_and(Holdings::is_scattered)
            && ring.comparison(cluster, node.token) == Comparison::Due;
        !is_behind && !is_scattered && !ring.sync.trails(&node.name) && !node.is_to_renew()
    };
    ring.of_rack(rack).all(|node| node.ready() && level(node))
}

/// Whether a rack in the spec holds no data and cannot start. Some external cause keeps each of its
/// pods from running, and none of them ever had a volume.
fn has_nothing(ring: &Ring<'_>, rack: &str) -> bool {
    ring.of_rack(rack)
        .all(|node| node.address().is_none() && node.blocker.is_some() && !has_volume(node))
}

fn has_volume(node: &Node<'_>) -> bool {
    let spec = node.claim.and_then(|claim| claim.spec.as_ref());
    spec.is_some_and(|spec| spec.volume_name.is_some())
}

/// Whether a rack that was removed from the spec still has pods, or its pods are being recreated.
fn runs(ring: &Ring<'_>, rack: &str) -> bool {
    ring.leaving_with_returning()
        .any(|node| node.rack.name == rack)
}

/// How many voting replicas of a token are ready, and how many the consistency level needs. The
/// difference is the token's *headroom*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headroom {
    pub ready: usize,
    /// Replicas that are ready, or may be ready.
    pub at_best: usize,
    /// How many replicas the consistency level needs.
    pub required: usize,
}

impl Headroom {
    fn spare(&self) -> i64 {
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        count(self.ready) - count(self.required)
    }
}

impl Ring<'_> {
    /// How many replicas of a token are ready and how many are needed, if the node `without` is
    /// left out. This uses the stricter of the read and write consistency levels. While the engines
    /// use two different lists of voting racks, it returns the worse result.
    pub fn headroom(
        &self,
        cluster: &Cluster,
        token: dynomite_api::Token,
        without: Option<&str>,
    ) -> Headroom {
        let is_ready = |node: &Node<'_>| Some(node.ready() && node.takes_part(cluster));
        self.headroom_where(cluster, token, without, &is_ready)
    }

    /// Like [`Ring::headroom`], but `is_ready` decides which nodes are ready. It returns `None` if
    /// that is unknown.
    pub(crate) fn headroom_where(
        &self,
        cluster: &Cluster,
        token: dynomite_api::Token,
        without: Option<&str>,
        is_ready: &dyn Fn(&Node<'_>) -> Option<bool>,
    ) -> Headroom {
        let of = |nodes: &mut dyn Iterator<Item = &Node<'_>>, racks: usize| {
            let mut headroom = Headroom {
                ready: 0,
                at_best: 0,
                required: cluster.required_of(racks),
            };
            for node in nodes.filter(|node| Some(node.name.as_str()) != without) {
                let ready = is_ready(node);
                headroom.ready += usize::from(ready == Some(true));
                headroom.at_best += usize::from(ready != Some(false));
            }
            headroom
        };
        let by_list = self.counted.in_use.iter().map(|list| {
            let mut holders = self.holders(token);
            let counts = |node: &&Node<'_>| list.contains(&node.rack.name);
            of(&mut holders.by_ref().filter(counts), list.len())
        });
        by_list
            .min_by_key(Headroom::spare)
            .unwrap_or_else(|| of(&mut self.replicas(token), cluster.racks.len()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use dynomite_api::crd::{ConditionType, condition};
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::{self, FakeCluster};
    use crate::observed::Seen;
    use crate::safety;

    /// Sets `spec.racks` to these racks. A rack that already exists keeps its settings.
    fn declare(world: &mut FakeCluster, racks: &[&str]) {
        world.edit(|spec| {
            let racks = racks.iter().map(|name| {
                let mut known = spec.racks.iter().filter(|rack| rack.name == **name);
                let new = || serde_json::from_value(json!({ "name": name })).expect("a rack");
                known.next().cloned().unwrap_or_else(new)
            });
            spec.racks = racks.collect();
        });
    }

    /// The list of voting racks that each running engine uses.
    fn lists(world: &FakeCluster) -> BTreeMap<String, Racks> {
        let runs = |name: &&String| world.observed.pods.contains_key(*name);
        let lives = world.lives.iter().filter(|(name, _)| runs(name));
        let used = lives.filter_map(|(name, life)| {
            let desired = life.desired.as_ref()?;
            let list = life.counts.as_ref().unwrap_or(&desired.quorum_racks);
            Some((name.clone(), list.clone()))
        });
        used.collect()
    }

    /// Finds two lists of voting racks whose majorities could have no rack in common.
    fn split(lists: &BTreeMap<String, Racks>) -> Option<(&Racks, &Racks)> {
        let majority = |list: &Racks| list.len() / 2 + 1;
        let apart = |one: &Racks, other: &Racks| {
            let all: BTreeSet<&String> = one.iter().chain(other).collect();
            majority(one) + majority(other) <= all.len()
        };
        let pairs = lists
            .values()
            .flat_map(|one| lists.values().map(move |o| (one, o)));
        pairs.into_iter().find(|(one, other)| apart(one, other))
    }

    /// Whether every engine finds a quorum of racks that hold the data.
    fn is_served(world: &FakeCluster) -> bool {
        let holds = |rack: &String| {
            let life = world.lives.get(&format!("ring-{rack}-0"));
            life.is_some_and(|life| life.proof.is_some())
        };
        lists(world).values().all(|list| {
            let up = list.iter().filter(|rack| holds(rack)).count();
            up > list.len() / 2
        })
    }

    #[test]
    fn racks_that_cannot_start_do_not_count() {
        let mut world = FakeCluster::settled(3, 1);
        for rack in ["d", "e", "f"] {
            world.blocked.push(format!("ring-{rack}-0"));
        }
        declare(&mut world, &["a", "b", "c", "d", "e", "f"]);
        for _ in 0..10 {
            world.pass();
            assert!(is_served(&world), "{:?}", lists(&world));
        }
        let status = world.resource.status.clone().expect("it was published");
        let available = condition(&status.conditions, ConditionType::Available);
        assert_eq!(
            available.expect("it is set").status,
            "True",
            "{available:?}"
        );
        assert!(
            status
                .tokens
                .iter()
                .all(|t| (t.required, t.headroom) == (2, 1))
        );
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        assert_eq!(
            safety::may_leave(&cluster, &ring, &ring.nodes[0], world.now),
            Ok(vec![])
        );
        // Two of the racks start, and count once they hold the data.
        world.blocked.truncate(1);
        for node in ["ring-e-0", "ring-f-0"] {
            world.kill(node);
        }
        for _ in 0..20 {
            world.pass();
            assert!(is_served(&world), "{:?}", lists(&world));
        }
        assert_eq!(lists(&world)["ring-a-0"], ["a", "b", "c", "e", "f"]);
    }

    #[test]
    fn racks_are_exchanged_without_a_moment_in_which_none_serves() {
        for (from, to) in [
            (3, &["x", "y", "z"][..]),
            (3, &["a", "y", "z"]),
            (3, &["a", "b", "c", "d", "e"]),
            (5, &["a", "b", "c"]),
            (1, &["a", "b", "c"]),
        ] {
            let mut world = FakeCluster::settled(from, 1);
            declare(&mut world, to);
            let mut passes = 0;
            while lists(&world).values().any(|list| *list != *to) || lists(&world).len() > to.len()
            {
                world.pass();
                assert!(is_served(&world), "{from} {to:?}: {:?}", lists(&world));
                assert_eq!(split(&lists(&world)), None);
                passes += 1;
                assert!(passes < 60, "{from} {to:?}: {:?}", lists(&world));
            }
            world.settle();
        }
    }

    #[test]
    fn a_new_rack_that_never_held_anything_is_taken_off_and_one_with_a_volume_is_not() {
        let mut world = FakeCluster::new(fake_cluster::resource(5, 1));
        world
            .blocked
            .extend(["ring-d-0".to_owned(), "ring-e-0".to_owned()]);
        for _ in 0..30 {
            world.pass();
        }
        assert_eq!(lists(&world)["ring-a-0"], ["a", "b", "c"]);
        world.blocked.push("ring-c-0".to_owned());
        let claim = world.observed.claims.get_mut("data-ring-c-0");
        let spec = claim.expect("it is there").spec.get_or_insert_default();
        spec.volume_name = Some("volume-of-c".to_owned());
        world.kill("ring-c-0");
        for _ in 0..10 {
            world.pass();
        }
        assert_eq!(lists(&world)["ring-a-0"], ["a", "b", "c"]);
    }

    #[test]
    fn an_engine_that_knows_no_lists_keeps_all_from_using_them() {
        let mut world = FakeCluster::settled(3, 1);
        declare(&mut world, &["a", "b", "c", "d"]);
        world.settle();
        let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-d-0") else {
            panic!("it was heard");
        };
        report.engine.as_mut().expect("it runs").quorum_racks = None;
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        assert_eq!(ring.counted.unaware.as_deref(), Some("ring-d-0"));
        assert!(ring.counted.wanted.is_empty());
        let token = ring.nodes[0].token;
        assert_eq!(ring.headroom(&cluster, token, None).required, 3);
    }

    #[test]
    fn new_racks_get_the_old_list_while_no_old_node_is_heard() {
        let mut world = FakeCluster::settled(3, 1);
        world.mute.extend(lists(&world).into_keys());
        for racks in [["d", "f", "g"], ["e", "f", "g"], ["b", "c", "g"]] {
            declare(&mut world, &racks);
            for _ in 0..3 {
                world.pass();
                for (node, list) in lists(&world) {
                    assert_eq!(list, ["a", "b", "c"], "{node}");
                }
            }
        }
        assert!(lists(&world).contains_key("ring-g-0"));
    }

    /// Something that the property test does between two reconciles.
    #[derive(Clone, Debug)]
    enum Turn {
        Declare(Vec<&'static str>),
        Restart(usize),
        Mute(usize),
        /// The operator's updates no longer reach this node.
        Deafen(usize),
        /// This node's engine keeps its present list of voting racks, and ignores newer lists.
        Lag(usize),
        Heal,
        Pass,
    }

    fn turn() -> impl Strategy<Value = Turn> {
        let racks = prop::sample::subsequence(vec!["a", "b", "c", "d", "e", "f", "g"], 3..=6);
        prop_oneof![
            2 => racks.prop_map(Turn::Declare),
            1 => (0..7_usize).prop_map(Turn::Restart),
            1 => (0..7_usize).prop_map(Turn::Mute),
            1 => (0..7_usize).prop_map(Turn::Deafen),
            2 => (0..7_usize).prop_map(Turn::Lag),
            3 => Just(Turn::Heal),
            8 => Just(Turn::Pass),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]
        #[test]
        fn two_majorities_always_share_a_rack(turns in prop::collection::vec(turn(), 10..50)) {
            let mut world = FakeCluster::settled(3, 1);
            for turn in turns {
                let running = lists(&world);
                let node = |at: usize| running.keys().nth(at % running.len().max(1)).cloned();
                match turn {
                    Turn::Declare(racks) => declare(&mut world, &racks),
                    Turn::Restart(at) => {
                        let gone = node(at).unwrap_or_default();
                        world.kill(&gone);
                    }
                    Turn::Mute(at) => world.mute.extend(node(at)),
                    Turn::Deafen(at) => world.deaf.extend(node(at)),
                    Turn::Lag(at) => {
                        if let Some((name, list)) = node(at).and_then(|n| running.get_key_value(&n)) {
                            let life = world.lives.get_mut(name).expect("it lives");
                            life.counts = Some(list.clone());
                        }
                    }
                    Turn::Heal => {
                        world.mute.clear();
                        world.deaf.clear();
                        world.lives.values_mut().for_each(|life| life.counts = None);
                    }
                    Turn::Pass => drop(world.pass()),
                }
                // Check only proven nodes, because only they answer clients. An unproven pod that
                // has restarted on an old volume may still have an old list of voting racks.
                let mut now = lists(&world);
                now.retain(|name, _| world.lives[name].proof.is_some());
                prop_assert_eq!(split(&now), None, "{:?}", now);
            }
        }
    }
}
