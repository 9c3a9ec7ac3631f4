//! Which cluster tests run, in which order, and on which cluster.

use std::collections::{BTreeMap, VecDeque};

use super::{Arguments, Part};

/// The module that needs an API server with our definitions, and no operator.
pub(super) const API: &str = "api";
/// The module that needs the image of an earlier commit.
const UPGRADES: &str = "earlier";
/// Marks the tests that run only with `--long`, or when a filter names their function.
const LONG: &str = "_in_long_runs";

/// These modules assert how soon rings return, so they run before a second cluster starts.
const TIMED: [&str; 2] = ["chaos", "many"];

/// The order of the other modules. The slowest come first, so that no cluster finishes long after the others.
const ORDER: [&str; 11] = [
    "snapshots",
    "kvrocks",
    "rescale",
    "access",
    "plugin",
    "changes",
    "recovery",
    "applications",
    "clients",
    "faults",
    "datacenters",
];

/// Work that has a cluster to itself.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Job {
    Guides,
    Demo,
    /// The chosen tests of one module of the cluster tests.
    Module {
        name: String,
        tests: Vec<String>,
    },
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    /// These jobs need a cluster on which no other test has left its operator.
    pub(super) pristine: Vec<Job>,
    pub(super) timed: Vec<Job>,
    /// Each free cluster takes the next of these jobs.
    pub(super) shared: VecDeque<Job>,
}

impl Schedule {
    /// Chooses among `tests`, the full names of all cluster tests.
    pub(super) fn new(arguments: &Arguments, tests: &[String]) -> Self {
        let mut schedule = Self::default();
        for (part, job) in [(Part::Guides, Job::Guides), (Part::Demo, Job::Demo)] {
            schedule
                .pristine
                .extend(arguments.wants(part).then_some(job));
        }
        let mut modules: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for test in tests.iter().filter(|test| is_chosen(arguments, test)) {
            modules.entry(module(test)).or_default().push(test.clone());
        }
        let mut modules = Vec::from_iter(modules);
        modules.sort_by_key(|(name, _)| {
            ORDER
                .iter()
                .position(|it| it == name)
                .unwrap_or(ORDER.len())
        });
        for (name, tests) in modules {
            let job = Job::Module {
                name: name.to_owned(),
                tests,
            };
            match name {
                API => schedule.pristine.push(job),
                _ if TIMED.contains(&name) => schedule.timed.push(job),
                _ => schedule.shared.push_back(job),
            }
        }
        schedule
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pristine.is_empty() && !self.has_ring_tests()
    }

    pub(super) fn has_ring_tests(&self) -> bool {
        !(self.timed.is_empty() && self.shared.is_empty())
    }
}

fn module(test: &str) -> &str {
    test.split_once("::").map_or(test, |(module, _)| module)
}

fn is_chosen(arguments: &Arguments, test: &str) -> bool {
    let is_wanted = match module(test) {
        API => arguments.wants(Part::Api),
        UPGRADES => arguments.wants(Part::E2e) && arguments.from.is_some(),
        _ => arguments.wants(Part::E2e),
    };
    let fits = arguments.long || !test.contains(LONG);
    is_wanted
        && match &arguments.filter {
            None => fits,
            Some(filter) => test.contains(filter) && (fits || !filter.ends_with("::")),
        }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    const TESTS: [&str; 6] = [
        "api::a",
        "chaos::b",
        "chaos::c_in_long_runs",
        "earlier::d",
        "new::e",
        "snapshots::inner::f",
    ];

    fn chosen(options: &str) -> String {
        let words = ["xtask", "test"]
            .into_iter()
            .chain(options.split_whitespace());
        let crate::Command::Test(arguments) = crate::Arguments::parse_from(words).command else {
            panic!("another command was parsed");
        };
        let schedule = Schedule::new(&arguments, &TESTS.map(str::to_owned));
        let jobs = schedule
            .pristine
            .iter()
            .chain(&schedule.timed)
            .chain(&schedule.shared);
        let names = jobs.map(|job| match job {
            Job::Module { tests, .. } => tests.join(" "),
            other => format!("{other:?}"),
        });
        names.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_two_commands_of_ci_run_each_ordinary_test_once() {
        assert_eq!(chosen(""), "Guides");
        assert_eq!(
            chosen("e2e"),
            "Demo api::a chaos::b snapshots::inner::f new::e"
        );
    }

    #[test]
    fn parts_and_filters_select_tests() {
        for (options, tests) in [
            ("lint unit", ""),
            ("api", "api::a"),
            ("--filter inner", "snapshots::inner::f"),
            ("e2e --filter chaos::", "chaos::b"),
            ("e2e --filter chaos::c", "chaos::c_in_long_runs"),
            (
                "e2e --long --filter chaos::",
                "chaos::b chaos::c_in_long_runs",
            ),
            ("e2e --filter earlier --from abc", "earlier::d"),
        ] {
            assert_eq!(chosen(options), tests, "{options}");
        }
    }
}
