//! Classifies the replicas of a token that has a leader as in sync, behind, cut off or in doubt, by
//! their engines' reports. If several replicas claim to lead, the others are judged against the
//! *best* leader. That is the leader with a majority, or else the leader with the newest data.
//! If there is no leader because most voters need a full copy, the best log stands in for it.
//!
//! The rules are:
//!
//! ```text
//! needs a full copy, or has diverged from the best leader -> behind: it copies a replica
//! in sync, but had other data when leaders were turned on -> behind: a copy makes it equal
//! not in sync, or does not follow the best leader         -> cut off: no node is taken down
//! there is no leader, or the leader has an outdated log   -> in doubt
//! the token replicates a home datacenter                  -> behind if it needs a full copy,
//!                                                            else in sync
//! ```

use std::cmp::Reverse;

use dynomite_api::contract::{
    EngineFacts, EngineState, HomeFacts, NodeReport, OrderFacts, OrderPosition, OrderRole,
};

use super::Node;
use super::missed_writes::Behind;

/// The state of a replica relative to the best leader of its token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    InSync,
    /// The replica can only catch up by a full copy.
    Behind(Behind),
    /// The replica serves, but is not in sync with the named leader.
    CutOff(String),
    /// The replica may be missing log entries. Unlike `CutOff`, this does not keep another replica
    /// from leaving service for a full copy.
    Unsure,
}

pub(super) struct Judged<'n> {
    pub(super) node: &'n str,
    pub(super) standing: Standing,
    /// Whether to avoid this replica as a donor, because a node that copied it would soon have to
    /// copy another replica.
    pub(super) is_poor_donor: bool,
}

/// A proven node whose engine supports leader-based replication, with the parts of its report that
/// are needed to classify it.
struct Member<'n> {
    name: &'n str,
    rack: &'n str,
    serves: bool,
    is_to_renew: bool,
    report: &'n NodeReport,
    engine: &'n EngineFacts,
    facts: &'n OrderFacts,
    position: OrderPosition,
}

impl<'n> Member<'n> {
    fn of(node: &'n Node<'_>) -> Option<Self> {
        let report = node.heard()?;
        let engine = report.engine.as_ref()?;
        let facts = engine.order.as_ref()?;
        let counts = node.has_proof() && !node.terminating();
        counts.then(|| Self {
            name: &node.name,
            rack: &node.rack.name,
            serves: node.proven(),
            is_to_renew: node.is_to_renew(),
            report,
            engine,
            facts,
            position: facts.position.unwrap_or_default(),
        })
    }

    fn follows(&self, leader: &Self) -> bool {
        self.facts.role == OrderRole::Follower && self.facts.leader == leader.rack
    }

    /// Whether this leader is outdated: it has no majority, and another replica has seen a newer
    /// leader. That newer leader was elected during a partition, and has stepped down since.
    fn is_overtaken(&self, members: &[Self]) -> bool {
        let is_ahead = |it: &Self| !it.follows(self) && it.position.elected > self.position.elected;
        !self.facts.majority && members.iter().any(is_ahead)
    }

    fn has_other_base(&self, leader: &Self) -> bool {
        let bases = self.facts.position.zip(leader.facts.position);
        bases.is_some_and(|(own, other)| own.base != other.base)
    }

    /// The racks that vote, according to this engine. An empty list means that every rack votes.
    fn voters(&self) -> &[String] {
        self.engine.quorum_racks.as_deref().unwrap_or_default()
    }

    /// Whether this replica belongs to a voting rack, but may not vote yet.
    fn awaits_admission(&self) -> bool {
        let racks = self.voters();
        !self.facts.admitted && (racks.is_empty() || racks.iter().any(|rack| rack == self.rack))
    }

    /// Whether this replica has a log, but no leader can be elected until a voter has copied that
    /// log, because most voters need a full copy. All voters must have reported, because a missing
    /// voter may have a better log.
    fn must_be_copied(&self, members: &[Self]) -> bool {
        let of_rack = |rack: &String| members.iter().find(|it| it.rack == rack);
        let voters: Option<Vec<_>> = self.voters().iter().map(of_rack).collect();
        let is_stuck = |voters: Vec<&Self>| {
            2 * voters.iter().filter(|it| it.facts.needs_copy).count() > voters.len()
        };
        self.facts.position.is_some() && !self.facts.needs_copy && voters.is_some_and(is_stuck)
    }

