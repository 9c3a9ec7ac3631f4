//! Balances clients over the nodes of a rack that has grown.
//!
//! A connection pool keeps its connections, so a new node would get no clients. So a node with
//! clearly more clients closes a few connections now and then, and some of those clients reconnect
//! to the new node. A restart does not trigger this balancing, because a rolling restart would then
//! close each connection more often than necessary.
//!
//! No client may see an error. So a connection is closed only right after an answer, and a pool
//! notices that before it reuses the connection. A program without a pool may exit when its only
//! connection closes. So only busy connections are closed, and only if their address has several of
//! them. As a result, a rack may stay unbalanced.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::Sessions;
use super::client::{Client, Mode};
use super::connection::Session;
use super::protocol::Protocol;
use crate::interface::{Now, RunState, SessionId, Settings};
use crate::limits::{CLIENT_BALANCING_WINDOW, SHARE_INTERVAL, SHARE_MIN};
use crate::link::{Link, Links};

/// For how many balancing rounds a new connection is not closed. Short-lived connections spread
/// over the nodes by themselves, and their clients, such as `redis-benchmark`, have no pool that
/// reconnects.
const SPARED_ROUNDS: u8 = 3;

/// A connection counts as busy if it sends this many requests in one round. Health checks send
/// fewer.
const BUSY_REQUESTS: u64 = 20;

/// This many busy connections from one address count as a pool.
const POOL: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Balance {
    /// When the number of clients was last compared with the other nodes.
    compared_at: Duration,
    rack_size: Option<usize>,
    /// Until when client connections may be closed for balancing.
    until: Duration,
}

/// How many of this node's `own` clients are disconnected in one round, if the least loaded node
/// has `fewest`.
fn leaving(own: u64, fewest: u64) -> u64 {
    let more = own.saturating_sub(fewest);
    if more <= SHARE_MIN.max(own / 4) {
        return 0;
    }
    more.div_ceil(16)
}

/// Whether `host` is a service mesh's proxy. Such a proxy forwards the connections of all programs
/// from one address of the pod, so they would look like one pool.
fn is_proxy(host: &str, own_host: &str) -> bool {
    let host = host.trim_matches(['[', ']']);
    // Istio uses `::6` for IPv6.
    host == own_host || host.starts_with("127.") || ["::1", "::6"].contains(&host)
}

impl Session {
    /// Closes the connection of a client that was chosen for balancing, once the client has all its
    /// answers.
    pub(super) fn leave_if_answered(&mut self) {
        let is_answered = self.in_flight() == 0 && self.inbox.is_empty();
        if let Some(client) = self.client_mut() {
            self.closing |=
                is_answered && client.leaves && !client.overlaps && !client.needs_connection();
        }
    }
}

impl Sessions {
    /// Chooses a few clients to disconnect, if the rack has grown and another of its nodes has
    /// clearly fewer clients.
    pub(crate) fn share_clients(
        &mut self,
        now: Now,
        settings: &Settings,
        links: &Links,
        rack_size: Option<usize>,
        state: RunState,
    ) {
        let (balance, now) = (&mut self.balance, now.since_start);
        let before = std::mem::replace(&mut balance.rack_size, rack_size);
        if before.is_some() && rack_size > before {
            balance.until = now + CLIENT_BALANCING_WINDOW;
        }
        if now < balance.compared_at + SHARE_INTERVAL {
            return;
        }
        balance.compared_at = now;
        let has_grown = now < balance.until;
        let rack = &settings.rack;
        let in_rack = |link: &&Link| {
            let peer = link.peer().filter(|_| link.is_trusted());
            peer.is_some_and(|peer| peer.rack == *rack)
        };
        let links = links.local_peers().filter(in_rack);
        let fewest = links.filter_map(Link::clients).min();
        let serves = has_grown && state == RunState::Normal && Protocol::may_move_clients(settings);
        let own = self.outside_clients() as u64;
        let count = fewest.filter(|_| serves).map_or(0, |few| leaving(own, few));
        let leaving = self.choose_leaving(count, &settings.host);
        for (id, session) in &mut self.by_id {
            let answered = session.answered();
            if let Some(client) = session.client_mut() {
                client.leaves = leaving.contains(&id);
                client.overlaps = false;
                client.share_rounds = client.share_rounds.saturating_add(1);
                client.answered_before_round = answered;
            }
        }
    }

    /// Picks the busiest connections of apparent pools, because these are the most likely to really
    /// belong to a pool.
    fn choose_leaving(&self, count: u64, own_host: &str) -> Vec<SessionId> {
        let mut pools: BTreeMap<&str, Vec<(u64, SessionId, &Client)>> = BTreeMap::new();
        for (id, session) in self.by_id.iter().filter(|_| count > 0) {
            let Some(client) = session.client().filter(|it| !it.is_in(Mode::Trusted)) else {
                continue;
            };
            let requests = session.answered() - client.answered_before_round;
            let host = client.address().rsplit_once(':').unwrap_or_default().0;
            if requests >= BUSY_REQUESTS && !is_proxy(host, own_host) {
                pools.entry(host).or_default().push((requests, id, client));
            }
        }
        let mut leaving = Vec::new();
        for mut pool in pools.into_values() {
            let spare = (pool.len() + 1).saturating_sub(POOL);
            pool.retain(|(.., client)| client.may_leave());
            pool.sort_unstable_by_key(|(requests, id, _)| (Reverse(*requests), *id));
            leaving.extend(pool.into_iter().take(spare));
        }
        leaving.sort_unstable_by_key(|(requests, id, _)| (Reverse(*requests), *id));
        leaving.truncate(usize::try_from(count).unwrap_or(usize::MAX));
        leaving.into_iter().map(|(_, id, _)| id).collect()
    }
}

impl Client {
    /// Whether this client may be disconnected for balancing. A pipelining client may not, because
    /// it always has a request in flight. Nor may a client that has set its own consistency level,
    /// because a new connection would silently reset that level.
    fn may_leave(&self) -> bool {
        !self.overlaps
            && self.consistency().is_none()
            && !self.needs_connection()
            && self.share_rounds >= SPARED_ROUNDS
    }
}
