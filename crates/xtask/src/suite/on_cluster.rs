//! The parts of a test run that need a cluster, and their order on one or two clusters.

use std::collections::VecDeque;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::bail;

use super::environment::{down, environment};
use super::test_programs::{Level, Program};
use super::urgency::Urgency;
use super::{Part, Run, SECOND_PROCESSOR, of_level, rights};
use crate::cluster::{self, ClusterOrigin, RunningCluster};
use crate::stage::Stage;
use crate::{demo, image};

/// The slowest end-to-end programs, slowest first. They start first, so that no cluster
/// finishes long after the others.
const LONGEST: [&str; 8] = [
    "snapshots",
    "changes",
    "access",
    "recovery",
    "successors",
    "quorum",
    "faults",
    "order",
];

/// The end-to-end programs that assert how soon rings return. They run before the second cluster
/// starts: on two busy cores, starting a ring's pods takes longer than these tests allow.
const TIMED: [&str; 2] = [" chaos", " many"];

/// The end-to-end program that needs the image of an earlier commit.
const UPGRADES: &str = " earlier";

/// Leaves out the tests on a cluster that run only with `--long`, or when a filter names them.
const SKIP_LONG: &str = "--skip=_in_long_runs";

impl Run<'_> {
    /// Everything that needs a cluster: it is ended again only if this run brought it up.
    pub(super) fn on_cluster(&mut self, programs: &[Program]) {
        if self.wants(Part::E2e) {
            let arguments = image::Arguments {
                engine: self.arguments.engine.clone(),
                ..image::Arguments::default()
            };
            let built = image::build(&arguments, &mut self.stages);
            if self.note("images", built).is_none() {
                return;
            }
            if let Some(commit) = &self.arguments.from {
                let earlier = |stage: &Stage| image::build_earlier(commit, stage);
                if self.stage("image of an earlier commit", earlier).is_none() {
                    return;
                }
            }
        }
        let options = &self.arguments.cluster;
        let found = cluster::find(options).is_ok();
        let up = cluster::ensure_up(options, &mut self.stages);
        if let Some(cluster) = self.note("cluster", up) {
            self.suites(&cluster, programs);
        }
        if !found {
            self.stage("cluster down", |stage| down(options, stage));
        }
    }

    fn suites(&mut self, cluster: &RunningCluster, programs: &[Program]) {
        let own = &self.arguments.cluster;
        if self.wants(Part::Api) {
            let queue = Mutex::new(of_level(programs, Level::Api).collect());
            self.work_off("API tests", &queue, own, cluster);
        }
        if !self.wants(Part::E2e) {
            return;
        }
        let (timed, mut queue): (Vec<_>, Vec<_>) = of_level(programs, Level::EndToEnd)
            .filter(|it| self.arguments.from.is_some() || !it.name.ends_with(UPGRADES))
            .partition(|it| TIMED.iter().any(|name| it.name.ends_with(name)));
        queue.sort_by_key(|program| {
            let place = LONGEST
                .iter()
                .position(|name| program.name.ends_with(&format!(" {name}")));
            place.unwrap_or(LONGEST.len())
        });
        let loaded = cluster::load(cluster, &image::built(), &mut self.stages);
        if self.note("load images", loaded).is_none() {
            return;
        }
        self.work_off("end-to-end tests", &Mutex::new(timed.into()), own, cluster);
        let queue = Mutex::new(queue.into());
        let (arguments, has_room) = (self.arguments, self.has_room_beside(cluster));
        thread::scope(|scope| {
            let second = has_room.then(|| {
                scope.spawn(|| {
                    let _taken = SECOND_PROCESSOR.lock();
                    let mut run = Run::new(arguments);
                    run.on_second_cluster(&queue);
                    run
                })
            });
            self.work_off("end-to-end tests", &queue, own, cluster);
            if let Some(second) = second {
                self.absorb(second.join(), "the second cluster");
            }
        });
        // Only a whole run that passes has used every right.
        if arguments.filter.is_none() && self.failures.is_empty() && cluster.audit_log().is_some() {
            let used = std::mem::take(&mut self.rights);
            self.stage("rights granted are used", |_| rights::check(&used));
        }
    }

    /// Whether a second cluster shares the tests. Not with a filter,
    /// `--long`, chaos, or a cluster that is not embedded.
    fn has_room_beside(&self, cluster: &RunningCluster) -> bool {
        matches!(cluster.origin, ClusterOrigin::Embedded(_))
            && self.arguments.filter.is_none()
            && !self.arguments.long
            && self.arguments.chaos.is_none()
    }

    /// Takes part in the end-to-end tests with a cluster of its own, after running the demo there.
    fn on_second_cluster(&mut self, queue: &Mutex<VecDeque<&Program>>) {
        let mut options = self.arguments.cluster.clone();
        options.name = Some(format!("{}-2", options.name()));
        let found = cluster::find(&options).is_ok();
        let up = cluster::ensure_up(&options, &mut self.stages);
        if let Some(cluster) = self.note("second cluster", up) {
            let loaded = cluster::load(&cluster, &image::built(), &mut self.stages);
            if self.note("load images", loaded).is_some() {
                let shown = demo::rehearse(&cluster, &mut self.stages);
                self.note("cargo xtask demo", shown);
                self.work_off("end-to-end tests", queue, &options, &cluster);
            }
        }
        if !found {
            self.stage("second cluster down", |stage| down(&options, stage));
        }
    }

    /// Runs programs on a cluster until none is left.
    fn work_off(
        &mut self,
        name: &str,
        queue: &Mutex<VecDeque<&Program>>,
        options: &cluster::ClusterOptions,
        cluster: &RunningCluster,
    ) {
        let environment = environment(self.arguments, options, cluster, &mut self.stages);
        let Some(environment) = self.note(name, environment) else {
            return;
        };
        let next = || {
            let mut queue = queue.lock().unwrap_or_else(PoisonError::into_inner);
            queue.pop_front()
        };
        while let Some(program) = next() {
            let short = (!self.arguments.long).then_some(SKIP_LONG);
            let filter = self.arguments.filter.as_deref().or(short);
            self.counted(&format!("{name}: {}", program.name), |tally, stage| {
                let prepare = |command: &mut Command| {
                    // Rings share the machine's two cores: side by side they would time each
                    // other out. The API server has room for several.
                    let threads = if program.level == Level::Api {
                        "4"
                    } else {
                        "1"
                    };
                    command
                        // The message says what failed, and backtraces push it out of the end
                        // that is shown.
                        .env("RUST_BACKTRACE", "0")
                        .args(["--test-threads", threads])
                        .args(filter)
                        .envs(environment.iter().cloned());
                };
                match program.run(Urgency::Alone, prepare, tally, stage)? {
                    None => Ok(()),
                    Some(said) => bail!("{said}"),
                }
            });
        }
        if let Some(log) = cluster.audit_log() {
            let used = self.note("audit log", rights::used(&log));
            self.rights.extend(used.unwrap_or_default());
        }
    }
}
