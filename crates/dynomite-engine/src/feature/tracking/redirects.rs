//! Implements `CLIENT TRACKING ... REDIRECT`, with which another client, the *target*, gets the
//! invalidations. A Kubernetes Service may have connected the target to another node.
//!
//! ```text
//!   tracking client's node ── invalidate ──▶ target's node ──▶ target
//!                          ◀─ gone ────────
//! ```
//!
//! If the link between the two nodes breaks, invalidations are lost. So the target is then told to
//! drop all keys. The tracking client is disconnected, because it can no longer cache safely.

use bytes::Bytes;

use super::Tracker;
use super::invalidations::invalidation;
use crate::feature::context::{Context, Correspondent as _};
use crate::interface::{LinkId, SessionId};
use crate::link::{Asker, Link, Notice};
use crate::session::{Client, Mode};

#[derive(Debug, Clone, Copy)]
pub(super) struct Redirect {
    /// The client ID of the target.
    pub number: u64,
    /// The peer to which the target is connected; `None` if the target is at this node, or has
    /// disconnected.
    pub node: Option<LinkId>,
}

impl Redirect {
    pub(super) fn is_broken(self, cx: &Context<'_>) -> bool {
        self.node.is_none() && cx.sessions.client_with_number(self.number).is_none()
    }

    /// Sends an invalidation for the tracking client `id` to the client that it has named with
    /// `REDIRECT`.
    pub(super) fn invalidate(self, cx: &mut Context<'_>, id: SessionId, keys: &[Bytes]) {
        let is_usable = |link: &Link| link.takes_order_messages() && !link.is_congested();
        match (self.node, cx.sessions.client_with_number(self.number)) {
            (Some(node), _) if cx.links.get(node).is_some_and(is_usable) => {
                let notice = Notice::Invalidate(self.number, keys.to_vec());
                cx.links.notify(cx.now, node, notice);
            }
            (Some(_), _) => {
                self.tell_broken(cx, id);
                cx.sessions.close_after_answers(id);
            }
            (None, Some(target)) => deliver(cx, target, keys),
            (None, None) => self.tell_broken(cx, id),
        }
    }

    fn tell_broken(self, cx: &mut Context<'_>, id: SessionId) {
        if cx.sessions.is_in(id, Mode::Resp3) {
            let message = format!(">2\r\n$21\r\ntracking-redir-broken\r\n:{}\r\n", self.number);
            cx.sessions.push_invalidation(id, &message.into());
        }
    }
}

/// Sends an invalidation to a client of this node that is the target of a `REDIRECT`. In RESP2,
/// only a subscriber can receive such a message.
fn deliver(cx: &mut Context<'_>, target: SessionId, keys: &[Bytes]) {
    let resp3 = cx.sessions.is_in(target, Mode::Resp3);
    if resp3 || cx.sessions.is_in(target, Mode::Subscriber) {
        cx.sessions
            .push_invalidation(target, &invalidation(keys, resp3));
    }
}

impl Tracker {
    /// Records that a client of another node redirects its invalidations to the client with the ID
    /// `number`. Returns that target client, if it is connected to this node.
    pub(crate) fn add_target(&mut self, cx: &mut Context<'_>, number: u64) -> Option<SessionId> {
        let target = cx.sessions.client_with_number(number)?;
        cx.sessions.set_mode(target, Mode::RedirectTarget, true);
        self.targets.insert(target);
        Some(target)
    }

    pub(super) fn take_invalidation(
        &mut self,
        cx: &mut Context<'_>,
        asker: Asker,
        number: u64,
        keys: &[Bytes],
    ) {
        match cx.sessions.client_with_number(number) {
            Some(target) => deliver(cx, target, keys),
            None => self.tell_gone(cx, asker, number, true),
        }
    }

    fn tell_gone(&mut self, cx: &mut Context<'_>, to: Asker, number: u64, has_missed_keys: bool) {
        let notice = Notice::Gone {
            number,
            has_missed_keys,
        };
        self.notify_back(cx, to, notice);
    }

    /// Records that the target of a `REDIRECT` has disconnected from another node. As in Redis, the
    /// tracking client learns that only when an invalidation is due.
    pub(super) fn take_gone(&mut self, cx: &mut Context<'_>, number: u64, has_missed_keys: bool) {
        for (id, tracking) in &mut self.clients {
            if let Some(redirect) = tracking.redirect.as_mut().filter(|it| it.number == number) {
                redirect.node = None;
                if has_missed_keys {
                    redirect.tell_broken(cx, *id);
                }
            }
        }
    }

    /// Cleans up after a connection has closed. If it was the target of a `REDIRECT`, tells the
    /// nodes with tracking clients. If it came from such a node, tells this node's targets to drop
    /// all keys, because invalidations may be lost.
    pub(crate) fn forget_session(&mut self, cx: &mut Context<'_>, id: SessionId) {
        if self.targets.remove(&id) {
            let number = cx.sessions.client(id).map_or(0, Client::number);
            for asker in self.reporter.askers() {
                self.tell_gone(cx, asker, number, false);
            }
        } else if cx.sessions.peer(id).is_some() && self.reporter.askers().contains(&Some(id)) {
            self.take_track(cx, Some(id), false);
            for target in &self.targets {
                deliver(cx, *target, &[]);
            }
        }
    }
}
