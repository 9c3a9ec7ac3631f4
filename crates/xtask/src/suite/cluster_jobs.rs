//! Runs the guides, the demo and the test jobs on one cluster, one after the other.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::environment::{Variables, down, environment, forget_operator};
use super::jobs::Job;
use super::test_programs::{Level, Program};
use super::{Part, Run, guides, rights};
use crate::cluster::{self, RunningCluster};
use crate::demo::{self, installation};
use crate::image::{self, Name};
use crate::stage::{Stage, say};
use crate::{filesystem, process, workspace};

impl Run<'_> {
    pub(super) fn build_images(&mut self) -> Option<()> {
        let names = if self.wants(Part::E2e) {
            Vec::new()
        } else if self.arguments.wants_cluster_guides() || self.wants(Part::Demo) {
            vec![Name::Ours, Name::Redis, Name::Valkey8]
        } else {
            return Some(());
        };
        let images = image::Arguments {
            names,
            quick: !self.arguments.optimised,
            engine: self.arguments.engine.clone(),
            fresh: false,
        };
        let built = image::build(&images, &mut self.stages);
        self.note("images", built)?;
        match &self.arguments.from {
            Some(commit) => self.stage("image of an earlier commit", |stage| {
                image::build_earlier(commit, stage)
            }),
            None => Some(()),
        }
    }

    /// Runs everything that needs a cluster. The cluster is stopped afterwards only if this run
    /// started it.
    pub(super) fn on_cluster(&mut self) {
        let (arguments, programs) = (self.arguments, self.programs_of(Level::Cluster));
        let mut jobs = Vec::new();
        for program in &programs {
            for job in arguments
                .jobs
                .iter()
                .filter(|job| arguments.wants(job.part))
            {
                let mut tests: Vec<_> = program.tests.iter().collect();
                tests.retain(|test| job.has(test) && arguments.passes_filter(test));
                jobs.extend((!tests.is_empty()).then_some((job, program, tests)));
            }
        }
        if jobs.is_empty() && !arguments.wants_cluster_guides() && !self.wants(Part::Demo) {
            return;
        }
        let options = &arguments.cluster;
        let was_up = cluster::find(options).is_ok();
        let up = cluster::ensure_up(options, &mut self.stages).and_then(|cluster| {
            cluster::load(&cluster, &self.archives(), &mut self.stages)?;
            let variables = if jobs.is_empty() {
                Vec::new()
            } else {
                environment(arguments, options, &cluster, &mut self.stages)?
            };
            Ok((cluster, variables))
        });
        if let Some((cluster, variables)) = self.note("cluster", up) {
            self.first_installations(&cluster);
            for _ in 0..arguments.repeat.unwrap_or(1) {
                for (job, program, tests) in &jobs {
                    self.job(job, program, tests, &cluster, &variables);
                }
            }
            // Check for unused RBAC permissions only after complete, successful jobs. A filtered or
            // failed job may not have used all its permissions.
            let is_whole = self.wants(Part::E2e) && arguments.filter.is_none();
            if let Some(log) = cluster
                .audit_log()
                .filter(|_| is_whole && self.failures.is_empty())
            {
                self.stage("granted permissions are used", |_| {
                    rights::check(&rights::used(&log)?, &arguments.jobs)
                });
            }
        }
        if !was_up {
            self.stage("cluster down", |stage| down(options, stage));
        }
    }

    fn archives(&self) -> Vec<PathBuf> {
        if self.wants(Part::E2e) {
            image::built()
        } else if self.wants(Part::Guides) || self.wants(Part::Demo) {
            demo::archives().into()
        } else {
            Vec::new()
        }
    }

    fn first_installations(&mut self, cluster: &RunningCluster) {
        if self.arguments.wants_cluster_guides() {
            for page in guides::kubernetes_pages(self.arguments.long) {
                self.first_installation(page, cluster, |run, helm| {
                    let follow = |stage: &Stage| guides::on_kubernetes(page, cluster, helm, stage);
                    run.stages.run(page, follow)
                });
            }
        }
        if self.wants(Part::Demo) {
            self.first_installation("demo", cluster, |run, _| {
                demo::rehearse(cluster, &mut run.stages)
            });
        }
    }

    /// Runs a test that installs the operator by itself, and then removes the operator and all rings.
    fn first_installation(
        &mut self,
        name: &str,
        cluster: &RunningCluster,
        test: impl FnOnce(&mut Self, &Path) -> Result<()>,
    ) {
        let begun = Instant::now();
        let result = cluster::helm(&mut self.stages).and_then(|helm| {
            ensure!(
                !installation::exists(cluster)?,
                "this test needs a cluster without our definitions: take the cluster down, or choose another --name"
            );
            let result = test(self, &helm);
            self.stage("remove rings and operator", |stage| installation::remove(cluster, &helm, stage));
            result
        });
        self.count(name, begun, result);
    }

    /// Runs the tests of one job from `tests/jobs.txt`, all in one process.
    fn job(
        &mut self,
        job: &Job,
        program: &Program,
        tests: &[&String],
        cluster: &RunningCluster,
        variables: &Variables,
    ) {
        let label = job.name().replace("::", ".");
        // The API tests run no operator and no rings, so several of them can run in parallel.
        let threads = if job.part == Part::Api { "4" } else { "1" };
        let failures = self.failures.len();
        let own = format!("--selector=dynomite.io/test={label}");
        let prepare = |command: &mut Command| {
            command
                .args(["--test-threads", threads])
                .envs(variables.iter().cloned())
                .env("DYNOMITE_E2E_JOB", &label);
        };
        let keep = |test: &str| {
            if let Err(error) = keep_own_evidence(cluster, &own, test) {
                say(&format!("The logs of {test} could not be saved: {error:#}"));
            }
        };
        self.counted(&format!("cluster tests: {}", job.name()), |tally, stage| {
            program.run(tests, prepare, keep, tally, stage)
        });
        if self.failures.len() > failures {
            // Save the logs of all namespaces, because the cause may be the operator or Kubernetes
            // itself.
            self.note(
                "evidence",
                keep_evidence(cluster, "--all-namespaces", &label),
            );
            self.note("operator", forget_operator(&self.arguments.cluster));
        }
        // Delete the job's namespaces, because its rings would take CPU time from all later tests.
        let delete = ["delete", "namespace", "--wait=false", &own];
        let deleted = process::read(cluster.kubectl().args(delete));
        self.note("remove the rings of a job", deleted);
    }
}

