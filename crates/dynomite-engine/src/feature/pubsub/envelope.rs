//! Carries pub/sub messages to the subscribers in other datacenters, in a ring with a home.
//!
//! Only the replicated log reaches other datacenters, and it contains neither a client's `PUBLISH`
//! nor keyspace events. So the engine that delivers such a message locally also wraps it in an
//! *envelope*. It writes the envelope into its token's log, as a `PUBLISH` on a reserved channel.
//! The stores of every datacenter replay that command, and their engines unwrap and deliver the
//! message.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};

use crate::command::{Access, Class, Command, row};
use crate::feature::context::Context;
use crate::interface::SessionId;
use crate::link::{Topic, TopicKind};
use crate::route::Reach;
use crate::store::commands;

pub(super) const CHANNEL: &[u8] = b"dynomite:envelopes";

static PUBLISH: Command = row("publish", 3, Access::Write, Class::Store);

/// Writes a pub/sub message into the replicated log, so that it reaches the other datacenters. No
/// client waits for that write, so local subscribers get the message even while the home is
/// unreachable.
pub(super) fn send(cx: &mut Context<'_>, topic: &Topic, payload: &[u8]) {
    if !cx.replication.order().has_home() {
        return;
    }
    let kind = topic.kind.word("message");
    let envelope = write::strings_reply([
        &kind,
        cx.settings.datacenter.as_bytes(),
        &topic.name,
        payload,
    ]);
    let request = Request::from_args(&[&b"PUBLISH"[..], CHANNEL, &envelope]);
    let reach = Reach {
        level: cx.settings.write_consistency,
        client: None,
    };
    // Use the log of this node's own token for every channel, so that each publisher's messages
    // stay in order.
    let plan = cx
        .router()
        .plan_one(&PUBLISH, &request, cx.ring.own_segment(), reach);
    cx.start(SessionId::default(), 0, plan);
}

/// Unwraps a pub/sub message from the replicated log into its channel and payload. Returns `None`
/// if the message comes from this datacenter, which has delivered it already.
pub(super) fn open(datacenter: &str, envelope: &[u8]) -> Option<(Topic, Bytes)> {
    let parts = commands(envelope)
        .next()
        .filter(|it| it.arg(1) != datacenter.as_bytes())?;
    let mut kinds = [TopicKind::Channel, TopicKind::Shard].into_iter();
    let kind = kinds.find(|it| it.word("message") == parts.arg(0))?;
    Some((
        Topic::new(kind, parts.arg(2)),
        parts.raw().slice_ref(parts.arg(3)),
    ))
}
