//! Tests how a ring of real stores, engines and sidecars behaves when its volumes fill up or fail.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, DiskFault, NodeProcess, Reply, SmallVolume, stores};

use super::trial::{ALL, Random, Trial, try_ask};

const VOLUME_MIB: u64 = 48;
/// Kvrocks needs a larger volume, because its write-ahead log alone exceeds `VOLUME_MIB`.
const KVROCKS_VOLUME_MIB: u64 = 400;

fn on_small_volumes(with_kvrocks: bool) -> impl Iterator<Item = (Trial, u64)> {
    let kvrocks = stores::kvrocks().filter(|_| with_kvrocks && crate::is_long());
    let stores = stores::each().into_iter().chain(kvrocks);
    stores
        .flat_map(|it| [(it.clone(), false), (it, true)])
        .filter_map(|(store, is_durable)| {
            let size = if stores::is_kvrocks(&store) {
                KVROCKS_VOLUME_MIB
            } else {
                VOLUME_MIB
            };
            Some((Trial::on_volumes(&store, is_durable, Some(size))?, size))
        })
}

/// Sets a key to random bytes, which compress badly. Returns the error if the write is refused.
fn set_large(client: &mut Connection, key: u64, kibibytes: usize) -> Option<String> {
    static LETTERS: LazyLock<String> = LazyLock::new(|| {
        let mut random = Random(0);
        let letter = |_| char::from(b'!' + u8::try_from(random.below(90)).unwrap());
        (0..128 << 10).map(letter).collect()
    });
    match client.ask(&["SET", &key.to_string(), &LETTERS[..kibibytes << 10]]) {
        Reply::Error(error) => Some(error),
        _ => None,
    }
}

/// The path of the append-only file to which the node's stopped store wrote last.
fn last_file(trial: &Trial, node: usize) -> PathBuf {
    let store = trial.ring.node(node).path().join("data/store");
    let files = fs::read_dir(store.join("appendonlydir"))
        .into_iter()
        .flatten();
    let paths = files.map(|it| it.unwrap().path());
    let last = paths
        .filter(|it| it.to_string_lossy().ends_with("incr.aof"))
        .max();
    last.unwrap_or(store.join("appendonly.aof"))
}

/// Corrupts the node's last append-only file with zeros near its middle. The zeros replace an
/// `RPUSH` if `replaces_write` is set. Otherwise they are inserted before the `RPUSH`.
fn make_hole(trial: &Trial, node: usize, replaces_write: bool) {
    let mut bytes = fs::read(last_file(trial, node)).unwrap();
    let is_at = |at: &usize, start: &[u8]| bytes[*at..].starts_with(start);
    let push = (bytes.len() / 2..bytes.len())
        .find(|it| is_at(it, b"*3\r\n$5\r\nRPUSH"))
        .unwrap();
    let next = (push + 1..=bytes.len())
        .find(|it| *it == bytes.len() || is_at(it, b"*"))
        .unwrap();
    bytes.splice(
        push..if replaces_write { next } else { push },
        vec![0; next - push],
    );
    fs::write(last_file(trial, node), bytes).unwrap();
}

#[test]
fn volumes_that_were_full_together_have_whole_files_again() {
    for mut trial in stores::each()
        .iter()
        .filter_map(|it| Trial::under_load(it, false))
    {
        trial.begin_rewrites(&ALL);
        trial.wait_for_writes();
        for _ in 0..2 {
            let [leader, ..] = trial.by_role();
            for node in ALL {
                trial.disk(node).fail(NodeProcess::Store, DiskFault::Full);
            }
            trial.wait_for_finding(&[leader], "StoreCannotSave");
            trial.wait_for_finding(&[leader], "FilesNotWhole");
            for node in ALL {
                trial.disk(node).mend();
            }
            trial.wait_for_writes();
        }
        trial.wait_until_healthy();
        trial.stop();
        trial.start_from_files();
        assert!(!ALL.into_iter().any(|it| trial.has_found_flaw(it)));
    }
}

fn losses_told(trial: &Trial) -> usize {
    let reports = ALL.into_iter().filter_map(|it| trial.ring.report(it));
    let remedies = reports.flat_map(|it| &it.remedies);
    remedies
        .filter(|it| it.message.contains("Writes may be lost"))
        .count()
}

