//! Measures a replica's delays, and distinguishes a slow machine from a machine under heavy load.

use std::time::Duration;

use crate::interface::{CpuUsage, Delays};
use crate::limits::{LARGE_BYTES, SLOWNESS_THRESHOLD, TICK};

/// The minimum time that one measurement of the delays covers. It is not counted in ticks, because
/// a slow engine gets fewer ticks.
const READING_INTERVAL: Duration = Duration::from_secs(1);
/// The engine may delay a tick on purpose by up to this time, to combine it with another wake-up.
/// That does not count as slowness.
const TICK_MARGIN: Duration = Duration::from_millis(10);
/// Ticks that are late by less than this are normal jitter on a busy machine.
const LATE_TICK_THRESHOLD: Duration = Duration::from_millis(25);
/// From this CPU usage on, in percent of one core, a process counts as loaded and not as starved of
/// CPU.
const LOADED_ENGINE: u32 = 20;
const LOADED_STORE: u32 = 12;
/// A store that delays its clients while it uses less CPU than this percentage is starved, however
/// heavy its work seems.
const STARVED_STORE: u32 = 7;
/// While the engine uses less CPU than `LOADED_ENGINE`, each percent that it uses counts as
/// explaining this much of a delay.
const DELAY_PER_PERCENT: Duration = Duration::from_millis(1);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    pub delays: Delays,
    /// The part of the delays that the load does not explain. Only this part would go away with
    /// another leader, because that leader would get the same load.
    pub unexplained: Delays,
}

#[derive(Debug, Clone, Default)]
struct Period {
    start: Duration,
    ticks: u32,
    has_heavy_work: bool,
    sent_bytes: usize,
    /// Statistics of the waits for the store's replies (*silences*): their sum, the sum of their
    /// squares in seconds, and the sum of the waits of at least `SLOWNESS_THRESHOLD`.
    silence: Duration,
    squares: f64,
    notable_silence: Duration,
}

