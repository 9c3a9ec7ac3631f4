//! Runs a schedule on one or several clusters.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::Instant;

use anyhow::{Result, ensure};

use super::admission::{self, Size};
use super::environment::{Variables, down, environment, forget_operator};
use super::schedule::{Job, Need, Schedule, Work};
use super::test_programs::Level;
use super::urgency::Urgency;
use super::{Lane, Part, Run, guides, rights};
use crate::cluster::{self, ClusterOptions, RunningCluster};
use crate::demo::{self, installation};
use crate::image::{self, Name};
use crate::stage::{Stage, say};
use crate::{filesystem, process, workspace};

/// A cluster normally outweighs all other programs. Beside other clusters or unit tests, that would
/// starve the tests' own clients. So it does that only for a job with the need [`Need::Speed`].
const SHARED_WEIGHT: u32 = 1;
const SPEED_WEIGHT: u32 = 10;

/// Clusters start one after the other, because the first fetches the tools of all.
static STARTING: Mutex<()> = Mutex::new(());

/// A cluster with what its tests must know of it.
struct Site<'a> {
    options: &'a ClusterOptions,
    cluster: &'a RunningCluster,
    variables: Variables,
}

impl Run<'_> {
    /// Builds the images of a schedule.
    pub(super) fn build_images(&mut self, schedule: &Schedule) -> Option<()> {
        let names = if schedule.has_ring_tests() {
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

    /// Spreads the jobs over several clusters, because a test mostly waits for Kubernetes.
    pub(super) fn follow(&mut self, schedule: Schedule) {
        let arguments = self.arguments;
        let is_embedded = arguments.cluster.provider == Some(cluster::ClusterProvider::Embedded);
        let several = is_embedded && schedule.has_ring_tests();
        let clusters = if several { arguments.clusters } else { 1 };
        let clusters = schedule.len().min(clusters.into());
        let schedule = &Mutex::new(schedule);
        let lane = |number: usize| -> Lane<'_, '_> {
            let mut options = arguments.cluster.clone();
            // The first cluster runs many jobs at once, while the others run one after the other.
            let needs: &[Need] = if number == 1 {
                &[Need::New, Need::Namespace, Need::Cluster, Need::Speed]
            } else {
                options.name = Some(format!("{}-{number}", options.name()));
                &[Need::Speed, Need::Cluster, Need::Namespace]
            };
            let next = move || {
                let mut schedule = schedule.lock().unwrap_or_else(PoisonError::into_inner);
                schedule.take(needs)
            };
            Box::new(move |run| run.with_cluster(&options, |run, site| run.work_off(next, site)))
        };
        self.side_by_side((1..=clusters).map(lane).collect());
        // Only a whole run that passes has used every right.
        let is_whole = arguments.wants(Part::E2e) && arguments.is_whole();
        if is_whole && is_embedded && self.failures.is_empty() {
            let used = std::mem::take(&mut self.rights);
            self.stage("rights granted are used", |_| rights::check(&used));
        }
    }

    /// Gives `work` a cluster with the images. The cluster is ended only if this run started it.
    fn with_cluster(&mut self, options: &ClusterOptions, work: impl FnOnce(&mut Self, &Site<'_>)) {
        let name = format!("cluster {}", options.name());
        let was_up = cluster::find(options).is_ok();
        let starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
        let up = cluster::ensure_up(options, &mut self.stages).and_then(|cluster| {
            cluster.set_weight(SHARED_WEIGHT);
            cluster::load(&cluster, &self.archives(), &mut self.stages)?;
            let variables = if self.wants(Part::Api) {
                environment(self.arguments, options, &cluster, &mut self.stages)?
            } else {
                Vec::new()
            };
            Ok((cluster, variables))
        });
        drop(starting);
        if let Some((cluster, variables)) = self.note(&name, up) {
            let site = Site {
                options,
                cluster: &cluster,
                variables,
            };
            work(self, &site);
            if let Some(log) = cluster.audit_log() {
                let used = self.note("audit log", rights::used(&log));
                self.rights.extend(used.unwrap_or_default());
            }
        }
        if !was_up {
            self.stage(&format!("{name} down"), |stage| down(options, stage));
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

    fn work_off(&mut self, next: impl Fn() -> Option<Job>, site: &Site<'_>) {
        let admission = self.admission;
        thread::scope(|scope| {
            let mut beside: Vec<ScopedJoinHandle<'_, Self>> = Vec::new();
            while let Some(job) = next() {
                if job.need != Need::Namespace {
                    self.join(std::mem::take(&mut beside));
                    self.alone(&job, site);
                    continue;
                }
                let admitted = loop {
                    if beside.iter().all(ScopedJoinHandle::is_finished) {
                        break admission.wait(Size::Ordinary);
                    }
                    match admission.spare() {
                        Some(admitted) => break admitted,
                        None => thread::sleep(admission::PAUSE),
                    }
                };
                let mut run = self.fork();
                beside.push(scope.spawn(move || {
                    run.job(&job, site);
                    drop(admitted);
                    run
                }));
            }
            self.join(beside);
        });
    }

    fn alone(&mut self, job: &Job, site: &Site<'_>) {
        let (demand, weight) = match job.need {
            Need::Speed => (Size::Large, SPEED_WEIGHT),
            _ => (Size::Ordinary, SHARED_WEIGHT),
        };
        let _admitted = self.admission.wait(demand);
        site.cluster.set_weight(weight);
        self.job(job, site);
        site.cluster.set_weight(SHARED_WEIGHT);
    }

    fn job(&mut self, job: &Job, site: &Site<'_>) {
        let cluster = site.cluster;
        match &job.work {
            Work::Guides => {
                for page in guides::KUBERNETES_PAGES {
                    self.first_installation(page, cluster, |run, helm| {
                        let follow =
                            |stage: &Stage| guides::on_kubernetes(page, cluster, helm, stage);
                        run.stages.run(page, follow)
                    });
                }
            }
            Work::Demo => self.first_installation("demo", cluster, |run, _| {
                demo::rehearse(cluster, &mut run.stages)
            }),
            Work::Tests { name, tests } => self.tests(name, tests, job.need, site),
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

    fn tests(&mut self, name: &str, tests: &[String], need: Need, site: &Site<'_>) {
        let (title, label) = (format!("cluster tests: {name}"), name.replace("::", "."));
        // Without an operator there are no rings, so the API server has room for several tests.
        let threads = if need == Need::New { "4" } else { "1" };
        let failures = self.failures.len();
        let own = format!("--selector=dynomite.io/test={label}");
        for program in self.programs_of(Level::Cluster) {
            let prepare = |command: &mut Command| {
                command
                    .args(["--test-threads", threads, "--exact"])
                    .args(tests)
                    .envs(site.variables.iter().cloned())
                    .env("DYNOMITE_E2E_JOB", &label)
                    .envs((need == Need::Namespace).then_some(("DYNOMITE_E2E_SHARED", "1")));
            };
            let keep = |test: &str| {
                if let Err(error) = keep_own_evidence(site.cluster, &own, test) {
                    say(&format!("The logs of {test} could not be saved: {error:#}"));
                }
            };
            self.counted(&title, |tally, stage| {
                program.run(Urgency::Normal, prepare, keep, tally, stage)
            });
        }
        if self.failures.len() > failures {
            // The cause may be a neighbour.
            self.note(
                "evidence",
                keep_evidence(site.cluster, "--all-namespaces", &label),
            );
            if need != Need::Namespace {
                self.note("operator", forget_operator(site.options));
            }
        }
        // Its rings would take processor time from all later tests.
        let delete = ["delete", "namespace", "--wait=false", &own];
        let deleted = process::read(site.cluster.kubectl().args(delete));
        self.note("remove the rings of a job", deleted);
    }
}

/// Saves the namespaces of a job before its next test changes them. The failed test may have deleted
/// its own, but Kubernetes waits five seconds before it empties a namespace.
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

/// Saves the rings, and the objects, Events and logs of the namespaces that an option selects.
fn keep_evidence(cluster: &RunningCluster, namespaces: &str, label: &str) -> Result<()> {
    let directory = workspace::target().join(format!("failed-{label}"));
    filesystem::empty_directory(&directory)?;
    let mut dump = cluster.kubectl();
    dump.args(["cluster-info", "dump", namespaces, "--output-directory"]);
    // A pod that ends meanwhile fails the command, and the rest is still worth having.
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
