//! Tests that databases 1 to 15 of a real store are backed up, and can be restored into rings of
//! any size.

use std::path::Path;

use dynomite_api::contract::RestoredDatabases::{All, Others, Zero};
use dynomite_api::contract::{BucketAnswer, RestoreOrder, RestorePart, RestoreState};
use dynomite_protocol::order::POSITION_KEY;
use dynomite_rig::{Dir, Store, stores};
use dynomite_snapshot::manifest::Snapshot;

use super::bench::{self, Bench, range};
use super::entry;
use super::scratch_load::ScratchPod;

/// A test key: its database number in the store, its name and its value.
type Key = (u32, &'static str, &'static str);

/// The keys that clients have written to their databases 1, 2 and 3. The store keeps the clients'
/// databases 1 and 2 under the numbers 16 and 17.
const LIVE: [Key; 4] = [
    (3, "job", "live"),
    (16, "page", "live"),
    (16, POSITION_KEY, "client"),
    (17, "page", "two"),
];

async fn snapshot(bench: &Bench, keys: &[Key], is_first_group: bool) -> Snapshot {
    bench.ask("FLUSHALL");
    for (database, key, value) in keys {
        bench.ask(&format!("SELECT {database}\r\nSET {key} {value}"));
    }
    // Simulate the snapshots of two tokens, although the test bench has only one token. Different
    // attempt numbers give the two snapshots different object names.
    bench.order_with_databases(is_first_group.into(), is_first_group);
    entry(bench.ended().await)
}

/// Makes the sidecar prepare the RDB file for a restore, and checks that a store finds exactly
/// `keys` in that file.
async fn assert_restores(bench: &Bench, server: &Path, order: &mut RestoreOrder, keys: &[Key]) {
    order.attempt += 1;
    bench.order_restore(order.clone());
    let staged = RestoreState::Staged {
        keys: keys.len() as u64,
        expiring: 0,
        elsewhere: 0,
    };
    assert_eq!(bench.staged().await, staged, "attempt {}", order.attempt);
    let directory = Dir::fresh();
    std::fs::copy(bench.site().staged("r1"), directory.join("store.rdb")).expect("it is staged");
    let store = Store::start(server, &directory, "store");
    let mut client = store.client();
    for (database, key, value) in keys {
        client.expect(&format!("SELECT {database}"), "+OK");
        client.send_words(&[["GET", *key]]).expect("it is sent");
        let found = client
            .next_answer()
            .expect("it answers")
            .expect("it is open");
        assert_eq!(found.into_bytes(), value.as_bytes(), "{database} {key}");
    }
}

#[tokio::test]
async fn a_ring_without_keys_in_database_0_is_verified_and_restored_into_any_size() {
    for server in stores::each() {
        let bench = Bench::with_store(&server, false).await;
        let beside = [(1, POSITION_KEY, "engine"), (1, "stray", "old")];
        let entry = snapshot(&bench, &[&LIVE[..], &beside].concat(), true).await;
        assert!(entry.keys.keys().eq(&[1, 2, 3]), "{:?}", entry.keys);
        // The backup must load into a verification store, which has only the 16 databases of a
        // plain Redis server.
        let pod = ScratchPod::with_store(server.clone(), |_| true).await;
        let loaded = pod.load(&bench, "uid", &bench::part(&entry)).await;
        assert_eq!(loaded, BucketAnswer::Loaded { keys: 5 }, "{server:?}");

        let all = [&LIVE[..], &[(16, "stray", "old")]].concat();
        let mut order = bench::staging("r1", bench.server.place(), &entry);
        order.direct = true;
        // Token 8 owns almost no keys, and token 7 owns the rest.
        for (own, databases, keys) in [
            (None, All, &all[..]),
            (None, Zero, &[]),
            (Some(8), All, &all),
            (Some(7), Zero, &[]),
        ] {
            order.keep = own.map(|own| range(&[7, 8], own));
            order.databases = Some(databases);
            assert_restores(&bench, &server, &mut order, keys).await;
        }
        // Restore the same object as an imported RDB file, which has no entry in a backup manifest.
        (order.parts[0].entry, order.databases) = (None, Some(All));
        assert_restores(&bench, &server, &mut order, &all).await;
    }
}

#[tokio::test]
async fn keys_that_an_earlier_restore_has_spread_are_gathered_and_replace_no_live_key() {
    let Some(bench) = Bench::start().await else {
        return;
    };
    let server = stores::first().expect("a store");
    let spread = [
        (0, "zero", "old"),
        (1, "page", "old"),
        (3, "job", "old"),
        (3, "spread", "old"),
    ];
    let first = snapshot(&bench, &LIVE, true).await;
    let second = snapshot(&bench, &spread, false).await;
    let part = |entry, own| RestorePart {
        owned: Some(range(&[7, 8], own)),
        ..bench::part(entry)
    };
    let mut order = bench::staging("r1", bench.server.place(), &first);
    order.parts = vec![part(&first, 8), part(&second, 7)];
    (order.keep, order.databases) = (Some(range(&[5], 5)), Some(All));
    let keys = [&[spread[0], spread[3]], &LIVE[..]].concat();
    assert_restores(&bench, &server, &mut order, &keys).await;
    order.parts.reverse();
    order.databases = Some(Others);
    assert_restores(&bench, &server, &mut order, &keys[1..]).await;
}
