//! Tests random disk faults. For each seed, it injects a few faults into a ring under load, and
//! then restarts all nodes from their files.

use std::path::Path;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, DiskFault, NodeProcess, Tail, stores};

use super::trial::{ALL, Random, Trial, try_ask};

const FAULTS_PER_SEED: usize = 2;
/// A node that stays ready with a failing volume must have served its client within this time.
const SERVE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// Another program repeatedly fills all free space.
    Filler,
    Disk(DiskFault),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Moment {
    AfterRewrite,
    DuringRewrite,
    DuringCopy,
}

fn hunt(store: Option<impl AsRef<Path>>, usual: &[u64]) -> Option<()> {
    let store = store?;
    let mebibytes = if stores::is_kvrocks(store.as_ref()) {
        512
    } else {
        32
    };
    for seed in test_tier::seeds(usual.iter().copied()) {
        println!("seed {seed}");
        let mut random = Random(seed);
        let mut trial = Trial::on_volumes(store.as_ref(), seed % 2 == 1, Some(mebibytes))?;
        trial.begin_load();
        for _ in 0..FAULTS_PER_SEED {
            suffer(&mut trial, &mut random);
        }
        let before = ALL.map(|it| trial.has_found_flaw(it));
        trial.stop();
        trial.start_from_files();
        let has_flaw = ALL.map(|it| trial.has_found_flaw(it));
        assert_eq!(
            has_flaw, before,
            "a healthy node had files that were not whole"
        );
    }
    Some(())
}

fn suffer(trial: &mut Trial, random: &mut Random) {
    use DiskFault::{Broken, FailedSync, Full, Stall};
    let mut nodes = trial.by_role();
    nodes.rotate_left(random.pick(&[0, 0, 1]));
    let hit = &nodes[..=random.below(ALL.len())];
    let [full, broken, unsynced, stall] = [Full, Broken, FailedSync, Stall].map(Fault::Disk);
    let fault = random.pick(&[Fault::Filler, full, full, broken, broken, unsynced, stall]);
    let moment = random.pick(&[
        Moment::AfterRewrite,
        Moment::DuringRewrite,
        Moment::DuringCopy,
    ]);
    let length = Duration::from_millis(random.pick(&[300, 1500, 4000]));
    println!("{fault:?} at {hit:?} of {nodes:?}, {moment:?}, for {length:?}");

    trial.begin_rewrites(&ALL);
    if moment != Moment::DuringRewrite {
        trial.wait_for_writes();
    }
    if moment == Moment::DuringCopy {
        let newcomer = random.pick(&nodes);
        trial.cut_power(&[newcomer], Tail::Nothing);
        trial.disk(newcomer).replace();
        trial.ring.switch(&[newcomer], true);
        trial.ring.wait_until("the copy begins", |ring| {
            ring.report(newcomer)
                .is_some_and(|it| it.warm_up.is_some() || it.ready)
        });
    }
    if let Fault::Disk(fault) = fault {
        for node in hit {
            for process in [NodeProcess::Store, NodeProcess::Engine] {
                trial.disk(*node).fail(process, fault);
            }
        }
    }
    let begun = Instant::now();
    trial.ring.wait_until("the fault has lasted", |ring| {
        for node in hit.iter().filter(|_| fault == Fault::Filler) {
            ring.volumes()[*node].fill(0);
        }
        begun.elapsed() >= length
    });
    if let ([node], false) = (hit, moment == Moment::DuringCopy) {
        serves_or_leaves(trial, *node);
    }
    for node in hit {
        trial.disk(*node).mend();
        trial.ring.volumes()[*node].free();
    }
    trial.recovers_with(&ALL);
    trial.wait_until_healthy();
}

/// Checks that a node with a failing volume either serves a client or becomes unready, which
/// removes it from the Services. Serving is possible because the other two replicas work.
fn serves_or_leaves(trial: &mut Trial, node: usize) {
    let (address, begun) = (trial.ring.node(node).site().clients(), Instant::now());
    trial.ring.wait_until("the node serves or leaves", |ring| {
        assert!(
            begun.elapsed() < SERVE_TIMEOUT,
            "node {node} is ready, and answers nobody"
        );
        let write = |mut client| try_ask(&mut client, &["SET", "probe", "1"]);
        ring.report(node).is_none_or(|it| !it.ready)
            || Connection::to(address).ok().and_then(write).is_some()
    });
}

#[test]
fn no_fault_of_disks_costs_a_write_of_the_default_store_as_root() {
    hunt(stores::first(), &[1, 2, 3, 4]);
}

#[test]
fn no_fault_of_disks_costs_a_write_of_the_newest_redis_as_root_in_long_runs() {
    test_tier::only_long().and_then(|()| hunt(stores::release("8.8"), &[0, 1]));
}

#[test]
fn no_fault_of_disks_costs_a_write_of_kvrocks_as_root_in_long_runs() {
    test_tier::only_long().and_then(|()| hunt(stores::kvrocks(), &[0, 1, 101]));
}
