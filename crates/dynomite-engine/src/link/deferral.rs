//! Batches the messages to peers that no client waits for. If they come in quick succession, they
//! are sent together, or with the connection's next urgent message. To the peer this only looks
//! like a slower network.

use std::time::Duration;

use super::{Links, OrderMessage};
use crate::interface::{LinkId, Now};

#[derive(Debug, Default)]
pub(super) struct Deferrals {
    delay: Duration,
    /// Until this time, a new message follows the previous message so closely that it is delayed
    /// for batching.
    busy_until: Duration,
    /// The connections that have delayed messages. `deadline` is the time by which those messages
    /// must be sent.
    links: Vec<LinkId>,
    deadline: Option<Duration>,
}

impl Deferrals {
    pub(super) fn new(delay: Duration) -> Self {
        Self {
            delay,
            ..Self::default()
        }
    }

    /// Decides whether to delay a new message for this connection. An isolated message is sent at
    /// once, because a delay would cost a timer and batch nothing.
    fn take(&mut self, now: Duration, id: LinkId) -> bool {
        let waits = now < std::mem::replace(&mut self.busy_until, now + self.delay)
            && !self.delay.is_zero();
        if waits && !self.links.contains(&id) {
            self.links.push(id);
            self.deadline.get_or_insert(self.busy_until);
        }
        waits
    }

    fn take_due(&mut self, now: Duration) -> Vec<LinkId> {
        let due = self.deadline.take_if(|it| *it <= now);
        due.map_or_else(Vec::new, |_| std::mem::take(&mut self.links))
    }
}

impl Links {
    /// Like [`send_order`](Self::send_order), but the replication message may be delayed briefly,
    /// to be sent in a batch.
    pub(crate) fn defer_order(&mut self, now: Now, id: LinkId, message: &OrderMessage) {
        if self.write_order(now, id, message) && !self.deferrals.take(now.since_start, id) {
            self.list(id);
        }
    }

    pub(crate) fn deferred_until(&self) -> Option<Duration> {
        self.deferrals.deadline
    }

    pub(crate) fn send_deferred(&mut self, now: Now) {
        for id in self.deferrals.take_due(now.since_start) {
            self.list(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lone_message_leaves_at_once_and_no_message_waits_longer_than_the_delay() {
        let (at, link) = (Duration::from_millis, LinkId(1));
        let mut deferrals = Deferrals::new(at(10));
        let waits = [0, 10, 11, 20].map(|now| deferrals.take(at(now), link));
        assert_eq!(waits, [false, false, true, true]);
        let due = [20, 21, 40].map(|now| deferrals.take_due(at(now)));
        assert_eq!(due, [vec![], vec![link], vec![]]);
    }
}
