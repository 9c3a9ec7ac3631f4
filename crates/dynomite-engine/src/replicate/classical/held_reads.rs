//! Delays reads that bypass the leader until the local store has caught up. A follower may
//! acknowledge a write before its store has executed it, and a later read must see that write.

use std::collections::VecDeque;
use std::time::Duration;

use super::Classical;
use crate::command::is_named;
use crate::interface::Now;
use crate::job::{JobPart, Vote};
use crate::link::{Leg, Message, suspect_timeout};
use crate::replicate::context::Context;
use crate::replicate::ordered::Replica;

#[derive(Debug, Default)]
pub(super) struct HeldReads {
    legs: VecDeque<Leg>,
    /// Since when reads have waited for the store.
    since: Option<Duration>,
    /// Whether the store has taken too long to catch up. The reads are then also sent to other
    /// racks.
    is_overdue: bool,
    /// Whether a read has arrived since this node's replica last processed its events.
    has_read: bool,
    /// When the first delayed read arrived. Cleared when this node's replica next processes its
    /// events.
    due_at: Option<Now>,
}

impl HeldReads {
    /// Delays the read if it must wait for the store, and then returns the state of its reply
    /// (`Vote`). Returns `None` if the read may run now. No read may overtake a delayed read,
    /// except the `PING` probes of peers.
    pub(super) fn hold(&mut self, now: Now, replica: &Replica, read: Message<'_>) -> Option<Vote> {
        let leg = read
            .purpose
            .leg()
            .filter(|_| !is_named(read.payload, &["ping"]))?;
        self.has_read = true;
        if self.since.is_none() {
            if !replica.is_ahead_of_store() {
                return None;
            }
            (self.since, self.due_at) = (Some(now.since_start), Some(now));
        }
        self.legs.push_back(leg);
        Some(if self.is_overdue {
            Vote::Doubtful
        } else {
            Vote::Pending
        })
    }
}

fn is_open(cx: &Context<'_>, leg: Leg) -> bool {
    cx.jobs.part(leg.part()).is_some_and(JobPart::is_open)
}

impl Classical {
    pub(crate) fn reads_due_at(&self) -> Option<Now> {
        self.reads.due_at
    }

    /// Whether a read is waiting, or any read has arrived since the last call.
    pub(crate) fn take_direct_read(&mut self) -> bool {
        self.reads.due_at = None;
        std::mem::take(&mut self.reads.has_read) || self.reads.since.is_some()
    }

    /// Releases the delayed reads once the store has caught up. The module `gate` checks each read
    /// again, because the store may have failed in the meantime.
    pub(crate) fn release_reads(&mut self, cx: &mut Context<'_>, replica: &Replica) {
        if self.reads.since.is_none() || replica.is_ahead_of_store() {
            return;
        }
        for leg in std::mem::take(&mut self.reads).legs {
            if is_open(cx, leg) {
                self.ask(cx, replica, leg, None);
                self.settle_part(cx, replica, leg.part());
            }
        }
    }

    /// Sends the reads that wait for the local store to other racks too, once they have waited as
    /// long as a read on an unresponsive connection would.
    pub(super) fn watch_reads(&mut self, cx: &mut Context<'_>, replica: &Replica) {
        let Some(since) = self.reads.since else {
            return;
        };
        self.reads.legs.retain(|leg| is_open(cx, *leg));
        if cx.now.since_start >= since + suspect_timeout(cx.timeout) && !self.reads.is_overdue {
            self.reads.is_overdue = true;
            for leg in self.reads.legs.clone() {
                self.vote(cx, replica, leg, Vote::Doubtful);
            }
        }
    }
}
