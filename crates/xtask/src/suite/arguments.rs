//! Defines the command line of `cargo xtask test`, and works out which tests it selects.

use std::path::PathBuf;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};

use super::jobs::{self, Job, TABLE};
use crate::cluster::{ClusterOptions, KubernetesRelease};
use crate::{process, workspace};

/// The groups of tests and checks that can be selected on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// Checks the formatting, and runs clippy, `cargo xtask tidy`, the manual's build and
    /// cargo-deny.
    Lint,
    /// The tests that need no cluster: unit, property, scenario, simulation.
    Unit,
    /// Lints and renders the Helm charts.
    Chart,
    /// The commands in the README and the introductory guides, exactly as they are written there,
    /// and the local demo.
    Guides,
    /// Tests rings on a real cluster; includes `api` and `demo`. Without `--long` or a filter, runs
    /// only the tests that CI runs.
    E2e,
    /// Tests the CRDs against a real API server.
    Api,
    /// Runs the demo on a cluster, with its faults.
    Demo,
    /// Runs `cargo xtask simulate` for eight minutes.
    Simulate,
    /// Runs the tests against third-party object storage servers on this machine.
    Services,
    /// Runs the security scanner checkov on the chart and the manifests.
    Hardening,
    /// Checks the GitHub workflows, and tests the release steps with a tiny program.
    Release,
    /// Runs `cargo package`, which compiles each crate from its packaged archive.
    Package,
    /// Installs the last commit with `cargo install --git`. Then uses the installed programs to run
    /// the guides that need no Kubernetes.
    Install,
    /// Cross-compiles the image's programs for arm64. Then runs the local demo, and a ring that
    /// mixes arm64 and x86-64 nodes, under emulation.
    Arm64,
}

/// The arguments of `cargo xtask test`.
#[derive(Clone, Default, clap::Args)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are the flags of a command line"
)]
pub(crate) struct Arguments {
    /// Runs only these parts; the default is lint, unit, chart and guides, as far as this machine
    /// can run them.
    #[arg(value_enum)]
    pub(super) parts: Vec<Part>,
    /// Runs only the tests with this text in their name; `faults::` selects a module.
    #[arg(long, value_name = "NAME")]
    pub(super) filter: Option<String>,
    /// Runs the release check: the long test suite, with more rounds, more stores and new seeds.
    /// Without parts or a filter, runs all its shards (the groups of jobs in tests/jobs.txt) one
    /// after the other.
    #[arg(long)]
    pub(super) long: bool,
    /// Runs only this shard (group of jobs in tests/jobs.txt) of the release check.
    #[arg(long, value_name = "NUMBER", requires = "long", conflicts_with_all = ["parts", "filter", "from"])]
    pub(super) shard: Option<u8>,
    /// Runs the jobs of the release check that cover the changes of these commits, such as `main..HEAD`.
    #[arg(long, value_name = "RANGE", conflicts_with_all = ["parts", "filter", "from"])]
    pub(super) changed: Option<String>,
    /// Lists the selected jobs with their estimated minutes, without running them.
    #[arg(long)]
    pub(super) list: bool,
    /// Starts the random seeds at this number, to repeat an earlier `--long` run, which prints its
    /// first seed.
    #[arg(long)]
    pub(super) seed: Option<u64>,
    /// Runs each selected cluster test this many times, to find a rare failure.
    #[arg(long, value_name = "TIMES", requires = "filter")]
    pub(super) repeat: Option<usize>,
    /// Tests the optimised image of a release, which compiles everything again.
    #[arg(long)]
    pub(super) optimised: bool,
    /// Runs the end-to-end tests with this `dynomite` binary as the engine.
    #[arg(long, value_name = "PATH")]
    pub(super) engine: Option<PathBuf>,
    /// Also builds the operator of this earlier commit, and tests the upgrade of a ring that it has
    /// created.
    #[arg(long, value_name = "COMMIT")]
    pub(super) from: Option<String>,
    /// Whether checks may be skipped when a cluster or a linter is unavailable. This is false if
    /// parts are named on the command line, so CI never skips a check.
    #[arg(skip)]
    pub(super) may_leave_out: bool,
    /// Skips everything that needs a cluster, because this machine cannot run one.
    #[arg(skip)]
    pub(super) lacks_cluster: bool,
    /// The jobs from `tests/jobs.txt` that this run executes. Unless the run is a shard of the
    /// release check, the list has only jobs that need a cluster.
    #[arg(skip)]
    pub(super) jobs: Vec<Job>,
    #[arg(skip)]
    pub(super) chaos_minutes: Option<u64>,
    #[command(flatten)]
    pub(super) cluster: ClusterOptions,
}

