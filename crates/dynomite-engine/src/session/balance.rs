//! Balances clients over the nodes of a rack.
//!
//! A pool keeps the connections that it has, so after a restart one node of a rack has all clients
//! and the other none. The node with clearly more clients closes a few connections now and then.
//! Some of those clients reconnect to the other node.
//!
//! No client may see an error, so a connection never closes during a request. It closes right after
//! an answer, and pools check a connection before they reuse it. A pipelining client always has a
//! request in flight, so it is closed only when idle.

use std::time::Duration;

use super::Sessions;
use super::client::{Client, Mode};
use super::connection::Session;
use super::protocol::Protocol;
use crate::interface::{Now, RunState, SessionId, Settings};
use crate::limits::{SHARE_IDLE, SHARE_INTERVAL, SHARE_MIN};
use crate::link::{Link, Links};

/// For how many rounds a new connection stays. Short connections spread without help, and their
/// clients, such as `redis-benchmark`, have no pool that connects again.
const SPARED_ROUNDS: u8 = 3;

/// How many of `own` clients leave at once when another node has `fewest`.
fn leaving(own: u64, fewest: u64) -> u64 {
    let more = own.saturating_sub(fewest);
    if more <= SHARE_MIN.max(own / 4) {
        return 0;
    }
    more.div_ceil(16)
}

impl Session {
    fn is_quiet(&self) -> bool {
        self.in_flight() == 0 && self.inbox.is_empty()
    }

    /// Ends the connection of a client that is to leave, when it has all its answers.
    pub(super) fn leave_if_answered(&mut self) {
        let is_quiet = self.is_quiet();
        if let Some(client) = self.client_mut() {
            self.closing |=
                is_quiet && client.leaves && !client.overlaps && !client.needs_connection();
        }
    }
}

impl Sessions {
    /// Lets a few clients go, if another node of the rack has clearly fewer.
    pub(crate) fn share_clients(
        &mut self,
        now: Now,
        settings: &Settings,
        links: &Links,
        state: RunState,
    ) {
        if now.since_start.saturating_sub(self.shared_at) < SHARE_INTERVAL {
            return;
        }
        self.shared_at = now.since_start;
        let rack = &settings.rack;
        let in_rack = |link: &&Link| {
            let peer = link.peer().filter(|_| link.is_trusted());
            peer.is_some_and(|peer| peer.rack == *rack)
        };
        let links = links.local_peers().filter(in_rack);
        let fewest = links.filter_map(Link::clients).min();
        let serves = state == RunState::Normal && Protocol::may_move_clients(settings);
        let own = self.outside_clients() as u64;
        let count = fewest.filter(|_| serves).map_or(0, |few| leaving(own, few));
        let leaving = self.choose_leaving(now.since_start, count);
        for (id, client) in &mut self.by_id {
            if let Some(client) = client.client_mut() {
                client.leaves = leaving.contains(&id);
                client.overlaps = false;
                client.share_rounds = client.share_rounds.saturating_add(1);
            }
        }
        for id in leaving {
            let is_idle = |it: &Client| now.since_start.saturating_sub(it.heard) >= SHARE_IDLE;
            let session = self.by_id.get(id).filter(|it| it.is_quiet());
            if session.and_then(Session::client).is_some_and(is_idle) {
                self.close_after_answers(id);
            }
        }
    }

    /// Picks the longest idle clients, which notice it least.
    fn choose_leaving(&self, now: Duration, count: u64) -> Vec<SessionId> {
        let may_leave = |client: &Client| {
            // A client with its own consistency level stays: reconnecting would silently reset the
            // level.
            let silent = now.saturating_sub(client.heard) >= SHARE_IDLE;
            client.consistency().is_none()
                && !client.is_in(Mode::Trusted)
                && !client.needs_connection()
                && client.share_rounds >= SPARED_ROUNDS
                && (silent || !client.overlaps)
        };
        let mut clients: Vec<(Duration, SessionId)> = self
            .by_id
            .iter()
            .filter_map(|(id, session)| {
                let client = session.client().filter(|client| may_leave(client))?;
                Some((client.heard, id))
            })
            .collect();
        clients.sort_unstable();
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        clients.into_iter().take(count).map(|(_, id)| id).collect()
    }
}
