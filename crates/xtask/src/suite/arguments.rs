//! The command line of `cargo xtask test`, and what it selects.

use std::path::PathBuf;
use std::time::SystemTime;

use super::shards::{self, Portion, Shard};
use crate::cluster::{ClusterOptions, KubernetesRelease};

/// Parts of the test run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    /// Formatting, clippy, tidy, the book, cargo-deny.
    Lint,
    /// The tests that need no cluster: unit, property, scenario, simulation.
    Unit,
    /// The charts, rendered.
    Chart,
    /// The commands of README and of the first guides, as they stand in the pages, and the local demo.
    Guides,
    /// Rings on a real cluster; includes `api` and `demo`.
    E2e,
    /// The definitions at a real API server.
    Api,
    /// The demo, with its faults.
    Demo,
    /// Third-party object storage on loopback.
    Services,
    /// checkov on the chart and the manifests.
    Hardening,
    /// The workflows, and a release of a tiny program.
    Release,
    /// `cargo package`, which compiles each crate from its archive.
    Package,
    /// `cargo install --git` of the last commit, and the guides without Kubernetes with its programs.
    Install,
}

/// The arguments of `cargo xtask test`.
#[derive(Clone, Default, clap::Args)]
pub(crate) struct Arguments {
    /// Runs only these parts; the default is lint, unit, chart and guides, as far as this machine
    /// can run them.
    #[arg(value_enum)]
    pub(super) parts: Vec<Part>,
    /// Runs only the tests with this text in their name; `faults::` selects a module.
    #[arg(long, value_name = "NAME")]
    pub(super) filter: Option<String>,
    /// Gives tests more rounds and new seeds, and adds the slow tests. Without parts or a filter,
    /// runs all shards one after the other.
    #[arg(long)]
    pub(super) long: bool,
    /// Runs only this shard of the long run.
    #[arg(long, value_name = "NUMBER", requires = "long", conflicts_with_all = ["parts", "filter", "from"])]
    pub(super) shard: Option<Shard>,
    /// Repeats the seeds that a long run has printed.
    #[arg(long)]
    pub(super) seed: Option<u64>,
    /// Runs each chosen cluster test so many times, to hunt for a rare failure.
    #[arg(long, value_name = "TIMES", requires = "filter")]
    pub(super) repeat: Option<usize>,
    /// Tests the optimised image of a release, which compiles everything again; `--long` implies it.
    #[arg(long)]
    pub(super) optimised: bool,
    /// How many clusters share the tests of `e2e`.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=8))]
    pub(super) clusters: u8,
    /// Runs the end-to-end tests with this `dynomite` binary as the engine.
    #[arg(long, value_name = "PATH")]
    pub(super) engine: Option<PathBuf>,
    /// Builds the operator of this earlier commit too, and upgrades a ring that it has made.
    #[arg(long, value_name = "COMMIT")]
    pub(super) from: Option<String>,
    /// Leaves out all that needs a cluster, because this machine cannot run one.
    #[arg(skip)]
    pub(super) lacks_cluster: bool,
    #[arg(skip)]
    pub(super) portion: Option<Portion>,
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
            Part::Api if is_named(Part::E2e) => true,
            Part::Demo if is_named(Part::E2e) => self.is_whole(),
            _ if !self.parts.is_empty() => false,
            _ if self.filter.is_some() => matches!(part, Part::Unit | Part::Api | Part::E2e),
            Part::Lint | Part::Unit | Part::Chart | Part::Guides => true,
            _ => false,
        }
    }

    /// Whether the pages that install the operator are followed.
    pub(super) fn wants_cluster_guides(&self) -> bool {
        self.wants(Part::Guides) && !self.lacks_cluster
    }

    pub(super) fn needs_cluster(&self) -> bool {
        self.wants_cluster_guides() || self.wants(Part::Demo) || self.wants(Part::Api)
    }

    /// Whether a missing cluster is no failure. A part that is named must run, so CI misses nothing.
    pub(super) fn may_lack_cluster(&self) -> bool {
        self.parts.is_empty() && !self.long && !self.cluster.is_chosen()
    }

    /// Whether all tests of the chosen parts run.
    pub(super) fn is_whole(&self) -> bool {
        self.filter.is_none() && self.portion.is_none()
    }

    /// Whether the run has the tests that cannot be dealt out among shards.
    pub(super) fn has_first_portion(&self) -> bool {
        self.filter.is_none() && self.portion.is_none_or(|it| !it.of(vec![()]).is_empty())
    }

    /// The runs that the command line stands for, with all that `--long` implies.
    pub(super) fn runs(&self) -> Vec<Self> {
        let mut run = self.clone();
        run.cluster = self.cluster.for_tests();
        if self.long {
            run.optimised = true;
            run.seed.get_or_insert_with(new_seed);
            let release = &mut run.cluster.kubernetes;
            release.get_or_insert(KubernetesRelease::Newest);
        }
        let shards = match &self.shard {
            Some(shard) => vec![shard.clone()],
            None if self.long && self.parts.is_empty() && self.is_whole() => shards::all(),
            None => return vec![run],
        };
        let narrow = |shard: Shard| Self {
            parts: shard.parts.to_vec(),
            portion: shard.portion,
            from: shard.upgrade.map(|(commit, _)| commit.to_owned()),
            filter: shard.upgrade.map(|(_, tests)| tests.to_owned()),
            ..run.clone()
        };
        shards.into_iter().map(narrow).collect()
    }

    /// The environment variables that tell all tests how long they run, and with which seeds.
    pub(super) fn length_and_seeds(&self) -> Vec<(&'static str, String)> {
        let mut variables = Vec::from_iter(self.long.then(|| ("DYNOMITE_TEST_LONG", "1".into())));
        for name in ["DYNOMITE_TEST_SEED", "PROPTEST_RNG_SEED"] {
            variables.extend(self.seed.map(|seed| (name, seed.to_string())));
        }
        variables.extend(self.portion.map(Portion::variable));
        variables
    }
}

/// The time in seconds. Tests count up from it, so runs that are hours apart share no seed.
fn new_seed() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed();
    now.unwrap_or_default().as_secs()
}
