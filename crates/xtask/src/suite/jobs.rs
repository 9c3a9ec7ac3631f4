//! Parses `tests/jobs.txt`, which divides the tests into jobs. A job runs either in CI or in a
//! shard of the release check (the long test suite), and lists the source paths that it covers.

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum as _;

use super::Part;
use crate::{filesystem, workspace};

pub(super) const TABLE: &str = "tests/jobs.txt";
/// The name prefix of the tests that need an API server with our CRDs, but no operator.
const API: &str = "api::";

/// One part of the release check (the long test suite). A shard is a group of jobs that run one
/// after the other, with the same binaries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Shard {
    /// The shard's number, or `None` for the jobs of CI.
    pub(super) number: Option<u8>,
    /// Whether the shard uses the optimised release image and the newest Kubernetes.
    pub(super) is_release: bool,
    /// Whether the shard's cluster is IPv6-only.
    pub(super) is_ipv6: bool,
    /// The earlier commit from which the shard's tests upgrade rings.
    pub(super) from: Option<&'static str>,
}

#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) shard: Shard,
    pub(super) part: Part,
    /// The job's duration on a slow machine with two CPUs.
    pub(super) minutes: u32,
    /// The name prefixes that select the job's tests. The list is empty unless the job's `part` is
    /// `unit`, `api` or `e2e`.
    pub(super) tests: Vec<&'static str>,
    /// The test name prefixes of the jobs that come earlier in `tests/jobs.txt`. A test that
    /// matches one of these prefixes belongs to the earlier job, and not to this job.
    taken: Vec<&'static str>,
    paths: Vec<&'static str>,
    /// The operator's RBAC permissions that this job exercises and that CI's jobs leave unused.
    pub(super) rights: Vec<&'static str>,
}

impl Job {
    pub(super) fn has(&self, test: &str) -> bool {
        let fits = |beginnings: &[&str]| beginnings.iter().any(|it| test.starts_with(it));
        fits(&self.tests) && !fits(&self.taken)
    }

    /// Whether a change to the file at `path` requires this job to run. A cluster job also covers
    /// the files of its own test modules.
    pub(super) fn covers(&self, path: &str) -> bool {
        let own = path.strip_prefix("tests/e2e/tests/cluster/");
        let module = own.and_then(|it| it.split(['/', '.']).next());
        let is_own = |tests: &&str| tests.split("::").next() == module;
        self.paths.iter().any(|it| path.starts_with(it)) || self.tests.iter().any(is_own)
    }

    pub(super) fn name(&self) -> String {
        let part = || format!("{:?}", self.part).to_lowercase();
        let first = self.tests.first();
        first.map_or_else(part, |it| it.trim_end_matches(':').to_owned())
    }
}

pub(super) fn all() -> Result<Vec<Job>> {
    // Read `tests/jobs.txt` at run time instead of compiling it in, because it is not part of this
    // crate's package.
    parse(filesystem::read_text(&workspace::root().join(TABLE))?.leak())
}

fn parse(table: &'static str) -> Result<Vec<Job>> {
    let (mut jobs, mut shard) = (Vec::new(), Shard::default());
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        parse_line(line, &mut shard, &mut jobs).with_context(|| format!("{TABLE}: `{line}`"))?;
    }
    Ok(jobs)
}

fn parse_line(line: &'static str, shard: &mut Shard, jobs: &mut Vec<Job>) -> Result<()> {
    let words: Vec<_> = line.split_whitespace().collect();
    match (&words[..], jobs.last_mut()) {
        ([], _) => {}
        (["shard", number, options @ ..], _) => {
            let from = match options {
                [] | ["release" | "ipv6"] => None,
                ["from", commit] => Some(*commit),
                _ => bail!("only `release`, `ipv6` or `from COMMIT` may follow a shard's number"),
            };
            let number = Some(number.parse()?);
            *shard = Shard {
                number,
                is_release: options == ["release"],
                is_ipv6: options == ["ipv6"],
                from,
            };
        }
        (["covers", paths @ ..], Some(job)) => job.paths.extend(paths),
        (["uses", ..], Some(job)) => job
            .rights
            .extend(line.trim()["uses".len()..].split(',').map(str::trim)),
        ([minutes, part, tests @ ..], _) => {
            let part = Part::from_str(part, false).map_err(anyhow::Error::msg)?;
            let is_rival = |it: &&Job| {
                let has_tier = it.shard.number.is_some() == shard.number.is_some();
                has_tier && it.shard.from == shard.from && it.part == part
            };
            let taken = jobs.iter().filter(is_rival).flat_map(|it| it.tests.clone());
            let job = Job {
                shard: *shard,
                part,
                minutes: minutes.parse().context("a job begins with its minutes")?,
                tests: if part == Part::Api {
                    vec![API]
                } else {
                    tests.to_vec()
                },
                taken: taken.collect(),
                paths: Vec::new(),
                rights: Vec::new(),
            };
            jobs.push(job);
        }
        _ => bail!("a job needs its minutes and its part"),
    }
    Ok(())
}

