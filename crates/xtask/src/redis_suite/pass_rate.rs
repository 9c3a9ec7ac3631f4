//! Computes a ring's pass rate in Redis' test suite. Only the tests that a plain Redis server (the
//! "bare server") passes are counted.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::outcomes::{Loss, UnitOutcomes};

/// How many leading characters of an error reply are used to group failures.
const KIND_LENGTH: usize = 70;

pub(super) struct PassRate {
    /// How many tests the bare server passes.
    expected: usize,
    /// How many tests the bare server fails.
    not_counted: usize,
    /// The test files that the bare server did not finish, for example because it hung. Their
    /// remaining tests are not counted.
    incomplete: Vec<String>,
    /// The ring's failures, grouped by kind, with one line for each test. The most frequent kind
    /// comes first.
    lost: Vec<(String, Vec<String>)>,
}

impl PassRate {
    pub(super) fn new(units: &[String], bare: &[UnitOutcomes], ring: &[UnitOutcomes]) -> Self {
        let mut lost: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut incomplete = Vec::new();
        for (unit, (bare, ring)) in units.iter().zip(bare.iter().zip(ring)) {
            if !bare.is_complete() {
                incomplete.push(unit.clone());
            }
            for test in bare.passed() {
                if let Some((loss, message)) = ring.loss(test) {
                    let line = format!("{unit}: {}: {}", test.0, message.trim());
                    lost.entry(kind(unit, &loss)).or_default().push(line);
                }
            }
        }
        let mut lost: Vec<_> = lost.into_iter().collect();
        lost.sort_by_key(|(_, tests)| Reverse(tests.len()));
        let expected = bare.iter().map(|unit| unit.passed().count()).sum();
        Self {
            expected,
            not_counted: bare.iter().map(UnitOutcomes::begun).sum::<usize>() - expected,
            incomplete,
            lost,
        }
    }

    fn passed(&self) -> usize {
        self.expected - self.lost.iter().map(|it| it.1.len()).sum::<usize>()
    }

    pub(super) fn reaches(&self, percent: usize) -> bool {
        self.incomplete.is_empty()
            && self.expected > 0
            && self.passed() * 100 >= self.expected * percent
    }

    /// The pass rate as text. It is rounded down, so that a narrow miss never looks as if it met
    /// the goal.
    pub(super) fn share(&self) -> String {
        let (passed, expected) = (self.passed(), self.expected);
        let tenths = passed * 1000 / expected.max(1);
        let mut text = format!(
            "{passed} of {expected} tests, {}.{} % (the bare server fails {} more)",
            tenths / 10,
            tenths % 10,
            self.not_counted
        );
        for unit in &self.incomplete {
            let _ = write!(text, "; not valid, the bare server did not finish {unit}");
        }
        text
    }

    /// Formats a summary with one line for each kind of failure, and the number of tests that
    /// failed so.
    pub(super) fn kinds(&self) -> String {
        let mut text = String::new();
        for (kind, tests) in &self.lost {
            let _ = writeln!(text, "{:5}  {kind}", tests.len());
        }
        text
    }

    /// Formats every failed test with its message, grouped by the kind of failure.
    pub(super) fn failures(&self) -> String {
        let mut text = String::new();
        for (kind, tests) in &self.lost {
            let _ = writeln!(text, "# {}: {kind}\n{}\n", tests.len(), tests.join("\n"));
        }
        text
    }
}

fn kind(unit: &str, loss: &Loss) -> String {
    match loss {
        Loss::Refused(error) => {
            // Cut off keys, arguments and digests, which would put each failure into a group of its
            // own.
            let general = error.split(['"', ',']).next().unwrap_or(error);
            let general: String = general.chars().take(KIND_LENGTH).collect();
            format!("refused: {}", general.trim())
        }
        Loss::TimeLimit => format!("time limit in {unit}"),
        Loss::OtherAnswer => format!("another answer in {unit}"),
        Loss::NotRun => format!("not run in {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passing(tests: &[&str]) -> [UnitOutcomes; 1] {
        let lines = tests
            .iter()
            .map(|it| format!("@@\tbegin\t{it}\n@@\tpass\t{it}\n"));
        [UnitOutcomes::parse(
            &(lines.collect::<Vec<_>>().concat() + "@@\tend\n"),
        )]
    }

    #[test]
    fn a_test_counts_only_if_both_servers_pass_it() {
        let units = ["u".to_owned()];
        let rate = PassRate::new(&units, &passing(&["a", "b"]), &passing(&["a", "c"]));
        assert!(rate.reaches(50) && !rate.reaches(51));
        assert_eq!(rate.kinds(), "    1  not run in u\n");
    }

    #[test]
    fn no_goal_is_reached_without_a_complete_run_of_the_bare_server() {
        let units = ["u".to_owned()];
        assert!(!PassRate::new(&units, &passing(&[]), &passing(&[])).reaches(1));
        let hung = [UnitOutcomes::parse("@@\tbegin\ta\n@@\tpass\ta\n")];
        assert!(!PassRate::new(&units, &hung, &passing(&["a"])).reaches(1));
    }
}