impl Period {
    fn note_silence(&mut self, silence: Duration) {
        self.silence += silence;
        self.squares += silence.as_secs_f64() * silence.as_secs_f64();
        if silence >= SLOWNESS_THRESHOLD {
            self.notable_silence += silence;
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Meter {
    period: Period,
    /// The id of the store's reply that is outstanding, and since when.
    awaited: Option<(u64, Duration)>,
    processor_use: CpuUsage,
}

impl Meter {
    pub(crate) fn set_processor_use(&mut self, used: CpuUsage) {
        self.processor_use = used;
    }

    pub(crate) fn note_entry(&mut self, bytes: usize) {
        self.period.sent_bytes = self.period.sent_bytes.saturating_add(bytes);
    }

    /// Measures how long the store takes to reply. `awaited` identifies the outstanding reply, as
    /// [`Store::awaited_answer`](crate::Store::awaited_answer) returns it.
    pub(crate) fn watch_store(&mut self, now: Duration, awaited: Option<u64>) {
        if let Some((_, since)) = self.awaited.take_if(|(it, _)| Some(*it) != awaited) {
            self.period.note_silence(now.saturating_sub(since));
        }
        self.awaited = self.awaited.or(awaited.map(|it| (it, now)));
    }

    /// Counts a tick. About once a second, returns the delays that were measured since the last
    /// result.
    pub(crate) fn tick(
        &mut self,
        now: Duration,
        has_heavy_work: bool,
        round_trip: Duration,
    ) -> Option<Reading> {
        let (is_starved, period) = (self.is_store_starved(), &mut self.period);
        period.ticks += 1;
        period.has_heavy_work |= has_heavy_work;
        let length = now.saturating_sub(period.start);
        if length < READING_INTERVAL {
            return None;
        }
        // Count the wait so far, because a store that is starved of CPU may take many measuring
        // periods for one answer.
        if is_starved
            && period.has_heavy_work
            && let Some((_, since)) = &mut self.awaited
        {
            period.note_silence(now.saturating_sub(std::mem::replace(since, now)));
        }
        // Weight each wait by its length. A throttled store gives many quick answers between two
        // stalls, which would hide the stalls in a plain average.
        let silence = period.squares / period.silence.as_secs_f64();
        let delays = Delays {
            engine: (length / period.ticks).saturating_sub(TICK + TICK_MARGIN),
            store: Duration::try_from_secs_f64(silence).unwrap_or_default(),
            network: round_trip,
        };
        let unexplained = self.unexplained(delays, length);
        self.period = Period {
            start: now,
            ..Period::default()
        };
        Some(Reading {
            delays,
            unexplained,
        })
    }

    fn is_store_starved(&self) -> bool {
        self.processor_use
            .store
            .is_some_and(|it| it < STARVED_STORE)
    }

    fn unexplained(&self, delays: Delays, length: Duration) -> Delays {
        let (period, used) = (&self.period, self.processor_use);
        if used.engine >= LOADED_ENGINE || used.store >= Some(LOADED_STORE) {
            return Delays::default();
        }
        let rest_if = |counts, delay: Duration| {
            if counts {
                delay.saturating_sub(DELAY_PER_PERCENT * used.engine)
            } else {
                Duration::ZERO
            }
        };
        // Count the store as stalled only if its CPU usage is known, because it may just be busy.
        let store_stalls = used.store.is_some() && period.notable_silence >= length / 2;
        let is_light = !period.has_heavy_work;
        Delays {
            engine: rest_if(
                is_light && delays.engine >= LATE_TICK_THRESHOLD,
                delays.engine,
            ),
            store: rest_if(
                store_stalls && (is_light || self.is_store_starved()),
                delays.store,
            ),
            // Ignore the network's delay under heavy traffic, because heartbeats then queue behind
            // the entries.
            network: rest_if(is_light && period.sent_bytes < LARGE_BYTES, delays.network),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::Bottleneck;

    /// Simulates one second with this tick length, this wait for the store, and a round trip of 40
    /// ms. Returns the delays that the load does not explain, in milliseconds.
    fn unexplained(
        tick: u64,
        silence: u64,
        engine: u32,
        store: Option<u32>,
        bytes: usize,
    ) -> [u128; 3] {
        let (mut meter, ms) = (Meter::default(), Duration::from_millis);
        meter.set_processor_use(CpuUsage { engine, store });
        meter.note_entry(bytes);
        for at in 0..=1000 {
            meter.watch_store(ms(at), Some(at / silence));
        }
        let reading = (1..=20).find_map(|it| meter.tick(ms(it * tick), false, ms(40)));
        Bottleneck::ALL.map(|it| reading.unwrap().unexplained.of(it).as_millis())
    }

    #[test]
    fn a_heavy_request_excuses_a_store_with_a_tenth_of_a_processor_but_not_a_starved_store() {
        for (store, seconds) in [(None, 0), (Some(10), 0), (Some(5), 1)] {
            let mut meter = Meter::default();
            meter.set_processor_use(CpuUsage { engine: 0, store });
            meter.watch_store(Duration::ZERO, Some(1));
            for second in 1..=3 {
                let reading = meter
                    .tick(second * READING_INTERVAL, true, READING_INTERVAL)
                    .unwrap();
                let found = Bottleneck::ALL.map(|it| reading.unexplained.of(it).as_secs());
                assert_eq!(found, [0, seconds, 0], "{store:?}");
            }
        }
    }

    #[test]
    fn only_delays_without_work_count_against_a_leader() {
        assert_eq!(unexplained(200, 250, 5, Some(5), 0), [135, 245, 35]);
        assert_eq!(unexplained(200, 250, 50, Some(5), 0), [0, 0, 0]);
        assert_eq!(unexplained(200, 250, 5, Some(50), 0), [0, 0, 0]);
        assert_eq!(unexplained(50, 250, 0, None, 0), [0, 0, 40]);
        assert_eq!(unexplained(80, 5, 0, Some(0), LARGE_BYTES), [0, 0, 0]);
    }
}
