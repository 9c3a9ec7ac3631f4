//! What all features together know about this node's clients, for `CLIENT LIST`, `CLIENT KILL` and `INFO`.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply, write};

use super::Features;
use super::client_list::{ClientQuery, peers_with_lists};
use super::context::Context;
use crate::error_text;
use crate::interface::SessionId;
use crate::job::RequestPlan;
use crate::link::{Notice, TopicKind};
use crate::session::{ClientFacts, Mode};
use crate::store::commands;

impl Features {
    pub(crate) fn client_line(&self, cx: &Context<'_>, id: SessionId) -> Option<String> {
        let count = |kind| {
            self.topics
                .subscriptions_of(id)
                .filter(|it| it.kind == kind)
                .count()
        };
        let facts = ClientFacts {
            user: cx.users.name_of(id),
            subscriptions: TopicKind::OF_STORE.map(count),
            queued: cx
                .sessions
                .is_in(id, Mode::Transaction)
                .then(|| self.transactions.size_of(id)),
            redirection: self.tracker.redirection(id),
            in_lane: cx.replication.waiting_bytes(id),
        };
        cx.sessions.client_line(cx.now, id, &facts)
    }

    pub(super) fn client_lines(&self, cx: &Context<'_>) -> String {
        cx.sessions
            .iter()
            .filter_map(|(id, _)| self.client_line(cx, id))
            .collect()
    }

    /// Disconnects the clients of this node that a query selects, and returns their lines.
    fn kill_clients(&self, cx: &mut Context<'_>, asker: SessionId, query: &ClientQuery) -> String {
        let mut lines = String::new();
        for id in cx.sessions.ids() {
            // No client may interrupt the sidecar's work.
            if !cx.sessions.is_in(id, Mode::Trusted)
                && let Some(line) = self.client_line(cx, id).filter(|it| query.selects(it))
            {
                lines.push_str(&line);
                if id == asker {
                    cx.sessions.close_after_answers(id);
                } else {
                    cx.sessions.abort(id);
                }
            }
        }
        lines
    }

    /// The peer has checked its client's rights.
    pub(super) fn kill_for_peer(
        &self,
        cx: &mut Context<'_>,
        peer: SessionId,
        number: u64,
        request: &[u8],
    ) {
        if let Some(query) = commands(request)
            .next()
            .and_then(|it| ClientQuery::of_peer(&it))
        {
            let lines = self.kill_clients(cx, peer, &query);
            cx.sessions
                .notify(peer, Notice::Clients(number, lines.into()));
        }
    }

    /// Does this node's share of a query.
    fn run_query(&self, cx: &mut Context<'_>, id: SessionId, query: &ClientQuery) -> String {
        if query.kills() {
            self.kill_clients(cx, id, query)
        } else {
            self.client_lines(cx)
        }
    }

    /// The answer without waiting for peers, as a transaction needs it.
    pub(super) fn query_clients_at_once(
        &self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> Bytes {
        match ClientQuery::of_client(cx, id, request) {
            Err(error) => error,
            Ok(query) if peers_with_lists(cx).is_empty() => {
                query.answer(&self.run_query(cx, id, &query))
            }
            Ok(query) => error_text::about(
                query.name(),
                "asks all nodes: send it outside the transaction",
            ),
        }
    }

    pub(super) fn plan_client_query(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        if peers_with_lists(cx).is_empty() {
            return RequestPlan::Answer(self.query_clients_at_once(cx, id, request));
        }
        if let Err(error) = self.client_lists.enqueue(cx, id, request) {
            return RequestPlan::Answer(error);
        }
        self.begin_list_round(cx);
        RequestPlan::Later
    }

    pub(super) fn begin_list_round(&mut self, cx: &mut Context<'_>) {
        if let Some((id, query)) = self.client_lists.due_query() {
            let lines = self.run_query(cx, id, query);
            self.client_lists.begin_round(cx, lines);
        }
    }

    fn count_for(&self, cx: &Context<'_>, name: &str) -> Option<usize> {
        Some(match name {
            "connected_clients" => cx.sessions.clients(),
            "maxclients" => cx.sessions.max_clients(cx.settings),
            "blocked_clients" => self.blocking.count() + self.waits.count(),
            "tracking_clients" => self.tracker.count(),
            "pubsub_channels" => self.topics.count(TopicKind::Channel),
            "pubsub_patterns" => self.topics.count(TopicKind::Pattern),
            "pubsubshard_channels" => self.topics.count(TopicKind::Shard),
            _ => return None,
        })
    }

    /// An answer to `INFO` with this engine's figures about clients. A store counts only the
    /// connections of its engine.
    pub(super) fn with_client_counts(&self, cx: &Context<'_>, info: Bytes) -> Bytes {
        let Some(text) = reply::string(&info) else {
            return info;
        };
        let own = |line: &str| {
            let (name, _) = line.split_once(':')?;
            Some(format!("{name}:{}\r\n", self.count_for(cx, name)?))
        };
        let mut out = String::with_capacity(text.len());
        for line in String::from_utf8_lossy(&text).split_inclusive('\n') {
            out.push_str(own(line).as_deref().unwrap_or(line));
        }
        write::bulk_reply(out.as_bytes())
    }
}
