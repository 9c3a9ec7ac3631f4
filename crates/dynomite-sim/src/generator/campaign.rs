//! Runs random simulations with consecutive seeds on several threads for a given time, and reports
//! the failures that they find.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::{Run, Schedule, paths, run, shrink};
use crate::mutation::Without;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);
/// The report lists at most this many seeds for each kind of failure.
const NAMED_SEEDS: usize = 8;

pub struct Campaign {
    pub first_seed: u64,
    pub time: Duration,
    pub threads: usize,
    /// The directory that gets a minimised schedule for each kind of failure.
    pub folder: PathBuf,
}

#[derive(Default)]
struct Findings {
    runs: usize,
    requests: usize,
    actions: usize,
    /// The total time that the threads have spent in runs, without the time for minimising failed
    /// schedules.
    busy: Duration,
    reached: BTreeSet<String>,
    /// For each kind of failure, the seeds that have failed in that way.
    failures: BTreeMap<String, Vec<u64>>,
}

impl Findings {
    /// Adds a finished run to the totals. Returns the kind of its failure, if no earlier run has
    /// failed in that way.
    fn add(&mut self, seed: u64, mut run: Run, took: Duration) -> Option<String> {
        self.runs += 1;
        self.requests += run.requests;
        self.actions += run.actions;
        self.busy += took;
        self.reached.append(&mut run.reached);
        let kind = run.kind()?;
        let seeds = self.failures.entry(kind.clone()).or_default();
        seeds.push(seed);
        (seeds.len() == 1).then_some(kind)
    }

    fn counts(&self) -> String {
        let failed: usize = self.failures.values().map(Vec::len).sum();
        let (runs, kinds) = (self.runs, self.failures.len());
        format!("{runs} runs, of which {failed} have failed in {kinds} ways")
    }
}

impl Campaign {
    /// Runs seeds until the time is up, and prints the progress and the failures. Returns whether
    /// all runs have passed.
    pub fn run(&self) -> io::Result<bool> {
        fs::create_dir_all(&self.folder)?;
        let (next, findings) = (AtomicU64::new(self.first_seed), Mutex::default());
        let begun = Instant::now();
        thread::scope(|scope| {
            let work = || scope.spawn(|| self.work(begun, &next, &findings));
            let workers: Vec<_> = (0..self.threads).map(|_| work()).collect();
            let mut told = begun;
            while !workers
                .iter()
                .all(std::thread::ScopedJoinHandle::is_finished)
            {
                thread::sleep(Duration::from_millis(100));
                if told.elapsed() >= PROGRESS_INTERVAL {
                    told = Instant::now();
                    let (past, all) = (begun.elapsed().as_secs(), self.time.as_secs());
                    println!("{past} of {all} s: {}", lock(&findings).counts());
                }
            }
            let mut workers = workers.into_iter();
            workers.try_for_each(|it| it.join().expect("a run catches its panic"))
        })?;
        let findings = lock(&findings);
        self.report(&findings, next.into_inner());
        Ok(findings.failures.is_empty())
    }

    fn work(&self, begun: Instant, next: &AtomicU64, findings: &Mutex<Findings>) -> io::Result<()> {
        while begun.elapsed() < self.time {
            let (seed, started) = (next.fetch_add(1, Ordering::Relaxed), Instant::now());
            let schedule = Schedule::of_seed(seed);
            let run = run(&schedule, Without::Nothing);
            if let Some(kind) = run.kind() {
                println!("seed {seed} fails: {kind}");
            }
            let news = lock(findings).add(seed, run, started.elapsed());
            if let Some(kind) = news {
                let mut short = shrink(&schedule, &kind, Without::Nothing);
                short.about = kind;
                fs::write(file_of(&self.folder, seed), short.to_string())?;
            }
        }
        Ok(())
    }

    fn report(&self, findings: &Findings, end: u64) {
        for (kind, seeds) in &findings.failures {
            let named = &seeds[..seeds.len().min(NAMED_SEEDS)];
            println!("\n{} times: {kind}\n  seeds: {named:?}", seeds.len());
            let file = file_of(&self.folder, seeds[0]);
            println!(
                "  again: cargo run -p dynomite-sim -- --schedule {}",
                file.display()
            );
        }
        println!("\nSeeds {}..{end}: {}.", self.first_seed, findings.counts());
        let hourly = |count: usize| count as u128 * 3_600_000 / findings.busy.as_millis().max(1);
        println!(
            "One CPU makes {} runs an hour, with {} requests and {} faults or operations.",
            hourly(findings.runs),
            hourly(findings.requests),
            hourly(findings.actions)
        );
        match &paths::unreached(&findings.reached)[..] {
            [] => println!("Every loss, repair, merge and wait was reached."),
            missed => println!("No run has reached:\n  {}", missed.join("\n  ")),
        }
    }
}

fn lock(findings: &Mutex<Findings>) -> std::sync::MutexGuard<'_, Findings> {
    findings.lock().expect("counting does not panic")
}

fn file_of(folder: &Path, seed: u64) -> PathBuf {
    folder.join(format!("{seed}.json"))
}
