//! Tests power cuts and failing disks, with real stores, engines and sidecars.
//!
//! The long test tier tries each case on each store. Otherwise the cases are divided among the
//! releases of Redis and Valkey.

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{DiskFault, NodeProcess, Reply, Tail, stores};

use super::trial::{ALL, Trial, try_ask};
use crate::is_long;

const LEADER: usize = 0;
const FOLLOWER: usize = 1;
/// A sidecar restarts a store that hangs for this long.
const HUNG_STORE_TIMEOUT: Duration = Duration::from_mins(1);
const STALL_DURATION: Duration = Duration::from_secs(3);

/// The stores with which a test runs. Kvrocks is included if `is_for_kvrocks` is set, and always in
/// the long test tier.
fn stores_of(is_for_kvrocks: bool) -> Vec<PathBuf> {
    let kvrocks = stores::kvrocks().filter(|_| is_for_kvrocks || is_long());
    stores::each().into_iter().chain(kvrocks).collect()
}

fn durable_trials(stores: Vec<PathBuf>) -> impl Iterator<Item = Trial> {
    stores
        .into_iter()
        .filter_map(|it| Trial::under_load(&it, true))
}

#[test]
fn without_durability_a_power_cut_loses_acknowledged_writes() {
    for store in stores_of(true) {
        let Some(mut trial) = Trial::under_load(&store, false) else {
            return;
        };
        // Block Redis' syncs, so that its periodic sync cannot save the writes. Kvrocks does not
        // need that. The sidecar syncs its files, and the simulated disks ignore the sidecar's
        // syncs.
        if !stores::is_kvrocks(&store) {
            trial.stall_stores(&ALL);
        }
        trial.wait_for_writes();
        trial.cut_power(&ALL, Tail::Nothing);
        assert_ne!(trial.lost_with(&ALL), [""; 0]);
    }
}

/// Tests that the followers have synced every acknowledged write. The leader never returns after
/// the power cut, so any write that only the leader had synced would be lost.
#[test]
fn the_followers_have_every_write_if_the_leader_never_returns() {
    for mut trial in durable_trials(stores_of(true)) {
        let [_, followers @ ..] = trial.by_role();
        trial.stall_stores(&followers);
        trial.wait_for_hit(&followers);
        trial.cut_power(&ALL, Tail::Torn);
        trial.recovers_with(&followers);
    }
}

#[test]
fn a_lagging_follower_and_one_other_volume_have_every_write() {
    for survivor in [LEADER, FOLLOWER] {
        for mut trial in durable_trials(stores_of(survivor == LEADER)) {
            let nodes @ [.., lagging] = trial.by_role();
            trial.stall_stores(&[lagging]);
            trial.wait_for_writes();
            trial.stall_stores(&[nodes[survivor]]);
            trial.wait_for_hit(&[nodes[survivor]]);
            trial.cut_power(&ALL, Tail::Nothing);
            trial.recovers_with(&[lagging, nodes[survivor]]);
        }
    }
}

#[test]
fn torn_files_repeat_no_write_after_a_second_power_cut() {
    for mut trial in durable_trials(stores_of(false)) {
        let [leader, followers @ ..] = trial.by_role();
        trial.stall_stores(&followers);
        trial.wait_for_hit(&followers);
        trial.ring.switch(&ALL, false);
        trial.cut_power(&[followers[0]], Tail::Torn);
        trial.cut_power(&[followers[1], leader], Tail::Zeros);
        // Restart only the followers, to test their damaged files. The leader would win the
        // election, and a copy of its data would replace those files.
        trial.recovers_with(&followers);
        trial.cut_power(&followers, Tail::Torn);
        trial.recovers_with(&ALL);
    }
}

