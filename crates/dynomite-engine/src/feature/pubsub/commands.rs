//! Implements `SUBSCRIBE`, `UNSUBSCRIBE`, `PUBLISH`, their variants, and `PUBSUB`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};

use super::delivery::Racks;
use super::monitor::answer_monitor;
use super::{Topics, envelope, push_head};
use crate::command::{Command, glob};
use crate::error_text;
use crate::error_text::wrong_arity;
use crate::feature::context::{Context, Correspondent as _};
use crate::interface::{LinkId, SessionId};
use crate::job::RequestPlan;
use crate::limits::{BOOKKEEPING_BYTES, MAX_TOPIC_BYTES, SUBSCRIBE_TIMEOUT};
use crate::link::{Link, Notice, Publication, Topic, TopicKind, reconnect_timeout};
use crate::session::{Mode, Session};

/// A subscribe command that waits for its confirmation. The engine confirms it when all nodes know
/// its channels or patterns. After that, the client gets every message that is published at any
/// node.
///
/// Many clients do not wait for the confirmation. So the subscription takes effect at once, and
/// its first messages are queued behind the confirmation.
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

/// Answers a command that a subscriber or a `MONITOR` client may not run as usual. Returns `None`
/// if the command may run. In RESP2 only a few commands are allowed, because a subscriber could not
/// tell answers from messages.
pub(crate) fn answer_subscriber(
    cx: &Context<'_>,
    id: SessionId,
    command: &Command,
    request: &Request,
) -> Option<Bytes> {
    let client = cx.sessions.client(id)?;
    if client.is_in(Mode::Monitor) {
        return answer_monitor(command);
    }
    let is_allowed =
        command.name.ends_with("subscribe") || matches!(command.name, "quit" | "reset");
    if client.is_in(Mode::Resp3) || !client.is_in(Mode::Subscriber) || is_allowed {
        return None;
    }
    if command.name == "ping" && request.len() > 2 {
        return Some(wrong_arity("ping"));
    }
    if command.name == "ping" {
        return Some(Request::from_args(&[b"pong", request.arg(1)]).raw().clone());
    }
    Some(cx.catalog.wording().not_for_subscribers(command, request))
}

