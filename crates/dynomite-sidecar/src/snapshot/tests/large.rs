//! Tests with data that is larger than the memory that a sidecar may use.

use std::time::Duration;

use dynomite_api::contract::{BackupPlace, Provider, RestoreState};
use dynomite_lifecycle::WhichData;
use dynomite_rig::stores;

use super::bench::{self, Bench};
use super::entry;
use super::measure::{Meter, as_launched, memory};
use crate::copy_stream::FileSource;
use crate::fixture::real_store::{Store, connect, contents, fill};

/// The memory limit that these tests check, in MiB. A sidecar may use 64 MiB, however large the
/// data is. This limit leaves out the binary, which is much larger in tests than in a release.
const MEMORY: f64 = 54.0;
/// The timeout of these tests. In an unoptimised build, encrypting 100 MB takes minutes while the
/// cluster tests run too.
const LARGE_TEST_TIMEOUT: Duration = Duration::from_mins(10);
/// A script that writes 100 MB that no store can compress.
const HUGE: &str = r"
math.randomseed(7)
local bytes = {}
for i = 1, 1000000 do bytes[i] = string.char(math.random(0, 255)) end
local piece = table.concat(bytes)
for i = 1, 100 do redis.call('APPEND', 'string:huge', piece) end
return redis.call('STRLEN', 'string:huge')
";

#[test]
fn a_value_of_100_megabytes_is_backed_up_and_restored_within_the_memory_of_a_sidecar() {
    let name = "a_value_of_100_megabytes_is_backed_up_and_restored_within_the_memory_of_a_sidecar";
    as_launched(name, there_and_back);
}

#[tokio::main(worker_threads = 2)]
async fn there_and_back() {
    let Some(mut bench) = Bench::start_unlogged().await else {
        return;
    };
    let socket = bench.site().store_private_socket();
    let mut source = connect(&socket).expect("it answers");
    fill(&mut source);
    let huge = redis::cmd("EVAL")
        .arg(HUGE)
        .arg(0)
        .query::<usize>(&mut source);
    assert_eq!(huge, Ok(100_000_000));
    let directory = tempfile::tempdir().expect("a directory");
    let place = local(&bench, &directory);
    for (attempt, packed) in [(0, false), (1, true)] {
        let meter = Meter::start();
        bench.order(|order| {
            order.attempt = attempt;
            order.place = place.clone();
            order.compress = packed;
            order.encryption_key = packed.then(|| "2026".to_owned());
        });
        let entry = entry(bench.ended_within(LARGE_TEST_TIMEOUT).await);
        let taken = meter.stop();
        let meter = Meter::start();
        bench.order_restore(bench::staging(
            &format!("r{attempt}"),
            place.clone(),
            &entry,
        ));
        let state = bench.staged_within(LARGE_TEST_TIMEOUT).await;
        let keys = entry.counts().total();
        assert!(matches!(state, RestoreState::Staged { keys: staged, .. } if staged == keys));
        let staged = meter.stop();
        let target = Store::start(&stores::first().expect("a store"), &[]);
        let meter = Meter::start();
        let file = bench.site().staged(&format!("r{attempt}"));
        let (port, playing) = bench::plays(FileSource(file)).await;
        target.copy(port);
        let loaded = meter.stop();
        let mut copy = target.try_connect().expect("it answers");
        assert!(
            contents(&mut copy) == contents(&mut source),
            "nothing is lost"
        );
        playing.abort();
        println!("taken {taken:?}\nstaged {staged:?}\nloaded {loaded:?}");
        for cost in [taken, staged, loaded] {
            assert!(cost.resident - memory("RssFile:") < MEMORY, "{cost:?}");
        }
    }
}

/// A local directory as the bucket, because an S3 server in this process would count towards the
/// measured memory.
fn local(bench: &Bench, directory: &tempfile::TempDir) -> BackupPlace {
    BackupPlace {
        provider: Provider::Local {
            path: directory.path().to_string_lossy().into_owned(),
            volume: None,
        },
        ..bench.server.place()
    }
}

#[test]
fn kvrocks_files_of_ten_times_the_memory_of_a_sidecar_are_restored_in_long_runs() {
    if test_tier::only_long().is_some() {
        let name = "kvrocks_files_of_ten_times_the_memory_of_a_sidecar_are_restored_in_long_runs";
        as_launched(name, files_there_and_back);
    }
}

#[tokio::main(worker_threads = 2)]
async fn files_there_and_back() {
    let Some(server) = stores::kvrocks() else {
        return;
    };
    let mut bench = Bench::with_kvrocks(&server).await;
    bench.fill(640);
    let digests = "EVAL_RO \"local t={} for i=1,640,9 do t[#t+1]=redis.sha1hex(redis.call('GET','large:'..i)) end return t\" 0";
    let before = bench.ask(digests);
    let directory = tempfile::tempdir().expect("a directory");
    let place = local(&bench, &directory);
    let meter = Meter::start();
    bench.order(|order| order.place = place.clone());
    let entry = entry(bench.ended_within(LARGE_TEST_TIMEOUT).await);
    assert!(entry.raw.bytes > 640 << 20, "{entry:?}");
    bench.ask("FLUSHALL");
    bench.order_restore(bench::staging("r", place, &entry));
    let state = bench.staged_within(LARGE_TEST_TIMEOUT).await;
    assert!(matches!(state, RestoreState::Staged { .. }), "{state:?}");
    bench.load("r", WhichData::Staged).await;
    let cost = meter.stop();
    assert_eq!(bench.ask(digests), before);
    assert!(cost.resident - memory("RssFile:") < MEMORY, "{cost:?}");
}
