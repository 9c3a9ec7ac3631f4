//! Detects that clients write faster than a key migration can copy, so that the migration would
//! never finish.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::rescale::FailureCause;

use super::changed_keys::Reason;
use super::limits::{CAUGHT_UP_BYTES, LARGE_KEY, MAX_LATE_KEYS, OUTRUN_TIMEOUT};
use crate::interface::{Now, millis};
use crate::rescale::work::Failure;

/// What the migration is working on, besides resending keys that clients have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Scan,
    LargeKey,
    OnlyChanges,
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    started: Duration,
    changes: u64,
    keys: u64,
    lowest_backlog: usize,
    last_progress: Duration,
    /// How many large keys clients have written since the migration last had little left to send,
    /// and the latest of those keys.
    late_keys: u32,
    last_late_key: Option<Bytes>,
}

impl Pace {
    pub(super) fn new(now: Now) -> Self {
        Self {
            started: now.since_start,
            lowest_backlog: usize::MAX,
            last_progress: now.since_start,
            ..Self::default()
        }
    }

    pub(super) fn note_change(&mut self) {
        self.changes += 1;
    }

    pub(super) fn note_key(&mut self, key: &Bytes, size: usize, reason: Reason) {
        self.keys += 1;
        if size > LARGE_KEY && reason != Reason::Scanned {
            self.late_keys = self.late_keys.saturating_add(1);
            self.last_late_key = Some(key.clone());
        }
    }

    pub(super) fn note_backlog(&mut self, now: Now, backlog: usize, activity: Activity) {
        let is_in_time = activity == Activity::Scan || backlog <= CAUGHT_UP_BYTES;
        if is_in_time {
            (self.late_keys, self.last_late_key) = (0, None);
        }
        if is_in_time || activity == Activity::LargeKey && self.late_keys <= MAX_LATE_KEYS {
            (self.lowest_backlog, self.last_progress) = (usize::MAX, now.since_start);
        } else if backlog < self.lowest_backlog {
            (self.lowest_backlog, self.last_progress) = (backlog, now.since_start);
        }
    }

    pub(super) fn is_outrun(&self, now: Now) -> bool {
        now.since_start > self.last_progress + OUTRUN_TIMEOUT
    }

    pub(super) fn failure(&self, now: Now, sent_bytes: u64, busiest: Option<&Bytes>) -> Failure {
        let [changes, keys, bytes] =
            [self.changes, self.keys, sent_bytes].map(|it| it * 1000 / self.elapsed_ms(now).max(1));
        let key = busiest.or(self.last_late_key.as_ref());
        let also = key.map_or("", |_| ", also to a large key");
        let message = format!(
            "clients make {changes} changes per second{also}, and the move copies {keys} keys and \
             {bytes} bytes per second: allow a higher rate, or wait for fewer writes"
        );
        let failure = Failure::new(FailureCause::Outrun, message);
        match key {
            Some(key) => failure.quoting(key),
            None => failure,
        }
    }

    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    pub(super) fn elapsed_ms(&self, now: Now) -> u64 {
        millis(now.since_start.saturating_sub(self.started))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a migration while clients write one large key per second. Returns the second in
    /// which the migration is declared too slow.
    fn outrun_at(activity: Activity, mebibytes: impl Fn(u64) -> u64) -> Option<u64> {
        let mut pace = Pace::new(Now::default());
        (0..200).find(|&second| {
            let now = Now {
                since_start: Duration::from_secs(second),
                unix_millis: 0,
            };
            pace.note_key(&Bytes::new(), 2 * LARGE_KEY, Reason::Replaced);
            pace.note_backlog(now, (mebibytes(second) << 20).try_into().unwrap(), activity);
            pace.is_outrun(now)
        })
    }

    #[test]
    fn a_large_backlog_must_shrink_after_the_scan() {
        assert_eq!(outrun_at(Activity::Scan, |it| 10 + it), None);
        assert_eq!(outrun_at(Activity::OnlyChanges, |_| 1), None);
        assert_eq!(outrun_at(Activity::OnlyChanges, |it| 300 - it), None);
        assert_eq!(outrun_at(Activity::OnlyChanges, |it| 9 + it % 2), Some(31));
        assert_eq!(outrun_at(Activity::LargeKey, |_| 10), Some(95));
    }
}
