//! Limits how many requests are in flight to the leader's store.
//!
//! Answers are replicated in log entries, and their size is unknown until the store has returned
//! them. So the window starts small, grows while it is fully used and the answers are small, and
//! shrinks after a large answer.

use super::limits::{FIRST_STORE_REQUESTS, STORE_BYTES, STORE_REQUESTS};

#[derive(Debug)]
pub(super) struct RequestWindow {
    size: usize,
    /// Requests without an answer.
    open: usize,
    /// Whether the window has been full since the last tick.
    was_full: bool,
}

impl Default for RequestWindow {
    fn default() -> Self {
        Self {
            size: FIRST_STORE_REQUESTS,
            open: 0,
            was_full: false,
        }
    }
}

impl RequestWindow {
    pub(super) fn has_room(&self) -> bool {
        self.open < self.size
    }

    pub(super) fn note_request(&mut self) {
        self.open += 1;
        self.was_full |= !self.has_room();
    }

    pub(super) fn note_answer(&mut self, bytes: usize) {
        self.open -= 1;
        let fitting = (STORE_BYTES / bytes.max(1)).clamp(1, STORE_REQUESTS);
        self.size = fitting.min(self.size + usize::from(self.was_full));
    }

    pub(super) fn tick(&mut self) {
        if !std::mem::take(&mut self.was_full) {
            self.size = FIRST_STORE_REQUESTS.min(self.size);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills the window, answers every request, and returns how many there were.
    fn round(window: &mut RequestWindow, answer: usize) -> usize {
        while window.has_room() {
            window.note_request();
        }
        let count = window.open;
        (0..count).for_each(|_| window.note_answer(answer));
        count
    }

    #[test]
    fn it_grows_under_load_and_shrinks_at_large_answers_and_at_rest() {
        let mut window = RequestWindow::default();
        let sizes = [5, 5, 5, 5, 5, 1 << 20, 1 << 30, 5, 5].map(|it| round(&mut window, it));
        assert_eq!(sizes, [32, 64, 128, 256, 512, 512, 4, 1, 2]);
        (0..9).for_each(|_| _ = round(&mut window, 5));
        window.tick();
        window.tick();
        assert_eq!(round(&mut window, 5), 32);
    }
}