    /// Whether the engine's report on replication is up to date. That normally needs the engine
    /// state `Normal`, because a node that has just finished a full copy may still report its state
    /// from before the copy. The exception is a node that was told to copy a replica. Its engine is
    /// not `Normal` either, but the node must count as behind until it has left service.
    fn has_current_facts(&self) -> bool {
        self.engine.state == EngineState::Normal || self.is_to_renew
    }

    /// Classifies a replica in a follower datacenter. Lag alone counts as in sync here. The home
    /// has all of this replica's writes, so its lag is no reason to keep another replica from being
    /// taken down.
    fn judge_as_follower_of_home(&self, is_home_reached: bool) -> Judged<'n> {
        let standing = if self.facts.needs_copy && self.has_current_facts() {
            // Also infer from the log whether the ring has just joined its home, because release
            // 0.5 does not report `has_other_base`. A log from before the first home usually means
            // that it has.
            let has_other_base = self.facts.home.as_ref().is_some_and(|it| it.has_other_base);
            let term = self.facts.position.map(|it| it.elected.term);
            Standing::Behind(Behind::home(
                has_other_base || term.is_some_and(|it| !it.epoch().is_named()),
            ))
        } else {
            Standing::InSync
        };
        Judged {
            node: self.name,
            standing,
            is_poor_donor: self.facts.needs_copy || is_home_reached && self.facts.refuses_quorum,
        }
    }

    fn behind(&self, leader: &Self) -> Option<Behind> {
        if !self.has_current_facts() {
            return None;
        }
        let reference = leader.name.to_owned();
        // Ignore `apart` (diverged) if this replica follows `leader`. It has then diverged from
        // some other leader, and copying its own leader would not change that.
        if self.facts.needs_copy || self.facts.apart && !self.follows(leader) {
            return Some(Behind {
                reference,
                lacks: self.position.lags(&leader.position).max(1),
                drops: if self.facts.apart {
                    self.position.unconfirmed
                } else {
                    0
                },
                ..Behind::default()
            });
        }
        let is_in_sync = self.follows(leader) && self.position.in_sync;
        ((is_in_sync || self.is_to_renew) && self.has_other_base(leader)).then_some(Behind {
            reference,
            other_base: true,
            ..Behind::default()
        })
    }

    fn standing(&self, leader: &Self) -> Standing {
        if self.name == leader.name {
            return Standing::InSync;
        }
        if let Some(behind) = self.behind(leader) {
            return Standing::Behind(behind);
        }
        let has_no_vote = leader.facts.majority && self.awaits_admission();
        if self.follows(leader) && self.position.in_sync && !has_no_vote {
            return Standing::InSync;
        }
        // Do not report the replica as cut off if the leader has diverged from another leader and
        // has no majority. Only a full copy can reconcile diverged leaders, and the operator starts
        // no copy while a node is cut off. The same applies if `leader` only stands in for a leader.
        let can_be_followed = leader.facts.role == OrderRole::Leader && !leader.facts.apart;
        if self.serves && (leader.facts.majority || can_be_followed) {
            Standing::CutOff(leader.name.to_owned())
        } else {
            Standing::Unsure
        }
    }
}

/// Classifies the proven replicas of one token; `None` if all of them use classical (leaderless)
/// replication.
pub(super) fn judge<'n, 'a: 'n>(
    replicas: impl Iterator<Item = &'n Node<'a>>,
) -> Option<Vec<Judged<'n>>> {
    let members: Vec<Member<'n>> = replicas.filter_map(Member::of).collect();
    if members
        .iter()
        .all(|it| it.facts.role == OrderRole::Classical)
    {
        return None;
    }
    let homes = members.iter().filter_map(|it| it.facts.home.as_ref());
    if homes
        .max_by_key(|it| (it.epoch, !it.follows()))
        .is_some_and(HomeFacts::follows)
    {
        let is_reached = members.iter().any(|it| it.facts.majority);
        let judged = members
            .iter()
            .map(|it| it.judge_as_follower_of_home(is_reached));
        return Some(with_outvoted(&members, judged.collect()));
    }
    let leads = |it: &Member<'_>| it.facts.role == OrderRole::Leader;
    let has_leader = members.iter().any(leads);
    let leaders = members
        .iter()
        .filter(|it| leads(it) || !has_leader && it.must_be_copied(&members));
    let best = leaders.max_by_key(|it| {
        // Compare `last` too, because a leader may not know yet that its entries have committed.
        let entries = (it.position.elected, it.position.committed, it.position.last);
        (
            it.facts.majority,
            it.report.proof.accepted,
            entries,
            Reverse(it.name),
        )
    });
    let judged = members.iter().map(|own| {
        let is_best = best.is_some_and(|best| best.name == own.name);
        let differs = best.is_some_and(|best| own.has_other_base(best));
        let reference = best.filter(|best| !(is_best && best.is_overtaken(&members)));
        let standing = reference.map_or(Standing::Unsure, |best| own.standing(best));
        // Do not avoid a follower as a donor only because it lags. It lags under every burst of
        // writes, so the operator would keep sending the nodes new donor lists.
        let follows = best.is_some_and(|best| own.follows(best));
        let is_cut_off = matches!(standing, Standing::CutOff(_)) && !follows;
        Judged {
            node: own.name,
            standing,
            is_poor_donor: !is_best
                && (own.facts.needs_copy || own.facts.apart || differs || is_cut_off),
        }
    });
    Some(with_outvoted(&members, judged.collect()))
}

