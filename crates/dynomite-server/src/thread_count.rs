//! Decides how many threads serve requests.
//!
//! A single thread needs the least CPU time per request, because it builds the largest batches. So
//! another thread is added only while all serving threads are busy.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::limits::{BUSY_THREAD, MAX_THREADS};

pub(crate) struct ThreadCount {
    /// The number of threads, if `DYNOMITE_THREADS` fixes it. Otherwise the number follows the
    /// load.
    fixed: Option<u8>,
    wanted: u8,
    /// When the number of threads was last adjusted, and the process's CPU time at that moment.
    reviewed: (Instant, Duration),
}

impl ThreadCount {
    pub(crate) fn new(fixed: Option<u8>) -> Self {
        Self {
            fixed,
            wanted: fixed.unwrap_or(1),
            reviewed: (Instant::now(), processor_time()),
        }
    }

    pub(crate) fn wanted(&self) -> u8 {
        self.wanted
    }

    pub(crate) fn most(&self) -> u8 {
        self.fixed.unwrap_or(MAX_THREADS)
    }

    /// Adjusts the number of threads to the CPU usage since the previous call.
    pub(crate) fn review(&mut self, now: Instant) {
        if self.fixed.is_none() {
            let used = processor_time();
            let (then, used_then) = std::mem::replace(&mut self.reviewed, (now, used));
            let busy = used.saturating_sub(used_then).div_duration_f64(now - then);
            self.wanted = needed(busy, processors);
        }
    }
}

/// The number of threads for a load that keeps `busy` CPUs busy.
fn needed(busy: f64, processors: impl FnOnce() -> u8) -> u8 {
    let is_enough = |threads: &u8| busy < BUSY_THREAD * f64::from(*threads);
    match (1..MAX_THREADS).find(is_enough).unwrap_or(MAX_THREADS) {
        1 => 1,
        more => more.min(processors()),
    }
}

/// The number of available CPUs. It reflects the container's CPU limit, which Kubernetes may change
/// while the process runs.
fn processors() -> u8 {
    std::thread::available_parallelism().map_or(1, |it| u8::try_from(it.get()).unwrap_or(u8::MAX))
}

pub(crate) fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_joins_only_when_the_others_are_busy_and_a_processor_is_left() {
        for (busy, processors, threads) in [
            (0.0, 8, 1),
            (0.85, 8, 1),
            (0.95, 8, 2),
            (0.95, 1, 1),
            (1.7, 8, 2),
            (1.9, 8, 3),
            (1.9, 2, 2),
            (7.0, 8, MAX_THREADS),
        ] {
            assert_eq!(
                needed(busy, || processors),
                threads,
                "{busy} of {processors}"
            );
        }
    }

    #[test]
    fn a_fixed_number_holds_without_load() {
        let later = Instant::now() + Duration::from_hours(1);
        for (fixed, threads) in [(Some(3), 3), (None, 1)] {
            let mut count = ThreadCount::new(fixed);
            count.review(later);
            assert_eq!(count.wanted(), threads);
        }
    }
}
