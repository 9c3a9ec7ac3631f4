//! Balances clients over the nodes of a rack that has grown.
//!
//! A pool keeps the connections that it has, so a new node would get no clients. A node with clearly
//! more clients closes a few connections now and then, and some of those clients reconnect to the new
//! node. A restart causes no such thing, or a roll would close each connection more often than it must.
//!
//! No client may see an error, so a connection closes only right after an answer, and pools check a
//! connection before they reuse it. Only a pool is sure to do that: a program with one quiet
//! connection may end when that connection closes. So only busy connections leave, and only if their
//! address has several. A rack may stay uneven for that.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::Sessions;
use super::client::{Client, Mode};
use super::connection::Session;
use super::protocol::Protocol;
use crate::interface::{Now, RunState, SessionId, Settings};
use crate::limits::{SHARE_INTERVAL, SHARE_MIN, SHARE_PERIOD};
use crate::link::{Link, Links};

/// For how many rounds a new connection stays. Short connections spread without help, and their
/// clients, such as `redis-benchmark`, have no pool that connects again.
const SPARED_ROUNDS: u8 = 3;

/// A connection is busy from this many requests in one round on. Health checks are rarer.
const BUSY_REQUESTS: u64 = 20;

/// So many busy connections of one address count as a pool.
const POOL: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Balance {
    /// When the clients were last compared with those of other nodes.
    compared_at: Duration,
    rack_size: Option<usize>,
    /// Until when clients may leave.
    until: Duration,
}

/// How many of `own` clients leave at once when another node has `fewest`.
fn leaving(own: u64, fewest: u64) -> u64 {
    let more = own.saturating_sub(fewest);
    if more <= SHARE_MIN.max(own / 4) {
        return 0;
    }
    more.div_ceil(16)
}

/// A mesh's proxy passes the connections of all programs on from one address of the pod.
fn is_proxy(host: &str, own_host: &str) -> bool {
    let host = host.trim_matches(['[', ']']);
    // Istio takes `::6` for IPv6.
    host == own_host || host.starts_with("127.") || ["::1", "::6"].contains(&host)
}

impl Session {
    /// Ends the connection of a client that is to leave, when it has all its answers.
    pub(super) fn leave_if_answered(&mut self) {
        let is_answered = self.in_flight() == 0 && self.inbox.is_empty();
        if let Some(client) = self.client_mut() {
            self.closing |=
                is_answered && client.leaves && !client.overlaps && !client.needs_connection();
        }
    }
}

impl Sessions {
    /// Lets a few clients go, if the rack has grown, and another of its nodes has clearly fewer.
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
            balance.until = now + SHARE_PERIOD;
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

    /// Picks the busiest connections of pools, because they are the surest to be a pool's.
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
    /// A pipelining client always has a request in flight. And a new connection would silently reset
    /// a client's own consistency level.
    fn may_leave(&self) -> bool {
        !self.overlaps
            && self.consistency().is_none()
            && !self.needs_connection()
            && self.share_rounds >= SPARED_ROUNDS
    }
}
