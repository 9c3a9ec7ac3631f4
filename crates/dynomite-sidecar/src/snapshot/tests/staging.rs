//! Tests how a restore stages backups of a real store, which means downloading them to the data
//! volume.

use bytes::Bytes;
use dynomite_api::Token;
use dynomite_api::contract::{
    BUCKET_REFUSALS, BucketAction, BucketAnswer, BucketRequest, RestoreGoal, RestoreOrder,
    RestorePart, RestoreState, TokenRange,
};
use dynomite_bucket::FailureReason;
use dynomite_lifecycle::DataObservation;
use dynomite_rig::s3::{Act, Fault};
use dynomite_rig::stores;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::rdb::{Summary, Verifier};
use jiff::Timestamp;

use super::bench::{self, Bench, KEYS, range};
use super::entry;
use crate::copy_stream::Ended;
use crate::fixture::real_store::Store;

/// Takes a backup of the store. Returns its entry for the backup manifest, and the operator's
/// request to download it for a restore.
async fn backup(bench: &mut Bench) -> (Snapshot, RestoreOrder) {
    bench.order(|order| {
        order.compress = true;
        order.encryption_key = Some("2026".to_owned());
    });
    let entry = entry(bench.ended().await);
    let part = bench::part(&entry);
    let order = RestoreOrder {
        pod_uid: "uid".to_owned(),
        restore: "r1".to_owned(),
        attempt: 0,
        goal: RestoreGoal::Stage,
        place: bench.server.place(),
        parts: vec![part],
        keep: None,
        bytes_per_second: None,
        save_previous: false,
        direct: false,
        remove_expiry: false,
        databases: None,
    };
    (entry, order)
}

fn read(rdb: &[u8]) -> Summary {
    let mut verifier = Verifier::new(Timestamp::now());
    verifier.update(rdb).expect("is an RDB");
    verifier.finish().expect("is whole")
}

#[test]
fn storage_and_operator_use_the_same_reasons_for_refusals() {
    let refusals = [
        FailureReason::CredentialsInvalid,
        FailureReason::Forbidden,
        FailureReason::IdentityRefused,
        FailureReason::ProxyRefused,
    ];
    assert_eq!(refusals.map(FailureReason::word), BUCKET_REFUSALS);
}

fn failure(state: &RestoreState) -> (&str, bool) {
    match state {
        RestoreState::Failed {
            reason,
            retry,
            touched: false,
            ..
        } => (reason, *retry),
        other => panic!("{other:?} is no failure that leaves all as it was"),
    }
}

#[tokio::test]
async fn a_backup_is_staged_as_it_was_and_removed_with_its_order() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    bench.fill(6);
    let (entry, order) = backup(&mut bench).await;
    let keys = KEYS + 6;
    // The download must succeed although the connection breaks four times.
    bench.server.fails(Act::Get, Fault::Cut, 4);
    bench.order_restore(order.clone());
    let staged = RestoreState::Staged {
        keys,
        expiring: 0,
        elsewhere: 0,
    };
    assert_eq!(bench.staged().await, staged);
    let cuts = bench.server.inside().faults[&Act::Get].1;
    assert_eq!(cuts, 0, "it was cut");
    let rdb = std::fs::read(bench.site().staged("r1")).expect("is there");
    assert_eq!(read(&rdb).sha256, entry.raw.sha256.0);
    // A restarted sidecar must find the downloaded file, and a new attempt must not download it
    // again.
    bench.server.fails(Act::Get, Fault::Mute, usize::MAX);
    bench.restart();
    assert_eq!(bench.staged().await, staged);
    bench.order_restore(RestoreOrder {
        attempt: 1,
        goal: RestoreGoal::Load,
        ..order.clone()
    });
    assert_eq!(bench.staged().await, staged);
    assert_eq!(bench.restore_files(), ["r1.json", "r1.rdb"]);
    // A request for another object must invalidate the downloaded file.
    bench.server.inside().faults.clear();
    let mut other = order.clone();
    other.parts[0].key.push('x');
    bench.hand_over_credentials(true);
    bench.order_restore(other);
    let state = bench.staged().await;
    assert_eq!(failure(&state), ("NoSuchObject", false));
    bench.order_restore(RestoreOrder {
        restore: "r2".to_owned(),
        ..order
    });
    assert_eq!(bench.staged().await, staged);
    assert_eq!(bench.restore_files(), ["r2.json", "r2.rdb"]);
    bench.orders_nothing();
    bench.until(|report| report.restore.is_none()).await;
    let wait = async {
        while !bench.restore_files().is_empty() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let waited = tokio::time::timeout(super::TEST_TIMEOUT, wait).await;
    waited.expect("they are removed");
}