impl Topics {
    pub(crate) fn plan(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> RequestPlan {
        // Send the confirmation even after `CLIENT REPLY OFF`, because it is a push message and not
        // a reply.
        if command.name.ends_with("subscribe") {
            cx.sessions.unmute_newest(id);
        }
        let kind = kind_of(command);
        let answer = match command.name {
            "unsubscribe" | "punsubscribe" | "sunsubscribe" => {
                self.unsubscribe(cx, id, command, request)
            }
            _ if !cx.ring.is_known() => error_text::reply(error_text::STATE),
            "pubsub" => self.describe_topics(cx, request),
            "publish" | "spublish" => {
                let payload = request.raw().slice_ref(request.arg(2));
                let topic = Topic::new(kind, request.arg(1));
                envelope::send(cx, &topic, &payload);
                let receivers = self.publish(cx, topic, &payload, Racks::All);
                write::integer_reply(i64::try_from(receivers).unwrap_or(i64::MAX))
            }
            _ => return self.subscribe(cx, id, command, request),
        };
        RequestPlan::Answer(answer)
    }

    /// Appends the confirmation of a subscribe or unsubscribe command for one channel or pattern.
    /// It includes the number of the client's subscriptions.
    fn confirm(
        &self,
        cx: &Context<'_>,
        out: &mut BytesMut,
        id: SessionId,
        command: &Command,
        name: Option<&[u8]>,
    ) {
        let resp3 = cx.sessions.is_in(id, Mode::Resp3);
        let (all, shards) = self
            .subscribers
            .get(&id)
            .map_or((0, 0), |it| (it.topics.len(), it.shards));
        push_head(out, 3, resp3);
        write::bulk(out, command.name.as_bytes());
        match name {
            Some(name) => write::bulk(out, name),
            None if resp3 => out.extend_from_slice(b"_\r\n"),
            None => out.extend_from_slice(b"$-1\r\n"),
        }
        match kind_of(command) {
            TopicKind::Shard => count(out, shards),
            _ => count(out, all - shards),
        }
    }

    fn subscribe(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> RequestPlan {
        if self.bytes + request.args_from(1).map(bytes_of).sum::<usize>() > MAX_TOPIC_BYTES {
            return RequestPlan::Answer(error_text::reply(error_text::TOO_MANY_SUBSCRIPTIONS));
        }
        let (kind, nodes) = (
            kind_of(command),
            cx.links.ids_where(Link::takes_order_messages),
        );
        let mut answer = BytesMut::new();
        for name in request.args_from(1) {
            self.begin_subscription(cx, id, &nodes, &Topic::new(kind, name));
            self.confirm(cx, &mut answer, id, command, Some(name));
        }
        self.answer_when_synced(cx, id, nodes, answer.freeze())
    }

    pub(super) fn begin_subscription(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        peers: &[LinkId],
        topic: &Topic,
    ) {
        let subscriber = self.subscribers.entry(id).or_default();
        if subscriber.topics.insert(topic.clone()) {
            cx.sessions.set_mode(id, Mode::Subscriber, true);
            subscriber.shards += usize::from(topic.kind == TopicKind::Shard);
            self.bytes += bytes_of(&topic.name);
            self.change(topic, |audience| {
                audience.own.insert(id);
            });
            self.announce(cx.now, cx.links, peers, topic);
        }
    }

    pub(super) fn answer_when_synced(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        mut nodes: Vec<LinkId>,
        answer: Bytes,
    ) -> RequestPlan {
        nodes.retain(|node| cx.links.get(*node).is_some_and(|link| !link.is_suspect()));
        nodes.push(LinkId::STORE);
        self.bytes += answer.len();
        self.last_sync += 1;
        let number = self.last_sync;
        let subscribing = Subscribing {
            session: id,
            sequence: cx.sessions.newest(id),
            answer,
            awaited: nodes.clone(),
            deadline: cx.now.since_start + SUBSCRIBE_TIMEOUT,
        };
        self.subscribing.insert(number, subscribing);
        for node in nodes {
            self.notify(cx, node, Notice::Sync(number));
        }
        RequestPlan::Later
    }

    pub(super) fn take_synced(&mut self, cx: &mut Context<'_>, node: LinkId, number: u64) {
        if let Some(subscribing) = self.subscribing.get_mut(&number) {
            subscribing.awaited.retain(|awaited| *awaited != node);
            if subscribing.awaited.is_empty() {
                self.finish_subscribing(cx, number);
            }
        }
    }

    pub(super) fn expire_subscribing(&mut self, cx: &mut Context<'_>) {
        while let Some((&number, oldest)) = self.subscribing.first_key_value()
            && oldest.deadline <= cx.now.since_start
        {
            self.finish_subscribing(cx, number);
        }
    }

    fn finish_subscribing(&mut self, cx: &mut Context<'_>, number: u64) {
        if let Some(done) = self.subscribing.remove(&number) {
            self.bytes -= done.answer.len();
            cx.sessions.answer(done.session, done.sequence, done.answer);
        }
    }

    fn end_subscription(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        peers: &[LinkId],
        topic: &Topic,
    ) {
        if let Some(subscriber) = self.subscribers.get_mut(&id)
            && subscriber.topics.remove(topic)
        {
            subscriber.shards -= usize::from(topic.kind == TopicKind::Shard);
            if subscriber.topics.is_empty() {
                self.subscribers.remove(&id);
                cx.sessions.set_mode(id, Mode::Subscriber, false);
                cx.sessions.set_mode(id, Mode::Monitor, false);
            }
            self.bytes -= bytes_of(&topic.name);
            self.change(topic, |audience| {
                audience.own.remove(&id);
            });
            self.announce(cx.now, cx.links, peers, topic);
        }
    }

    pub(crate) fn end_subscriptions(&mut self, cx: &mut Context<'_>, id: SessionId) {
        let topics: Vec<Topic> = self.subscriptions_of(id).cloned().collect();
        if !topics.is_empty() {
            let peers = cx.links.ids_where(Link::takes_order_messages);
            for topic in &topics {
                self.end_subscription(cx, id, &peers, topic);
            }
        }
    }

    fn unsubscribe(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Bytes {
        let kind = kind_of(command);
        let named = request.args_from(1).map(|name| Topic::new(kind, name));
        let mut topics: Vec<Topic> = named.collect();
        if topics.is_empty() {
            topics = self.subscriptions_of(id).cloned().collect();
            topics.retain(|topic| topic.kind == kind);
        }
        let (peers, mut answer) = (
            cx.links.ids_where(Link::takes_order_messages),
            BytesMut::new(),
        );
        for topic in &topics {
            self.end_subscription(cx, id, &peers, topic);
            self.confirm(cx, &mut answer, id, command, Some(&topic.name));
        }
        if topics.is_empty() {
            self.confirm(cx, &mut answer, id, command, None);
        }
        answer.freeze()
    }

    /// Answers `PUBSUB`, counting the subscribers of all nodes of the datacenter.
    fn describe_topics(&self, cx: &Context<'_>, request: &Request) -> Bytes {
        let word = request.arg(1).to_ascii_lowercase();
        let (kind, question) = match word.strip_prefix(b"shard") {
            Some(question) => (TopicKind::Shard, question),
            None => (TopicKind::Channel, &word[..]),
        };
        let topics = |kind| {
            let topics = self.of_kind(kind).map(|(topic, _)| topic);
            topics.filter(|topic| self.count_subscribers(cx, topic) > 0)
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
                    let subscribers = self.count_subscribers(cx, &Topic::new(kind, name));
                    write::bulk(&mut out, name);
                    count(&mut out, subscribers);
                }
            }
            _ => return wrong_arity("pubsub"),
        }
        out.freeze()
    }

    /// Counts the subscribers of a channel or pattern, without the subscribers at unresponsive
    /// peers.
    ///
    /// A peer that hangs does not close its connections, so it is recognised because its health
    /// probes stop arriving. Messages are still sent to that peer, in case it recovers.
    fn count_subscribers(&self, cx: &Context<'_>, topic: &Topic) -> u64 {
        let Some(audience) = self.audiences.get(topic) else {
            return 0;
        };
        let is_heard = |session: &Session| {
            let silence = session.peer().map(|peer| peer.silence(cx.now));
            session.is_paused() || silence.is_some_and(|it| it < reconnect_timeout(cx.timeout))
        };
        let peers = audience.peers.iter();
        let heard = peers.filter(|(id, _)| cx.sessions.get(**id).is_some_and(is_heard));
        let own = audience.own.len() as u64;
        heard.fold(own, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// Sends a message to the subscribers of its channel, and of matching patterns. Returns the number of its receivers.
    pub(super) fn publish(
        &mut self,
        cx: &mut Context<'_>,
        topic: Topic,
        payload: &Bytes,
        racks: Racks<'_>,
    ) -> u64 {
        let channel = topic.name.clone();
        let patterns = self.of_kind(TopicKind::Pattern);
        let patterns = patterns.map(|(pattern, _)| pattern).filter(|pattern| {
            topic.kind == TopicKind::Channel && glob::matches(&pattern.name, &channel)
        });
        let patterns: Vec<Topic> = patterns.cloned().collect();
        let mut receivers = 0_u64;
        for topic in std::iter::once(topic).chain(patterns) {
            receivers = receivers.saturating_add(self.count_subscribers(cx, &topic));
            let publication = Publication {
                topic,
                channel: channel.clone(),
                payload: payload.clone(),
            };
            self.spread(cx, &publication, racks);
        }
        receivers
    }
}
