//! Tests that backups of a real Kvrocks can be taken, verified and restored, and that a restore can
//! be rolled back.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use dynomite_api::contract::{BucketAnswer, RestoreOrder, RestoreState, StoreKind};
use dynomite_lifecycle::{DataObservation, WhichData};
use dynomite_rig::stores;
use dynomite_snapshot::manifest::{Manifest, Snapshot};
use dynomite_snapshot::sha256::Sha256;

use super::bench::{self, Bench, KEYS, until};
use super::entry;
use super::scratch_load::{ScratchPod, refusal};
use dynomite_sidecar::volume::bytes_below;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../dynomite-snapshot/fixtures");

/// For each key in the fixture `every-type.kvrocks`, a command that reads the key.
const READS: [&str; 13] = [
    "GET string",
    "PEXPIRETIME expiring",
    "HGETALL hash",
    "LRANGE list 0 -1",
    "SMEMBERS set",
    "ZRANGE zset 0 -1 WITHSCORES",
    "BITPOS bitmap 1",
    "XINFO STREAM stream",
    "PFCOUNT hll",
    "JSON.GET json",
    "BF.EXISTS bloom a",
    "SIRANGE integers 0 9",
    "TDIGEST.MAX digest",
];

fn fixture_file(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(FIXTURES).join(name)).unwrap()
}

/// Helper methods for the Kvrocks tests, added to the sidecar's test fixture `Bench`.
trait KvrocksBench {
    fn fill_every_type(&self);
    fn values(&self) -> [String; 13];
    fn checkpoint_bytes(&self) -> u64;
    fn put(&self, entry: &Snapshot, object: Vec<u8>);
    async fn stage(&self, order: RestoreOrder);
}

impl KvrocksBench for Bench {
    fn fill_every_type(&self) {
        for line in String::from_utf8(fixture_file("every-type.kvrocks"))
            .unwrap()
            .lines()
        {
            self.ask(line);
        }
    }

    fn values(&self) -> [String; 13] {
        READS.map(|command| self.ask(command))
    }

    fn checkpoint_bytes(&self) -> u64 {
        // Check the directories in this order, so that a checkpoint that is moved meanwhile is
        // still found.
        let places = ["store/backup", ".dynomite/checkpoints"];
        places
            .map(|it| bytes_below(&self.site().data_dir.join(it)))
            .iter()
            .sum()
    }

    fn put(&self, entry: &Snapshot, object: Vec<u8>) {
        let key = bench::key_of(&entry.object);
        self.server.inside().objects.insert(key, object.into());
    }

    async fn stage(&self, order: RestoreOrder) {
        self.order_restore(order);
        let state = self.staged().await;
        assert!(matches!(state, RestoreState::Staged { .. }), "{state:?}");
    }
}

#[tokio::test]
async fn a_backup_has_the_latest_write_and_is_verified_restored_and_rolled_back() {
    let Some(server) = stores::kvrocks() else {
        return;
    };
    let mut source = Bench::with_kvrocks(&server).await;
    source.fill_every_type();
    // Create many SST files, because a Kvrocks replica fetches over several connections only if
    // there are more than twenty files.
    for table in 0..20 {
        source.ask(&format!("SET string {table}\r\nFLUSHMEMTABLE"));
    }
    // The backup must take a fresh checkpoint, and not reuse the checkpoint of a full sync or of an
    // earlier backup.
    source.ask("_fetch_meta");
    source.order(|_| {});
    entry(source.ended().await);
    source.ask("SET string latest");
    source.order(|order| {
        (order.attempt, order.compress) = (1, true);
        order.encryption_key = Some("2026".to_owned());
    });
    let entry = entry(source.ended().await);
    assert!(entry.object.contains(".tar.zst.enc") && !entry.tar.unwrap().empty);
    assert_eq!(source.checkpoint_bytes(), 0);

    let pod = ScratchPod::with_store(server.clone(), |_| true).await;
    let keys = KEYS + READS.len() as u64;
    assert_eq!(
        pod.load(&source, "uid", &bench::part(&entry)).await,
        BucketAnswer::Loaded { keys }
    );
    let mut longer = entry.clone();
    longer.source.offset += 1;
    let answer = pod.load(&source, "uid", &bench::part(&longer)).await;
    assert_eq!(refusal(&answer), ("KeysDiffer", false));

    // Give the target its own SST files, which have the same names as the SST files in the backup.
    let mut target = Bench::with_kvrocks(&server).await;
    target.ask("SET string own\r\nFLUSHMEMTABLE\r\nSET unflushed own");
    let order = RestoreOrder {
        direct: true,
        ..bench::staging("r", source.server.place(), &entry)
    };
    target.stage(order.clone()).await;
    // Check that a restarted sidecar reuses the files that it has already downloaded. It has no
    // bucket credentials, so it cannot download them again.
    target.restart();
    target.stage(order).await;
    target
        .snapshots
        .save_previous(StoreKind::Kvrocks, "r".to_owned());
    until("it is saved", || {
        matches!(target.snapshots.previous(), DataObservation::Ready { .. })
    })
    .await;
    for _ in 0..2 {
        target.load("r", WhichData::Staged).await;
        assert_eq!(target.values(), source.values());
        assert!(target.ask("EXISTS unflushed").starts_with(":0"));
        target.ask("SET string later");
    }
    let staged = std::fs::read_dir(target.site().restore_dir().join("r.files")).unwrap();
    assert!(
        staged
            .flatten()
            .filter(|it| it.metadata().unwrap().nlink() == 2)
            .count()
            >= 20
    );
    target.load("r", WhichData::Previous).await;
    target.orders_nothing();
    until("the files are removed", || {
        target.restore_files().is_empty()
    })
    .await;
    assert_eq!(
        target.ask("MGET string unflushed").matches("own").count(),
        2
    );
    assert!(target.ask("EXISTS hash").starts_with(":0"));
}

