//! Schedules the engine's timer ticks.
//!
//! The engine detects an unresponsive peer by counting ticks without a message from it. A stalled
//! thread may hold messages that the engine has not seen yet. So the ticks pause while a thread is
//! stalled, or healthy peers would look unresponsive.

use std::time::{Duration, Instant};

use dynomite_engine::limits::{MAX_POSTPONED_TICK_AGE, TICK};

/// How early a tick may run if the previous tick was postponed. This keeps the ticks aligned with
/// the leader's heartbeat.
const EARLY_TICK_MARGIN: Duration = Duration::from_millis(10);

pub(super) struct Ticks {
    pub(super) next: Instant,
    count: u64,
    /// The number of threads that have been polling, reading or writing without the lock since
    /// before the last tick.
    stalled: usize,
    /// The number of threads that started to work without the lock after the last tick.
    working: usize,
    was_put_off: bool,
}

/// A handle for one thread's work without the lock. It holds the tick count at the start of that
/// work.
pub(super) struct UnlockedWork(u64);

impl Ticks {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            next: now,
            count: 0,
            stalled: 0,
            working: 0,
            was_put_off: false,
        }
    }

    pub(super) fn begin_work(&mut self) -> UnlockedWork {
        self.working += 1;
        UnlockedWork(self.count)
    }

    pub(super) fn end_work(&mut self, UnlockedWork(began): UnlockedWork) {
        if began == self.count {
            self.working -= 1;
        } else {
            self.stalled -= 1;
        }
    }

    /// Whether any thread polls, reads or writes.
    pub(super) fn has_open_work(&self) -> bool {
        self.stalled + self.working > 0
    }

    /// Whether to make up for a tick that the thread has deliberately slept through. The later
    /// ticks keep their schedule.
    pub(super) fn take_postponed(&mut self, now: Instant) -> bool {
        let is_due = (self.next..self.next + MAX_POSTPONED_TICK_AGE).contains(&now);
        if is_due {
            self.next += TICK;
            if self.next <= now + EARLY_TICK_MARGIN {
                self.next = now;
            }
        }
        is_due
    }

    /// Whether to run a tick now. `is_shared` is true if several threads are serving.
    pub(super) fn take(&mut self, now: Instant, is_shared: bool) -> bool {
        if now < self.next {
            return false;
        }
        // Skip one tick after the whole process was suspended, because this thread has read only
        // its share of the sockets. The engine must see the messages on the other sockets first.
        let was_paused = is_shared && now > self.next + TICK && !self.was_put_off;
        self.was_put_off = was_paused;
        self.next = now + TICK;
        if was_paused || self.stalled > 0 {
            return false;
        }
        self.count += 1;
        self.stalled = std::mem::take(&mut self.working);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_postponed_tick_is_made_up_for_unless_the_process_was_stopped() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        for (woken, given, next) in [
            (20, [false, false], 50),
            (70, [true, false], 100),
            (95, [true, true], 145),
            (101, [true, true], 151),
            (900, [false, true], 950),
        ] {
            let (mut ticks, now) = (Ticks::new(at(50)), at(woken));
            assert_eq!([ticks.take_postponed(now), ticks.take(now, false)], given);
            assert_eq!(ticks.next, at(next));
        }
    }

    #[test]
    fn at_most_one_tick_overtakes_a_stalled_thread() {
        let start = Instant::now();
        let mut ticks = Ticks::new(start);
        let work = ticks.begin_work();
        let given = (0..20).filter(|it| ticks.take(start + TICK * *it, true));
        assert_eq!(given.count(), 1);
        assert!(ticks.has_open_work());
        ticks.end_work(work);
        assert!(!ticks.has_open_work());
        assert!(ticks.take(start + TICK * 20, true));
        assert!(!ticks.take(start + TICK * 20, true));
    }

    #[test]
    fn several_threads_get_time_to_read_after_a_pause_but_late_ticks_still_come() {
        let start = Instant::now();
        for (is_shared, expected) in [(true, [false, true, false, true]), (false, [true; 4])] {
            let mut ticks = Ticks::new(start);
            let given = [1, 2, 3, 4].map(|it| ticks.take(start + TICK * 10 * it, is_shared));
            assert_eq!(given, expected);
        }
    }
}
