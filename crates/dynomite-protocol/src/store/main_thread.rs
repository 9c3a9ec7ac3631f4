//! Distinguishes a store that is busy with a slow request from a store that is frozen.
//!
//! Both are unresponsive, but only the busy store's main thread uses CPU time. Linux shows that in
//! the thread's `stat` file under `/proc`.
//!
//! The CPU time of other threads counts as work only while the main thread sleeps, as it does when
//! a write waits for a vector search. At other times it proves nothing, because other threads may
//! be freeing memory while the main thread is stuck on a disk.

use std::time::Duration;

/// The Unix socket at which the program that launched the store serves the store's `/proc` `stat`
/// file. The path is relative to the directory of the store's own socket. Each connection receives
/// the file's text, with the open file descriptor attached. The `stat` file of the whole process
/// may follow.
pub const STAT_SOCKET: &str = "launch/store.stat";

/// An upper bound on the size of a `stat` file, in bytes.
pub const MAX_STAT: usize = 2048;

/// The unit of the times in a `stat` file.
const CLOCK_TICK_DURATION: Duration = Duration::from_millis(10);

/// The maximum rounding error of a CPU time: user time and system time are each rounded to a clock
/// tick.
pub const ROUNDING_MARGIN: Duration = CLOCK_TICK_DURATION.saturating_mul(2);

pub fn stat_path(pid: i32) -> String {
    format!("/proc/{pid}/task/{pid}/stat")
}

/// The path of the whole process's `stat` file, which has the main thread's state and the CPU time
/// of all threads.
pub fn process_stat_path(pid: i32) -> String {
    format!("/proc/{pid}/stat")
}

/// A thread's state and CPU time, from one reading of its `/proc` `stat` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadSample {
    /// Whether the thread is running, waits for a CPU, or is throttled by its CPU limit.
    is_runnable: bool,
    is_asleep: bool,
    processor_time: Duration,
    time_of_all_threads: Option<Duration>,
}

impl ThreadSample {
    pub fn parse(stat: &[u8]) -> Option<Self> {
        // Skip to the last `)`, because the program's name is in parentheses and may contain any
        // bytes.
        let after_name = stat.rsplit(|byte| *byte == b')').next()?;
        let mut fields = str::from_utf8(after_name).ok()?.split_ascii_whitespace();
        let state = fields.next()?;
        let user: u64 = fields.nth(10)?.parse().ok()?;
        let ticks = user.checked_add(fields.next()?.parse().ok()?)?;
        let nanoseconds = CLOCK_TICK_DURATION.as_nanos() * u128::from(ticks);
        Some(Self {
            is_runnable: state == "R",
            is_asleep: state == "S",
            processor_time: Duration::from_nanos(nanoseconds.try_into().ok()?),
            time_of_all_threads: None,
        })
    }

    /// Adds the CPU time of the whole process to this sample of its main thread.
    #[must_use]
    pub fn within(self, process: Option<Self>) -> Self {
        Self {
            time_of_all_threads: process.map(Self::processor_time),
            ..self
        }
    }

    pub fn processor_time(self) -> Duration {
        self.processor_time
    }

    /// Whether the thread has been busy since the `earlier` sample, which is `age` old. CPU use of
    /// up to a quarter of that time does not count, because even an idle store wakes up for its
    /// periodic tasks.
    pub fn has_worked_since(self, earlier: Self, age: Duration) -> bool {
        let used = self.processor_time.saturating_sub(earlier.processor_time);
        let all_threads = self.time_of_all_threads.zip(earlier.time_of_all_threads);
        let awaits_others = self.is_asleep
            && earlier.is_asleep
            && used.is_zero()
            && all_threads.is_some_and(|(now, before)| now >= before + ROUNDING_MARGIN);
        (self.is_runnable && earlier.is_runnable)
            || used > ROUNDING_MARGIN + age / 4
            || awaits_others
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample((state, user, system): (char, u32, u32)) -> ThreadSample {
        let stat = format!("7 (a) R (b) {state} 1 7 7 0 -1 4194560 9 0 0 0 {user} {system} 5 5 20");
        ThreadSample::parse(stat.as_bytes()).unwrap()
    }

    #[test]
    fn only_a_thread_that_runs_or_waits_for_a_processor_works() {
        for (what, earlier, later, works) in [
            ("computes", ('R', 0, 0), ('R', 10, 0), true),
            ("is throttled", ('R', 3, 3), ('R', 3, 3), true),
            ("computes between writes", ('D', 0, 0), ('D', 3, 3), true),
            ("is stopped", ('T', 3, 3), ('T', 3, 3), false),
            ("waits for a disk", ('D', 3, 3), ('D', 3, 3), false),
            ("is frozen or asleep", ('S', 3, 3), ('S', 3, 3), false),
            ("runs periodic tasks", ('S', 3, 3), ('R', 4, 4), false),
        ] {
            let age = Duration::from_millis(100);
            let found = sample(later).has_worked_since(sample(earlier), age);
            assert_eq!(found, works, "a thread that {what}");
        }
    }

    #[test]
    fn other_threads_count_only_while_the_main_thread_sleeps() {
        for (state, others, works) in [('S', 5, true), ('S', 1, false), ('D', 5, false)] {
            let at = |more: u32| sample((state, 3, 3)).within(Some(sample((state, 3 + more, 3))));
            let found = at(others).has_worked_since(at(0), Duration::from_millis(50));
            assert_eq!(found, works, "{state}, {others} ticks of others");
        }
    }

    #[test]
    fn a_damaged_file_gives_no_sample() {
        for stat in ["", "7 (a) R 1 7", "7 (a) R 1 7 7 0 -1 4 9 0 0 0 x 1"] {
            assert_eq!(ThreadSample::parse(stat.as_bytes()), None, "{stat}");
        }
    }
}
