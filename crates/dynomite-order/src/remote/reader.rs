//! The role of a replica outside the home: it takes committed entries from one replica there, its *source*,
//! and sends that replica its operations. Committed entries are the same everywhere, so any source will do.

use std::time::Duration;

use dynomite_protocol::order::{EntryId, LogIndex};

use super::channel::Channel;
use crate::follower::Lag;
use crate::interface::{Attempt, CallerId, Now, Operation, Uptime, in_messages, streak};
use crate::limits::DEAD_CHANNEL;
use crate::log::{Cursor, Log, Run};
use crate::message::{Body, Subscribe};
use crate::output::Outbox;

#[derive(Debug, Clone, Copy)]
struct Subscription {
    source: CallerId,
    attempt: Attempt,
    /// Our timestamp when it was asked for.
    sent_at: Uptime,
    /// Whether the source has found the own log to be a prefix of its own.
    is_accepted: bool,
    /// The source's last commit at some moment. The store was in sync then, once it has this entry.
    goal: Option<(LogIndex, Duration)>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Reader {
    subscription: Option<Subscription>,
    /// The replicas that cannot continue the log after this cursor.
    refused_at: Option<Cursor>,
    lacking: Vec<CallerId>,
    /// The first entry of each suffix that was dropped because the home lacks it.
    void: Vec<EntryId>,
    /// Ticks since a replica of the home last served.
    without_home: u32,
}

impl Reader {
    pub(crate) fn source(&self) -> Option<CallerId> {
        self.subscription.map(|it| it.source)
    }

    /// The attempt of its subscription over this channel; 0 if it has none there.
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

    /// The log has dropped its entries from `first` on, so the search for a source begins again.
    pub(crate) fn note_void_suffix(&mut self, first: Option<EntryId>) {
        let mut void = std::mem::take(&mut self.void);
        void.extend(first);
        *self = Self {
            void,
            ..Self::default()
        };
    }

    /// Whether this run begins with an entry that was dropped as void. A backlog keeps the commits that a
    /// forced promotion has undone, and its replica cannot tell them from the others.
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

    /// Whether the home has been away for so long that stale reads are better than none.
    pub(crate) fn has_waited_for_home(&self) -> bool {
        self.without_home >= DEAD_CHANNEL
    }

    /// The source, once it has found the own log to be a prefix of its log.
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
