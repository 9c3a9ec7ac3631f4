//! Starts further tests with time limits only while the processors have time to spare.
//!
//! Such tests wait a lot, so several may fit on one processor. How many depends on the tests and on
//! the machine, so the load is measured. Builds and lints count too: while they fill the gaps, a
//! further test would gain nothing, and would only slow down the others.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use workshop::processor_time::MachineTime;

/// The time between two looks at the load.
pub(super) const PAUSE: Duration = Duration::from_millis(500);
/// The load is judged over this time, which includes the start of the last job's ring.
const WINDOW: Duration = Duration::from_secs(15);
/// A further job starts below this load, in percent. The rest is for the bursts of all jobs.
const LOAD_LIMIT: u32 = 60;
/// However idle they look, no more ordinary jobs than this share a processor.
const JOBS_PER_PROCESSOR: usize = 2;

/// How many processors a job may keep busy on a slow machine.
#[derive(Clone, Copy, Debug)]
pub(super) enum Size {
    Ordinary = 1,
    Large = 2,
}

pub(super) struct Admission {
    processors: usize,
    /// The sizes of all running jobs.
    running: AtomicUsize,
    /// The machine's times since the last start. The job that is next holds the lock.
    samples: Mutex<Samples>,
}

type Samples = VecDeque<(Instant, MachineTime)>;

/// A running job.
pub(super) struct Admitted<'a>(&'a Admission, Size);

impl Admission {
    pub(super) fn new() -> Self {
        Self {
            processors: thread::available_parallelism().map_or(1, usize::from),
            running: AtomicUsize::new(0),
            samples: Mutex::default(),
        }
    }

    /// Waits until the job has processors of its own, or the machine is calm.
    pub(super) fn wait(&self, size: Size) -> Admitted<'_> {
        let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let running = self.running.load(Ordering::SeqCst);
            let has_own = running == 0 || running + size as usize <= self.processors;
            if has_own || self.has_spare_time(measure(&mut samples)) {
                return self.start(size, &mut samples);
            }
            thread::sleep(PAUSE);
        }
    }

    /// Admits a job that is in no hurry, if the machine is calm and no other job waits.
    pub(super) fn spare(&self) -> Option<Admitted<'_>> {
        let mut samples = self.samples.try_lock().ok()?;
        self.has_spare_time(measure(&mut samples))
            .then(|| self.start(Size::Ordinary, &mut samples))
    }

    fn has_spare_time(&self, used: Option<MachineTime>) -> bool {
        self.running.load(Ordering::SeqCst) < self.processors * JOBS_PER_PROCESSOR
            && used.is_some_and(|it| it.busy * 100 < (it.busy + it.idle) * LOAD_LIMIT)
    }

    fn start(&self, size: Size, samples: &mut Samples) -> Admitted<'_> {
        *samples = [(Instant::now(), MachineTime::now())].into();
        self.running.fetch_add(size as usize, Ordering::SeqCst);
        Admitted(self, size)
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.0.running.fetch_sub(self.1 as usize, Ordering::SeqCst);
    }
}

/// The machine's time in the last window, once a whole window has passed since the last start.
fn measure(samples: &mut Samples) -> Option<MachineTime> {
    let now = MachineTime::now();
    samples.push_back((Instant::now(), now));
    let is_old = |sample: &(Instant, MachineTime)| sample.0.elapsed() >= WINDOW;
    while samples.get(1).is_some_and(is_old) {
        samples.pop_front();
    }
    Some(now.since(samples.front().filter(|it| is_old(it))?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_processors() -> Admission {
        Admission {
            processors: 2,
            ..Admission::new()
        }
    }

    #[test]
    fn each_processor_has_a_job_and_a_further_one_waits_for_a_whole_window() {
        let admission = two_processors();
        let jobs = [Size::Ordinary; 2].map(|size| admission.wait(size));
        assert!(admission.spare().is_none());
        drop(jobs);
        let _large = admission.wait(Size::Large);
        assert_eq!(admission.running.load(Ordering::SeqCst), 2);
    }

    #[test]
    fn a_further_job_needs_a_calm_machine() {
        for (running, [busy, idle], starts) in [
            (2, [70, 30], false),
            (2, [50, 50], true),
            (4, [0, 100], false),
            // A machine that does not tell its load gets no further job.
            (2, [0, 0], false),
        ] {
            let admission = two_processors();
            admission.running.store(running, Ordering::SeqCst);
            let [busy, idle] = [busy, idle].map(Duration::from_secs);
            let used = MachineTime { busy, idle };
            assert_eq!(admission.has_spare_time(Some(used)), starts, "{used:?}");
        }
    }
}
