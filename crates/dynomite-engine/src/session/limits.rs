//! Enforces the store's client limits: the number of clients, their idle time, the size of
//! arguments, and unread output.
//!
//! The store cannot enforce them, because it sees only the connections of the engine.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};
use dynomite_protocol::store::lifted_limits::{BULK_LIMIT, ClientLimits, QUERY_LIMIT, UnreadLimit};
use slotmap::SecondaryMap;

use super::Sessions;
use super::client::{Client, Mode};
use super::connection::Session;
use crate::interface::{Now, SessionId, Settings};
use crate::limits::{CLIENT_CHECK_INTERVAL, MAX_ALL_OUTPUT_BYTES, MAX_OUTPUT_BYTES};

#[derive(Debug, Default)]
pub(crate) struct EnforcedLimits {
    limits: ClientLimits,
    checked_at: Duration,
    /// The timers of each client. Empty while no time-based limit applies.
    clocks: SecondaryMap<SessionId, ClientClocks>,
}

#[derive(Debug, Clone, Copy)]
struct ClientClocks {
    /// The last check at which the client was waiting for something, or had read some output.
    active_at: Duration,
    /// The last check at which the client's unread output was within its soft limit.
    within_at: Duration,
    unread: usize,
}

fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn exceeds(unread: usize, limit: u64) -> bool {
    limit > 0 && unread > size(limit)
}

impl EnforcedLimits {
    fn unread_limit(&self, client: &Client) -> UnreadLimit {
        if client.is_in(Mode::Trusted) {
            UnreadLimit::default()
        } else if client.is_in(Mode::Subscriber) {
            self.limits.pubsub
        } else {
            self.limits.normal
        }
    }

    /// The hard limit on unread output that this connection exceeds, if any. Peers have no such
    /// limit, because a peer's connection carries the writes of many clients. Only the limit on the
    /// total closes it.
    pub(super) fn exceeded_by(&self, session: &Session) -> Option<usize> {
        let client = session.client()?;
        let limit = match self.unread_limit(client).hard {
            0 if session.in_flight() > 0 && !client.is_in(Mode::Subscriber) => MAX_OUTPUT_BYTES,
            0 => return None,
            hard => size(hard),
        };
        (session.unread() > limit).then_some(limit)
    }

    /// The error for a request that has too long an argument, or that would create too long a
    /// string.
    pub(crate) fn refuse_size(&self, request: &Request) -> Option<Bytes> {
        let ClientLimits {
            bulk_bytes,
            query_bytes,
            ..
        } = self.limits;
        let (limit, name) = (bulk_bytes, BULK_LIMIT).min((query_bytes, QUERY_LIMIT));
        let is_long = |bytes: &[u8]| bytes.len() > size(limit);
        let (subject, name, limit) = if is_long(request.raw()) && request.args_from(0).any(is_long)
        {
            ("an argument is", name, limit)
        } else if self.limits.is_bulk_lifted() && length_after(request)? > bulk_bytes {
            ("the string would be", BULK_LIMIT, bulk_bytes)
        } else {
            return None;
        };
        Some(write::error_reply(&format!(
            "ERR Dynomite: {subject} larger than {name} ({limit}): raise it in store.settings, or send less"
        )))
    }
}

/// The minimum length of the string after a `SETRANGE` or `SETBIT`.
fn length_after(request: &Request) -> Option<u64> {
    let offset = || u64::try_from(request.number(2)?).ok();
    if request.arg_is(0, "setrange") && !request.arg(3).is_empty() {
        Some(offset()? + request.arg(3).len() as u64)
    } else if request.arg_is(0, "setbit") {
        Some(offset()? / 8 + 1)
    } else {
        None
    }
}

impl Sessions {
    /// Sets the limits that the store has reported. They remain in force while the store is down.
    pub(crate) fn set_client_limits(&mut self, limits: ClientLimits) {
        if std::mem::replace(&mut self.enforced.limits, limits) != limits {
            tracing::info!(?limits, "the limits for clients have changed");
        }
    }

