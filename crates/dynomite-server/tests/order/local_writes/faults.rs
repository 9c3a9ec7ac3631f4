//! Tests that a write that a follower datacenter has acknowledged itself is never lost or applied
//! twice. That must hold across restarts, and at the limits of the *journal*, which queues such
//! writes for the home.

use std::fs;
use std::path::{Path, PathBuf};

use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::order::{JOURNAL_PREFIX, RESCUED_KEY};
use dynomite_rig::{Datacenters, Load, Reply, Ring, Shape, Writes, alone, eventually};
use rustix::process::Signal;

use super::conflicts::ask_later;
use super::{
    JOURNAL_BYTES, assert_everywhere, clients, facts, settle, start, start_in_long_runs,
    start_with, stores, wait_for_all, wait_until_overlays_are_gone,
};
use crate::is_long;
use crate::order::following::ask;
use crate::order::restarts::resume_alone;

#[test]
fn a_full_journal_refuses_writes_and_a_full_home_delays_them() {
    let Some(program) = stores().next() else {
        return;
    };
    let mut both = start_with(&program, Shape::ONE_NODE);
    switch(&mut both.following, None);
    switch(&mut both.following, Some(100_000));
    both.home.configure_stores("maxmemory", "1");
    let [here, _] = &mut clients(&both);
    let replies = here.pipeline(&[&["INCR", "n"][..]; 1000]).unwrap();
    let taken = replies
        .iter()
        .filter(|it| matches!(it, Reply::Number(_)))
        .count();
    assert!((100..300).contains(&taken), "{taken}");
    let error = ask(here, "INCR n");
    assert!(error.contains("journal"), "{error}");
    assert_eq!(ask(here, "GET n"), taken.to_string());
    let full = facts(&both.following, 0).unwrap();
    assert_eq!(
        (full.pending, full.pending + full.refused, full.waiting_keys),
        (taken as u64, 1001, 1)
    );
    wait_for_all(&both.following, "the home's refusal is reported", |it| {
        it.obstacle.contains("OOM")
    });

    both.home.configure_stores("maxmemory", "0");
    settle(&both);
    assert_everywhere(&both, "GET n", &taken.to_string());
    assert_eq!(ask(here, "INCR n"), (taken + 1).to_string());
    wait_for_all(&both.following, "the obstacle is gone", |it| {
        it.obstacle.is_empty()
    });
}

fn switch(ring: &mut Ring, limit: Option<u64>) {
    ring.set_local_writes(limit);
    wait_for_all(ring, "the field is in force", |it| {
        it.is_on == limit.is_some()
    });
}

#[test]
fn each_increment_counts_once_while_the_field_and_the_home_change() {
    let Some(mut both) = start() else { return };
    let loads =
        [&both.home, &both.following].map(|it| Load::of(it, 200, Writes::Increments { keys: 1 }));
    for limit in [None, Some(JOURNAL_BYTES)] {
        switch(&mut both.following, limit);
    }
    both.switch_over();
    let count: usize = loads.map(|it| it.finish().len()).iter().sum();
    both.cut();
    ask(&mut both.following.client(0), "INCR counter:0");
    switch(&mut both.following, None);
    settle(&both);
    assert_everywhere(&both, "GET counter:0", &(count + 1).to_string());
    wait_until_overlays_are_gone(&both);
    eventually("the stores are read-only again", || {
        let settings = both
            .following
            .ask_stores(&["CONFIG", "GET", "replica-read-only"]);
        settings.iter().all(|it| it.texts()[1] == "yes")
    });
}

fn journal_files(volume: &Path) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(volume.join("log/backlog")).unwrap().flatten();
    files
        .filter(|it| it.file_name().to_string_lossy().starts_with(JOURNAL_PREFIX))
        .map(|it| it.path())
}

/// Increments `n` in the follower datacenter: once while the home is reachable, and 30 times after
/// disconnecting the home. Those 30 writes stay pending.
fn write_into_partition(both: &mut Datacenters) {
    for rack in both.following.racks() {
        let mut store = both.following.store(rack);
        eventually("the store has saved its copy", || {
            ["aof_rewrite_scheduled", "aof_rewrite_in_progress"]
                .iter()
                .all(|it| store.info(it) == "0")
        });
    }
    ask(&mut both.following.client(0), "INCR n");
    settle(both);
    both.disconnect();
    for count in 2..32 {
        assert_eq!(
            ask(&mut both.following.client(count % 3), "INCR n; GET n"),
            count.to_string()
        );
    }
}

