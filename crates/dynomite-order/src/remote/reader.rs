//! Implements the role of a *reader*: a replica outside the home, like a Raft learner. It gets
//! committed entries from one replica in the home, its *source*, and forwards its operations to
//! that replica. Committed entries are the same everywhere, so any replica of the home can be the
//! source.

use std::time::Duration;

use dynomite_protocol::order::{EntryId, LogIndex};

use super::channel::Channel;
use crate::follower::Lag;
use crate::interface::{Attempt, CallerId, Now, Operation, Uptime, in_messages, streak};
use crate::limits::CHANNEL_TIMEOUT_TICKS;
use crate::log::{Cursor, Log, Run};
use crate::message::{Body, Subscribe};
use crate::output::Outbox;

#[derive(Debug, Clone, Copy)]
struct Subscription {
    source: CallerId,
    attempt: Attempt,
    /// When the `Subscribe` was sent, by our clock.
    sent_at: Uptime,
    /// Whether the source has confirmed that this replica's log is a prefix of the source's log.
    is_accepted: bool,
    /// A recent commit index of the source, and when this replica noted it. Once the store has
    /// applied that entry, this replica counts as in sync as of that time.
    goal: Option<(LogIndex, Duration)>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Reader {
    subscription: Option<Subscription>,
    /// The cursor for which the replicas in `lacking` have replied that they do not have the next
    /// entry.
    refused_at: Option<Cursor>,
    lacking: Vec<CallerId>,
    /// For each time that this replica has truncated its log, the first dropped entry. Such *void*
    /// entries changed no data, and were dropped because the home does not have them.
    void: Vec<EntryId>,
    /// Ticks since this replica last reached a serving replica in the home.
    without_home: u32,
}

impl Reader {
    pub(crate) fn source(&self) -> Option<CallerId> {
        self.subscription.map(|it| it.source)
    }

    /// Returns the id of this replica's subscription to the home's log over the connection
    /// `caller`, or 0 if it has none there.
    pub(crate) fn attempt_at(&self, caller: CallerId) -> Attempt {
        self.subscription
            .filter(|it| it.source == caller)
            .map_or(Attempt::NONE, |it| it.attempt)
    }

    pub(crate) fn subscribe(
        &mut self,
        now: Now,
        source: &Channel,
        request: Subscribe,
        out: &mut Outbox,
    ) {
        self.subscription = Some(Subscription {
            source: source.caller(),
            attempt: request.attempt,
            sent_at: now.uptime(),
            is_accepted: false,
            goal: source.position().map(|it| (it.committed, now.since_start)),
        });
        out.relay(source.caller(), Body::Subscribe(request));
    }

    pub(crate) fn unsubscribe(&mut self) {
        self.subscription = None;
    }

    pub(crate) fn note_piece(&mut self) {
        if let Some(subscription) = &mut self.subscription {
            subscription.is_accepted = true;
        }
    }

    pub(crate) fn note_refusal(&mut self, from: CallerId, after: Cursor) {
        if self.refused_at.replace(after) != Some(after) {
            self.lacking.clear();
        }
        self.lacking.push(from);
        self.subscription.take_if(|it| it.source == from);
    }

    /// Records that the log has dropped its entries from `first` on, because the home does not have
    /// them. Restarts the search for a replica in the home to subscribe to.
    pub(crate) fn note_void_suffix(&mut self, first: Option<EntryId>) {
        let mut void = std::mem::take(&mut self.void);
        void.extend(first);
        *self = Self {
            void,
            ..Self::default()
        };
    }

    /// Whether these entries begin with an entry that this replica has dropped because the home
    /// does not have it. A forced change of home can undo commits. The sender's log files may still
    /// hold them, and the sender cannot distinguish them from valid commits.
    pub(crate) fn is_void(&self, run: &Run) -> bool {
        run.entries
            .first()
            .is_some_and(|it| self.void.contains(&it.id))
    }

    pub(crate) fn note_beacon(&mut self, now: Now, channel: &Channel) {
        let Some(own) = self
            .subscription
            .as_mut()
            .filter(|it| it.source == channel.caller())
        else {
            return;
        };
        let peer = channel.peer();
        let has_read_request = own.is_accepted || peer.echo() > own.sent_at;
        if has_read_request && peer.status().is_none_or(|it| it.joined != own.attempt) {
            self.unsubscribe();
        } else if let Some(position) = channel.position() {
            own.goal
                .get_or_insert((position.committed, now.since_start));
        }
    }

    pub(crate) fn note_progress(&mut self, applied: LogIndex, lag: &mut Lag) {
        if let Some(own) = self.subscription.as_mut().filter(|it| it.is_accepted)
            && let Some((_, at)) = own.goal.take_if(|(number, _)| applied >= *number)
        {
            lag.note_in_sync(at);
            lag.note_elected_leader();
        }
    }

    pub(crate) fn forward(&self, operations: Vec<Operation>, out: &mut Outbox) {
        if let Some(own) = self.subscription {
            for operations in in_messages(operations) {
                out.relay(own.source, Body::Forward(own.attempt, operations));
            }
        }
    }

    pub(crate) fn tick(&mut self, hears_home: bool) {
        self.without_home = streak(self.without_home, !hears_home);
    }

    /// Whether the home has been unavailable for so long that stale reads are better than no reads.
    pub(crate) fn has_waited_for_home(&self) -> bool {
        self.without_home >= CHANNEL_TIMEOUT_TICKS
    }

    /// Returns the connection over which this replica gets the home's entries. `None` until the
    /// sender has confirmed that this replica's log is a prefix of the sender's log.
    pub(crate) fn accepted_source(&self) -> Option<CallerId> {
        Some(self.subscription.filter(|it| it.is_accepted)?.source)
    }

    pub(crate) fn can_continue(&self, channel: &Channel, log: &Log) -> bool {
        let has_refused = self.lacking.contains(&channel.caller())
            && self.refused_at == Some(log.position().into());
        !has_refused
            && channel
                .position()
                .is_some_and(|it| it.history == log.history())
    }
}
