//! Chooses the node of another datacenter that gets the copy of a write, and counts the writes that
//! may have failed there.

use bytes::Bytes;
use dynomite_protocol::dnode::{ExecutionHints, Kind};
use dynomite_protocol::resp::reply;

use crate::answer::{is_lost_write, is_unknown_outcome};
use crate::command::Access;
use crate::interface::LinkId;
use crate::link::{InFlight, Link, Message, Purpose};
use crate::replicate::context::Context;

/// Sends one copy of a write to each other datacenter, to the key's owner in one rack. That node
/// replicates it to the other racks.
pub(super) fn send_everywhere(
    cx: &mut Context<'_>,
    segment: usize,
    payload: &Bytes,
    has_succeeded: bool,
) {
    let message = Message {
        purpose: Purpose::Copy { has_succeeded },
        access: Access::Write,
        kind: Kind::Forward,
        payload,
        tag: None,
        hints: ExecutionHints::NONE,
    };
    for owners in &cx.ring.topology().segment(segment).remote {
        send(cx, owners, message);
    }
}

/// Sends a write to one of `owners`, which are the key's owners in another datacenter. There is one
/// for each rack, and the preferred rack comes first.
fn send(cx: &mut Context<'_>, owners: &[LinkId], message: Message<'_>) {
    let first = |test: fn(&Link) -> bool| {
        let is_usable = |link: &Link| test(link) && !link.is_congested();
        owners
            .iter()
            .position(|id| cx.links.get(*id).is_some_and(is_usable))
    };
    // Prefer the link that already has writes in flight. On another link, this copy could overtake
    // them.
    let in_use = first(|link| link.is_trusted() && link.in_flight().iter().any(|it| it.write));
    let Some(rack) = in_use
        .or_else(|| first(Link::is_trusted))
        .or_else(|| first(Link::takes_requests))
    else {
        cx.counters.remote_peer_dropped_requests += 1;
        cx.links.count_missed_write(owners[0]);
        return count_missed(cx, owners[0]);
    };
    cx.counters.remote_peer_failover_requests += u64::from(rack > 0);
    // Ignore the result: the link was just found usable, and no client waits for the copy.
    let _ = cx.links.send(cx.now, owners[rack], message, cx.counters);
}

/// Whether a node that owns the key range `segment` in another datacenter is responsive, but the
/// queue to it is too full for another write.
pub(super) fn is_congested(cx: &Context<'_>, segment: usize) -> bool {
    let owners = cx.ring.topology().segment(segment).remote.iter().flatten();
    owners
        .filter_map(|id| cx.links.get(*id))
        .any(|link| link.is_congested() && link.is_trusted())
}

/// Counts a write as missed by another datacenter if its copy has failed there. `answer` is `None`
/// if no answer will come.
pub(crate) fn note_outcome(
    cx: &mut Context<'_>,
    link: LinkId,
    message: &InFlight,
    answer: Option<&[u8]>,
) {
    let Purpose::Copy { has_succeeded } = message.purpose else {
        return;
    };
    // Do not count an error such as `WRONGTYPE`, unless the write is known to have succeeded in
    // this datacenter. It has probably failed here too.
    if answer.is_none_or(|it| {
        reply::is_error(it) && (has_succeeded || is_lost_write(it) || is_unknown_outcome(it))
    }) {
        count_missed(cx, link);
    }
}

fn count_missed(cx: &mut Context<'_>, link: LinkId) {
    if let Some(peer) = cx.links.get(link).and_then(Link::peer) {
        *cx.counters
            .missed_by_datacenter
            .entry(peer.datacenter.clone())
            .or_default() += 1;
    }
}

pub(super) fn count_missed_everywhere(cx: &mut Context<'_>) {
    for owners in &cx.ring.topology().segment(cx.ring.own_segment()).remote {
        count_missed(cx, owners[0]);
    }
}
