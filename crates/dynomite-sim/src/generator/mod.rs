//! Generates and runs random tests. A seed gives a [`Schedule`]: a ring, and the faults and
//! operations that happen to it. A schedule is plain data, so it can be minimised, saved and
//! replayed. A saved schedule still describes the same faults after the code has changed.
//!
//! - `shape`: the ring; `action`: the faults and operations; `schedule`: how a seed chooses both
//! - `actor`: executes an action; `liveness`: checks that a healthy majority serves clients
//! - `shrinker`, `paths`, `campaign`: minimise failures, measure coverage, and run many seeds for
//!   `cargo xtask simulate`

mod action;
mod actor;
pub mod campaign;
mod liveness;
mod paths;
mod schedule;
mod shape;
mod shrinker;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use self::actor::{Actor, has_its_mode};
pub use self::schedule::Schedule;
pub use self::shrinker::shrink;
use crate::mutation::Without;

/// The statistics and the outcome of one run.
#[derive(Debug)]
pub struct Run {
    /// The message of the check that has failed; `None` if the run has passed.
    pub failure: Option<String>,
    /// The lines that describe what happened during the run.
    pub log: Vec<String>,
    pub requests: usize,
    /// The number of the schedule's actions that had an effect. An action without a suitable target
    /// is skipped.
    pub actions: usize,
    reached: BTreeSet<String>,
}

impl Run {
    /// The kind of the run's failure, by which similar failures are grouped. It is the beginning of
    /// the failure message, without node names and numbers.
    pub fn kind(&self) -> Option<String> {
        let mut words = Vec::new();
        // Take at least four words, because a short first part such as "in dc1" says only where the
        // failure was.
        for part in self.failure.as_ref()?.split([':', ';', '\n']) {
            let all = part.split_whitespace();
            words.extend(all.filter(|it| !it.contains(|it: char| it.is_ascii_digit())));
            if words.len() >= 4 {
                break;
            }
        }
        Some(words.join(" "))
    }
}

/// Runs a schedule. `without` disables one safeguard of the product. A panic counts as a failure.
pub fn run(schedule: &Schedule, without: Without) -> Run {
    let mut actor = Actor::new(schedule, without);
    let went = catch_unwind(AssertUnwindSafe(|| play(&mut actor, schedule)));
    let failure = went.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied());
        Err(format!("a panic, {}", text.unwrap_or("without a message")))
    });
    let (actions, all) = (actor.actions, &mut actor.all);
    all.return_shared();
    Run {
        failure: failure.err(),
        log: std::mem::take(&mut all.ring.log),
        requests: all.ring.operations.len(),
        actions,
        reached: std::mem::take(&mut all.ring.reached),
    }
}

fn play(actor: &mut Actor, schedule: &Schedule) -> Result<(), String> {
    if !schedule.shape.begins_at_once {
        actor.settle()?;
        actor.all.steps(1500)?;
    }
    for step in &schedule.steps {
        actor.act(step)?;
        actor.all.steps(step.pause_ms)?;
    }
    liveness::judge(actor, schedule.minority)?;
    ends_in_sync(actor)?;
    let all = &mut actor.all;
    all.at(all.home(), |it| it.check_history(schedule.seed))
}

/// Checks that the replicas have equal data once writes have stopped, and that they stay in sync
/// when clients write again.
fn ends_in_sync(actor: &mut Actor) -> Result<(), String> {
    actor.all.set_load(0);
    // Correct all clocks. A classical (leaderless) ring does not report a wrong clock, so the
    // simulated administrator may not have corrected it.
    for node in &mut actor.all.ring.nodes {
        node.clock_ms = 0;
    }
    actor.settle()?;
    let is_misaddressed = actor.all.at(0, |it| it.oracle.misaddressed_at.is_some());
    if actor.all.config(0).misses_writes || is_misaddressed {
        // Wait before comparing the replicas. If a node dies while it forwards writes, its peers
        // notice only some seconds later that they have missed those writes.
        actor.all.steps(8000)?;
        actor.settle()?;
    }
    if !has_its_mode(&mut actor.all) {
        let what = "the engines run in the mode of the spec";
        actor.all.until(what, 60_000, has_its_mode)?;
        actor.all.steps(2000)?;
        actor.settle()?;
    }
    actor.all.check_in_sync()?;
    actor.all.ends_equal()
}