/// Saves the objects and logs of a job's namespaces after a test has failed, before the next test
/// changes them. This works even if the failed test has just deleted its namespace, because
/// Kubernetes waits five seconds before it empties a namespace.
fn keep_own_evidence(cluster: &RunningCluster, selector: &str, test: &str) -> Result<()> {
    let get = [
        "get",
        "namespaces",
        selector,
        "--output=jsonpath={.items[*].metadata.name}",
    ];
    let names = process::read(cluster.kubectl().args(get))?;
    let namespaces = format!("--namespaces={}", names.trim().replace(' ', ","));
    keep_evidence(cluster, &namespaces, &test.replace("::", "."))
}

/// Saves all rings, backups and restores for debugging. Also saves the objects, Events and logs of
/// the namespaces that the kubectl option in `namespaces` selects.
fn keep_evidence(cluster: &RunningCluster, namespaces: &str, label: &str) -> Result<()> {
    let directory = workspace::target().join(format!("failed-{label}"));
    filesystem::empty_directory(&directory)?;
    let mut dump = cluster.kubectl();
    dump.args(["cluster-info", "dump", namespaces, "--output-directory"]);
    // Ignore a failure: the command fails if a pod disappears meanwhile, but the rest of the dump
    // is still useful.
    process::succeeds(dump.arg(&directory))?;
    let rings = ["get", "dyn,dynb,dynr", "--all-namespaces", "--output=yaml"];
    if let Ok(rings) = process::read(cluster.kubectl().args(rings)) {
        std::fs::write(directory.join("rings.yaml"), rings)?;
    }
    say(&format!(
        "The cluster's objects and logs: {}",
        directory.display()
    ));
    Ok(())
}