/// Formats a line for each job, and a last line with the jobs' total minutes.
pub(super) fn list<'a>(jobs: impl Iterator<Item = &'a Job> + Clone) -> String {
    let line = |job: &Job| {
        let shard = job
            .shard
            .number
            .map_or("CI".to_owned(), |it| format!("shard {it}"));
        format!("{shard:>8} {:>3} min  {}\n", job.minutes, job.name())
    };
    let minutes: u32 = jobs.clone().map(|it| it.minutes).sum();
    let lines: String = jobs.map(line).collect();
    format!("{lines}That is {minutes} minutes on a slow machine, once everything is compiled.")
}

/// Checks `tests/jobs.txt` against the existing `tests` of `parts`. Fails if a test belongs to no
/// shard of the release check, or if a name prefix in the file selects no test.
pub(super) fn check(jobs: &[Job], parts: &[Part], tests: &[String]) -> Result<()> {
    let jobs: Vec<_> = jobs.iter().filter(|it| parts.contains(&it.part)).collect();
    for test in tests {
        let is_dealt = jobs
            .iter()
            .any(|it| it.shard.number.is_some() && it.has(test));
        ensure!(is_dealt, "{TABLE}: no shard has `{test}`: add it to a job");
    }
    for job in jobs {
        for beginning in &job.tests {
            ensure!(
                tests
                    .iter()
                    .any(|it| it.starts_with(beginning) && job.has(it)),
                "{TABLE}: no test is left for `{beginning}`: correct it, or take it out"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_shard_takes_40_minutes_at_most_and_all_take_about_five_hours() {
        let mut minutes = BTreeMap::<_, u32>::new();
        for job in all().unwrap().iter().filter(|it| it.shard.number.is_some()) {
            *minutes.entry(job.shard.number.unwrap()).or_default() += job.minutes;
            assert!(!job.paths.is_empty(), "{} covers nothing", job.name());
            for path in &job.paths {
                assert!(workspace::root().join(path).exists(), "{path} is gone");
            }
        }
        assert!(minutes.values().all(|it| *it <= 40), "{minutes:?}");
        assert!(minutes.values().sum::<u32>() <= 325, "{minutes:?}");
        let workflow =
            filesystem::read_text(&workspace::root().join(".github/workflows/long.yaml"));
        let list = format!("shard: {:?}", minutes.keys().collect::<Vec<_>>());
        assert!(workflow.unwrap().contains(&list), "{list}");
    }

    #[test]
    fn every_part_is_in_ci_or_in_a_shard() {
        let (jobs, ci) = (all().unwrap(), include_str!("../../../../.ci/run"));
        let named = ci
            .lines()
            .find(|it| it.starts_with("cargo xtask test"))
            .unwrap();
        let named = named
            .split(' ')
            .filter_map(|it| Part::from_str(it, false).ok());
        let parts: Vec<_> = named.chain(jobs.iter().map(|it| it.part)).collect();
        assert!(Part::value_variants().iter().all(|it| parts.contains(it)));
    }

    #[test]
    fn a_wrong_table_is_named() {
        let tests = ["a::x", "a::y", "b::z"].map(str::to_owned);
        let check = |table| check(&parse(table)?, &[Part::E2e], &tests);
        check("1 e2e a::x\nshard 1\n1 e2e a::x\n1 e2e a:: b::").unwrap();
        for (table, words) in [
            ("1 e2e b::\nshard 1\n1 e2e a::", "no shard has `b::z`"),
            ("shard 1\n1 e2e a:: b:: c::", "left for `c::`"),
            (
                "shard 1\n1 e2e a:: b::\nshard 2\n1 e2e a::x",
                "left for `a::x`",
            ),
            ("1 cluster a::", "cluster"),
            ("shard 1 newest", "from COMMIT"),
            ("long e2e a::", "its minutes"),
        ] {
            let error = format!("{:#}", check(table).unwrap_err());
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_job_covers_its_paths_and_its_own_tests() {
        let job = &parse("1 e2e a::x\n covers crates/b/ c.rs").unwrap()[0];
        let own = [
            "tests/e2e/tests/cluster/a.rs",
            "tests/e2e/tests/cluster/a/x.rs",
        ];
        assert!(
            own.iter()
                .chain(&["crates/b/lib.rs"])
                .all(|it| job.covers(it))
        );
        assert!(!job.covers("tests/e2e/tests/cluster/ab.rs") && !job.covers("README.md"));
    }
}