/// Tests that the followers need no full copy after all nodes have died. A lagging follower gets
/// its missing entries from another node's replication backlog. That backlog survives a killed
/// process, so in that case the test kills the nodes instead of cutting their power.
#[test]
fn only_the_former_leader_copies_after_all_nodes_have_died() {
    for (store, lags) in stores_of(true)
        .iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let Some(mut trial) = Trial::start(store, true) else {
            return;
        };
        let [leader, followers @ ..] = trial.by_role();
        let lagging = followers[1];
        assert!(
            ALL.iter()
                .all(|it| trial.disk(*it).has_synced_store_folder())
        );
        if lags {
            trial.cut_power(&[lagging], Tail::Nothing);
        }
        trial.ask(leader, &["SET", "last", "write"]);
        let running = if lags { &followers[..1] } else { &followers };
        trial.wait_until_at_rest(leader, running);
        if lags {
            trial.kill(&ALL);
        } else {
            trial.cut_power(&ALL, Tail::Nothing);
        }
        trial.ring.switch(&ALL, true);
        trial.by_role();
        let how = |node| {
            trial
                .ring
                .report(node)?
                .last_warm_up
                .clone()
                .map(|it| it.reason)
        };
        assert_eq!(how(leader).as_deref(), Some("Copied"));
        let ways: Vec<_> = followers.into_iter().filter_map(how).collect();
        assert_eq!(ways, ["Resumed"], "the other follower has begun to serve");
        assert_eq!(trial.ask(leader, &["GET", "last"]), Reply::of("write"));
    }
}

#[test]
fn flushed_keys_do_not_return_from_a_replica_that_was_off() {
    for store in stores_of(false) {
        let Some(mut trial) = Trial::start(&store, true) else {
            return;
        };
        let [leader, follower, stale] = trial.by_role();
        trial.ask(leader, &["SET", "flushed", "1"]);
        trial.ring.wait_until("the replica has the key", |ring| {
            let store = ring.try_store(stale);
            store.and_then(|mut it| try_ask(&mut it, &["GET", "flushed"])) == Some(Reply::of("1"))
        });
        trial.cut_power(&[stale], Tail::Nothing);
        trial.ask(leader, &["FLUSHALL"]);
        trial.cut_power(&[leader, follower], Tail::Nothing);
        trial.ring.switch(&[leader, stale], true);
        assert_eq!(trial.ask(stale, &["GET", "flushed"]), Reply::Nil);
    }
}

#[test]
fn a_copy_is_on_its_disk_once_it_counts() {
    for mut trial in durable_trials(stores_of(true)) {
        let [_, newcomer, lagging] = trial.by_role();
        trial.cut_power(&[newcomer], Tail::Nothing);
        trial.disk(newcomer).replace();
        trial.ring.switch(&[newcomer], true);
        trial.by_role();
        trial.stall_stores(&[lagging]);
        trial.wait_for_writes();
        trial.cut_power(&ALL, Tail::Nothing);
        trial.recovers_with(&[newcomer, lagging]);
    }
}

/// Checks that a disk fault affects only one replica. The other replicas keep serving, and the
/// affected replica returns when its disk works again. In the long test tier, a power cut then
/// tests its files.
fn costs_one_replica(fault: DiskFault) {
    for role in [LEADER, FOLLOWER] {
        let turn = fault as usize + role;
        for mut trial in durable_trials(stores_of(turn.is_multiple_of(2))) {
            println!("role {role}");
            let mut others = trial.by_role().to_vec();
            let (node, begun) = (others.remove(role), Instant::now());
            for process in [NodeProcess::Store, NodeProcess::Engine] {
                trial.disk(node).fail(process, fault);
            }
            trial.wait_for_hit(&[node]);
            trial.recovers_with(&others);
            if fault == DiskFault::Stall {
                assert!(
                    begun.elapsed() < HUNG_STORE_TIMEOUT,
                    "only the restart of its store has replaced the replica"
                );
                thread::sleep(STALL_DURATION.saturating_sub(begun.elapsed()));
            }
            trial.disk(node).mend();
            trial.recovers_with(&ALL);
            if !is_long() {
                continue;
            }
            trial.by_role();
            trial.cut_power(&[others[0]], Tail::Nothing);
            trial.wait_for_writes();
            trial.cut_power(&ALL, Tail::Nothing);
            trial.recovers_with(&[node, others[0]]);
        }
    }
}

#[test]
fn a_full_disk_costs_one_replica() {
    costs_one_replica(DiskFault::Full);
}

#[test]
fn a_failed_sync_costs_one_replica() {
    costs_one_replica(DiskFault::FailedSync);
}

#[test]
fn a_stalled_disk_costs_one_replica() {
    costs_one_replica(DiskFault::Stall);
}
