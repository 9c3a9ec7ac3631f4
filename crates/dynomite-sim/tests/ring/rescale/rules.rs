//! Tests that each safety rule of a key migration is needed. Each test runs a *story* (a script of
//! faults) that is safe with the rule, and harms clients without it.

use dynomite_engine::Protection;
use dynomite_lifecycle::ProcessName;
use dynomite_protocol::rescale::RescaleTask;
use dynomite_sim::mutation::Without;
use dynomite_sim::ring::Freeze;
use dynomite_sim::time::ms;
use test_tier::seeds;

use super::faults::Role;
use super::mover::{BYSTANDER, Mover, OLD_KEYS, SOURCE, TARGET};
use super::{Story, expect_safe, plan, play};
use crate::testbed::Plan;

/// A failure counts as harm to a client if its message contains one of these strings. A ring that
/// only stalls, or keeps a key of another token, does not count.
const HARM: [&str; 5] = [
    "lost",
    "twice",
    "went back",
    "wrong reply",
    "deleted key is back",
];

/// Runs the fault script `story` with several seeds. Returns the first ring configuration with
/// which the script harms clients.
#[track_caller]
fn expect_harm(plan: impl Fn(u64) -> Plan, story: Story) -> Plan {
    let mut others = Vec::new();
    for seed in 0..20 {
        let mut mover = Mover::new(&plan(seed));
        match play(&mut mover, story).map(|()| mover.judge()) {
            Ok(Err(fault)) if HARM.iter().any(|it| fault.contains(it)) => {
                eprintln!("seed {seed}: {fault}");
                return plan(seed);
            }
            Ok(Err(fault)) | Err(fault) => others.push(fault),
            Ok(Ok(())) => {}
        }
    }
    panic!("no seed harms a client: {others:#?}");
}

#[track_caller]
fn expect_needed(protection: Protection, plan: fn(u64) -> Plan, story: Story) {
    let without = Without::Engine(protection);
    let harmful = expect_harm(
        |seed| Plan {
            without,
            ..plan(seed)
        },
        story,
    );
    expect_safe(seeds([]).chain([harmful.seed]).map(plan), story);
}

impl Mover {
    /// Creates or deletes a few keys, some of which are in the token range that is being migrated.
    fn set_doomed_keys(&mut self, exist: bool) -> Result<(), String> {
        let node = self.node(Role::Follower(SOURCE));
        let client = self.world.client(node);
        for key in 0..8 {
            let request = if exist {
                format!("APPEND own-doomed{key} v")
            } else {
                format!("DEL own-doomed{key}")
            };
            self.world.call(client, &request);
        }
        self.until("the client has its replies", |it| it.world.is_idle(client))
    }

    /// Runs until the target replica group has a copy of the migrated keys. The operator then stops
    /// advancing the migration.
    pub(super) fn stop_after_the_copy(&mut self) -> Result<(), String> {
        self.until("the copy is ordered", Self::copies)?;
        self.decides = false;
        self.until("the range is copied", |it| {
            it.leader(SOURCE).is_some_and(|it| it.is_copied)
        })
    }

    fn block_group(&mut self, from: usize, group: usize) {
        self.world
            .replicas(group)
            .for_each(|to| self.world.block(from, to));
    }

    /// Completes the key migration, but disconnects the followers of the source replica group
    /// before they learn the outcome. Returns all other nodes.
    fn hide_the_outcome(&mut self) -> Result<Vec<usize>, String> {
        let (source, target) = (
            self.node(Role::Leader(SOURCE)),
            self.node(Role::Leader(TARGET)),
        );
        self.until("the ticket is renamed", |it| {
            it.world
                .keys(target)
                .keys()
                .any(|key| key.contains(":given:"))
        })?;
        let followers: Vec<usize> = self
            .world
            .replicas(SOURCE)
            .filter(|it| *it != source)
            .collect();
        self.world.cut_off(&followers);
        self.decides = false;
        Ok(self
            .world
            .all()
            .filter(|it| !followers.contains(it))
            .collect())
    }

    /// Makes the operator abandon a key migration. Clients then delete keys that were already
    /// copied to the migration's target.
    fn abandon_a_copy(&mut self) -> Result<(), String> {
        self.set_doomed_keys(true)?;
        self.stop_after_the_copy()?;
        self.record(self.desired.map.abandoned());
        self.until("all nodes have the map", |it| {
            it.all_have_desired() && it.attempt().is_some()
        })?;
        self.set_doomed_keys(false)
    }
}

#[test]
fn the_hold_is_needed() {
    expect_needed(Protection::Hold, plan, |_| Ok(()));
}

#[test]
fn the_copy_of_the_last_changes_is_needed() {
    expect_needed(Protection::LastChanges, plan, |_| Ok(()));
}

