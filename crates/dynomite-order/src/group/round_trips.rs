//! Keeps the round-trip times of a peer's last heartbeats, which cover up to a second.

use std::time::Duration;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RoundTrips([Duration; 9]);

impl RoundTrips {
    pub(super) fn note(&mut self, round_trip: Duration) {
        self.0.rotate_right(1);
        self.0[0] = round_trip;
    }

    pub(crate) fn median(mut self) -> Duration {
        self.0.sort_unstable();
        self.0[self.0.len() / 2]
    }

    /// The shortest round trip. Unlike the median, it does not rise when many heartbeats arrive
    /// late after a single stall.
    pub(crate) fn shortest(self) -> Duration {
        self.0.into_iter().min().unwrap_or_default()
    }
}