/// Makes an empty store load a restore straight from the bucket, until the store's `INFO` contains
/// the text `holds`. Then makes the store a primary again.
async fn copies(bench: &Bench, holds: &str) -> (Store, Result<(), Ended>) {
    let source = bench
        .snapshots
        .direct("r1")
        .expect("it is left where it is");
    let (port, playing) = bench::plays(source).await;
    let store = Store::start(&stores::first().expect("a store"), &[]);
    let port = port.to_string();
    let _: String = store.ask(&[b"REPLICAOF", b"127.0.0.1", port.as_bytes()]);
    let wait = async {
        // Tolerate failed requests, because the store may not answer while it is loading.
        let said = |mut store| redis::cmd("INFO").query::<String>(&mut store).ok();
        let is = |text: String| text.contains(holds);
        while !store.try_connect().and_then(said).is_some_and(is) && !playing.is_finished() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let waited = tokio::time::timeout(super::TEST_TIMEOUT, wait).await;
    waited.expect("it copies, or the source fails");
    // Wait until the store answers, because it may still be freeing the received data.
    store.until("it answers", |store| store.try_connect().is_some());
    let _: String = store.ask(&[b"REPLICAOF", b"NO", b"ONE"]);
    let ended = playing.await.expect("nobody panics");
    (store, ended)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_without_data_takes_a_backup_as_it_comes_and_none_that_was_changed() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    bench.fill(6);
    let (entry, order) = backup(&mut bench).await;
    let order = RestoreOrder {
        direct: true,
        ..order
    };
    bench.order_restore(order.clone());
    let staged = RestoreState::Staged {
        keys: KEYS + 6,
        expiring: 0,
        elsewhere: 0,
    };
    assert_eq!(bench.staged().await, staged);
    assert!(bench.restore_files().is_empty(), "nothing is on the disk");
    assert!(matches!(
        bench.snapshots.staged(true),
        DataObservation::Ready { .. }
    ));
    let next = bench.snapshots.staged(false);
    assert_eq!(
        next,
        DataObservation::Missing,
        "for an attempt that is staged"
    );
    bench.server.fails(Act::Get, Fault::Cut, 2);
    let (store, _) = copies(&bench, "master_link_status:up").await;
    let digest: String = store.ask(&[b"DEBUG", b"DIGEST"]);
    assert!(bench.ask("DEBUG DIGEST").contains(&digest));
    // Test a valid object that does not match the backup's manifest. Only the digest at its very
    // end shows the mismatch.
    let mut other = entry;
    other.raw.sha256.0[0] ^= 1;
    let order = RestoreOrder {
        // Use a new attempt number, so that the report of the first attempt is not mistaken for the
        // result.
        attempt: 1,
        parts: vec![bench::part(&other)],
        ..order
    };
    bench.order_restore(order.clone());
    assert_eq!(bench.staged().await, staged);
    let (store, ended) = copies(&bench, "master_link_status:up").await;
    let Err(Ended::Source(why)) = ended else {
        panic!("{ended:?}: it was changed");
    };
    assert!(why.to_string().contains("changed"), "{why}");
    assert_eq!(store.ask::<u64>(&[b"DBSIZE"]), 0, "it has taken none of it");
    // Let the next attempt download the data to the volume, instead of loading it straight from the
    // bucket.
    bench.order_restore(RestoreOrder {
        attempt: 2,
        direct: false,
        ..order
    });
    let state = bench.staged().await;
    assert_eq!(failure(&state).0, "DigestDiffers");
    assert!(bench.snapshots.direct("r1").is_none());
}

#[tokio::test]
async fn a_changed_or_oversized_backup_is_refused_and_never_staged() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    let (entry, order) = backup(&mut bench).await;
    let key = order.parts[0].key.clone();
    let whole = bench.server.inside().objects[&key].clone();
    let mut attempt = 0;
    let mut with = |change: &dyn Fn(&mut RestoreOrder)| {
        let mut order = order.clone();
        attempt += 1;
        order.attempt = attempt;
        change(&mut order);
        order
    };
    let put = |bench: &Bench, content: &[u8]| {
        let content = Bytes::copy_from_slice(content);
        bench.server.inside().objects.insert(key.clone(), content);
    };
    for at in [0, whole.len() / 2, whole.len() - 1] {
        let mut flipped = whole.to_vec();
        flipped[at] ^= 1;
        put(&bench, &flipped);
        bench.order_restore(with(&|_| {}));
        let state = bench.staged().await;
        assert_eq!(failure(&state), ("Damaged", false), "{at}");
    }
    put(&bench, &whole[1..]);
    bench.order_restore(with(&|_| {}));
    assert_eq!(failure(&bench.staged().await), ("DigestDiffers", false));
    put(&bench, &whole);
    bench.order_restore(with(&|order| "x/y".clone_into(&mut order.parts[0].context)));
    assert_eq!(failure(&bench.staged().await), ("Damaged", false));
    bench.order_restore(with(&|order| {
        order.place = bench::other_bucket(&order.place);
    }));
    assert_eq!(failure(&bench.staged().await), ("NoSuchObject", false));
    bench.order_restore(with(&|order| order.parts.clear()));
    assert_eq!(failure(&bench.staged().await), ("Invalid", false));
    // Simulate credentials that were rotated after the operator read the backup's manifest. The
    // failure must be retryable.
    for act in [Act::Head, Act::Get] {
        bench.server.fails(act, Fault::Refused("AccessDenied"), 1);
        bench.order_restore(with(&|_| {}));
        assert_eq!(
            failure(&bench.staged().await),
            ("Forbidden", true),
            "{act:?}"
        );
    }
    let none: Vec<String> = Vec::new();
    assert_eq!(bench.restore_files(), none, "nothing is left of it");
    // Simulate a volume that fills up during the download.
    let part = bench.site().staged("r1").with_extension("part");
    std::os::unix::fs::symlink("/dev/full", &part).expect("can be linked");
    bench.order_restore(with(&|_| {}));
    assert_eq!(failure(&bench.staged().await), ("DiskFull", true));
    // Simulate a volume that is too small from the start.
    let large = with(&|order| {
        let mut entry = entry.clone();
        entry.raw.bytes = u64::MAX / 2;
        order.parts[0].entry = Some(serde_json::to_value(entry).expect("serialises"));
    });
    bench.order_restore(large);
    assert_eq!(failure(&bench.staged().await), ("NoRoom", true));
    // Simulate a volume with space for the backup, but not for a second copy of the store's data.
    let own = bench.site().data_dir.join("store/own.rdb");
    std::fs::create_dir_all(own.parent().expect("it has one")).expect("can be made");
    let file = std::fs::File::create(&own).expect("can be made");
    file.set_len(1 << 43).expect("it is sparse");
    bench.order_restore(with(&|order| order.save_previous = true));
    assert_eq!(failure(&bench.staged().await), ("NoRoom", true));
    std::fs::remove_file(own).expect("can be removed");
    bench.order_restore(with(&|_| {}));
    let staged = RestoreState::Staged {
        keys: KEYS,
        expiring: 0,
        elsewhere: 0,
    };
    assert_eq!(bench.staged().await, staged, "and then it succeeds");
}

