//! Measures the CPU usage of the engine and its store.

use std::time::{Duration, Instant};

use dynomite_engine::CpuUsage;

use super::store_activity::StoreActivity;
use crate::thread_count::processor_time;

/// How often CPU usage is sampled. The store's CPU time has a resolution of 10 ms, so one second
/// gives a resolution of 1%.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Computes CPU usage from successive samples. It keeps the CPU times of the engine and the store
/// at the last sample.
pub(super) struct ProcessorMeter {
    at: Instant,
    engine: Duration,
    store: Option<Duration>,
}

impl ProcessorMeter {
    pub(super) fn new(at: Instant, store: Option<Duration>) -> Self {
        Self {
            at,
            engine: processor_time(),
            store,
        }
    }

    /// Returns the CPU usage since the last sample, or `None` if `SAMPLE_INTERVAL` has not passed
    /// yet.
    pub(super) fn read(&mut self, now: Instant, store: &StoreActivity) -> Option<CpuUsage> {
        let passed = now.duration_since(self.at);
        if passed < SAMPLE_INTERVAL {
            return None;
        }
        let last = std::mem::replace(self, Self::new(now, store.processor_time()));
        // Report no usage for a process whose CPU time has decreased, which happens when the store
        // restarts.
        let percent = |(before, after): (Duration, Duration)| {
            u32::try_from(100 * after.checked_sub(before)?.as_micros() / passed.as_micros()).ok()
        };
        Some(CpuUsage {
            engine: percent((last.engine, self.engine))?,
            store: last.store.zip(self.store).and_then(percent),
        })
    }
}
