//! `CLIENT LIST`: the clients of all nodes of the datacenter.
//!
//! A node's list may have megabytes. So an engine asks its peers in one round at a time, and several
//! requests share the next round.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | the rounds |
//! | `client_line` | the fields of one client |
//! | `client_filter` | the arguments of `CLIENT LIST` |

mod client_filter;
mod client_line;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use self::client_filter::ClientFilter;
pub(crate) use self::client_line::ClientDetails;
use crate::engine::Engine;
use crate::error_text;
use crate::link::Link;
use crate::now::Now;
use crate::output::{LinkId, SessionId};
use crate::parked_clients::Parked;
use crate::peer_abilities::Ability;
use crate::peer_notice::Notice;
use crate::request_plan::RequestPlan;

/// Requests that one round answers. Each gets its own copy of the list.
const MAX_ROUND_REQUESTS: usize = 16;

/// Requests that wait for a round; beyond, they are refused.
const MAX_WAITING_REQUESTS: usize = 1024;

#[derive(Debug)]
struct ListRequest {
    session: SessionId,
    sequence: u64,
    filter: ClientFilter,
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

impl Engine {
    fn peers_with_lists(&self) -> Vec<LinkId> {
        let lists = |link: &Link| link.takes_order_messages() && link.is_able(Ability::ClientList);
        self.link_ids()
            .filter(|id| self.link(*id).is_some_and(lists))
            .collect()
    }

    fn client_filter(&self, id: SessionId, request: &Request) -> Result<ClientFilter, Bytes> {
        ClientFilter::new(request, self.client(id).map_or(0, |client| client.number))
    }

    /// The answer without waiting for peers, as a transaction needs it.
    pub(crate) fn list_clients_at_once(&self, now: Now, id: SessionId, request: &Request) -> Bytes {
        match self.client_filter(id, request) {
            Err(error) => error,
            Ok(filter) if self.peers_with_lists().is_empty() => {
                filter.answer(&self.client_lines(now))
            }
            Ok(_) => error_text::about(
                "client list",
                "asks all nodes: send it outside the transaction",
            ),
        }
    }

    pub(crate) fn plan_client_list(
        &mut self,
        now: Now,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        if self.peers_with_lists().is_empty() {
            return RequestPlan::Answer(self.list_clients_at_once(now, id, request));
        }
        if self.client_lists.waiting.len() >= MAX_WAITING_REQUESTS {
            return RequestPlan::Answer(error_text::reply(error_text::OVERLOADED));
        }
        let filter = match self.client_filter(id, request) {
            Ok(filter) => filter,
            Err(error) => return RequestPlan::Answer(error),
        };
        self.client_lists.waiting.push_back(ListRequest {
            session: id,
            sequence: self.sessions[id].newest(),
            filter,
        });
        self.park(id, Parked::Answers);
        self.begin_list_round(now);
        RequestPlan::Later
    }

    fn begin_list_round(&mut self, now: Now) {
        let count = self.client_lists.waiting.len().min(MAX_ROUND_REQUESTS);
        if count == 0 || self.client_lists.round.is_some() {
            return;
        }
        self.client_lists.number += 1;
        let awaited = self.peers_with_lists();
        for peer in &awaited {
            self.notify(now, *peer, Notice::ListClients(self.client_lists.number));
        }
        self.client_lists.round = Some(ListRound {
            requests: self.client_lists.waiting.drain(..count).collect(),
            awaited,
            lines: self.client_lines(now),
            deadline: now.since_start + self.timeout(),
        });
    }

    pub(crate) fn take_clients(&mut self, peer: LinkId, number: u64, lines: &[u8]) {
        if let Some(round) = &mut self.client_lists.round
            && number == self.client_lists.number
        {
            round.awaited.retain(|awaited| *awaited != peer);
            round.lines.push_str(&String::from_utf8_lossy(lines));
            if round.awaited.is_empty() {
                self.finish_list_round();
            }
        }
    }

    fn finish_list_round(&mut self) {
        let Some(round) = self.client_lists.round.take() else {
            return;
        };
        let silent = round.awaited.first().and_then(|peer| self.link(*peer));
        let error = silent.map(|link| {
            let text = format!(
                "got no answer from the node at {}: try again",
                link.endpoint
            );
            error_text::about("client list", &text)
        });
        for request in round.requests {
            let answer = error
                .clone()
                .unwrap_or_else(|| request.filter.answer(&round.lines));
            self.answer(request.session, request.sequence, answer);
        }
    }

    pub(crate) fn tick_client_lists(&mut self, now: Now) {
        let peers = self.peers_with_lists();
        if let Some(round) = &mut self.client_lists.round {
            // A node that has left the ring has no clients of the ring.
            round.awaited.retain(|peer| peers.contains(peer));
            if round.awaited.is_empty() || round.deadline <= now.since_start {
                self.finish_list_round();
            }
        }
        self.begin_list_round(now);
    }
}
