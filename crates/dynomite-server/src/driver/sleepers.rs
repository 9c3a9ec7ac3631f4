//! Tracks which threads of the IO loop are asleep, and chooses the thread to wake next.
//!
//! The threads with the lowest numbers are always woken first. The allocator caches freed memory
//! per thread. If the load rotated over all threads, each of them would end up holding enough
//! buffers for the whole load.

use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Sleepers {
    asleep: BTreeSet<u8>,
    /// The thread that was woken and has not yet acquired the IO loop's lock. Meanwhile, no other
    /// thread is woken.
    called: Option<u8>,
}

impl Sleepers {
    pub(super) fn count(&self) -> usize {
        self.asleep.len()
    }

    /// Chooses a sleeping thread for the caller to wake, among the first `wanted` threads. `None`
    /// if none of them sleeps, or if another thread is still waking up.
    pub(super) fn call(&mut self, wanted: u8) -> Option<u8> {
        if self.called.is_some() {
            return None;
        }
        self.called = self.asleep.range(..wanted).next().copied();
        self.called
    }

    pub(super) fn note_asleep(&mut self, thread: u8) {
        self.asleep.insert(thread);
    }

    pub(super) fn note_awake(&mut self, thread: u8) {
        self.asleep.remove(&thread);
        self.called.take_if(|it| *it == thread);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_threads_are_woken_and_one_at_a_time() {
        let mut sleepers = Sleepers::default();
        for thread in [3, 2, 1, 0] {
            sleepers.note_asleep(thread);
        }
        assert_eq!(sleepers.call(2), Some(0));
        // Thread 3 wakes up on its own. That must not count as the wake-up of the chosen thread 0.
        sleepers.note_awake(3);
        assert_eq!(sleepers.call(2), None);
        sleepers.note_awake(0);
        assert_eq!([1, 2].map(|it| sleepers.call(it)), [None, Some(1)]);
    }
}