    pub(crate) fn max_clients(&self, settings: &Settings) -> usize {
        self.enforced
            .limits
            .max_clients
            .map_or(settings.max_clients, size)
    }

    /// The store's limits together with the engine's own settings.
    pub(crate) fn limits_in_force(&self, settings: &Settings) -> ClientLimits {
        let limits = self.enforced.limits;
        ClientLimits {
            max_clients: Some(self.max_clients(settings) as u64),
            query_bytes: limits.query_bytes.min(settings.max_request_bytes as u64),
            ..limits
        }
    }

    /// Closes the clients that have been idle for too long, or above their soft limit on unread
    /// output for too long.
    pub(crate) fn tick_client_limits(&mut self, now: Now) {
        let (now, enforced) = (now.since_start, &mut self.enforced);
        if now < enforced.checked_at + CLIENT_CHECK_INTERVAL {
            return;
        }
        // Measure up to the previous check, because a client may have been active until just before
        // this check.
        let last_check = std::mem::replace(&mut enforced.checked_at, now);
        let has_passed =
            |since, seconds| last_check.saturating_sub(since) > Duration::from_secs(seconds);
        let ClientLimits {
            idle_seconds,
            normal,
            pubsub,
            ..
        } = enforced.limits;
        let may_exceed = |limit: UnreadLimit| exceeds(self.unread.used(), limit.soft);
        if idle_seconds == 0 && !may_exceed(normal) && !may_exceed(pubsub) {
            return enforced.clocks.clear();
        }
        let (mut idle, mut slow) = (Vec::new(), Vec::new());
        for (id, session) in &self.by_id {
            let Some(client) = session.client().filter(|it| !it.is_in(Mode::Trusted)) else {
                continue;
            };
            let (limit, unread) = (enforced.unread_limit(client), session.unread());
            let mut clocks = enforced.clocks.get(id).copied().unwrap_or(ClientClocks {
                active_at: now,
                within_at: now,
                unread,
            });
            let is_held_back = session.paused && unread == 0;
            let waits = session.in_flight() > 0 || is_held_back || client.is_in(Mode::Subscriber);
            if std::mem::replace(&mut clocks.unread, unread) != unread || waits {
                clocks.active_at = now;
            }
            if !exceeds(unread, limit.soft) {
                clocks.within_at = now;
            }
            if has_passed(clocks.within_at, limit.soft_seconds) {
                slow.push((id, limit.soft));
            } else if idle_seconds > 0
                && has_passed(clocks.active_at.max(client.heard), idle_seconds)
            {
                idle.push(id);
            }
            enforced.clocks.insert(id, clocks);
        }
        for (id, limit) in slow {
            self.give_up_reader(id, size(limit));
        }
        for id in idle {
            self.abort(id);
        }
    }

    pub(crate) fn refuse_size(&self, request: &Request) -> Option<Bytes> {
        self.enforced.refuse_size(request)
    }

    pub(super) fn give_up_reader(&mut self, id: SessionId, limit: usize) {
        if let Some(session) = self.by_id.get(id) {
            tracing::warn!(
                who = session.name(),
                unread_bytes = session.unread(),
                limit,
                "closing a connection that does not read its answers: make the client request less data at once"
            );
            self.abort(id);
        }
    }

    /// Closes the sessions with the most unread bytes until the total is within the limit.
    pub(crate) fn make_room(&mut self) {
        while self.unread.is_exceeded() {
            let unread = |(_, session): &(SessionId, &Session)| session.unread();
            let readers = self.by_id.iter().filter(|reader| unread(reader) > 0);
            let Some((id, _)) = readers.max_by_key(unread) else {
                return;
            };
            self.give_up_reader(id, MAX_ALL_OUTPUT_BYTES);
        }
    }
}
