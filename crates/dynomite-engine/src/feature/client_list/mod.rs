//! Runs the `CLIENT` requests that concern the clients of all nodes of the datacenter.
//!
//! A node's client list may be several megabytes long. So an engine runs only one *round* of
//! queries to its peers at a time, and waiting `CLIENT LIST` requests share the next round. A
//! request that acts on clients, such as `CLIENT KILL`, gets a round of its own, in which each node
//! lists the clients that the request has affected.

mod filter;
mod query;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use super::context::Context;
use crate::budget::Charge;
use crate::error_text;
use crate::interface::{LinkId, SessionId};
use crate::link::Ability;
use crate::session::Parked;

pub(super) use self::query::{Action, ClientQuery, asks_other_nodes};

/// The most `CLIENT LIST` requests that share one round of queries to the peers. It is limited
/// because each request gets its own copy of the list.
const MAX_ROUND_REQUESTS: usize = 16;

/// The most `CLIENT` requests that may wait for a round of queries to the peers. Further requests
/// are refused.
const MAX_WAITING_REQUESTS: usize = 1024;

#[derive(Debug)]
pub(super) struct ListRequest {
    pub session: SessionId,
    pub sequence: u64,
    pub query: Arc<ClientQuery>,
    _charge: Charge,
}

#[derive(Debug)]
struct ListRound {
    requests: Vec<ListRequest>,
    awaited: Vec<LinkId>,
    lines: String,
    /// The last peer that has returned any clients. For `CLIENT TRACKING ... REDIRECT`, this is the
    /// node of the target client.
    source: Option<LinkId>,
    deadline: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct ClientLists {
    waiting: VecDeque<ListRequest>,
    round: Option<ListRound>,
    /// The sequence number of the newest round of queries. Peers quote it in their answers.
    number: u64,
}

fn peers_with_lists(cx: &Context<'_>) -> Vec<LinkId> {
    cx.links
        .ids_where(|link| link.takes_order_messages() && link.is_able(Ability::ClientList))
}

impl ClientLists {
    /// Queues a `CLIENT` request, and suspends its client until a round of queries to the peers has
    /// answered it.
    pub(crate) fn enqueue(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> Result<(), Bytes> {
        let charge = cx.sessions.kept().charge(request.raw().len());
        if self.waiting.len() >= MAX_WAITING_REQUESTS || !cx.sessions.kept().has_room(0) {
            return Err(error_text::reply(error_text::OVERLOADED));
        }
        self.waiting.push_back(ListRequest {
            session: id,
            sequence: cx.sessions.newest(id),
            query: ClientQuery::of_client(cx, id, request)?.into(),
            _charge: charge,
        });
        cx.sessions.park(id, Parked::Answers);
        Ok(())
    }

    /// The oldest waiting `CLIENT` request, if no round of queries to the peers is running, so that
    /// the next round may begin.
    pub(super) fn due_query(&self) -> Option<(SessionId, Arc<ClientQuery>)> {
        let first = self.waiting.front().filter(|_| self.round.is_none())?;
        Some((first.session, Arc::clone(&first.query)))
    }

    /// Asks the peers for their `CLIENT LIST` lines. `lines` has the lines of this node.
    pub(super) fn begin_round(&mut self, cx: &mut Context<'_>, lines: String) {
        let lists = self.waiting.iter().take_while(|it| !it.query.acts());
        let count = lists.count().clamp(1, MAX_ROUND_REQUESTS);
        self.number += 1;
        let awaited = peers_with_lists(cx);
        for peer in &awaited {
            cx.links
                .notify(cx.now, *peer, self.waiting[0].query.notice(self.number));
        }
        self.round = Some(ListRound {
            requests: self.waiting.drain(..count).collect(),
            awaited,
            lines,
            source: None,
            deadline: cx.now.since_start + cx.timeout,
        });
    }

    pub(super) fn take_clients(&mut self, peer: LinkId, number: u64, lines: &[u8]) {
        let Some(round) = self.round.as_mut().filter(|_| number == self.number) else {
            return;
        };
        round.awaited.retain(|awaited| *awaited != peer);
        if !lines.is_empty() {
            round.lines.push_str(&String::from_utf8_lossy(lines));
            round.source = Some(peer);
            if round.requests[0].query.names_one_client() {
                round.awaited.clear();
            }
        }
    }

    /// Answers the waiting `CLIENT` requests once all peers have replied or the timeout has passed.
    /// A `CLIENT TRACKING ... REDIRECT` is not answered here. It is returned, together with the
    /// node of its target client.
    pub(super) fn finish_round(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Option<(ListRequest, Option<LinkId>)> {
        let round = self.round.as_mut()?;
        // For `CLIENT LIST`, stop waiting for disconnected peers, because a node that has left the
        // ring has none of its clients. For an action such as `CLIENT KILL`, keep waiting. The
        // action may have been lost with the connection, and must not be reported as complete.
        if !round.requests[0].query.acts() {
            let peers = peers_with_lists(cx);
            round.awaited.retain(|peer| peers.contains(peer));
        }
        let is_over = round.awaited.is_empty() || round.deadline <= cx.now.since_start;
        let round = self.round.take_if(|_| is_over)?;
        let silent = round.awaited.first().and_then(|peer| cx.links.get(*peer));
        for request in round.requests {
            let answer = match (silent, request.query.action()) {
                (Some(link), _) => request.query.error_for_silence(link),
                (None, Action::Redirect(_)) => return Some((request, round.source)),
                (None, _) => request.query.answer(&round.lines),
            };
            cx.sessions
                .answer(request.session, request.sequence, answer);
        }
        None
    }
}
