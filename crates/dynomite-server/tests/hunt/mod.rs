//! Tests that the replicas of a real ring stay equal under random requests. This seeded fuzz test
//! is called a *hunt*. `docs/internals/stores.md` says how to run it for longer.
//!
//! - `repertoire` lists a store's write commands and their options.
//! - `generator` and `case` build test cases, which are random sequences of those commands.
//! - `databases` spreads the cases over databases.
//! - `ground` runs many cases while followers lag, restart and take over.
//! - `view` reads the data that is compared between stores.
//! - `finding` shrinks a failing case.

mod case;
mod databases;
mod finding;
mod generator;
mod ground;
mod repertoire;
mod view;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use dynomite_protocol::store::{Info, Release, Vendor};
use dynomite_rig::{Dir, Store, TestModule, stores};

pub(crate) use self::case::Case;
use self::finding::Finding;
use self::generator::Generator;
use self::ground::Disturbance::{Expiry, Lag, Restart, Snapshot, Takeover};
pub(crate) use self::ground::{Disturbance, Ground};
use self::repertoire::{Repertoire, options_of};
use crate::clients::differential::commands::name_of;
use crate::engine;

const CASES: usize = 400;
const DISTURBANCES: [Disturbance; 5] = [Takeover, Snapshot, Expiry, Restart, Lag];

/// The binaries of this vendor's stores, from the release `series` on.
pub(crate) fn stores_since(vendor: Vendor, series: (u16, u16)) -> Vec<PathBuf> {
    static RELEASES: LazyLock<Vec<(Release, PathBuf)>> = LazyLock::new(|| {
        let with_release = |program: PathBuf| {
            let dir = Dir::fresh();
            let info = Store::start(&program, &dir, "bare").client().ask(&["INFO"]);
            (Info::parse(&info.text()).release().unwrap(), program)
        };
        stores::releases().into_iter().map(with_release).collect()
    });
    let found = RELEASES
        .iter()
        .filter(|it| it.0.is_at_least(vendor, series));
    let found: Vec<_> = found.map(|(_, program)| program.clone()).collect();
    let why = format!("DYNOMITE_STORES has no {vendor:?} since {series:?}");
    test_tier::or_skip(found.first(), &why);
    found
}

/// Generates the test cases for one seed. They depend only on that seed, so a failure can be
/// reproduced without the earlier seeds.
fn cases_of(seed: u64, repertoire: &Repertoire, only_database: Option<u8>) -> Vec<Case> {
    let mut generator = Generator::new(seed, repertoire);
    let mut cases = generator.cases(CASES, seed.is_multiple_of(2));
    match only_database {
        Some(database) => cases.iter_mut().for_each(|it| it.select(database)),
        None => databases::spread(&mut cases, &mut generator),
    }
    cases.retain(|it| !repertoire.may_crash(it));
    cases
}

fn hunt(mut ground: Ground, disturbances: &[Disturbance], rounds: u64) {
    let leader = ground.ring().leader();
    let repertoire = Repertoire::of(&mut ground.ring().store(leader));
    for (compared, seed) in (1..).zip(test_tier::seeds(0..rounds)) {
        let cases = cases_of(seed, &repertoire, repertoire.is_kvrocks.then_some(0));
        let disturbance = disturbances[usize::try_from(seed).unwrap() % disturbances.len()];
        // Print the seed before running it, because a failure inside the run prints only the ring's
        // logs.
        println!("seed {seed}, {disturbance:?}");
        let mut symptoms = ground.run(&cases, disturbance);
        let count = symptoms.len();
        println!("{count} findings; {} cases so far", compared * CASES);
        let mut kinds = BTreeSet::new();
        symptoms.retain(|it| kinds.insert(it.kind));
        for symptom in symptoms {
            match Finding::trace(&mut ground, &cases, symptom, disturbance) {
                Ok(finding) => println!("{}", finding.shrink(&mut ground)),
                Err(symptom) => println!("in an unknown case: {}", symptom.details),
            }
        }
        if count > 0 {
            // Stop the ring before the panic, or its logs would bury the findings.
            drop(ground);
            panic!("replicas differ; repeat this round with DYNOMITE_TEST_SEED={seed}");
        }
    }
}

#[test]
fn replicas_stay_equal_with_redis_and_valkey() {
    for program in stores::each_release() {
        hunt(Ground::new(engine(), &program), &DISTURBANCES, 3);
    }
}

