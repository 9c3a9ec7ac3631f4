//! Measures how fast a large snapshot is taken and loaded, next to baselines in the same run.
//!
//! `cargo xtask bench snapshot` starts the object storage, passes the parameters in an environment
//! variable, and reads the line that this test prints. The process runs only sidecar code, so its
//! memory use is that of a sidecar.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use dynomite_api::contract::{
    BackupPlace, Credentials, Provider, RestoreGoal, RestoreOrder, RestoreState, SnapshotOrder,
    StoreCredentials,
};
use dynomite_rig::{Store, stores};
use dynomite_snapshot::manifest::Snapshot;
use serde::{Deserialize, Serialize};

use super::bench::{self, Bench};
use super::entry;
use crate::fixture::real_store;

use crate::copy_stream::{FileSource, Source};

/// The environment variable that tells the process that it runs only this test.
const ALONE: &str = "DYNOMITE_TEST_ALONE";
/// The environment variable with the benchmark's parameters.
const WANTED: &str = "DYNOMITE_BENCH_SNAPSHOT";
/// A timeout that is longer than any step takes, even on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_mins(10);
/// The size of a value, in bytes.
const VALUE: u64 = 10 << 10;
/// The size of a value, in 8-byte words.
const VALUE_WORDS: usize = (10 << 10) / 8;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Wanted {
    endpoint: String,
    bucket: String,
    access_key: String,
    secret_key: String,
    mebibytes: u64,
    rounds: usize,
    rclone: PathBuf,
}

/// The resources that a step used.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Cost {
    /// Wall-clock time in seconds.
    seconds: f64,
    /// CPU time of this process, in seconds.
    processor: f64,
    /// Largest resident memory of this program, MiB.
    pub(super) resident: f64,
    /// Bytes that this process has written to disk.
    written: u64,
}

/// The results of one run of all measurements. Plain numbers are seconds.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Round {
    /// `redis-cli --rdb` to `/dev/null`.
    dump: f64,
    /// Uploading the same bytes from a file to the bucket.
    upload: f64,
    /// A snapshot without compression or encryption.
    backup: Cost,
    /// A snapshot, compressed and encrypted.
    sealed: Cost,
    /// A store that loads the same file at startup, with a cold page cache.
    cold: f64,
    /// The same load with the file in the page cache.
    warm: f64,
    /// Staging: downloading and verifying the snapshot beside the store's data.
    staged: Cost,
    /// Staging a snapshot from a directory on the same disk, instead of from a bucket.
    near: Cost,
    /// Loading the staged file into a running store.
    loaded: Cost,
    /// Loading a snapshot from a directory on the same disk straight into an empty store.
    direct: Cost,
}

#[test]
fn a_large_snapshot_is_measured_in_benchmarks() {
    if std::env::var_os(WANTED).is_some() {
        as_launched("a_large_snapshot_is_measured_in_benchmarks", measure);
    } else {
        test_tier::skip("only `cargo xtask bench snapshot` measures");
    }
}

/// Runs a test alone in a new process with the sidecar's environment, so that other tests do not
/// add to its memory.
pub(super) fn as_launched(name: &str, test: fn()) {
    if std::env::var_os(ALONE).is_some() {
        return test();
    }
    let done = Command::new(std::env::current_exe().expect("it has a file"))
        .args([name, "--nocapture"])
        .env(ALONE, "yes")
        .envs(dynomite_api::contract::env::ALLOCATOR)
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&done.stdout);
    println!("{said}");
    let told = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success() && said.contains("1 passed"), "{told}");
}

// Use two threads, because one blocks on requests to the stores while the other acts as their
// primary.
#[tokio::main(worker_threads = 2)]
async fn measure() {
    let wanted = std::env::var(WANTED).expect("it was there");
    let wanted: Wanted = serde_json::from_str(&wanted).expect("says what is wanted");
    let bench = Bench::start_unlogged()
        .await
        .expect("a store is on this machine");
    let mut measure = Measure::new(bench, wanted);
    measure.fill();
    let mut rounds = Vec::new();
    for number in 0..measure.wanted.rounds {
        rounds.push(measure.round(number).await);
        eprintln!("round {number}: {:?}", rounds.last());
    }
    let rounds = serde_json::to_string(&rounds).expect("serialises");
    println!("\nmeasured {rounds}");
}

struct Measure {
    bench: Bench,
    wanted: Wanted,
    place: BackupPlace,
    attempt: u32,
    server: PathBuf,
    scratch: tempfile::TempDir,
}

