//! `SUBSCRIBE`, `UNSUBSCRIBE`, `PUBLISH`, their variants, and `PUBSUB`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};

use super::{Publication, Topic, TopicKind, glob, push_head};
use crate::command::{Class, Command};
use crate::engine::Engine;
use crate::error_text::{self, wrong_arity};
use crate::limits::{BOOKKEEPING_BYTES, MAX_TOPIC_BYTES, SUBSCRIBE_PATIENCE};
use crate::now::Now;
use crate::output::{LinkId, SessionId};
use crate::peer_notice::Notice;
use crate::request_plan::RequestPlan;
use crate::session::Session;

/// A command that is confirmed when all nodes know its topics. So the client gets every message that
/// is published after the confirmation, at any node. Many clients do not wait for it, so the
/// subscription takes effect at once, and its first messages wait behind the confirmation.
#[derive(Debug)]
pub(super) struct Subscribing {
    session: SessionId,
    sequence: u64,
    answer: Bytes,
    awaited: Vec<LinkId>,
    deadline: Duration,
}

fn bytes_of(name: &[u8]) -> usize {
    name.len() + 2 * BOOKKEEPING_BYTES
}

fn kind_of(command: &Command) -> TopicKind {
    match command.name {
        "psubscribe" | "punsubscribe" => TopicKind::Pattern,
        "ssubscribe" | "sunsubscribe" | "spublish" => TopicKind::Shard,
        _ => TopicKind::Channel,
    }
}

fn count(out: &mut BytesMut, count: impl TryInto<i64>) {
    write::integer(out, count.try_into().unwrap_or(i64::MAX));
}

impl Engine {
    /// A subscriber in RESP2 could not tell answers from messages, so it has few commands.
    pub(crate) fn answer_subscriber(
        &mut self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Option<Bytes> {
        let client = self.client_mut(id)?;
        let is_allowed =
            command.name.ends_with("subscribe") || matches!(command.name, "quit" | "reset");
        if client.resp3 || client.subscriptions.is_empty() || is_allowed {
            return None;
        }
        if command.name == "ping" && request.len() > 2 {
            return Some(wrong_arity("ping"));
        }
        if command.name == "ping" {
            return Some(Request::from_args(&[b"pong", request.arg(1)]).raw().clone());
        }
        Some(write::error_reply(&format!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
             are allowed in this context",
            command.name
        )))
    }