#[tokio::test]
async fn a_ring_of_another_size_keeps_what_each_node_owns() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    let (_, order) = backup(&mut bench).await;
    let tokens = vec![Token(1 << 30), Token(3 << 30)];
    let mut sum = 0;
    for (attempt, own) in (1..).zip(tokens.clone()) {
        let mut order = order.clone();
        order.attempt = attempt;
        order.keep = Some(TokenRange {
            tokens: tokens.clone(),
            own,
        });
        bench.order_restore(order);
        let RestoreState::Staged { keys, .. } = bench.staged().await else {
            panic!("it is staged");
        };
        let rdb = std::fs::read(bench.site().staged("r1")).expect("is there");
        assert_eq!(read(&rdb).counts().total(), keys);
        assert!(keys > KEYS / 10, "{keys}");
        sum += keys;
    }
    assert_eq!(sum, KEYS);
}

#[tokio::test]
async fn a_file_without_a_manifest_is_inspected_and_staged() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    bench.order(|_| {});
    let entry = entry(bench.ended().await);
    let (old, key) = (bench::key_of(&entry.object), "old/dump.rdb".to_owned());
    let content = bench.server.inside().objects[&old].clone();
    bench.server.inside().objects.insert(key.clone(), content);
    let inspect = |key: &str| {
        let request = BucketRequest {
            place: bench.server.place(),
            action: BucketAction::Inspect {
                key: key.to_owned(),
            },
        };
        std::sync::Arc::clone(&bench.snapshots).answer_request(request)
    };
    let BucketAnswer::Inspected {
        bytes,
        rdb,
        saved_at,
        memory_bytes,
    } = inspect(&key).await
    else {
        panic!("it is an RDB");
    };
    assert_eq!(
        (bytes, rdb),
        (entry.raw.bytes, entry.rdb.unwrap().to_string())
    );
    assert!(saved_at.is_some() && memory_bytes > Some(100_000));
    assert_eq!(inspect("old/none").await, BucketAnswer::Missing);
    for (text, expected) in [
        ("no RDB, by any means", "NotRdb"),
        ("REDIS", "NotRdb"),
        ("REDIS0099", "NotRdb"),
        ("*2\r\n$6\r\nSELECT\r\n", "AppendOnlyFile"),
    ] {
        let text = Bytes::from_static(text.as_bytes());
        // Release the server's lock before the next request.
        {
            let mut inside = bench.server.inside();
            inside.objects.insert("old/text".to_owned(), text);
        }
        let BucketAnswer::Failed { reason, retry, .. } = inspect("old/text").await else {
            panic!("it is none");
        };
        assert_eq!((&*reason, retry), (expected, false));
    }
    let part = |key: &str, owned: Option<(&[u32], u32)>| RestorePart {
        key: key.to_owned(),
        entry: None,
        context: String::new(),
        owned: owned.map(|(tokens, own)| range(tokens, own)),
        untagged: false,
    };
    let place = bench.server.place();
    let order = |attempt, parts, keep: Option<(&[u32], u32)>| RestoreOrder {
        pod_uid: "uid".to_owned(),
        restore: "r1".to_owned(),
        attempt,
        goal: RestoreGoal::Stage,
        place: place.clone(),
        parts,
        keep: keep.map(|(tokens, own)| range(tokens, own)),
        bytes_per_second: None,
        save_previous: false,
        direct: false,
        remove_expiry: false,
        databases: None,
    };
    let all = RestoreState::Staged {
        keys: KEYS,
        expiring: 0,
        elsewhere: 0,
    };
    bench.order_restore(order(0, vec![part(&key, None)], None));
    assert_eq!(bench.staged().await, all);
    // Offer the same file under two names, so that every key is a duplicate.
    let content = bench.server.inside().objects[&key].clone();
    bench
        .server
        .inside()
        .objects
        .insert("old/again.rdb".to_owned(), content);
    let twice = vec![part(&key, None), part("old/again.rdb", None)];
    bench.order_restore(order(1, twice, Some((&[5], 5))));
    assert_eq!(failure(&bench.staged().await), ("SameKeyTwice", false));
    let marks = bench.site().staged("r1").with_extension("marks");
    assert!(!marks.exists(), "nothing is left of it");
    // Restore the file of a single-token ring onto one of two tokens.
    let halves: &[u32] = &[1 << 30, 3 << 30];
    bench.order_restore(order(
        2,
        vec![part(&key, Some((&[7], 7)))],
        Some((halves, 3 << 30)),
    ));
    let RestoreState::Staged { keys, .. } = bench.staged().await else {
        panic!("it is staged");
    };
    assert!(keys > KEYS / 10 && keys < KEYS, "{keys}");
    // Attribute the file to the wrong token. It has hardly any key of that token, so the restore
    // must fail.
    let wrong = vec![part(&key, Some((&[1 << 20, 1 << 31, 3 << 30], 1 << 20)))];
    bench.order_restore(order(3, wrong, Some((&[9], 9))));
    assert_eq!(failure(&bench.staged().await), ("PlacedOtherwise", false));
}

