//! The measurements of `cargo xtask bench datacenters`. Without its parameters, one short round runs.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{
    CLOCK, Connection, Datacenters, Load, Ring, Shape, Writes, eventually, stores, usage,
};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde_json::{Value, json};

use crate::order::measured::processor_seconds;
use crate::order::steady_load::percentiles;
use crate::order::threads::set_of;
use crate::order::{start_datacenters, start_ring_with};

/// The variable with the parameters: `rate`, `delay_ms`, `load_ms` and `rounds`.
pub const WANTED: &str = "DYNOMITE_BENCH_DATACENTERS";
const LAG_INTERVAL: Duration = Duration::from_millis(5);

#[test]
fn no_write_fails_on_either_side_or_during_a_switchover() {
    let Some(program) = stores::first() else {
        return;
    };
    let wanted = Parameters::take();
    for _ in 0..wanted.rounds {
        println!("\nmeasured {}", round(&program, &wanted));
    }
}

pub struct Parameters {
    pub rate: u32,
    pub delay: Duration,
    pub time: Duration,
    pub rounds: u64,
    /// The processors of the ring that is measured.
    pub reserved: CpuSet,
}

impl Parameters {
    /// Reads the parameters, and reserves the processors.
    pub fn take() -> Self {
        let short = json!({"rate": 300, "delay_ms": 5, "load_ms": 200, "rounds": 1});
        let wanted =
            std::env::var(WANTED).map_or(short, |text| serde_json::from_str(&text).unwrap());
        let number = |name: &str| wanted[name].as_u64().unwrap();
        let [delay, time] = ["delay_ms", "load_ms"].map(|it| Duration::from_millis(number(it)));
        let allowed = sched_getaffinity(None).unwrap();
        let reserved = if std::env::var_os(WANTED).is_some() {
            reserve_processors(&allowed)
        } else {
            allowed
        };
        Self {
            rate: number("rate").try_into().unwrap(),
            delay,
            time,
            rounds: number("rounds"),
            reserved,
        }
    }
}

/// Keeps this thread, and all that it starts, off half of the processors, and returns that half.
/// Otherwise the measured ring would wait for the work of the other datacenter.
fn reserve_processors(allowed: &CpuSet) -> CpuSet {
    let all: Vec<usize> = (0..CpuSet::MAX_CPU)
        .filter(|it| allowed.is_set(*it))
        .collect();
    assert!(all.len() >= 2, "this benchmark needs two processors");
    let (reserved, others) = all.split_at(all.len() / 2);
    sched_setaffinity(None, &set_of(others)).unwrap();
    set_of(reserved)
}

pub fn move_to(processors: &CpuSet, ring: &Ring) {
    let programs = ring
        .racks()
        .into_iter()
        .flat_map(|it| [ring.node(it).pid(), ring.store_pid(it)]);
    for thread in programs.flat_map(usage::threads) {
        let moved = sched_setaffinity(Some(thread), processors);
        // A thread may have ended meanwhile.
        assert!(
            matches!(moved, Ok(()) | Err(rustix::io::Errno::SRCH)),
            "{moved:?}"
        );
    }
}

fn round(program: &Path, wanted: &Parameters) -> Value {
    let (rate, time, of_home) = (wanted.rate, wanted.time, &wanted.reserved);
    let shape = Shape::THREE_AT_QUORUM.on_volumes();
    let wait = |_| thread::sleep(time);
    let single = start_ring_with(program, shape);
    // The stores' own files would hide what the engines cost.
    single.configure_stores("appendonly", "no");
    move_to(of_home, &single);
    let alone = measure(&single, &single, rate, Writes::Sets, wait);
    drop(single);

    let mut both = start_datacenters(program, shape, wanted.delay);
    both.home.configure_stores("appendonly", "no");
    both.following.configure_stores("appendonly", "no");
    move_to(of_home, &both.home);
    let mut lag = Value::Null;
    let home = measure(&both.home, &both.home, rate, Writes::Sets, |start| {
        lag = lags(both.following.store(0), start, time);
    });
    let elsewhere = measure(&both.following, &both.home, rate, Writes::Sets, wait);

    both.cut();
    let away = measure(&both.home, &both.home, rate, Writes::Sets, wait);
    let catch_up = away["count"].as_f64().unwrap() / time_to_catch_up(&both).as_secs_f64();
    both.wait_until_settled();

    let loads = [&both.home, &both.following].map(|ring| Load::of(ring, rate / 2, Writes::Sets));
    for _ in 0..2 {
        both.switch_over();
        thread::sleep(time / 8);
    }
    let switchover = percentiles(loads.into_iter().flat_map(Load::finish).collect());
    both.wait_until_equal();
    json!({
        "alone": alone, "home": home, "elsewhere": elsewhere,
        "lag": lag, "catch_up": catch_up, "switchover": switchover,
    })
}

/// Writes to `ring` for as long as `meanwhile` runs, which is told the start of the load.
/// The processor time is that of `busy`.
pub fn measure(
    ring: &Ring,
    busy: &Ring,
    rate: u32,
    writes: Writes,
    meanwhile: impl FnOnce(Instant),
) -> Value {
    let before = processor_seconds(busy);
    let load = Load::of(ring, rate, writes);
    meanwhile(load.started());
    let mut figures = percentiles(load.finish());
    figures["processor"] =
        json!((processor_seconds(busy) - before) * 1e6 / figures["count"].as_f64().unwrap());
    figures
}

/// Samples the age of the newest write that a store has.
fn lags(mut store: Connection, start: Instant, time: Duration) -> Value {
    let mut ages = Vec::new();
    while ages.is_empty() || start.elapsed() < time {
        thread::sleep(LAG_INTERVAL);
        let written = store.ask(&["GET", CLOCK]).text().parse().unwrap_or(0);
        ages.push(
            start
                .elapsed()
                .saturating_sub(Duration::from_micros(written)),
        );
    }
    percentiles(ages)
}

fn time_to_catch_up(both: &Datacenters) -> Duration {
    let last = both.home.client(0).ask(&["INCR", "last"]).text();
    let start = Instant::now();
    both.mend();
    eventually("every store has the last write", || {
        both.following
            .ask_stores(&["GET", "last"])
            .iter()
            .all(|it| it.text() == last)
    });
    start.elapsed()
}