#[test]
fn holes_in_all_files_wait_for_room_and_cost_no_write_as_root() {
    for (mut trial, size) in on_small_volumes(false) {
        trial.begin_load();
        trial.wait_for_writes();
        trial.stop();
        for node in ALL {
            make_hole(&trial, node, false);
        }
        for volume in trial.ring.volumes() {
            // Remove the ballast (a file that reserves space for emergencies), because the node
            // would delete it to free space. A node that has run only briefly has no ballast yet.
            let ballast = volume.path().join(".dynomite/ballast");
            if ballast.exists() {
                fs::remove_file(ballast).unwrap();
            }
            volume.fill(0);
        }
        trial.ring.switch(&ALL, true);
        let advice = trial.wait_for_finding(&ALL, "FilesSpoilt");
        assert!(advice.contains("needs 1 MiB of free space"), "{advice}");
        for volume in trial.ring.volumes() {
            volume.resize(2 * size);
        }
        trial.start_from_files();
        assert_eq!(losses_told(&trial), 1);
        trial.wait_until_healthy();
    }
}

#[test]
fn a_file_with_a_lost_page_gives_way_to_a_whole_replica() {
    for (store, is_durable) in stores::each()
        .iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let Some(mut trial) = Trial::under_load(store, is_durable) else {
            return;
        };
        trial.wait_for_writes();
        let [leader, ..] = trial.by_role();
        trial.stop();
        make_hole(&trial, leader, true);
        trial.start_from_files();
        assert!(trial.has_found_flaw(leader));
        assert_eq!(losses_told(&trial), 0);
    }
}

#[test]
fn a_ring_stops_growing_before_its_volumes_are_full_as_root() {
    for (mut trial, size) in on_small_volumes(true) {
        let [leader, follower, third] = trial.by_role();
        trial.ask(leader, &["RPUSH", "queue", "job"]);
        let mut client = trial.ring.client(follower);
        let mut keys = 0;
        // Wait for a lasting refusal, because a rewrite or a compaction may use up the free space
        // for a moment.
        trial
            .ring
            .wait_until("writes are refused for good", |ring| {
                let refusal = (0..).find_map(|_| {
                    let refusal = set_large(&mut client, keys + 1, 128);
                    keys += u64::from(refusal.is_none());
                    refusal
                });
                let refusal = refusal.unwrap();
                assert!(
                    refusal.starts_with("OOM") && refusal.contains("spec.storage.size"),
                    "{refusal}"
                );
                let is_told = |node| Trial::finding(ring, node, "VolumeFull").is_some();
                keys / 8 > size * 2 / 3 && ALL.into_iter().all(is_told)
            });
        assert!(trial.ring.volumes().iter().all(|it| it.free_bytes() > 0));
        let reports = ALL.map(|it| trial.ring.report(it).unwrap());
        assert!(reports.iter().all(|it| it.store_process.starts == 1));

        trial.kill(&[leader]);
        assert_eq!(trial.ask(third, &["DEL", "1"]), Reply::Number(1));
        assert_eq!(
            trial.ask(third, &["BLPOP", "queue", "1"]).texts(),
            ["queue", "job"]
        );
        assert_eq!(trial.ask(third, &["STRLEN", "2"]), Reply::Number(128 << 10));
        for volume in trial.ring.volumes() {
            volume.resize(4 * size);
        }
        trial.ring.switch(&[leader], true);
        trial.ask(third, &["SET", "grows", "again"]);
        trial.wait_until_healthy();
    }
}

/// Tests that the sidecar triggers rewrites of the append-only file to free space. The store's
/// automatic rewrites cannot help here, because they begin only at 64 MiB.
#[test]
fn a_rewrite_frees_space_if_it_fits_as_root() {
    for (mut trial, size) in on_small_volumes(false) {
        let (mut client, mut written) = (trial.ring.client(0), 0);
        trial.ring.wait_until("twice the volume is written", |_| {
            let taken = (0..16).filter(|key| set_large(&mut client, *key, 128).is_none());
            written += taken.count() as u64;
            written / 8 > 2 * size
        });
    }
}

