//! What a test learns of its run: whether it is long, its seeds, and whether it may skip.
//!
//! `cargo xtask test` says all that in environment variables. This crate has no dependencies, so the
//! tests of every crate can use it.

use std::cell::Cell;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{env, io, thread};

/// Is set in a long run.
pub const LONG: &str = "DYNOMITE_TEST_LONG";
/// Is set if a test must fail instead of skipping.
pub const STRICT: &str = "DYNOMITE_TEST_STRICT";
/// Names the first of the seeds that replace the usual ones.
pub const SEED: &str = "DYNOMITE_TEST_SEED";
/// Names the time for each loop over seeds.
pub const SECONDS: &str = "DYNOMITE_TEST_SECONDS";
/// That time in a long run, unless the variable gives another.
const BUDGET: Duration = Duration::from_secs(10);

pub fn is_long() -> bool {
    env::var_os(LONG).is_some()
}

/// Says why a test leaves out its checks, or fails it under `cargo xtask test`.
pub fn skip(why: &str) {
    thread_local!(static HAS_TOLD: Cell<bool> = const { Cell::new(false) });
    let may_skip = env::var_os(STRICT).is_none();
    assert!(may_skip, "this test cannot run: {why}");
    if !HAS_TOLD.replace(true) {
        let test = thread::current();
        let line = format!("skipped {}: {why}\n", test.name().unwrap_or("a test"));
        // The harness would hide what `eprintln!` prints in a test that passes.
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

/// Begins a test whose name ends in `_in_long_runs`, and skips it in other runs.
pub fn only_long() -> Option<()> {
    or_skip(is_long().then_some(()), "it needs `--long`")
}

/// Skips the test if something is missing.
pub fn or_skip<T>(found: Option<T>, why: &str) -> Option<T> {
    if found.is_none() {
        skip(why);
    }
    found
}

/// The path in a variable. Without it, the test is skipped.
pub fn path_in(variable: &str) -> Option<PathBuf> {
    let path = env::var_os(variable).filter(|it| !it.is_empty());
    or_skip(path.map(PathBuf::from), &format!("{variable} is not set"))
}

/// The `usual` seeds, or as many from [`SEED`] on. A long run goes on with the next seeds until its
/// time is up, so use each seed before you ask for the next.
///
/// `DYNOMITE_SIM_SEED` names all seeds instead, as `7` or `7..20`.
pub fn seeds(usual: impl IntoIterator<Item = u64>) -> impl Iterator<Item = u64> {
    seeds_among(usual, |_| true)
}

/// Like [`seeds`], but takes only the seeds that fit.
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
    let mut budget = seconds.or(variable(LONG).map(|_| BUDGET));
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

    /// Runs itself as a test whose program is missing.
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