impl Arguments {
    pub(super) fn wants(&self, part: Part) -> bool {
        let is_named = |part| self.parts.contains(&part);
        match part {
            Part::Api | Part::E2e if self.lacks_cluster => false,
            _ if is_named(part) => true,
            _ if self.is_shard() => false,
            Part::Api if is_named(Part::E2e) => self.from.is_none(),
            Part::Demo if is_named(Part::E2e) => self.filter.is_none() && self.from.is_none(),
            _ if !self.parts.is_empty() => false,
            _ if self.filter.is_some() => matches!(part, Part::Unit | Part::Api | Part::E2e),
            Part::Lint | Part::Unit | Part::Chart | Part::Guides => true,
            _ => false,
        }
    }

    /// Whether this run executes the guides that install the operator on a cluster.
    pub(super) fn wants_cluster_guides(&self) -> bool {
        self.wants(Part::Guides) && !self.lacks_cluster
    }

    pub(super) fn wants_cluster_tests(&self) -> bool {
        self.wants(Part::Api) || self.wants(Part::E2e)
    }

    pub(super) fn needs_cluster(&self) -> bool {
        self.wants_cluster_guides() || self.wants(Part::Demo) || self.wants_cluster_tests()
    }

    /// Whether this run is one shard (group of jobs) of the release check. In that case,
    /// `tests/jobs.txt` decides what runs, instead of the command line's parts or filter.
    pub(super) fn is_shard(&self) -> bool {
        self.shard.is_some()
    }

    /// Whether a test has the text of the filter in its name.
    pub(super) fn passes_filter(&self, test: &str) -> bool {
        self.filter.as_ref().is_none_or(|it| test.contains(it))
    }

    /// Expands the command line into runs: one for each selected shard, or else a single run.
    pub(super) fn runs(&self) -> Result<Vec<Self>> {
        let (mut run, mut jobs) = (self.clone(), jobs::all()?);
        run.cluster = self.cluster.for_tests();
        run.long |= self.changed.is_some();
        run.may_leave_out = self.parts.is_empty() && !run.long && !self.cluster.is_chosen();
        if run.long {
            run.seed.get_or_insert_with(new_seed);
        }
        // Keep either the jobs of CI or those of the release check's shards. Both are never needed,
        // because the shards alone cover every cluster test.
        let is_ci = !run.long && self.filter.is_none() && self.from.is_none();
        jobs.retain(|job| job.shard.number.is_none() == is_ci);
        if !run.long || !self.parts.is_empty() || self.filter.is_some() {
            // Select the upgrade tests for the commit in `--from`. If `tests/jobs.txt` does not
            // list that commit as a release, take the tests of the oldest release, because they
            // need no later feature.
            let upgrade = self.from.as_deref().and_then(|from| {
                let mut releases = jobs.iter().filter_map(|it| it.shard.from);
                let own = releases.clone().find(|it| from.starts_with(it));
                own.or(releases.next())
            });
            let is_cluster = |part| matches!(part, Part::Api | Part::E2e) && self.wants(part);
            jobs.retain(|job| is_cluster(job.part) && job.shard.from == upgrade);
            return Ok(vec![Self { jobs, ..run }]);
        }
        if let Some(number) = self.shard {
            jobs.retain(|job| job.shard.number == Some(number));
            ensure!(!jobs.is_empty(), "{TABLE} has no shard {number}");
        }
        if let Some(range) = &self.changed {
            let paths = changed_paths(range)?;
            jobs.retain(|job| paths.lines().any(|path| job.covers(path)));
        }
        let shards = jobs.chunk_by(|a, b| a.shard == b.shard);
        Ok(shards.map(|jobs| run.clone().of_shard(jobs)).collect())
    }