impl Measure {
    fn new(bench: Bench, wanted: Wanted) -> Self {
        let credentials = StoreCredentials {
            id: "1".to_owned(),
            entries: [
                ("AWS_ACCESS_KEY_ID".to_owned(), wanted.access_key.clone()),
                (
                    "AWS_SECRET_ACCESS_KEY".to_owned(),
                    wanted.secret_key.clone(),
                ),
            ]
            .into(),
        };
        let place = BackupPlace {
            store: "main".to_owned(),
            provider: Provider::S3 {
                bucket: wanted.bucket.clone(),
                region: None,
                endpoint: Some(wanted.endpoint.clone().into()),
                path_style: true,
                identity: None,
            },
            prefix: "team".to_owned(),
            credentials: "1".to_owned(),
            proxy: None,
        };
        bench.snapshots.take_credentials(Credentials {
            stores: [("main".to_owned(), credentials)].into(),
            encryption_keys: [("2026".to_owned(), bench::ENCRYPTION_KEY.to_owned())].into(),
        });
        Self {
            bench,
            wanted,
            place,
            attempt: 0,
            server: stores::first().expect("a store"),
            scratch: tempfile::tempdir().expect("a directory"),
        }
    }

    /// Fills the store with values that zstd shrinks by a quarter, and that the store cannot
    /// compress at all.
    fn fill(&self) {
        let keys = (self.wanted.mebibytes << 20) / VALUE;
        let mut state = 7_u64;
        let mut words = std::iter::repeat_with(move || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state & 0x3f3f_3f3f_3f3f_3f3f) + 0x3030_3030_3030_3030
        });
        self.bench.pour((0..keys).map(|number| {
            let value = words.by_ref().take(VALUE_WORDS).flat_map(u64::to_le_bytes);
            (format!("value:{number}"), value.collect())
        }));
    }

    async fn round(&mut self, number: usize) -> Round {
        let file = self.scratch.path().join("dump.rdb");
        let dump = self.dump(Path::new("/dev/null"));
        if number == 0 {
            self.dump(&file);
        }
        let upload = self.upload(&file);
        let (entry, backup) = self.snapshot(|_| {}).await;
        let (_, sealed) = self
            .snapshot(|order| {
                order.compress = true;
                order.encryption_key = Some("2026".to_owned());
            })
            .await;
        forget(&file);
        let cold = self.start(&file);
        let warm = self.start(&file);
        let staged = self.stage(&self.place, &entry, number, false).await;
        let loaded = self.load(number).await;
        self.remove_staged().await;
        let (near, direct) = self.restore_from_directory(number).await;
        self.remove_staged().await;
        Round {
            dump,
            upload,
            backup,
            sealed,
            cold,
            warm,
            staged,
            near,
            loaded,
            direct,
        }
    }

    /// Removes the downloaded files of a restore, so that their removal is not measured in the next
    /// step.
    async fn remove_staged(&self) {
        self.bench.orders_nothing();
        while !self.bench.restore_files().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Measures a restore from a directory. The first cost is that of copying the backup to the
    /// volume, and the second that of loading it straight into a store.
    async fn restore_from_directory(&mut self, number: usize) -> (Cost, Cost) {
        let directory = tempfile::tempdir().expect("a directory");
        let place = BackupPlace {
            provider: Provider::Local {
                path: directory.path().to_string_lossy().into_owned(),
                volume: None,
            },
            ..self.place.clone()
        };
        let (entry, _) = self.snapshot(|order| order.place = place.clone()).await;
        let object = directory.path().join(bench::key_of(&entry.object));
        forget(&object);
        let staged = self.stage(&place, &entry, number, false).await;
        self.remove_staged().await;
        forget(&object);
        let store = real_store::Store::start(&self.server, &[]);
        let meter = Meter::start();
        self.stage(&place, &entry, number, true).await;
        let source = self.bench.snapshots.direct(&format!("r{number}"));
        self.copied(&store, source.expect("it is left where it is"))
            .await;
        (staged, meter.stop())
    }

    fn dump(&self, to: &Path) -> f64 {
        let begin = Instant::now();
        let done = Command::new(self.server.with_file_name("redis-cli"))
            .arg("-s")
            .arg(self.bench.site().store_private_socket())
            .arg("--rdb")
            .arg(to)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        // Ignore the exit status for `/dev/null`, because redis-cli fails to sync that file after
        // the dump.
        let nowhere = to == Path::new("/dev/null");
        assert!(done.expect("redis-cli is there").success() || nowhere);
        begin.elapsed().as_secs_f64()
    }

    fn upload(&self, file: &Path) -> f64 {
        let begin = Instant::now();
        let done = Command::new(&self.wanted.rclone)
                .args(["copyto", "--s3-provider", "Other", "--s3-no-check-bucket"])
                // Upload again, even if an earlier run left the same file.
                .arg("--ignore-times")
                .args([
                    "--config",
                    "/dev/null",
                    "--s3-endpoint",
                    &self.wanted.endpoint,
                ])
                // Unset this variable, because rclone fails with it whatever the endpoint is.
                .env_remove("AWS_CA_BUNDLE")
                .env("RCLONE_S3_ACCESS_KEY_ID", &self.wanted.access_key)
                .env("RCLONE_S3_SECRET_ACCESS_KEY", &self.wanted.secret_key)
                .arg(file)
                .arg(format!(":s3:{}/plain.rdb", self.wanted.bucket))
                .status();
        assert!(done.expect("rclone is there").success());
        begin.elapsed().as_secs_f64()
    }

    async fn snapshot(&mut self, change: impl FnOnce(&mut SnapshotOrder)) -> (Snapshot, Cost) {
        self.attempt += 1;
        let (attempt, place) = (self.attempt, self.place.clone());
        // Wait until the store has no replica, which `info` does. The previous replica may still
        // be connected, and would delay the snapshot.
        self.bench.info("used_memory").await;
        let meter = Meter::start();
        self.bench.order(|order| {
            order.attempt = attempt;
            order.place = place;
            change(order);
        });
        let state = self.bench.ended_within(STEP_TIMEOUT).await;
        (entry(state), meter.stop())
    }

    /// Measures the time from the start of a store to its first reply.
    fn start(&self, file: &Path) -> f64 {
        let begin = Instant::now();
        let store = Store::start(&self.server, file.parent().expect("a directory"), "dump");
        self.has_all_keys(
            store
                .client()
                .ask(&["DBSIZE"])
                .text()
                .parse()
                .expect("a number"),
        );
        begin.elapsed().as_secs_f64()
    }

    async fn stage(
        &self,
        place: &BackupPlace,
        entry: &Snapshot,
        number: usize,
        direct: bool,
    ) -> Cost {
        let meter = Meter::start();
        self.bench.order_restore(RestoreOrder {
            pod_uid: "uid".to_owned(),
            restore: format!("r{number}"),
            attempt: 0,
            goal: RestoreGoal::Stage,
            place: place.clone(),
            parts: vec![bench::part(entry)],
            keep: None,
            bytes_per_second: None,
            save_previous: false,
            direct,
            remove_expiry: false,
            databases: None,
        });
        let state = self.bench.staged_within(STEP_TIMEOUT).await;
        let cost = meter.stop();
        assert!(matches!(state, RestoreState::Staged { .. }), "{state:?}");
        cost
    }

    /// Measures how long a running, empty store takes to load the downloaded file, with the sidecar
    /// acting as its primary.
    async fn load(&self, number: usize) -> Cost {
        let store = real_store::Store::start(&self.server, &[]);
        let file = self.bench.site().staged(&format!("r{number}"));
        let meter = Meter::start();
        self.copied(&store, FileSource(file)).await;
        meter.stop()
    }

    /// Returns when the store has loaded all of `source`.
    async fn copied(&self, store: &real_store::Store, source: impl Source + 'static) {
        let (port, playing) = bench::plays(source).await;
        store.copy(port);
        self.has_all_keys(store.ask(&[b"DBSIZE"]));
        playing.abort();
    }

    fn has_all_keys(&self, keys: u64) {
        assert!(keys >= (self.wanted.mebibytes << 20) / VALUE, "{keys} keys");
    }
}