#[tokio::test]
async fn expired_keys_are_counted_or_staged_without_their_expiry() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    bench.ask("DEBUG SET-ACTIVE-EXPIRE 0");
    bench.ask("SET session:old x PX 1");
    bench.ask("SET session:new x EX 100000");
    let (_, order) = backup(&mut bench).await;
    for (attempt, remove_expiry, expiring, expired) in [(0, false, 2, 1), (1, true, 0, 0)] {
        // Request a load straight from the bucket, as a new ring does. Such a load cannot change
        // the data, so to remove TTLs the node must download the data first.
        let direct = remove_expiry;
        bench.order_restore(RestoreOrder {
            attempt,
            direct,
            remove_expiry,
            ..order.clone()
        });
        let staged = RestoreState::Staged {
            keys: KEYS + 2,
            expiring,
            elsewhere: 0,
        };
        assert_eq!(bench.staged().await, staged);
        assert_eq!(
            bench.report().restore.expect("a report").expired,
            Some(expired)
        );
        let rdb = std::fs::read(bench.site().staged("r1")).expect("is there");
        assert_eq!(read(&rdb).counts().expiring, expiring);
    }
}

#[tokio::test]
async fn a_download_keeps_to_its_limit_and_follows_a_new_limit() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    let (entry, mut order) = backup(&mut bench).await;
    order.bytes_per_second = Some(1);
    bench.order_restore(order.clone());
    let downloads = Some(&RestoreState::Downloading);
    bench
        .until(|report| report.restore.as_ref().map(|it| &it.state) == downloads)
        .await;
    let began = std::time::Instant::now();
    order.bytes_per_second = Some(entry.stored.bytes * 2);
    bench.order_restore(order);
    assert!(matches!(bench.staged().await, RestoreState::Staged { .. }));
    assert!(began.elapsed().as_millis() >= 490, "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_waiting_snapshot_takes_the_credentials_of_a_changed_secret() {
    let Some(mut bench) = Bench::start().await else {
        return;
    };
    bench.order(|order| order.place.credentials = "replaced".to_owned());
    bench.waits_for("CredentialsMissing").await;
    bench.order(|_| ());
    entry(bench.ended().await);
}
