//! Pauses the requests for a key range while a rescale changes the range's owner. They wait before
//! they are routed. So no running request has to switch to other replicas, and the requests of each
//! connection stay in order.

use dynomite_protocol::resp::Request;

use super::Features;
use super::context::Context;
use crate::command::{Class, Command, Scanned};
use crate::interface::{Range, SessionId};
use crate::job::RequestPlan;
use crate::session::Mode;
use crate::{command, error_text};

impl Features {
    /// Checks whether a request must wait for a rescale. Returns `None` if the request may start
    /// now. Otherwise the request waits, or gets an error if its keys have been paused for too
    /// long.
    pub(super) fn plan_held(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Option<RequestPlan> {
        if cx.sessions.must_hold_watch(id) && command.name == "watch" {
            cx.sessions.hold(id, request);
            return Some(RequestPlan::Later);
        }
        let hold = cx.ring.hold()?;
        // Requests for the keys of databases 1 to 15 need not wait, because a rescale never moves
        // those keys.
        let is_concerned =
            cx.database.is_zero() || command.class == Class::Function || command.name == "flushall";
        let is_held = if cx.sessions.is_in(id, Mode::Transaction) {
            command.name == "exec" && self.transactions.touches(id, &hold.range)
        } else {
            is_concerned && touches(command, request, &hold.range)
        };
        if !is_held {
            return None;
        }
        if !hold.is_overdue {
            cx.sessions.hold(id, request);
            return Some(RequestPlan::Later);
        }
        match command.name {
            "exec" => self.transactions.end(cx, id),
            "watch" => self.transactions.refuse_watch(cx, id),
            _ => {}
        }
        Some(RequestPlan::Answer(error_text::reply(error_text::MOVING)))
    }

    /// Wakes the requests that have waited while a rescale paused this key range, so that they are
    /// routed again.
    pub(crate) fn release(&mut self, cx: &mut Context<'_>, range: &Range) {
        self.blocking.wake_in(cx, range);
        cx.sessions.release_held();
    }

    /// Invalidates `WATCH`es and client-side caches after a rescale has moved keys, because the
    /// former owner does not see later changes of those keys. `moved` is the affected key range.
    /// `None` means that any key may have moved.
    pub(crate) fn note_new_owners(&mut self, cx: &mut Context<'_>, moved: Option<&Range>) {
        self.transactions.lose_watches(moved);
        self.tracker.take_changed(cx, &[]);
    }
}

fn touches(command: &Command, request: &Request, range: &Range) -> bool {
    match command.class {
        Class::WholeRing(_) | Class::Flush | Class::Function | Class::Scan(Scanned::Ring) => true,
        Class::Transaction => request.args_from(1).any(|key| range.contains(key)),
        _ => command::key_args(command, request).any(|key| range.contains(key)),
    }
}
