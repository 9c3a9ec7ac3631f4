//! Tests with random requests that a ring of memcached has the same answers and items as a
//! standalone store. Meanwhile one replica lags until short TTLs have expired. It then takes over
//! as the replica that executes writes first.

use dynomite_rig::{Ring, WAIT_TIMEOUT, eventually, stores};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use rustix::process::Signal;

use super::client::{Client, MISS};
use super::differential::{answers, requests};
use super::{await_peers, client_of, shape, start_as, store_of};

const CASES: usize = 100;
/// A short TTL, in seconds. memcached's clock has a resolution of one second.
const SHORT_TTL_SECONDS: u32 = 2;

/// A test case: requests for the keys `k0` and `k1`. The number says whether a request is sent
/// before (0) or after (1) the lagging replica takes over.
type Case = Vec<(usize, String)>;

fn cases_of(seed: u64) -> Vec<Case> {
    let request = requests().prop_filter("a flush harms other cases", |it| it.contains(" k"));
    let step = (0..2_usize, request, any::<bool>()).prop_map(|(beat, mut request, is_short)| {
        for key in 2..8 {
            request = request.replace(&format!(" k{key}"), &format!(" k{}", key % 2));
        }
        let lifetime = if is_short { SHORT_TTL_SECONDS } else { 9000 };
        (beat, request.replace(" 9000", &format!(" {lifetime}")))
    });
    let mut runner = TestRunner::new(Config {
        rng_seed: RngSeed::Fixed(seed),
        ..Config::default()
    });
    let cases = prop::collection::vec(prop::collection::vec(step, 4..16), CASES);
    cases.new_tree(&mut runner).unwrap().current()
}

/// Replaces `k0` and `k1` with the keys of the test case `index`. The first cases get a key that is
/// named like a keyword of the protocol.
fn with_keys(request: &str, index: usize) -> String {
    let own = format!("a{index}");
    let first = ["0", "q", "T1", "END", "mn"]
        .get(index)
        .copied()
        .unwrap_or(&own);
    request
        .replace(" k0", &format!(" {first}"))
        .replace(" k1", &format!(" b{index}"))
}

/// Describes the items of the test case `index` in a store: their values, their flags, and whether
/// each TTL is unlimited, long or very long.
fn items(store: &mut Client, index: usize) -> String {
    let lifetimes = ["mg k0 t", "mg k1 t"].map(|it| store.ask(&with_keys(it, index)).len());
    format!(
        "{:?} {lifetimes:?}",
        store.ask(&with_keys("get k0 k1", index))
    )
}

/// Waits until all stores have received the earlier writes, and their short TTLs have expired.
fn outlast(ring: &Ring, client: &mut Client, nodes: &[usize]) {
    for (request, is_there) in [
        ("set timer 0 0 0\r\n", true),
        (&format!("touch timer {}", SHORT_TTL_SECONDS + 2), false),
    ] {
        client.ask(request);
        for &node in nodes {
            let mut store = store_of(ring, node);
            eventually("the store has followed", || {
                (store.ask("get timer") != MISS) == is_there
            });
        }
    }
}

/// Runs the test cases against a ring and a standalone store. Returns the cases whose results
/// differ, each with its first difference.
fn run(cases: &[Case]) -> Vec<(Case, String)> {
    let ring = start_as(shape(3, 1).with_timeout(WAIT_TIMEOUT / 2)).unwrap();
    let bare = ring.bare_store(&stores::memcached().unwrap(), "bare");
    let (mut client, mut bare) = (client_of(&ring, 2), Client(bare.client()));
    let mut differences = vec![None; cases.len()];
    let mut compare = |index: usize, ours: String, theirs: String| {
        if ours != theirs {
            differences[index].get_or_insert(format!("ring: {ours}\nbare: {theirs}"));
        }
    };
    ring.node(1).signal(Signal::STOP);
    for beat in 0..2 {
        for (index, case) in cases.iter().enumerate() {
            let requests = case.iter().filter(|it| it.0 == beat).map(|it| &*it.1);
            let pipeline = with_keys(
                &requests
                    .chain(["get k0 k1"])
                    .collect::<Vec<_>>()
                    .join("\r\n"),
                index,
            );
            let [ours, theirs] = [&mut client, &mut bare].map(|it| answers(it, &pipeline).concat());
            compare(index, ours, theirs);
        }
        if beat == 0 {
            outlast(&ring, &mut client, &[0, 2]);
            ring.node(1).signal(Signal::CONT);
            await_peers(&ring, 2, 2);
        }
        outlast(&ring, &mut client, &ring.nodes());
        for mut store in ring.nodes().into_iter().map(|it| store_of(&ring, it)) {
            for index in 0..cases.len() {
                compare(index, items(&mut store, index), items(&mut bare, index));
            }
        }
        if beat == 0 {
            ring.kill(0);
            await_peers(&ring, 2, 1);
        }
    }
    let all = cases.iter().zip(differences);
    all.filter_map(|(case, why)| Some((case.clone(), why?)))
        .collect()
}

fn shrink((case, why): (Case, String)) -> (Case, String) {
    let without = |at| [&case[..at], &case[at + 1..]].concat();
    let simpler: Vec<Case> = (0..case.len()).map(without).collect();
    run(&simpler).pop().map_or((case, why), shrink)
}

#[test]
fn replicas_stay_equal_with_memcached() {
    if stores::memcached().is_none() {
        return;
    }
    for (round, seed) in test_tier::seeds(0..1).enumerate() {
        let cases = cases_of(seed);
        let mut found = run(&cases);
        // Run again, and keep only the differences that occur twice. On a stalled machine, a short
        // TTL can expire within a pipeline, and cause a false difference.
        if !found.is_empty() {
            let again = run(&cases);
            found.retain(|it| again.contains(it));
        }
        println!(
            "seed {seed}: {} findings; {} cases so far",
            found.len(),
            (round + 1) * CASES
        );
        if let Some((case, why)) = found.pop().map(shrink) {
            panic!("{case:?}\n{why}\nrepeat this round with DYNOMITE_TEST_SEED={seed}");
        }
    }
}