#[test]
fn replicas_stay_equal_with_kvrocks() {
    if let Some(program) = stores::kvrocks() {
        hunt(Ground::new(engine(), &program), &DISTURBANCES, 2);
    }
}

#[test]
fn replicas_stay_equal_with_a_module() {
    if let Some(program) = stores::first() {
        let module = TestModule::build();
        hunt(
            Ground::new(engine(), &module.within(&program)),
            &DISTURBANCES,
            1,
        );
    }
}

#[test]
fn followers_of_a_newer_release_stay_equal_to_their_leader() {
    if let Some([older, newer]) = stores::pair(["7.2", "8.8"]) {
        hunt(
            Ground::new(engine(), &older).with_followers(&newer),
            &[Restart, Snapshot, Expiry],
            1,
        );
    }
}

/// Checks that the fuzz test can find a known bug of a store. It fuzzes with the engine's
/// workarounds turned off, until a failure of this `kind` shrinks to a short test case with
/// `command`.
fn rediscover(program: &Path, database: u8, kind: &str, command: &str) {
    let mut ground = Ground::new(engine().without_corrections(), program);
    let repertoire = Repertoire::of(&mut ground.ring().store(0));
    for seed in 0..100 {
        let mut cases = cases_of(seed, &repertoire, Some(database));
        // Drop the cases without the command, because cases are independent and these would only
        // cost time.
        cases.retain(|it| it.has(command));
        for symptom in ground.run(&cases, Lag) {
            if symptom.kind == kind
                && let Ok(finding) = Finding::trace(&mut ground, &cases, symptom, Lag)
            {
                let finding = finding.shrink(&mut ground);
                println!("seed {seed}, {finding}");
                if finding.case.has(command) && finding.case.steps.len() <= 6 {
                    return;
                }
            }
        }
    }
    panic!(
        "the hunt has not found the fault of {command} in {}",
        program.display()
    );
}

#[test]
fn without_corrections_the_hunt_finds_a_lost_field() {
    for program in stores_since(Vendor::Redis, (7, 4)) {
        rediscover(&program, 1, "hgetall @", "hpersist");
    }
}

#[test]
fn without_corrections_the_hunt_finds_a_lost_lifetime() {
    for program in stores_since(Vendor::Valkey, (9, 0)) {
        rediscover(&program, 0, view::LIFETIME, "hdel");
    }
}

#[test]
fn without_corrections_the_hunt_finds_a_rejected_effect() {
    for program in stores_since(Vendor::Valkey, (9, 0)) {
        rediscover(&program, 3, ground::REJECTION, "hsetex");
    }
}

#[test]
fn a_store_accepts_some_request_for_each_of_its_writes_and_options() {
    for program in stores::releases().into_iter().chain(stores::kvrocks()) {
        let dir = Dir::fresh();
        let store = Store::start(&program, &dir, "bare");
        let mut client = store.client();
        let repertoire = Repertoire::of(&mut client);
        let mut untested: BTreeSet<(&str, &str)> =
            repertoire.writes.iter().map(|it| (&**it, &**it)).collect();
        for syntax in &repertoire.described {
            untested.extend(
                options_of(syntax)
                    .into_iter()
                    .map(|it| (name_of(syntax), it)),
            );
        }
        let mut generator = Generator::new(0, &repertoire);
        let syntaxes = (0..1000).flat_map(|_| &repertoire.syntaxes);
        for (index, syntax) in syntaxes.enumerate() {
            let name = name_of(syntax);
            if untested.range((name, "")..(name, "~")).next().is_none() {
                continue;
            }
            let case = generator.sample(syntax);
            let requests = case.requests(0, &["a", "b", "c"].map(|it| format!("{index}{it}")));
            client.send_words(&requests).unwrap();
            let answers: Vec<_> = requests.iter().map(|_| client.answer()).collect();
            if !answers
                .last()
                .unwrap()
                .trim_start_matches("*[")
                .starts_with('-')
            {
                let words = &case.steps.last().unwrap().words;
                untested.retain(|it| it.0 != name || !words.iter().any(|word| word == it.1));
            }
        }
        assert!(
            untested.is_empty(),
            "{}: give {untested:?} a syntax or a reason in hunt/repertoire.rs",
            program.display()
        );
    }
}

#[test]
fn the_manual_names_all_that_the_hunt_ignores() {
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/store-faults.md"
    );
    let page = std::fs::read_to_string(page).unwrap();
    for field in view::BOOKKEEPING.iter().chain(&["XPENDING"]) {
        assert!(page.contains(&format!("`{field}`")), "{field}");
    }
}