/// Marks a replica as behind if a comparison has found that its keys differ from the majority's,
/// even if it is the leader. The replica must then copy a healthy replica. This applies only to
/// stores of the same version, because different versions may describe equal data differently, and
/// no copy would change that.
fn with_outvoted<'n>(members: &[Member<'n>], mut judged: Vec<Judged<'n>>) -> Vec<Judged<'n>> {
    let is_outvoted = |it: &Member<'_>| it.report.compare.as_ref().is_some_and(|it| it.outvoted);
    let version = |it: &Member<'n>| it.report.store.as_ref().map(|store| &store.version);
    let mut pairs = members.iter().zip(&judged);
    let Some((sound, _)) =
        pairs.find(|(it, judged)| it.serves && !is_outvoted(it) && !judged.is_poor_donor)
    else {
        return judged;
    };
    for (own, judged) in members.iter().zip(&mut judged) {
        let takes_part = judged.standing == Standing::InSync || own.is_to_renew;
        if is_outvoted(own) && takes_part && version(own) == version(sound) {
            judged.is_poor_donor = true;
            judged.standing = Standing::Behind(Behind {
                reference: sound.name.to_owned(),
                outvoted: true,
                ..Behind::default()
            });
        }
    }
    judged
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{CompareReport, Source};
    use dynomite_protocol::order::LogIndex;

    use super::*;
    use crate::capabilities::warm_up::donors::donors;
    use crate::fake_cluster::FakeCluster;
    use crate::plan::Action;
    use crate::ring::Ring;
    use crate::ring::missed_writes::SyncState;
    use crate::safety;
    use crate::wait::LeaveRefusal;

    const A: &str = "ring-a-0";
    const B: &str = "ring-b-0";
    const C: &str = "ring-c-0";

    /// A ring of one token whose leader is in rack a. `change` edits what each engine reports about
    /// replication. The node of rack c also reports a gap in its sequence numbers, which would make
    /// it count as behind in leaderless replication.
    fn world(change: impl Fn(&str, &mut OrderFacts, &mut OrderPosition)) -> FakeCluster {
        let mut world = FakeCluster::settled(3, 1);
        for (name, life) in &mut world.lives {
            let source = Source {
                last: 9,
                missing: if name == C { vec![(2, 3)] } else { Vec::new() },
                closed_seconds: None,
            };
            life.received = Some([("earlier".to_owned(), source)].into_iter().collect());
            life.order = OrderFacts {
                role: if name == A {
                    OrderRole::Leader
                } else {
                    OrderRole::Follower
                },
                leader: "a".to_owned(),
                majority: true,
                admitted: true,
                ..OrderFacts::default()
            };
            let mut position = OrderPosition {
                last: LogIndex(50),
                committed: LogIndex(50),
                in_sync: true,
                ..OrderPosition::default()
            };
            change(name, &mut life.order, &mut position);
            life.order.position = Some(position);
        }
        world.tick();
        world
    }

    fn sync(world: &FakeCluster) -> SyncState {
        let cluster = world.cluster();
        Ring::new(&cluster, &world.observed).sync
    }

    /// Each node that the next reconcile tells to discard its proof and copy a replica, with the
    /// reason.
    fn distrusted(world: &FakeCluster) -> Vec<(String, String)> {
        let actions = world.plan().actions.into_iter();
        let told = actions.filter_map(|planned| match planned.action {
            Action::Assign { node, desired, .. } => Some((node, desired.distrust?.why)),
            _ => None,
        });
        told.collect()
    }

    #[test]
    fn the_numbers_of_coordinators_do_not_count() {
        let world = world(|_, _, _| ());
        assert_eq!(world.reasons(), [""; 0]);
        assert_eq!(sync(&world).in_doubt(), None);
    }

    #[test]
    fn replicas_that_need_a_copy_are_renewed_one_at_a_time() {
        let world = world(|name, facts, position| {
            if name != A {
                (facts.needs_copy, position.in_sync, position.last.0) = (true, false, 10);
            }
        });
        let sync = sync(&world);
        let behind = sync.behind(C).expect("it is behind");
        assert_eq!((&*behind.reference, behind.lacks, behind.drops), (A, 40, 0));
        let told = distrusted(&world);
        assert_eq!((told.len(), &*told[0].0), (1, B));
    }

    #[test]
    fn outvoted_replicas_copy_a_sound_replica_one_at_a_time() {
        for (outvoted, renewed) in [
            (&[C][..], Some((C, A))),
            (&[A], Some((A, B))),
            (&[A, B], Some((A, C))),
            (&[A, B, C], None),
        ] {
            let mut world = world(|_, _, _| ());
            for (name, life) in &mut world.lives {
                life.compare = Some(CompareReport {
                    outvoted: outvoted.contains(&name.as_str()),
                    ..CompareReport::default()
                });
            }
            world.tick();
            let told = distrusted(&world);
            assert_eq!(told.len(), renewed.iter().count(), "{outvoted:?}");
            if let Some((node, reference)) = renewed {
                assert!(
                    told[0].0 == node && told[0].1.ends_with(reference),
                    "{told:?}"
                );
            }
        }
    }

    #[test]
    fn of_leaders_that_are_apart_the_one_with_most_committed_entries_stays() {
        let world = world(|name, facts, position| {
            (facts.role, facts.majority, facts.apart) = (OrderRole::Leader, false, name != C);
            (position.committed.0, position.last.0, position.unconfirmed) = match name {
                B => (50, 52, 2),
                _ => (40, 90, 7),
            };
        });
        let sync = sync(&world);
        let all = sync.all_behind();
        let all: Vec<_> = all
            .map(|(node, it)| (node.as_str(), &*it.reference, it.drops))
            .collect();
        assert_eq!(all, [(A, B, 7)]);
        assert_eq!(distrusted(&world)[0].0, A);
    }

    #[test]
    fn another_base_is_copied_without_talk_of_missed_writes() {
        let world = world(|name, _, position| position.base = u64::from(name == B));
        let told = distrusted(&world);
        assert_eq!((told.len(), &*told[0].0), (1, B));
        for text in [told[0].1.clone(), world.waits()[0].message()] {
            assert!(text.contains("no write is missing"), "{text}");
        }
    }

    #[test]
    fn no_node_leaves_while_a_replica_is_not_in_step() {
        let changes: [fn(&mut OrderFacts, &mut OrderPosition); 3] = [
            |_, position| position.in_sync = false,
            |facts, _| (facts.role, facts.majority) = (OrderRole::Leader, false),
            |facts, _| facts.admitted = false,
        ];
        for change in changes {
            let world = world(|name, facts, position| {
                if name == B {
                    change(facts, position);
                }
            });
            let cluster = world.cluster();
            let ring = Ring::new(&cluster, &world.observed);
            let refusal = LeaveRefusal::OtherCutOff {
                other: B.to_owned(),
            };
            assert_eq!(
                safety::may_leave(&cluster, &ring, &ring.nodes[2], world.now).map(drop),
                Err(refusal)
            );
            assert!(ring.sync.trails(B) && !ring.sync.trails(C));
            assert_eq!(world.reasons(), ["NodeCutOff"]);
        }
    }

    #[test]
    fn a_leader_without_a_majority_may_lack_the_writes_of_a_later_term() {
        for (counter, may_lack) in [(0, false), (2, true)] {
            let world = world(|name, facts, position| {
                facts.majority = false;
                if name != A {
                    (facts.role, position.elected.term.counter) = (OrderRole::Waiting, counter);
                }
            });
            assert_eq!(sync(&world).may_lack(A, B), may_lack);
        }
    }

    #[test]
    fn without_a_leader_nobody_is_behind_and_a_stale_donor_comes_last() {
        let world = world(|name, facts, _| {
            (facts.role, facts.needs_copy) = (OrderRole::Waiting, name == B);
        });
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        assert_eq!(ring.sync.all_behind().count(), 0);
        assert!(ring.sync.may_lack(A, C));
        let donors = donors(&ring, &ring.nodes[0]);
        assert_eq!([&*donors[0].name, &*donors[1].name], [C, B]);
    }
}