#[test]
fn one_full_volume_refuses_no_client_as_root() {
    for (mut trial, size) in on_small_volumes(true) {
        let [leader, follower, _] = trial.by_role();
        trial.ring.volumes()[leader].fill(size << 20 >> 5);
        let (mut client, mut key) = (trial.ring.client(follower), 0);
        let mut write = || {
            key += 1;
            assert_eq!(set_large(&mut client, key % 64, 16), None);
        };
        trial.ring.wait_until("another replica leads", |ring| {
            write();
            ALL.into_iter().any(|it| it != leader && ring.leads(it))
        });
        trial
            .ring
            .wait_until("the volume has cost its replica", |ring| {
                ring.volumes()[leader].fill(0);
                (0..8).for_each(|_| write());
                let has_ended = ring
                    .report(leader)
                    .is_none_or(|it| it.store_process.starts > 1 || !it.ready);
                has_ended || Trial::finding(ring, leader, "StoreCannotSave").is_some()
            });
        trial.ring.volumes()[leader].free();
        trial.wait_until_healthy();
    }
}

#[test]
fn volumes_that_another_program_fills_are_still_read_as_root() {
    for (mut trial, _) in on_small_volumes(false) {
        trial.begin_load();
        trial.ask(0, &["SET", "key", "value"]);
        trial
            .ring
            .wait_until("each volume has its ballast", |ring| {
                let ballast = |it: &SmallVolume| fs::metadata(it.path().join(".dynomite/ballast"));
                let mut all = ring.volumes().iter().map(ballast);
                all.all(|it| it.is_ok_and(|it| it.len() > 0))
            });
        trial.ring.volumes().iter().for_each(|it| it.fill(0));
        trial.wait_for_finding(&ALL, "VolumeFull");
        assert_eq!(trial.ask(0, &["GET", "key"]), Reply::of("value"));
        trial.ask(0, &["DEL", "key"]);
        trial.ring.volumes().iter().for_each(SmallVolume::free);
        trial.recovers_with(&ALL);
        trial.wait_until_healthy();
        trial.stop();
        trial.start_from_files();
    }
}

#[test]
fn a_leader_whose_volume_fails_says_so_and_keeps_no_client_waiting() {
    for mut trial in stores::each()
        .iter()
        .filter_map(|it| Trial::start(it, false))
    {
        let [leader, _, third] = trial.by_role();
        for process in [NodeProcess::Store, NodeProcess::Engine] {
            trial.disk(leader).fail(process, DiskFault::Broken);
        }
        let mut client = trial.ring.client(leader);
        try_ask(&mut client, &["SET", "first", "1"]);
        let finding = trial.wait_for_finding(&[leader], "VolumeFails");
        assert!(
            finding.contains(trial.ring.node(leader).name()),
            "{finding}"
        );
        trial
            .ring
            .wait_until("the node does not claim to count", |ring| {
                ring.serving(leader).is_none()
            });
        let begun = Instant::now();
        trial.ring.wait_until("its client is served", |_| {
            try_ask(&mut client, &["INCR", "n"]).is_some()
        });
        assert!(begun.elapsed() < Duration::from_secs(10));

        trial.kill(&[third]);
        trial.disk(leader).mend();
        trial.ask(leader, &["SET", "last", "1"]);
        trial.ring.switch(&[third], true);
        trial.wait_until_healthy();
    }
}

#[test]
fn a_store_that_refuses_large_writes_says_so() {
    let Some(mut trial) = stores::first().and_then(|it| Trial::start(&it, false)) else {
        return;
    };
    let [leader, ..] = trial.by_role();
    trial
        .ring
        .store(leader)
        .ask(&["CONFIG", "SET", "maxmemory", "16mb"]);
    let mut client = trial.ring.client(leader);
    let refusal = (0..400).find_map(|key| set_large(&mut client, key, 100));
    assert!(refusal.is_some_and(|it| it.starts_with("OOM")));
    // Delete some keys, so that the memory usage looks normal. Then only the refused write can make
    // the node report `MemoryNearlyFull`.
    trial.ask(leader, &["DEL", "0", "1", "2", "3", "4", "5", "6", "7"]);
    let finding = trial.wait_for_finding(&[leader], "MemoryNearlyFull");
    assert!(finding.contains("has refused writes"), "{finding}");
}