fn restart_all_and_deliver(both: &mut Datacenters, signal: Signal, harm: impl Fn(usize, &Path)) {
    let (ring, program) = (&mut both.following, stores().next().unwrap());
    (0..3).for_each(|rack| ring.end(rack, signal));
    (0..3).for_each(|rack| ring.wait_for_exit(rack));
    (0..3).for_each(|rack| ring.restart(rack, &program, |volume| harm(rack, volume)));
    // Tell all racks at once to resume from their files, because each rack first waits some seconds
    // for the home.
    (0..3).for_each(|rack| drop(ring.node(rack).post("/resume", "")));
    (0..3).for_each(|rack| resume_alone(ring, rack).unwrap());
    ring.set_level("dc_quorum");
    wait_for_all(ring, "each rack has all pending writes", |it| {
        it.pending == 30
    });
    assert_eq!(ask(&mut ring.client(0), "INCR n"), "32");
    both.connect();
    settle(both);
    assert_everywhere(both, "GET n", "32");
    wait_until_overlays_are_gone(both);
}

#[test]
fn pending_writes_outlast_a_restart_of_their_whole_datacenter_in_long_runs() {
    let Some(mut both) = start_in_long_runs() else {
        return;
    };
    write_into_partition(&mut both);
    restart_all_and_deliver(&mut both, Signal::TERM, |_, _| ());
}

#[test]
fn killed_racks_fill_the_gaps_in_each_others_damaged_journals_in_long_runs() {
    let Some(mut both) = start_in_long_runs() else {
        return;
    };
    write_into_partition(&mut both);
    for rack in 0..3 {
        eventually("the rack has saved all writes", || {
            let saved: Vec<u8> = journal_files(&both.following.volume(rack))
                .flat_map(|it| fs::read(it).unwrap())
                .collect();
            String::from_utf8_lossy(&saved).matches("INCR").count() == 31
        });
    }
    restart_all_and_deliver(&mut both, Signal::KILL, |rack, volume| {
        let path = journal_files(volume).max().unwrap();
        let mut bytes = fs::read(&path).unwrap();
        let quarter = bytes.len() / 4;
        match rack {
            0 => bytes[quarter] ^= 0xff,
            1 => bytes.truncate(3 * quarter),
            _ => bytes.fill(0),
        }
        fs::write(path, bytes).unwrap();
    });
}

#[test]
fn an_unreadable_journal_file_is_reported_and_kept_in_long_runs() {
    let Some(mut both) = start_in_long_runs() else {
        return;
    };
    write_into_partition(&mut both);
    // Simulate an unreadable file in the journal of pending writes. Use a dangling symlink, because
    // permissions would not stop root.
    let link = |volume: &Path| volume.join(format!("log/backlog/{JOURNAL_PREFIX}0000000000"));
    restart_all_and_deliver(&mut both, Signal::TERM, |_, volume| {
        std::os::unix::fs::symlink("missing", link(volume)).unwrap();
    });
    assert!(link(&both.following.volume(0)).is_symlink());
    wait_for_all(&both.following, "the file is reported", |it| {
        it.obstacle.contains("0000000000 cannot be read")
    });
}

#[test]
fn a_deleted_key_stays_away_after_copies_on_both_sides_in_long_runs() {
    let Some(mut both) = start_in_long_runs() else {
        return;
    };
    both.disconnect();
    let [here, home] = &mut clients(&both);
    ask(here, "MSET deleted old kept old");
    ask_later(home, "SET deleted new; DEL deleted");
    both.home.wait_until_equal_to(&[]);
    for ring in [&both.home, &both.following] {
        for rack in 0..3 {
            ring.node(rack).get("/state/standby").unwrap();
            eventually("the replica does not lead", || {
                ring.store(rack).info("role") == "slave"
            });
            ring.copy(rack, &both.home, (rack + 1) % 3);
            both.home.leader();
        }
    }
    both.connect();
    both.wait_until_settled();
    settle(&both);
    assert_everywhere(&both, "MGET deleted kept", "nil old");
}

