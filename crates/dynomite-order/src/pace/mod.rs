//! Tracks for how long a replica has been slower than its peers, and the backoff between leadership
//! transfers away from slow leaders. [`rules::slowness`](crate::rules::slowness) compares the
//! replicas.

mod meter;

use std::time::Duration;

use dynomite_protocol::backoff;

pub(crate) use self::meter::{Meter, Reading};
use crate::interface::Bottleneck;
use crate::limits::{HAND_BACK_DELAY_TICKS, TICK};

/// Thresholds for the slowness score, which rises by 1 for each slow second. From the first, a slow
/// leader transfers its leadership. From the second, it does so even if the transfer is costly.
const SUSTAINED: u32 = 5;
const PERSISTENT: u32 = 10;
/// The backoff after a leadership transfer, and the *ban*: for how long the former leader counts as
/// slow. Both double with each transfer.
const INITIAL_HANDOVER_BACKOFF: Duration = Duration::from_secs(5);
const INITIAL_BAN_DURATION: Duration = Duration::from_mins(1);
const MAX_HANDOVER_BACKOFF: Duration = Duration::from_mins(10);
const MAX_BAN_DURATION: Duration = Duration::from_hours(1);
/// After this time without a leadership transfer, the backoff and the ban return to their initial
/// lengths.
const BACKOFF_RESET_DELAY: Duration = Duration::from_hours(2);

#[derive(Debug, Clone, Default)]
pub(crate) struct Pace {
    reading: Option<Reading>,
    /// How persistently the replica is slow. Each measurement that finds it slow adds 1, and any
    /// other measurement subtracts 2.
    score: u32,
    /// Set while this replica counts as slow, and so is the last choice as leader. Holds the slow
    /// component, and when the ban ends.
    ban: Option<(Bottleneck, Duration)>,
    /// When a slow leader of this token last transferred its leadership, and how many such
    /// transfers came shortly before.
    last_handover: Option<(Duration, u32)>,
    own_handovers: u64,
}

impl Pace {
    pub(crate) fn reading(&self) -> Option<Reading> {
        self.reading
    }

    /// Returns the component that makes this replica slow, or `None` if the replica does not count
    /// as slow.
    pub(crate) fn bottleneck(&self) -> Option<Bottleneck> {
        self.ban.map(|(part, _)| part)
    }

    pub(crate) fn own_handovers(&self) -> u64 {
        self.own_handovers
    }

    pub(crate) fn note_reading(
        &mut self,
        now: Duration,
        reading: Reading,
        slow: Option<Bottleneck>,
        leads: bool,
    ) {
        self.reading = Some(reading);
        self.score = match slow {
            Some(_) => (self.score + 1).min(PERSISTENT),
            None => self.score.saturating_sub(2),
        };
        if let Some(part) = slow.filter(|_| !leads && self.score >= SUSTAINED) {
            if self.ban.is_none() {
                tracing::warn!(
                    cause = part.name(),
                    "this replica is slow, so it leads only if no other can"
                );
            }
            self.extend_ban(part, now + TICK * HAND_BACK_DELAY_TICKS);
        } else if self.ban.take_if(|(_, until)| *until <= now).is_some() {
            tracing::info!("this replica no longer counts as slow");
        }
    }

    fn extend_ban(&mut self, part: Bottleneck, until: Duration) {
        self.ban = Some((part, self.ban.map_or(until, |(_, it)| it.max(until))));
    }

    /// Stops counting this replica as slow, because it has become the leader. Otherwise it would
    /// still be the last choice as leader, and would transfer its leadership again without any
    /// backoff.
    pub(crate) fn note_lead(&mut self) {
        (self.score, self.ban) = (0, None);
    }

    pub(crate) fn allows_handover(&self, now: Duration, is_costly: bool) -> bool {
        let has_paused = |(at, earlier)| {
            now >= at + backoff::doubled(INITIAL_HANDOVER_BACKOFF, earlier, MAX_HANDOVER_BACKOFF)
        };
        self.score >= if is_costly { PERSISTENT } else { SUSTAINED }
            && self.last_handover.is_none_or(has_paused)
    }

    /// Records that a slow leader of this token has transferred its leadership. Several of its
    /// heartbeats report the same transfer, which counts once.
    pub(crate) fn note_handover(&mut self, now: Duration) {
        self.last_handover = Some(match self.last_handover {
            Some((at, earlier)) if now < at + INITIAL_HANDOVER_BACKOFF => (at, earlier),
            Some((at, earlier)) if now < at + BACKOFF_RESET_DELAY => {
                (now, earlier.saturating_add(1))
            }
            _ => (now, 0),
        });
    }

    /// Records that this replica has transferred its leadership because it was slow. It then counts
    /// as slow for a fixed time, whatever it measures. As a follower it has less work, and may seem
    /// fast although the cause remains.
    pub(crate) fn note_own_handover(&mut self, now: Duration, part: Bottleneck) {
        self.note_handover(now);
        self.own_handovers += 1;
        let earlier = self.last_handover.map_or(0, |(_, it)| it);
        self.extend_ban(
            part,
            now + backoff::doubled(INITIAL_BAN_DURATION, earlier, MAX_BAN_DURATION),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::Delays;

    /// Simulates leaders that are slow in each second for which `is_slow` is true. Returns the
    /// seconds at which leadership is transferred.
    fn handovers(seconds: u64, is_slow: impl Fn(u64) -> bool) -> Vec<u64> {
        let (mut pace, mut found) = (Pace::default(), Vec::new());
        let reading = Reading {
            delays: Delays::default(),
            unexplained: Delays::default(),
        };
        for second in 1..seconds {
            let now = Duration::from_secs(second);
            pace.note_reading(
                now,
                reading,
                is_slow(second).then_some(Bottleneck::Store),
                true,
            );
            if pace.allows_handover(now, false) {
                pace.note_own_handover(now, Bottleneck::Store);
                pace.note_lead();
                found.push(second);
            }
        }
        found
    }

    #[test]
    fn the_pauses_between_handovers_grow_until_the_group_was_calm_for_long() {
        let found = handovers(10_020, |it| !(2000..=10_000).contains(&it));
        assert_eq!(
            found,
            [5, 10, 20, 40, 80, 160, 320, 640, 1240, 1840, 10_005, 10_010]
        );
    }

    #[test]
    fn four_slow_seconds_of_every_six_cause_no_handover() {
        assert_eq!(handovers(1000, |it| it % 6 < 4), [0; 0]);
    }
}