/// Measures the resources that a step uses.
pub(super) struct Meter {
    begin: Instant,
    processor: f64,
    written: u64,
}

impl Meter {
    pub(super) fn start() -> Self {
        std::fs::write("/proc/self/clear_refs", "5").expect("Linux forgets the peak");
        Self {
            begin: Instant::now(),
            processor: processor(),
            written: written(),
        }
    }

    pub(super) fn stop(self) -> Cost {
        Cost {
            seconds: self.begin.elapsed().as_secs_f64(),
            processor: processor() - self.processor,
            resident: peak(),
            written: written() - self.written,
        }
    }
}

/// Peak resident memory since the last reset, MiB.
fn peak() -> f64 {
    memory("VmHWM:")
}

/// One memory field of `/proc/self/status`, in MiB.
pub(super) fn memory(name: &str) -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    kib.expect("Linux says it") / 1024.0
}

/// The CPU time that this process has used, in seconds with a resolution of 0.01.
fn processor() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    // Skip the process name, which may contain any character.
    let after = stat.rsplit(')').next().expect("there is a last");
    let used = after.split_whitespace().skip(11).take(2);
    let ticks: f64 = used
        .map(|ticks| ticks.parse::<f64>().expect("a number"))
        .sum();
    ticks / 100.0
}

/// Evicts a file from the page cache.
fn forget(file: &Path) {
    let file = std::fs::File::open(file).expect("is there");
    file.sync_all().expect("is on the disk");
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).expect("Linux takes it");
}

/// Bytes that this process has written to disk.
fn written() -> u64 {
    let io = std::fs::read_to_string("/proc/self/io").expect("Linux");
    let line = io
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes:"));
    line.and_then(|line| line.trim().parse().ok())
        .expect("Linux says it")
}