#[test]
fn an_extension_whose_value_finds_no_room_counts_as_overwritten_in_long_runs() {
    let Some(mut both) = start_in_long_runs() else {
        return;
    };
    switch(&mut both.following, None);
    switch(&mut both.following, Some(100_000));
    let [here, home] = &mut clients(&both);
    ask(
        home,
        "SET small 1 PX 4000; SETRANGE large 2000000 x; PEXPIRE large 4000",
    );
    both.wait_until_equal();
    both.cut();
    assert_eq!(ask(here, "EXPIRE large 900"), "1");
    ask(here, "EXPIRE small 900; SET small 2");
    eventually("the key has expired at the home", || {
        ask(home, "EXISTS large") == "0"
    });
    settle(&both);
    assert_everywhere(&both, "EXISTS large", "0");
    assert_eq!(facts(&both.following, 0).unwrap().overwritten, 1);
}

#[test]
fn the_rescue_of_a_delivered_extension_undoes_no_later_shortening_in_long_runs() {
    let Some(mut both) = start_in_long_runs() else {
        return;
    };
    let [here, home] = &mut clients(&both);
    ask(home, "SET session 1 PX 4000");
    both.wait_until_equal();
    assert_eq!(ask(here, "EXPIRE session 900"), "1");
    settle(&both);
    both.disconnect();
    ask(home, "PEXPIRE session 50");
    wait_for_all(&both.following, "the key is rescued", |it| it.pending > 0);
    both.connect();
    settle(&both);
    assert_everywhere(&both, "EXISTS session", "0");
}

#[test]
fn a_damaged_record_of_rescued_writes_is_mended_and_extended_in_long_runs() {
    const WHOLE_LINES: &str = "1\nsession\t1 281474976710663:950\n";
    let Some(both) = start_in_long_runs() else {
        return;
    };
    let records = |ring: &Ring, rack| {
        let mut store = ring.store(rack);
        ask(&mut store, &format!("SELECT {}", StoreDatabase::RECORDS));
        store
    };
    for rack in both.home.racks() {
        let damaged = format!("{WHOLE_LINES}half a li");
        records(&both.home, rack).ask(&["SET", RESCUED_KEY, &damaged]);
    }
    let [here, home] = &mut clients(&both);
    ask(here, "INCR other");
    settle(&both);

    ask(home, "SET session 1 PX 4000");
    both.wait_until_equal();
    both.cut();
    assert_eq!(ask(here, "EXPIRE session 900"), "1");
    eventually("the key has expired at the home", || {
        ask(home, "EXISTS session") == "0"
    });
    settle(&both);
    assert_everywhere(&both, "GET session", "1");
    for ring in [&both.home, &both.following] {
        for rack in ring.racks() {
            let mut store = records(ring, rack);
            let record = ask(&mut store, &format!("GET {RESCUED_KEY}"));
            assert!(
                record.starts_with(&format!("{WHOLE_LINES}session\t")),
                "{record}"
            );
            assert!(ask(&mut store, "INFO commandstats").contains("cmdstat_append:"));
        }
    }
}

#[test]
fn a_large_key_is_not_copied_for_each_write_in_long_runs() {
    let _alone = is_long().then(alone);
    let Some(both) = start_in_long_runs() else {
        return;
    };
    let [here, home] = &mut clients(&both);
    let fill = "for i = 1, 200000 do redis.call('HSET', KEYS[1], i, i) end";
    assert_eq!(home.ask(&["EVAL", fill, "1", "hash"]), Reply::Nil);
    settle(&both);
    for count in 0..300 {
        ask(&mut both.following.client(count % 3), "HINCRBY hash n 1");
        ask(home, "HINCRBY hash n 1");
    }
    let statistics = ask(&mut both.following.store(0), "INFO commandstats");
    let (_, copies) = statistics.split_once("cmdstat_copy:calls=").unwrap();
    let copies: u32 = copies.split_once(',').unwrap().0.parse().unwrap();
    assert!(copies <= 10, "{copies}");

    both.cut();
    assert_eq!(
        here.ask(&["SET", "text", &"x".repeat(20 << 20)]),
        Reply::of("OK")
    );
    settle(&both);
    assert_everywhere(&both, "HMGET hash n 200000", "600 200000");
    assert_everywhere(&both, "STRLEN text", &(20 << 20).to_string());
    wait_until_overlays_are_gone(&both);
}
