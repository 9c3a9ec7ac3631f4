//! Reads each test's outcome from the log that `driver.tcl` writes for one unit (a test file of
//! Redis' suite).

use std::collections::BTreeMap;

/// Identifies a test by its name, and by the number of earlier tests with that name in the same
/// file.
pub(super) type TestName = (String, usize);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The ring refused a command with this error.
    Refused(String),
    /// A reply, or the test as a whole, took too long.
    TimeLimit,
    /// An assertion failed.
    OtherAnswer,
    /// The test did not run, because its file or its block of tests was aborted earlier.
    NotRun,
}

#[derive(Default)]
pub(super) struct UnitOutcomes {
    /// Every test that has begun. The value is `None` if the test passed, and otherwise the kind of
    /// failure with its message.
    tests: BTreeMap<TestName, Option<(Loss, String)>>,
    /// The errors that occurred outside a test and aborted a block of tests.
    aborts: Vec<String>,
    complete: bool,
}

impl UnitOutcomes {
    pub(super) fn parse(log: &str) -> Self {
        let mut unit = Self::default();
        let mut running: Vec<TestName> = Vec::new();
        for line in log.lines().filter_map(|line| line.strip_prefix("@@\t")) {
            let outcome = match line.split('\t').collect::<Vec<_>>()[..] {
                ["begin", name] => {
                    let earlier = unit.tests.keys().filter(|it| it.0 == name).count();
                    let test = (name.to_owned(), earlier);
                    let unfinished = (Loss::TimeLimit, "the test did not end".to_owned());
                    unit.tests.insert(test.clone(), Some(unfinished));
                    running.push(test);
                    continue;
                }
                ["abort", why] => {
                    unit.aborts.push(why.to_owned());
                    continue;
                }
                ["end"] => {
                    unit.complete = true;
                    continue;
                }
                ["pass", _] => None,
                ["fail", _, "time limit", "", message] => Some((Loss::TimeLimit, message)),
                ["fail", _, _, "", message] => Some((Loss::OtherAnswer, message)),
                ["fail", _, _, error, message] => Some((Loss::Refused(error.to_owned()), message)),
                _ => continue,
            };
            if let Some(test) = running.pop() {
                let outcome = outcome.map(|(loss, message)| (loss, message.to_owned()));
                unit.tests.insert(test, outcome);
            }
        }
        unit
    }

    /// Whether the test file ran to its end, with no block of tests aborted.
    pub(super) fn is_complete(&self) -> bool {
        self.complete && self.aborts.is_empty()
    }

    pub(super) fn begun(&self) -> usize {
        self.tests.len()
    }

    pub(super) fn passed(&self) -> impl Iterator<Item = &TestName> {
        let passed = self.tests.iter().filter(|(_, loss)| loss.is_none());
        passed.map(|(test, _)| test)
    }

    /// Why a test has not passed, with a message; `None` if the test has passed.
    pub(super) fn loss(&self, test: &TestName) -> Option<(Loss, String)> {
        let not_run = || Some((Loss::NotRun, self.aborts.join(" | ")));
        self.tests.get(test).cloned().unwrap_or_else(not_run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_that_reports_its_pass_has_passed() {
        let unit = UnitOutcomes::parse(
            "@@\tbegin\ta\n@@\tpass\ta\nnoise\n\
             @@\tbegin\ta\n@@\tbegin\tinner\n@@\tpass\tinner\n@@\tfail\ta\t\tERR no\tm\n\
             @@\tbegin\tb\n@@\tfail\tb\t\t\tm\n@@\tbegin\thangs\n",
        );
        let loss = |name: &str, earlier| unit.loss(&(name.to_owned(), earlier)).map(|it| it.0);
        assert_eq!(loss("a", 0), None);
        assert_eq!(loss("inner", 0), None);
        assert_eq!(loss("a", 1), Some(Loss::Refused("ERR no".to_owned())));
        assert_eq!(loss("b", 0), Some(Loss::OtherAnswer));
        assert_eq!(loss("hangs", 0), Some(Loss::TimeLimit));
        assert_eq!(loss("later", 0), Some(Loss::NotRun));
        assert!(!unit.is_complete());
        assert!(UnitOutcomes::parse("@@\tend\n").is_complete());
        assert!(!UnitOutcomes::parse("@@\tabort\twhy\n@@\tend\n").is_complete());
    }
}
