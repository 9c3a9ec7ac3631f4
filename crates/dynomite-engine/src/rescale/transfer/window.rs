//! Limits the bytes that a key migration has in flight. This is sliding-window flow control, with
//! the bandwidth-delay product as the window.
//!
//! A client's request may be queued behind the migration's unanswered bytes. So the first scan of
//! the keys keeps only as many bytes in flight as its target speed needs, which is 96 kB at a round
//! trip of 1 ms. The shortest round trip is used, as in BBR, because longer samples include the
//! queue that the migration itself has built.

use std::collections::VecDeque;
use std::time::Duration;

use super::limits::PIECE_BYTES;
use crate::interface::Now;

/// The smallest window: the bandwidth-delay product at a round trip of 0.5 ms. Each of the three
/// batches in the window then has 16 KiB. Smaller batches would need more commits for the same
/// data.
const NARROWEST: usize = 48 << 10;
/// The largest window: two pieces of a large key, so that the source reads one piece while the
/// target writes the other. A client waits about 2 ms behind them on a link of 1 Gbit/s.
const WIDEST: usize = 2 * PIECE_BYTES;
/// The speed at which the first scan of the keys should copy. The value is a choice, not a
/// measurement: 96 MB/s is three quarters of 1 Gbit/s.
const BYTES_PER_MICROSECOND: u128 = 96;

#[derive(Debug, Default)]
pub(super) struct Window {
    /// When each unanswered write to the target was sent.
    sent_at: VecDeque<Duration>,
    shortest_round_trip: Option<Duration>,
    is_urgent: bool,
}

impl Window {
    /// Sets whether the migration uses the largest window. It does so for keys that clients have
    /// changed, because clients could otherwise write faster than it copies. The first scan of the
    /// keys is not urgent.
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
