//! `CLIENT LIST` and `CLIENT KILL`: the clients of all nodes of the datacenter.
//!
//! A node's list may have megabytes. So an engine asks its peers in one round at a time, and several
//! requests share the next round. A kill has a round of its own, in which each node lists the clients
//! that it has disconnected.

mod filter;
mod query;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use super::context::Context;
use crate::error_text;
use crate::interface::{LinkId, SessionId};
use crate::link::Ability;
use crate::session::Parked;

pub(super) use self::query::{ClientQuery, asks_all_nodes};

/// Requests that one round answers. Each gets its own copy of the list.
const MAX_ROUND_REQUESTS: usize = 16;

/// Requests that wait for a round; beyond, they are refused.
const MAX_WAITING_REQUESTS: usize = 1024;

#[derive(Debug)]
struct ListRequest {
    session: SessionId,
    sequence: u64,
    query: ClientQuery,
}

#[derive(Debug)]
struct ListRound {
    requests: Vec<ListRequest>,
    awaited: Vec<LinkId>,
    lines: String,
    deadline: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct ClientLists {
    waiting: VecDeque<ListRequest>,
    round: Option<ListRound>,
    /// The number of the newest round.
    number: u64,
}

pub(super) fn peers_with_lists(cx: &Context<'_>) -> Vec<LinkId> {
    cx.links
        .ids_where(|link| link.takes_order_messages() && link.is_able(Ability::ClientList))
}

impl ClientLists {
    /// Parks a client until a round has answered its request.
    pub(crate) fn enqueue(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> Result<(), Bytes> {
        if self.waiting.len() >= MAX_WAITING_REQUESTS {
            return Err(error_text::reply(error_text::OVERLOADED));
        }
        self.waiting.push_back(ListRequest {
            session: id,
            sequence: cx.sessions.newest(id),
            query: ClientQuery::of_client(cx, id, request)?,
        });
        cx.sessions.park(id, Parked::Answers);
        Ok(())
    }

    /// The first query of the next round, if that round may begin.
    pub(super) fn due_query(&self) -> Option<(SessionId, &ClientQuery)> {
        let first = self.waiting.front().filter(|_| self.round.is_none())?;
        Some((first.session, &first.query))
    }

    /// Asks the peers for their lines. `lines` are those of this node.
    pub(super) fn begin_round(&mut self, cx: &mut Context<'_>, lines: String) {
        let lists = self.waiting.iter().take_while(|it| !it.query.kills());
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
            deadline: cx.now.since_start + cx.timeout,
        });
    }

    pub(super) fn take_clients(
        &mut self,
        cx: &mut Context<'_>,
        peer: LinkId,
        number: u64,
        lines: &[u8],
    ) {
        if let Some(round) = &mut self.round
            && number == self.number
        {
            round.awaited.retain(|awaited| *awaited != peer);
            round.lines.push_str(&String::from_utf8_lossy(lines));
            if round.awaited.is_empty() {
                self.finish_round(cx);
            }
        }
    }

    fn finish_round(&mut self, cx: &mut Context<'_>) {
        let Some(round) = self.round.take() else {
            return;
        };
        let silent = round.awaited.first().and_then(|peer| cx.links.get(*peer));
        for request in round.requests {
            let answer = match silent {
                Some(link) => request.query.error_for_silence(link),
                None => request.query.answer(&round.lines),
            };
            cx.sessions
                .answer(request.session, request.sequence, answer);
        }
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        let Some(round) = &mut self.round else {
            return;
        };
        // A node that has left the ring has no clients of the ring. But a kill that may have got lost
        // with its connection must not look complete.
        if !round.requests.iter().any(|it| it.query.kills()) {
            let peers = peers_with_lists(cx);
            round.awaited.retain(|peer| peers.contains(peer));
        }
        if round.awaited.is_empty() || round.deadline <= cx.now.since_start {
            self.finish_round(cx);
        }
    }
}