/// Tests that a token range changes its owner only after the requests in flight have finished.
/// Here, writes are already routed to the old owner, but wait in their pipelines behind reads from
/// a busy store.
#[test]
fn the_wait_for_open_requests_is_needed() {
    expect_needed(Protection::Drain, plan, |mover| {
        mover.until("the handover is ordered", Mover::hands_over)?;
        let busy = mover.node(Role::Leader(BYSTANDER));
        mover.world.ring.freeze(busy, Freeze::BusyStore);
        for key in 0..OLD_KEYS {
            let client = mover.world.client(busy);
            mover.world.pipeline(
                client,
                &[&format!("GET old{key}"), &format!("SET unique{key} 1")],
            );
        }
        mover.run(ms(400));
        Ok(())
    });
}

#[test]
fn the_question_for_the_ticket_is_needed() {
    expect_needed(Protection::Ticket, plan, |mover| {
        mover.hide_the_outcome()?;
        mover.run(ms(4000));
        Ok(())
    });
}

/// Tests that the target of an abandoned key migration must reject late values. Here, they arrive
/// after the target has deleted the keys that the migration had copied.
#[test]
fn the_fence_at_the_target_is_needed() {
    expect_needed(Protection::MoveFence, plan, |mover| {
        mover.stop_after_the_copy()?;
        let source = mover.node(Role::Leader(SOURCE));
        mover.block_group(source, TARGET);
        mover.set_doomed_keys(true)?;
        mover.run(ms(60));
        mover.record(mover.desired.map.abandoned());
        mover.until("all nodes have the map", |it| {
            it.all_have_desired() && it.attempt().is_some()
        })?;
        mover.set_doomed_keys(false)?;
        mover.order(Some(RescaleTask::Sweep));
        mover.until("the target has swept", |it| {
            it.leader(TARGET).is_some_and(|it| it.is_swept)
        })
    });
}

/// Tests that a restarted engine must delay requests until it knows the outcome of a key migration.
/// Here, the old owner's only engine restarts after the migration, and can reach no peer.
#[test]
fn the_hold_at_the_start_is_needed() {
    expect_needed(
        Protection::HoldAtStart,
        |seed| Plan {
            racks: 1,
            ..plan(seed)
        },
        |mover| {
            mover.until("the handover is ordered", Mover::hands_over)?;
            mover.decides = false;
            mover.until("the target has the range", |it| {
                it.facts(TARGET).map.is_some_and(|map| map.changed_at > 0)
            })?;
            mover.world.isolate(SOURCE);
            mover.world.kill_process(SOURCE, ProcessName::Engine);
            mover.run(ms(5000));
            Ok(())
        },
    );
}

/// Tests that nodes must disconnect a peer with an outdated ring map. Here, a frozen pod is
/// replaced and misses a key migration. Then the old pod runs again, and serves clients.
#[test]
fn hanging_up_on_stale_peers_is_needed() {
    expect_needed(Protection::StalePeers, plan, |mover| {
        let node = mover.node(Role::Follower(BYSTANDER));
        let orphan = mover.world.orphan_pod(node);
        for peer in mover.world.all() {
            mover.world.break_connections(peer, orphan);
        }
        mover.world.restart(node);
        mover.until("the move is completed", |it| it.desired.map.changed_at > 0)?;
        mover.world.thaw(orphan);
        for key in 0..30 {
            let client = mover.world.client(orphan);
            mover.world.call(client, &format!("SET unaware{key} 1"));
            mover.run(ms(50));
        }
        mover.world.remove_pod(orphan);
        Ok(())
    });
}

/// Tests that a key migration must be tied to the Raft term of the source's leader. The next leader
/// does not know which of the copied keys were deleted since. Here, the operator tries to complete
/// the migration anyway, based on a report from before the election.
#[test]
fn the_term_of_the_source_is_needed() {
    expect_needed(Protection::SourceTerm, plan, |mover| {
        mover.set_doomed_keys(true)?;
        mover.stop_after_the_copy()?;
        let (attempt, source) = (mover.attempt(), mover.node(Role::Leader(SOURCE)));
        mover.block_group(source, TARGET);
        mover.set_doomed_keys(false)?;
        for target in mover.world.replicas(TARGET) {
            mover.world.break_connections(source, target);
        }
        mover.world.kill(source);
        mover.heal();
        mover.run(ms(3000));
        mover.order(attempt.map(RescaleTask::HandOver));
        Ok(())
    });
}

#[test]
fn the_operator_must_not_abandon_a_handover() {
    expect_harm(plan, |mover| {
        mover.unreached = mover.hide_the_outcome()?;
        mover.record(mover.desired.map.abandoned());
        mover.run(ms(4000));
        Ok(())
    });
}

#[test]
fn the_operator_must_not_copy_without_a_sweep() {
    let harmful = expect_harm(plan, |mover| {
        mover.abandon_a_copy()?;
        mover.order(mover.attempt().map(RescaleTask::Copy));
        Ok(())
    });
    expect_safe([harmful].into_iter(), Mover::abandon_a_copy);
}