#[tokio::test]
async fn the_recorded_backup_loads_and_an_empty_store_says_so() {
    let Some(server) = stores::kvrocks() else {
        return;
    };
    let mut bench = Bench::with_kvrocks(&server).await;
    bench.ask("FLUSHALL");
    bench.fill_every_type();
    let values = bench.values();
    bench.ask("FLUSHALL");
    bench.order(|_| {});
    assert!(entry(bench.ended().await).tar.unwrap().empty);

    let manifest = Manifest::read(&fixture_file("kvrocks-2.14/manifest.json")).unwrap();
    let recorded = &manifest.snapshots[0];
    bench.put(recorded, fixture_file("kvrocks-2.14/7-0.tar.zst"));
    bench
        .stage(bench::staging("r", bench.server.place(), recorded))
        .await;
    bench.load("r", WhichData::Staged).await;
    assert_eq!(bench.values(), values);
}

#[tokio::test]
async fn a_cancelled_or_refused_job_leaves_no_files() {
    let Some(server) = stores::kvrocks() else {
        return;
    };
    let mut bench = Bench::with_kvrocks(&server).await;
    bench.order(|order| order.bytes_per_second = Some(1000));
    until("it has a checkpoint", || bench.checkpoint_bytes() > 0).await;
    bench.orders_nothing();
    until("the checkpoint is removed", || {
        bench.checkpoint_bytes() == 0
    })
    .await;
    bench.nothing_is_left().await;
    // Simulate a sidecar that is killed while its store saves a checkpoint. The restarted sidecar
    // must remove that checkpoint.
    bench.ask("BGSAVE");
    until("it has a checkpoint", || bench.checkpoint_bytes() > 0).await;
    bench.restart();
    bench.hand_over_credentials(true);
    until("the checkpoint is removed", || {
        bench.checkpoint_bytes() == 0
    })
    .await;

    bench.order(|order| order.attempt = 1);
    let good = entry(bench.ended().await);
    let object = bench.server.inside().objects[&bench::key_of(&good.object)].to_vec();
    let mut flipped = object.clone();
    flipped[600] ^= 1;
    // Put a path that leaves the directory into the tar header. The new bytes have the same sum as
    // the `0` digits that they replace, so the header's checksum stays valid.
    let mut escaping = object.clone();
    escaping[..4].copy_from_slice(b"../5");
    let mut huge = good.clone();
    huge.raw.bytes = 1 << 60;
    for (name, entry, object, why) in [
        ("flipped", &good, flipped, "SHA-256"),
        (
            "escaping",
            &good,
            escaping,
            "is not the name of a checkpoint's file",
        ),
        ("huge", &huge, object.clone(), "make it larger"),
        ("filtered", &good, object, "cannot be filtered"),
    ] {
        bench.put(entry, object);
        let order = bench::staging(name, bench.server.place(), entry);
        bench.order_restore(RestoreOrder {
            remove_expiry: name == "filtered",
            ..order
        });
        let state = bench.staged().await;
        let is_told = matches!(&state, RestoreState::Failed { message, touched: false, .. } if message.contains(why));
        assert!(is_told, "{name}: {state:?}");
        assert_eq!(bench.restore_files(), [""; 0], "{name}");
    }
}

/// Tests that verification fails if Kvrocks cannot open the backup's files although their checksums
/// are valid. That happens if a file was already corrupt on the source's volume. The test is slow,
/// because Kvrocks waits ten seconds after each failed load.
#[tokio::test]
async fn files_that_the_store_cannot_open_fail_the_verification_in_long_runs() {
    let Some(server) = test_tier::only_long().and_then(|()| stores::kvrocks()) else {
        return;
    };
    let mut bench = Bench::with_kvrocks(&server).await;
    bench.order(|_| {});
    let mut entry = entry(bench.ended().await);
    let mut object = bench.server.inside().objects[&bench::key_of(&entry.object)].to_vec();
    let current = object.windows(9).position(|it| it == b"MANIFEST-").unwrap();
    object[current + 9] = b'9';
    entry.raw.sha256 = Sha256::of(&object);
    entry.stored = entry.raw;
    bench.put(&entry, object);
    let pod = ScratchPod::with_store(server, |_| true).await;
    let answer = pod.load(&bench, "uid", &bench::part(&entry)).await;
    assert_eq!(refusal(&answer), ("NotLoaded", false));
}
