//! Gathers the facts about this node's clients for `CLIENT` and `INFO`, such as their subscriptions
//! and open transactions.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply, write};

use super::Features;
use super::client_list::{Action, ClientQuery, asks_other_nodes};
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

    /// Runs a query on this node's clients, and returns the `CLIENT LIST` lines of the clients that
    /// it has matched.
    fn run_query(&mut self, cx: &mut Context<'_>, asker: SessionId, query: &ClientQuery) -> String {
        let reached = match *query.action() {
            Action::List(_) => return self.client_lines(cx),
            Action::Kill(ref filter) => return self.kill(cx, asker, |line| filter.accepts(line)),
            Action::Unblock { number, with_error } => {
                cx.sessions.client_with_number(number).filter(|client| {
                    self.waits.end_wait(cx, *client, with_error)
                        || self.blocking.end_wait(cx, *client, with_error)
                })
            }
            Action::Redirect(number) => self.tracker.add_target(cx, number),
        };
        let line = reached.and_then(|client| self.client_line(cx, client));
        line.unwrap_or_default()
    }

    fn kill(
        &self,
        cx: &mut Context<'_>,
        asker: SessionId,
        selects: impl Fn(&str) -> bool,
    ) -> String {
        let mut lines = String::new();
        for id in cx.sessions.ids() {
            // Skip trusted connections, because they belong to the sidecar and no client may kill
            // them.
            if !cx.sessions.is_in(id, Mode::Trusted)
                && let Some(line) = self.client_line(cx, id).filter(|it| selects(it))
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

    /// Runs a `CLIENT` request that a peer has forwarded. The peer has already checked its client's
    /// permissions.
    pub(super) fn control_for_peer(
        &mut self,
        cx: &mut Context<'_>,
        peer: SessionId,
        number: u64,
        request: &[u8],
    ) {
        if let Some(query) = commands(request)
            .next()
            .and_then(|it| ClientQuery::of_peer(&it))
        {
            let lines = self.run_query(cx, peer, &query);
            cx.sessions
                .notify(peer, Notice::Clients(number, lines.into()));
        }
    }

    /// Answers a `CLIENT` request from this node's clients alone, because a transaction cannot wait
    /// for peers. Returns an error if the request needs other nodes.
    pub(super) fn query_clients_at_once(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> Bytes {
        match ClientQuery::of_client(cx, id, request) {
            Err(error) => error,
            Ok(query) if asks_other_nodes(cx, request) => error_text::about(
                query.name(),
                "ERR Dynomite: COMMAND asks all nodes: send it outside the transaction",
            ),
            Ok(query) => query.answer(&self.run_query(cx, id, &query)),
        }
    }

    pub(super) fn plan_client_query(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        if let Err(error) = self.client_lists.enqueue(cx, id, request) {
            return RequestPlan::Answer(error);
        }
        self.advance_list_rounds(cx);
        RequestPlan::Later
    }

    /// Drives the `CLIENT` requests that ask all peers, which run one batch (*round*) at a time.
    /// Finishes the current round if all peers have answered or it has timed out, and begins the
    /// next round.
    pub(super) fn advance_list_rounds(&mut self, cx: &mut Context<'_>) {
        if let Some((asked, node)) = self.client_lists.finish_round(cx)
            && cx.sessions.client(asked.session).is_some()
            && let Ok(RequestPlan::Answer(answer)) | Err(answer) =
                self.tracker
                    .switch(cx, asked.session, asked.query.request(), node)
        {
            cx.sessions.answer(asked.session, asked.sequence, answer);
        }
        if let Some((id, query)) = self.client_lists.due_query() {
            let lines = self.run_query(cx, id, &query);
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

    /// Rewrites an answer to `INFO` with the ring's identity and this engine's client statistics.
    /// The store's own statistics count only the connections from its engine.
    pub(super) fn with_own_info(&self, cx: &Context<'_>, info: Bytes) -> Bytes {
        let Some(text) = reply::string(&info) else {
            return info;
        };
        let text = String::from_utf8_lossy(&text);
        let text = self.identity.in_info(cx, &text).map_or(text, Into::into);
        let own = |line: &str| {
            let (name, _) = line.split_once(':')?;
            Some(format!("{name}:{}\r\n", self.count_for(cx, name)?))
        };
        let mut out = String::with_capacity(text.len());
        for line in text.split_inclusive('\n') {
            out.push_str(own(line).as_deref().unwrap_or(line));
        }
        write::bulk_reply(out.as_bytes())
    }
}
