//! What all features together know about this node's clients, for `CLIENT LIST` and `INFO`.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply, write};

use super::Features;
use super::client_list::{client_filter, peers_with_lists};
use super::context::Context;
use crate::error_text;
use crate::interface::SessionId;
use crate::job::RequestPlan;
use crate::link::TopicKind;
use crate::session::{ClientFacts, Mode};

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
            subscriptions: TopicKind::ALL.map(count),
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

    /// The answer without waiting for peers, as a transaction needs it.
    pub(super) fn list_clients_at_once(
        &self,
        cx: &Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> Bytes {
        match client_filter(cx, id, request) {
            Err(error) => error,
            Ok(filter) if peers_with_lists(cx).is_empty() => filter.answer(&self.client_lines(cx)),
            Ok(_) => error_text::about(
                "client list",
                "asks all nodes: send it outside the transaction",
            ),
        }
    }

    pub(super) fn plan_client_list(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        if peers_with_lists(cx).is_empty() {
            return RequestPlan::Answer(self.list_clients_at_once(cx, id, request));
        }
        if let Err(error) = self.client_lists.enqueue(cx, id, request) {
            return RequestPlan::Answer(error);
        }
        self.begin_list_round(cx);
        RequestPlan::Later
    }

    pub(super) fn begin_list_round(&mut self, cx: &mut Context<'_>) {
        if self.client_lists.is_round_due() {
            let lines = self.client_lines(cx);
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
