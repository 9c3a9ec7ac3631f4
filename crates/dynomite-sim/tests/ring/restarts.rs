//! Tests restarts of nodes with volumes. Checks what a restart costs, and how a node recovers if a
//! second fault or a corrupt file interferes.

use dynomite_api::contract::{REASON_COPIED, REASON_RESUMED};
use dynomite_lifecycle::ProcessName;
use dynomite_sim::history::judge;
use dynomite_sim::ring::{Disk, Reply};
use dynomite_sim::time::ms;
use test_tier::seeds;

use crate::load::Load;
use crate::testbed::{Plan, Testbed};

/// Starts a ring and writes to it. Returns the ring, and the indexes of its leader and its two
/// followers.
fn ring(plan: Plan) -> (Testbed, [usize; 3]) {
    let mut world = Testbed::new(plan);
    world.count_at(0, 1200);
    let leader = world.leader(0).unwrap();
    (world, [leader, (leader + 1) % 3, (leader + 2) % 3])
}

impl Testbed {
    /// Makes a client of `node` increment a counter for `millis` milliseconds, and asserts that it
    /// gets no error.
    #[track_caller]
    fn count_at(&mut self, node: usize, millis: u64) {
        let clients = self.clients_at([node]);
        self.work(&clients, ms(millis), |_, _| "INCR n".to_owned());
        self.expect_no_errors(&clients);
    }

    /// Asserts that a node that has just started serves soon. The report of its warm-up must have
    /// this `reason`, and contain `words` in its message.
    #[track_caller]
    fn expect_warm_up(&mut self, node: usize, reason: &str, words: &str) {
        self.expect(ms(3000), "the node serves", |it| it.keeps_data(node));
        let last = self.nodes[node]
            .outline()
            .unwrap()
            .last_warm_up
            .clone()
            .unwrap();
        assert!(
            last.reason == reason && last.message.contains(words),
            "{last:?}"
        );
    }

    #[track_caller]
    fn expect_vote(&mut self, node: usize) {
        self.expect(ms(3000), "the node counts", |it| {
            it.keeps_data(node) && it.facts(node).admitted && it.facts(node).majority
        });
    }

    #[track_caller]
    fn expect_whole(&mut self) {
        self.settle(ms(5000));
        // Wait for a possible second election. If a restarted replica has become the leader, it
        // transfers the leadership at once, because it lacks the ids of earlier requests.
        self.run(ms(200));
        self.expect_exact_count("n");
    }

    /// Restarts nodes one after another, which empties their logs in memory.
    fn roll(&mut self, nodes: &[usize]) {
        for &node in nodes {
            self.stop(node);
            self.restart(node);
            self.expect_vote(node);
            self.count_at(node, 300);
        }
    }
}

#[test]
fn a_roll_copies_nothing_and_fails_no_request() {
    for seed in seeds(0..4) {
        let (mut world, _) = ring(Plan {
            seed,
            ..Plan::lasting(3)
        });
        for node in [0, 1, 2, 0] {
            world.begin_stop(node);
            world.count_at((node + 1) % 3, 2500);
            world.stop(node);
            world.restart(node);
            world.count_at((node + 1) % 3, 500);
            world.expect_warm_up(node, REASON_RESUMED, "its own files");
            world.expect_whole();
        }
        assert_eq!(world.copies, 0);
    }
}

#[test]
fn a_follower_resumes_after_any_crash_and_a_leader_copies() {
    for process in [None, Some(ProcessName::Store), Some(ProcessName::Engine)] {
        let (mut world, [leader, follower, other]) = ring(Plan::lasting(3));
        for (node, way, words) in [
            (follower, REASON_RESUMED, ""),
            (leader, REASON_COPIED, "because its"),
        ] {
            if let Some(process) = process {
                world.kill_process(node, process);
            } else {
                world.kill(node);
                world.restart(node);
            }
            world.count_at(other, 300);
            world.expect_warm_up(node, way, words);
            world.expect_whole();
        }
    }
}

#[test]
fn writes_go_on_after_a_second_restart_while_a_rack_is_away() {
    for seed in seeds(0..3) {
        for (lasting, leads, crashes) in [
            (true, false, false),
            (true, true, false),
            (true, false, true),
            (false, false, false),
            (false, true, false),
        ] {
            let (mut world, [leader, follower, away]) = ring(Plan {
                seed,
                lasting,
                ..Plan::racks(3)
            });
            let node = if leads { leader } else { follower };
            world.kill(away);
            for _ in 0..2 {
                world.count_at(node, 600);
                if crashes {
                    world.kill(node);
                } else {
                    world.stop(node);
                }
                world.run(ms(3000));
                world.restart(node);
                world.expect_vote(node);
            }
            world.restart(away);
            world.expect_whole();
        }
    }
}

#[test]
fn a_replica_that_may_have_forgotten_waits_for_the_absent_rack() {
    for case in [
        "killed leader",
        "killed heir",
        "old volume",
        "damaged hard state",
    ] {
        let (mut world, [leader, follower, away]) = ring(Plan {
            lasting: case != "killed heir",
            ..Plan::racks(3)
        });
        let old = world.snapshot_volume(follower);
        world.kill(away);
        world.roll(&[follower]);
        let node = if case == "killed leader" {
            leader
        } else {
            follower
        };
        world.kill(node);
        match case {
            "old volume" => world.nodes[node].disk = old,
            "damaged hard state" => world.nodes[node].disk.hard_state[30] ^= 1,
            _ => {}
        }
        world.restart(node);
        world.run(ms(8000));
        assert!(
            world.keeps_data(node) && !world.facts(node).admitted,
            "{case}: {}",
            world.report()
        );
        world.restart(away);
        world.expect_whole();
    }
}