    pub(crate) fn plan_pubsub(
        &mut self,
        now: Now,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> RequestPlan {
        // Confirmations are messages, not replies.
        if let Some(session) = self.sessions.get_mut(id)
            && command.name.ends_with("subscribe")
        {
            session.unmute_newest();
        }
        let kind = kind_of(command);
        let answer = match command.name {
            "unsubscribe" | "punsubscribe" | "sunsubscribe" => {
                self.unsubscribe(now, id, command, request)
            }
            _ if !self.topology_known => error_text::reply(error_text::STATE),
            "pubsub" => self.describe_topics(now, request),
            "publish" | "spublish" => {
                let payload = request.raw().slice_ref(request.arg(2));
                let receivers = self.publish(now, Topic::new(kind, request.arg(1)), &payload);
                write::integer_reply(i64::try_from(receivers).unwrap_or(i64::MAX))
            }
            _ => return self.subscribe(now, id, command, request),
        };
        RequestPlan::Answer(answer)
    }

    /// Appends the confirmation for one name, with the number of the client's subscriptions.
    fn confirm(
        &mut self,
        out: &mut BytesMut,
        id: SessionId,
        command: &Command,
        name: Option<&[u8]>,
    ) {
        let Some(client) = self.client_mut(id) else {
            return;
        };
        push_head(out, 3, client.resp3);
        write::bulk(out, command.name.as_bytes());
        match name {
            Some(name) => write::bulk(out, name),
            None if client.resp3 => out.extend_from_slice(b"_\r\n"),
            None => out.extend_from_slice(b"$-1\r\n"),
        }
        match kind_of(command) {
            TopicKind::Shard => count(out, client.shard_subscriptions),
            _ => count(out, client.subscriptions.len() - client.shard_subscriptions),
        }
    }

    fn subscribe(
        &mut self,
        now: Now,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> RequestPlan {
        if self.topics.bytes + request.args_from(1).map(bytes_of).sum::<usize>() > MAX_TOPIC_BYTES {
            return RequestPlan::Answer(error_text::reply(error_text::TOO_MANY_SUBSCRIPTIONS));
        }
        let (kind, mut nodes) = (kind_of(command), self.listening_peers());
        let mut answer = BytesMut::new();
        for name in request.args_from(1) {
            let topic = Topic::new(kind, name);
            if let Some(client) = self.client_mut(id)
                && client.subscriptions.insert(topic.clone())
            {
                client.shard_subscriptions += usize::from(kind == TopicKind::Shard);
                self.topics.bytes += bytes_of(name);
                self.topics.change(&topic, |audience| {
                    audience.own.insert(id);
                });
                self.announce(now, &nodes, &topic);
            }
            self.confirm(&mut answer, id, command, Some(name));
        }
        nodes.retain(|node| self.link(*node).is_some_and(|link| !link.suspect));
        nodes.push(LinkId::STORE);
        self.topics.bytes += answer.len();
        self.topics.last_sync += 1;
        let number = self.topics.last_sync;
        let subscribing = Subscribing {
            session: id,
            sequence: self.sessions[id].newest(),
            answer: answer.freeze(),
            awaited: nodes.clone(),
            deadline: now.since_start + SUBSCRIBE_PATIENCE,
        };
        self.topics.subscribing.insert(number, subscribing);
        for node in nodes {
            self.notify(now, node, Notice::Sync(number));
        }
        RequestPlan::Later
    }

    pub(crate) fn take_synced(&mut self, node: LinkId, number: u64) {
        if let Some(subscribing) = self.topics.subscribing.get_mut(&number) {
            subscribing.awaited.retain(|awaited| *awaited != node);
            if subscribing.awaited.is_empty() {
                self.finish_subscribing(number);
            }
        }
    }

    pub(super) fn expire_subscribing(&mut self, now: Now) {
        while let Some((&number, oldest)) = self.topics.subscribing.first_key_value()
            && oldest.deadline <= now.since_start
        {
            self.finish_subscribing(number);
        }
    }

    fn finish_subscribing(&mut self, number: u64) {
        if let Some(done) = self.topics.subscribing.remove(&number) {
            self.topics.bytes -= done.answer.len();
            self.answer(done.session, done.sequence, done.answer);
        }
    }

    fn end_subscription(&mut self, now: Now, id: SessionId, peers: &[LinkId], topic: &Topic) {
        if let Some(client) = self.client_mut(id)
            && client.subscriptions.remove(topic)
        {
            client.shard_subscriptions -= usize::from(topic.kind == TopicKind::Shard);
            self.topics.bytes -= bytes_of(&topic.name);
            self.topics.change(topic, |audience| {
                audience.own.remove(&id);
            });
            self.announce(now, peers, topic);
        }
    }

    fn subscriptions_of(&self, id: SessionId) -> Vec<Topic> {
        let client = self.client(id);
        let topics = client.into_iter().flat_map(|client| &client.subscriptions);
        topics.cloned().collect()
    }

    pub(crate) fn end_subscriptions(&mut self, now: Now, id: SessionId) {
        let topics = self.subscriptions_of(id);
        if !topics.is_empty() {
            let peers = self.listening_peers();
            for topic in &topics {
                self.end_subscription(now, id, &peers, topic);
            }
        }
    }

    fn unsubscribe(
        &mut self,
        now: Now,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Bytes {
        let kind = kind_of(command);
        let named = request.args_from(1).map(|name| Topic::new(kind, name));
        let mut topics: Vec<Topic> = named.collect();
        if topics.is_empty() {
            topics = self.subscriptions_of(id);
            topics.retain(|topic| topic.kind == kind);
        }
        let (peers, mut answer) = (self.listening_peers(), BytesMut::new());
        for topic in &topics {
            self.end_subscription(now, id, &peers, topic);
            self.confirm(&mut answer, id, command, Some(&topic.name));
        }
        if topics.is_empty() {
            self.confirm(&mut answer, id, command, None);
        }
        answer.freeze()
    }

    /// `PUBSUB`, for the whole datacenter.
    fn describe_topics(&self, now: Now, request: &Request) -> Bytes {
        let word = request.arg(1).to_ascii_lowercase();
        let (kind, question) = match word.strip_prefix(b"shard") {
            Some(question) => (TopicKind::Shard, question),
            None => (TopicKind::Channel, &word[..]),
        };
        let topics = |kind| {
            let topics = self.topics.of_kind(kind).map(|(topic, _)| topic);
            topics.filter(|topic| self.count_subscribers(now, topic) > 0)
        };
        let mut out = BytesMut::new();
        match (question, request.len()) {
            (b"numpat", 2) => count(&mut out, topics(TopicKind::Pattern).count()),
            (b"channels", 2 | 3) => {
                let names = topics(kind).map(|topic| &topic.name);
                let is_wanted =
                    |name: &&Bytes| request.len() == 2 || glob::matches(request.arg(2), name);
                write::strings(&mut out, names.filter(is_wanted));
            }
            (b"numsub", length) => {
                write::array(&mut out, 2 * (length - 2));
                for name in request.args_from(2) {
                    let subscribers = self.count_subscribers(now, &Topic::new(kind, name));
                    write::bulk(&mut out, name);
                    count(&mut out, subscribers);
                }
            }
            _ => return wrong_arity("pubsub"),
        }
        out.freeze()
    }

    /// Counts the subscribers of a topic, without the subscribers of silent peers.
    ///
    /// A peer that hangs closes no connection, but its probes stop. It still gets messages, in case
    /// it comes back.
    fn count_subscribers(&self, now: Now, topic: &Topic) -> u64 {
        let Some(audience) = self.topics.audiences.get(topic) else {
            return 0;
        };
        let is_heard = |session: &Session| {
            let heard = session.peer().map(|peer| peer.heard).unwrap_or_default();
            session.paused || now.since_start.saturating_sub(heard) < self.silence_max()
        };
        let peers = audience.peers.iter();
        let heard = peers.filter(|(id, _)| self.sessions.get(**id).is_some_and(is_heard));
        let own = audience.own.len() as u64;
        heard.fold(own, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// Sends a client's message. Returns the number of its receivers.
    fn publish(&mut self, now: Now, topic: Topic, payload: &Bytes) -> u64 {
        let channel = topic.name.clone();
        let patterns = self.topics.of_kind(TopicKind::Pattern);
        let patterns = patterns.map(|(pattern, _)| pattern).filter(|pattern| {
            topic.kind == TopicKind::Channel && glob::matches(&pattern.name, &channel)
        });
        let patterns: Vec<Topic> = patterns.cloned().collect();
        let mut receivers = 0_u64;
        for topic in std::iter::once(topic).chain(patterns) {
            receivers = receivers.saturating_add(self.count_subscribers(now, &topic));
            let publication = Publication {
                topic,
                channel: channel.clone(),
                payload: payload.clone(),
            };
            self.spread(&publication, false);
        }
        receivers
    }

    /// A message often announces the writes before it, so it waits for their answers.
    pub(crate) fn wait_before_publish(
        &mut self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Option<RequestPlan> {
        let is_publish = command.class == Class::PubSub && command.name.ends_with("publish");
        is_publish.then(|| self.wait_for_turn(id, request))?
    }
}
