//! Sliding-window flow control for a copy, with the bandwidth-delay product as the window.
//!
//! A client's request may wait behind the unanswered bytes, so a scan sends only as many as its speed
//! needs: 96 kB at a round trip of 1 ms. The shortest round trip counts, as in BBR, because longer
//! samples include the queue that the copy itself has built.

use std::collections::VecDeque;
use std::time::Duration;

use super::limits::PIECE_BYTES;
use crate::interface::Now;

/// The product at a round trip of 0.5 ms. Each of the three batches in the window then has 16 KiB;
/// smaller batches would need more commits for the same data.
const NARROWEST: usize = 48 << 10;
/// Two pieces of a large key, so the source reads a piece while the target writes the other piece.
/// A client waits about 2 ms behind them on a link of 1 Gbit/s.
const WIDEST: usize = 2 * PIECE_BYTES;
/// The speed that a scan aims at. It is a chosen value: 96 MB/s are three quarters of 1 Gbit/s.
const BYTES_PER_MICROSECOND: u128 = 96;

#[derive(Debug, Default)]
pub(super) struct Window {
    /// When the target's unanswered writes were sent.
    sent_at: VecDeque<Duration>,
    shortest_round_trip: Option<Duration>,
    is_urgent: bool,
}

impl Window {
    /// Changes are urgent, because clients could outrun them. A scan is not.
    pub(super) fn set_urgent(&mut self, is_urgent: bool) {
        self.is_urgent = is_urgent;
    }

    pub(super) fn note_write(&mut self, now: Now) {
        self.sent_at.push_back(now.since_start);
    }

    pub(super) fn note_answer(&mut self, now: Now) {
        let took = self
            .sent_at
            .pop_front()
            .map(|at| now.since_start.saturating_sub(at));
        self.shortest_round_trip = took.into_iter().chain(self.shortest_round_trip).min();
    }

    pub(super) fn bytes(&self) -> usize {
        let round_trip = self.shortest_round_trip.unwrap_or_default().as_micros();
        match usize::try_from(round_trip * BYTES_PER_MICROSECOND) {
            Ok(bytes) if !self.is_urgent => bytes.clamp(NARROWEST, WIDEST),
            _ => WIDEST,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_shortest_round_trip_until_changes_are_urgent() {
        let mut window = Window::default();
        for (micros, bytes) in [
            (9000, WIDEST),
            (1000, 96_000),
            (5000, 96_000),
            (100, NARROWEST),
        ] {
            window.note_write(Now::default());
            window.note_answer(Now {
                since_start: Duration::from_micros(micros),
                ..Now::default()
            });
            assert_eq!(window.bytes(), bytes);
        }
        window.set_urgent(true);
        assert_eq!(window.bytes(), WIDEST);
    }
}
