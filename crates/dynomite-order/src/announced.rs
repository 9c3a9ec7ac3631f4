//! Remembers what this replica last told its peers in a heartbeat, and decides whether a change
//! needs a heartbeat before the next timer tick.

use dynomite_protocol::order::LogIndex;

use crate::limits::ANNOUNCED_BYTES;
use crate::log::Log;
use crate::message::PeerState;

#[derive(Debug, Clone, Default)]
pub(crate) struct Announced {
    state: PeerState,
    /// The last committed and applied entry for which an early heartbeat was sent.
    answered: LogIndex,
}

impl Announced {
    /// Records the state to announce. Returns whether it differs from the state that was announced
    /// last.
    pub(crate) fn note_state(&mut self, state: PeerState) -> bool {
        std::mem::replace(&mut self.state, state) != state
    }

    /// Returns whether enough entries were committed and applied to justify an early heartbeat.
    /// Peers keep entries in memory until a heartbeat reports that progress. With heartbeats only
    /// at ticks, their memory would grow with the write rate.
    pub(crate) fn note_progress(&mut self, log: &Log, applied: LogIndex) -> bool {
        let answered = log.committed().min(applied);
        // Cap the remembered index, because the log may have been replaced by a shorter one.
        let known = self.answered.min(answered);
        let is_news = log.bytes_after(known) - log.bytes_after(answered) >= ANNOUNCED_BYTES;
        self.answered = if is_news { answered } else { known };
        is_news
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dynomite_protocol::order::OrderPosition;

    use super::*;
    use crate::log::Entry;

    #[test]
    fn only_enough_committed_and_applied_bytes_are_news() {
        let mut log = Log::at(&OrderPosition::default());
        let mut entry = Entry {
            effects: vec![0; usize::try_from(ANNOUNCED_BYTES / 2).unwrap()].into(),
            ..Entry::default()
        };
        for number in 1..=8 {
            entry.id.number = LogIndex(number);
            log.append(Duration::ZERO, entry.clone());
        }
        log.commit(LogIndex(5));
        let mut announced = Announced::default();
        let news = [1, 2, 2, 3, 4, 8, 0, 2].map(|it| announced.note_progress(&log, LogIndex(it)));
        assert_eq!(news, [false, true, false, false, true, false, false, true]);
    }
}