#[test]
fn a_backlog_outlasts_restarts_and_its_damage_costs_a_copy() {
    let flip: fn(&mut Disk) = |disk| disk.backlog.values_mut().for_each(|it| it[40] ^= 1);
    let remove: fn(&mut Disk) = |disk| disk.backlog.clear();
    for (harm, victims, way) in [
        (flip, 0, REASON_RESUMED),
        (flip, 1, REASON_RESUMED),
        (flip, 2, REASON_COPIED),
        (remove, 2, REASON_COPIED),
    ] {
        let (mut world, [leader, follower, away]) = ring(Plan::lasting(3));
        world.stop(away);
        world.count_at(leader, 3000);
        world.roll(&[follower, leader]);
        for node in [leader, follower].into_iter().take(victims) {
            harm(&mut world.nodes[node].disk);
        }
        world.restart(away);
        world.expect_warm_up(away, way, if victims == 2 { "backlogSize" } else { "" });
        world.expect_whole();
    }
}

#[test]
fn a_node_that_was_cut_off_takes_the_backlog_too() {
    let (mut world, [leader, follower, away]) = ring(Plan::lasting(3));
    world.isolate(away);
    world.roll(&[follower, leader, follower]);
    world.heal_network();
    world.expect_whole();
    assert_eq!(world.copies, 0);
}

#[test]
fn a_key_survives_whose_lifetime_was_extended_during_the_absence() {
    let (mut world, [leader, follower, _]) = ring(Plan::lasting(3));
    world.ask(leader, "SET lease held PX 5000");
    world.stop(follower);
    assert_eq!(world.ask(leader, "PEXPIRE lease 60000"), Reply::of("1"));
    world.run(ms(6000));
    world.restart(follower);
    world.expect_warm_up(follower, REASON_RESUMED, "");
    assert!(world.keys(follower).contains_key("lease"));
}

/// Sets up a ring in which only the leader and a stopped follower had the last writes, and the
/// leader has lost them. The follower has just restarted, and the leader is still down.
fn restart_with_the_last_writes() -> (Testbed, [usize; 2]) {
    let (mut world, [leader, follower, stale]) = ring(Plan::lasting(3));
    world.isolate(stale);
    world.count_at(leader, 500);
    world.stop(follower);
    world.kill(leader);
    world.break_connections(leader, stale);
    world.heal_network();
    world.restart(follower);
    (world, [leader, follower])
}

#[test]
fn files_that_are_ahead_of_the_only_serving_replica_are_not_overwritten() {
    let (mut world, [leader, follower]) = restart_with_the_last_writes();
    world.expect_vote(follower);
    world.restart(leader);
    world.expect_whole();
}

/// Tests that no leader is elected while the follower that has the last writes is still loading its
/// files. Meanwhile, the former leader comes back with a copy of a stale replica.
#[test]
fn an_election_waits_for_files_that_are_still_loading() {
    let (mut world, [leader, follower]) = restart_with_the_last_writes();
    world.freeze_store(follower);
    world.restart(leader);
    world.expect_warm_up(leader, REASON_COPIED, "");
    world.run(ms(3000));
    assert_eq!(world.leader(0), None);
    world.thaw(follower);
    world.expect_vote(follower);
    world.expect_whole();
}

#[test]
fn leaders_leave_a_rack_and_return_without_a_failed_request() {
    // Also try a slow fsync, because it may take longer than an election usually lasts.
    for sync in [2, 700] {
        let (mut world, _) = ring(Plan::lasting(3));
        world.expect(ms(40_000), "the preferred rack leads", |it| {
            it.leader(0) == Some(0)
        });
        world.pace.sync = sync;
        for (yields, millis) in [(true, 2000), (false, 32_000)] {
            world.edit(0, |document| document.log.yields = yields);
            world.count_at(0, millis);
            assert_eq!(world.leader(0).map(|it| it != 0), Some(yields));
        }
        world.expect_whole();
    }
}

#[test]
fn a_single_rack_keeps_a_backlog_within_its_size() {
    const SIZE: usize = 20_000;
    let (mut world, _) = ring(Plan::lasting(1));
    world.edit(0, |document| document.log.backlog_bytes = Some(SIZE as u64));
    world.kill_process(0, ProcessName::Engine);
    world.expect_vote(0);
    world.count_at(0, 3000);
    let bytes: usize = world.nodes[0].disk.backlog.values().map(Vec::len).sum();
    assert!((SIZE / 2..=SIZE).contains(&bytes), "{bytes}");
    world.expect_whole();
}

/// Cuts a replica's power during a leadership transfer, and again during the replica's restart.
/// Together, the seeds cover each replica and each moment.
#[test]
fn a_power_cut_at_any_step_loses_and_repeats_no_write() {
    for seed in seeds(0..120) {
        let mut world = Testbed::new(Plan {
            seed,
            ..Plan::lasting(3)
        });
        let (node, step) = (usize::try_from(seed % 3).unwrap(), seed / 3 % 40);
        let mut load = Load::new(&mut world);
        load.run(&mut world, ms(1100));
        let leader = world.leader(0).unwrap();
        world.edit(leader, |document| document.log.yields = true);
        world.run(ms(step));
        for pause in [step * 10, 600] {
            world.kill(node);
            world.restart(node);
            load.run(&mut world, ms(pause));
        }
        world.settle(ms(10_000));
        let verdict = load.read_all(&mut world).and_then(|()| judge(&world));
        assert_eq!(verdict, Ok(()), "{}", world.report());
    }
}
