//! Which cluster tests run, and in which order. `jobs.txt` beside the tests groups them into jobs.

use std::collections::VecDeque;

use anyhow::{Result, bail, ensure};

use super::{Arguments, Part};

/// The table of jobs, in the checkout.
pub(super) const JOBS: &str = "tests/e2e/tests/cluster/jobs.txt";
/// The module that needs an API server with our definitions, and no operator.
const API: &str = "api::";
/// The module that needs the image of an earlier commit.
const UPGRADES: &str = "earlier::";
/// Marks the tests that run only with `--long`, or when a filter names their function.
const LONG: &str = "_in_long_runs";

/// What a job needs to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// A cluster on which no other job has left its operator.
    New,
    /// A cluster, and the first claim on the processors.
    Speed,
    Cluster,
    Namespace,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Guides,
    Demo,
    /// Cluster tests that run in one process, and their name for people.
    Tests {
        name: String,
        tests: Vec<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Job {
    pub(super) need: Need,
    pub(super) work: Work,
}

/// The jobs that have not started yet.
#[derive(Debug, Default)]
pub(super) struct Schedule(VecDeque<Job>);

impl Schedule {
    /// Chooses among `tests`, the full names of all cluster tests.
    pub(super) fn new(arguments: &Arguments, table: &str, tests: &[String]) -> Result<Self> {
        let mut jobs = Vec::new();
        for (need, name, mut tests) in group(table, tests)? {
            tests.retain(|test| is_chosen(arguments, test));
            if !tests.is_empty() {
                let work = Work::Tests { name, tests };
                jobs.push(Job { need, work });
            }
        }
        if let Some(portion) = arguments.portion {
            jobs = portion.of(jobs);
        }
        if let Some(times) = arguments.repeat {
            // The copies of a job use the same namespace, so each needs a cluster.
            for job in jobs.iter_mut().filter(|job| job.need == Need::Namespace) {
                job.need = Need::Cluster;
            }
            jobs = vec![jobs; times].concat();
        }
        let guides = arguments.wants_cluster_guides().then_some(Work::Guides);
        let demo = arguments.wants(Part::Demo).then_some(Work::Demo);
        let need = Need::New;
        let pages = guides
            .into_iter()
            .chain(demo)
            .map(|work| Job { need, work });
        Ok(Self(pages.chain(jobs).collect()))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has_ring_tests(&self) -> bool {
        self.0.iter().any(|job| job.need != Need::New)
    }

    /// Takes the next job of the first of these needs that has one left.
    pub(super) fn take(&mut self, needs: &[Need]) -> Option<Job> {
        let first = |need: &Need| self.0.iter().position(|job| job.need == *need);
        self.0.remove(needs.iter().find_map(first)?)
    }
}

/// The need, the name and the tests of each job.
fn group(table: &str, tests: &[String]) -> Result<Vec<(Need, String, Vec<String>)>> {
    let (mut left, mut jobs) = (tests.to_vec(), Vec::new());
    let mut take = |beginning: &str| -> Vec<String> {
        let taken = left.extract_if(.., |test| test.starts_with(beginning));
        taken.collect()
    };
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<_> = line.split_whitespace().collect();
        let (need, beginnings) = match words.split_first() {
            None => continue,
            Some((&"new", rest @ [_, ..])) => (Need::New, rest),
            Some((&"speed", rest @ [_, ..])) => (Need::Speed, rest),
            Some((&"cluster", rest @ [_, ..])) => (Need::Cluster, rest),
            Some((&"namespace", rest @ [_, ..])) => (Need::Namespace, rest),
            Some(_) => {
                bail!("{JOBS}: `{line}` must be new, speed, cluster or namespace, and then tests")
            }
        };
        let mut own = Vec::new();
        for beginning in beginnings {
            let found = take(beginning);
            ensure!(
                !found.is_empty() || tests.is_empty(),
                "{JOBS}: no test is left for `{beginning}`: correct it, or take it out"
            );
            own.extend(found);
        }
        jobs.push((need, beginnings[0].trim_end_matches(':').to_owned(), own));
    }
    for (module, _) in tests.iter().filter_map(|test| test.split_once("::")) {
        let own = take(&format!("{module}::"));
        jobs.push((Need::Namespace, module.to_owned(), own));
    }
    Ok(jobs)
}

fn is_chosen(arguments: &Arguments, test: &str) -> bool {
    let is_wanted = if test.starts_with(API) {
        arguments.wants(Part::Api)
    } else {
        arguments.wants(Part::E2e) && (arguments.from.is_some() || !test.starts_with(UPGRADES))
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

    const TABLE: &str = "# A comment.\n\nnew api::\ncluster chaos::b earlier::\nnamespace z::\n";
    const TESTS: [&str; 6] = [
        "api::a",
        "chaos::b",
        "chaos::c_in_long_runs",
        "earlier::d",
        "new::e",
        "z::inner::f",
    ];

    fn parse(options: &str) -> Arguments {
        let words = ["xtask", "test"]
            .into_iter()
            .chain(options.split_whitespace());
        let crate::Command::Test(arguments) = crate::Arguments::parse_from(words).command else {
            panic!("another command was parsed");
        };
        arguments
    }

    fn schedule(options: &str, table: &str) -> Result<Schedule> {
        Schedule::new(&parse(options).runs()[0], table, &TESTS.map(str::to_owned))
    }

    #[test]
    fn only_a_run_that_names_no_part_may_lack_a_cluster() {
        for (options, may_lack) in [
            ("", true),
            ("--filter a", true),
            ("lint unit chart guides e2e", false),
            ("--long", false),
            ("--provider embedded", false),
        ] {
            let mut arguments = parse(options);
            assert!(arguments.needs_cluster() && arguments.may_lack_cluster() == may_lack);
            arguments.lacks_cluster = may_lack;
            assert_eq!(arguments.needs_cluster(), !may_lack, "{options}");
        }
    }

    #[test]
    fn parts_filters_and_shards_select_jobs() {
        for (options, expected) in [
            ("", "Guides"),
            ("lint unit", ""),
            ("api", "api::a"),
            (
                "guides e2e",
                "Guides Demo api::a z::inner::f new::e chaos::b",
            ),
            ("--filter inner", "z::inner::f"),
            ("--filter inner --repeat 2", "z::inner::f z::inner::f"),
            ("e2e --filter chaos::", "chaos::b"),
            ("e2e --filter chaos::c", "chaos::c_in_long_runs"),
            ("--long --filter chaos::", "chaos::c_in_long_runs chaos::b"),
            ("e2e --filter earlier --from abc", "earlier::d"),
            ("--long --shard 11", "api::a new::e"),
            ("--long --shard 15", "earlier::d"),
        ] {
            let mut schedule = schedule(options, TABLE).unwrap();
            let needs = [Need::New, Need::Namespace, Need::Cluster];
            let names = std::iter::from_fn(|| schedule.take(&needs)).map(|job| match job.work {
                Work::Tests { tests, .. } => tests.join("+"),
                other => format!("{other:?}"),
            });
            assert_eq!(names.collect::<Vec<_>>().join(" "), expected, "{options}");
        }
    }

    #[test]
    fn a_wrong_line_of_the_table_is_named() {
        for (table, word) in [
            ("cluster renamed::", "renamed::"),
            ("cluster chaos::\nnamespace chaos::b", "chaos::b"),
            ("alone chaos::", "alone"),
            ("cluster", "and then tests"),
        ] {
            let error = schedule("e2e", table).unwrap_err().to_string();
            assert!(error.contains(word), "{error}");
        }
    }
}