    fn of_shard(mut self, jobs: &[Job]) -> Self {
        let shard = jobs[0].shard;
        self.cluster.ipv6 |= shard.is_ipv6;
        if shard.is_release {
            self.optimised = true;
            let release = &mut self.cluster.kubernetes;
            release.get_or_insert(KubernetesRelease::Newest);
        }
        Self {
            shard: shard.number,
            parts: jobs.iter().map(|job| job.part).collect(),
            from: shard.from.map(str::to_owned),
            jobs: jobs.to_vec(),
            ..self
        }
    }

    /// The environment variables that tell all tests whether this is a long run, which seeds to
    /// use, and that no test may be skipped.
    pub(super) fn tier(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![(test_tier::STRICT, "1".to_owned())];
        variables.extend(self.long.then(|| (test_tier::LONG, "1".to_owned())));
        for name in [test_tier::SEED, "PROPTEST_RNG_SEED"] {
            variables.extend(self.seed.map(|seed| (name, seed.to_string())));
        }
        variables
    }
}

fn changed_paths(range: &str) -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(workspace::root());
    git.args([
        "diff",
        "--name-only",
        "--no-renames",
        "--end-of-options",
        range,
        "--",
    ]);
    process::read(&mut git)
        .with_context(|| format!("`{range}` must name commits, as in `main..HEAD`"))
}

/// Returns the Unix time in seconds as the first random seed. Tests count upwards from this seed,
/// so runs that are hours apart share no seed.
pub(crate) fn new_seed() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed();
    now.unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn runs(options: &str) -> Result<Vec<Arguments>> {
        let words = ["xtask", "test"]
            .into_iter()
            .chain(options.split_whitespace());
        let crate::Command::Test(arguments) = crate::Arguments::parse_from(words).command else {
            panic!("another command was parsed");
        };
        arguments.runs()
    }

    #[test]
    fn only_a_run_that_names_no_part_may_lack_a_cluster() {
        for (options, may_lack) in [
            ("", true),
            ("--filter a", true),
            ("lint unit chart guides e2e", false),
            ("--long --filter a", false),
            ("--provider embedded", false),
        ] {
            let mut arguments = runs(options).unwrap().remove(0);
            assert!(arguments.needs_cluster() && arguments.may_leave_out == may_lack);
            arguments.lacks_cluster = may_lack;
            assert_eq!(arguments.needs_cluster(), !may_lack, "{options}");
        }
    }

    #[test]
    fn parts_filters_and_shards_select_jobs() {
        let tests = [
            "api::a",
            "chaos::ring_survives_chaos",
            "rescale::three",
            "earlier::a_ring_of",
            "earlier::archive::both",
        ];
        for (options, expected) in [
            ("lint unit", [0, 0, 0, 0, 0]),
            ("api", [1, 0, 0, 0, 0]),
            ("e2e", [1, 1, 0, 0, 0]),
            ("e2e --filter x", [1, 1, 1, 0, 0]),
            ("e2e --from abc", [0, 0, 0, 1, 0]),
            ("e2e --from 726f2ea1", [0, 0, 0, 1, 1]),
            ("--long", [1, 1, 1, 4, 2]),
            ("--changed HEAD..HEAD", [0, 0, 0, 0, 0]),
        ] {
            let jobs = runs(options).unwrap().into_iter().flat_map(|it| it.jobs);
            let jobs: Vec<_> = jobs.collect();
            let count = |test| jobs.iter().filter(|it| it.has(test)).count();
            assert_eq!(tests.map(count), expected, "{options}");
        }
        assert!(runs("--long --shard 99").is_err() && runs("--changed no..such").is_err());
    }

    #[test]
    fn only_one_shard_builds_a_release_and_the_newest_kubernetes() {
        let runs = runs("--long").unwrap();
        let is_costly = |it: &&Arguments| it.optimised || it.cluster.kubernetes.is_some();
        assert_eq!(runs.iter().filter(is_costly).count(), 1);
    }
}
