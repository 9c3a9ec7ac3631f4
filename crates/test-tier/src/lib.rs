//! Tells a test how it is run: whether this is a long run, which random seeds to use, and whether
//! the test may be skipped.
//!
//! `cargo xtask test` passes these settings in environment variables. This crate has no
//! dependencies, so the tests of every crate can use it.

use std::cell::Cell;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{env, io, thread};

/// The environment variable that is set in a long run (`cargo xtask test --long`).
pub const LONG: &str = "DYNOMITE_TEST_LONG";
/// The environment variable that is set if a test must fail instead of being skipped.
pub const STRICT: &str = "DYNOMITE_TEST_STRICT";
/// The environment variable that makes tests use seeds from this number on, instead of their usual
/// seeds.
pub const SEED: &str = "DYNOMITE_TEST_SEED";
/// The environment variable that sets how many seconds a randomised test may spend on extra seeds,
/// after its usual seeds.
pub const SECONDS: &str = "DYNOMITE_TEST_SECONDS";
/// How long a randomised test tries extra seeds in a long run, unless [`SECONDS`] overrides it.
const EXTRA_SEEDS_DURATION: Duration = Duration::from_secs(10);

pub fn is_long() -> bool {
    env::var_os(LONG).is_some()
}

/// Prints why the current test is skipped. Under `cargo xtask test`, fails the test instead.
pub fn skip(why: &str) {
    thread_local!(static HAS_TOLD: Cell<bool> = const { Cell::new(false) });
    let may_skip = env::var_os(STRICT).is_none();
    assert!(may_skip, "this test cannot run: {why}");
    if !HAS_TOLD.replace(true) {
        let test = thread::current();
        let line = format!("skipped {}: {why}\n", test.name().unwrap_or("a test"));
        // Write to stderr directly, because the test harness hides what `eprintln!` prints in a
        // test that passes.
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

/// Call this first in a test whose name ends in `_in_long_runs`. It skips the test unless this is a
/// long run.
pub fn only_long() -> Option<()> {
    or_skip(is_long().then_some(()), "it needs `--long`")
}

/// Returns `found`, and reports the test as skipped if it is `None`.
pub fn or_skip<T>(found: Option<T>, why: &str) -> Option<T> {
    if found.is_none() {
        skip(why);
    }
    found
}

/// Returns the path in an environment variable. Skips the test if the variable is not set.
pub fn path_in(variable: &str) -> Option<PathBuf> {
    let path = env::var_os(variable).filter(|it| !it.is_empty());
    or_skip(path.map(PathBuf::from), &format!("{variable} is not set"))
}

/// Returns the `usual` seeds or, if [`SEED`] is set, the same number of seeds starting there. In a
/// long run, the iterator then yields extra seeds until a time limit. So test each seed before you
/// fetch the next, and do not collect the seeds first.
///
/// `DYNOMITE_SIM_SEED` overrides all that with an exact seed or range, such as `7` or `7..20`.
pub fn seeds(usual: impl IntoIterator<Item = u64>) -> impl Iterator<Item = u64> {
    seeds_among(usual, |_| true)
}

/// Like [`seeds`], but returns only the seeds for which `fits` is true.
pub fn seeds_among(
    usual: impl IntoIterator<Item = u64>,
    fits: impl Fn(&u64) -> bool,
) -> impl Iterator<Item = u64> {
    choose(usual.into_iter().collect(), fits, |name| {
        env::var(name).ok()
    })
}

fn choose(
    mut certain: Vec<u64>,
    fits: impl Fn(&u64) -> bool,
    variable: impl Fn(&str) -> Option<String>,
) -> impl Iterator<Item = u64> {
    let number = |text: &str| -> u64 {
        let number = text.parse();
        number.unwrap_or_else(|_| panic!("seeds and seconds are whole numbers, not `{text}`"))
    };
    let seconds = variable(SECONDS).map(|it| Duration::from_secs(number(&it)));
    let mut budget = seconds.or(variable(LONG).map(|_| EXTRA_SEEDS_DURATION));
    let first = variable(SEED).map(|it| number(&it));
    if let Some(text) = variable("DYNOMITE_SIM_SEED") {
        certain = match text.split_once("..") {
            Some((first, end)) => (number(first)..number(end)).collect(),
            None => vec![number(&text)],
        };
        budget = None;
    } else if let Some(first) = first {
        certain = (first..).filter(&fits).take(certain.len()).collect();
    }
    let next = certain.iter().max().map(|last| last + 1).or(first);
    let end = Instant::now() + budget.unwrap_or_default();
    let further = (next.unwrap_or(0)..).take_while(move |_| Instant::now() < end);
    certain.into_iter().chain(further).filter(fits)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn chosen(variables: &'static str) -> impl Iterator<Item = u64> {
        choose(
            vec![1, 3],
            |seed| seed % 100 != 5,
            move |name| {
                let mut pairs = variables.split(' ').filter_map(|it| it.split_once('='));
                let found = pairs.find(|it| name.ends_with(it.0));
                found.map(|it| it.1.to_owned())
            },
        )
    }

    #[test]
    fn the_environment_chooses_the_seeds() {
        for (variables, expected) in [
            ("", &[1, 3][..]),
            ("TEST_SEED=104", &[104, 106]),
            ("SIM_SEED=7 TEST_LONG=1", &[7]),
            ("SIM_SEED=7..10", &[7, 8, 9]),
            ("TEST_LONG=1", &[1, 3, 4, 6]),
            ("TEST_LONG=1 TEST_SEED=100", &[100, 101, 102, 103]),
            ("TEST_LONG=1 TEST_SECONDS=0", &[1, 3]),
        ] {
            let seeds: Vec<_> = chosen(variables).take(4).collect();
            assert_eq!(seeds, expected, "{variables}");
        }
    }

    #[test]
    fn new_seeds_end_with_their_time() {
        let begun = Instant::now();
        assert!(chosen("TEST_SECONDS=1").count() > 2);
        assert!(begun.elapsed() >= Duration::from_secs(1));
    }

    /// Tests that a skip is either reported or fails the test. The test runs itself in a child
    /// process, where it acts as a test whose required program is missing.
    #[test]
    fn a_skip_is_told_or_fails() {
        const CHILD: &str = "DYNOMITE_TEST_CHILD";
        const NAME: &str = "tests::a_skip_is_told_or_fails";
        if env::var_os(CHILD).is_some() {
            return assert_eq!(path_in("NO_STORE"), None);
        }
        for (is_strict, words) in [(false, NAME), (true, "this test cannot run")] {
            let mut child = Command::new(env::current_exe().unwrap());
            child.arg(NAME).env(CHILD, "1").env_remove(STRICT);
            let output = child.envs(is_strict.then_some((STRICT, "1"))).output();
            let output = output.unwrap();
            let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert_eq!(output.status.success(), !is_strict, "{said}");
            let line = format!("{words}: NO_STORE is not set");
            assert!(said.contains(&line), "{said}");
        }
    }
}
