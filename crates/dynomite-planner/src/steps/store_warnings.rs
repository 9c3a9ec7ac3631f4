//! Warns of stores whose version is untested or differs between datacenters, and of stores that
//! have rejected a replicated write.

use std::collections::BTreeSet;

use crate::plan::{Pass, Step, warn_once};
use crate::reason;
use crate::ring::{Node, Ring, home, rejection, releases};
use crate::wait::Notice;

/// The maximum number of warnings that are also emitted as Events. One fault may hit every follower
/// of a large ring. The operator avoids repeating an Event by remembering it, and can remember only
/// a limited number.
const EVENTS_MAX: usize = 8;

pub(crate) fn report(pass: &Pass<'_>, step: &mut Step) {
    let ring = pass.ring;
    let releases: BTreeSet<_> = ring.releases().collect();
    let untested = releases.into_iter().filter_map(releases::untested);
    let rejected = ring.nodes.iter().filter_map(|node| rejected(ring, node));
    let differing = home::stores::warning(pass.cluster, ring);
    for (index, notice) in untested.chain(differing).chain(rejected).enumerate() {
        if index < EVENTS_MAX {
            warn_once(pass, step, notice.reason, notice.message.clone());
        }
        step.wait(notice);
    }
}

/// The notice for a follower whose store has rejected writes of its leader. The message leaves out
/// the number of rejections, because each changed message would be another Event. The metrics have
/// that number.
fn rejected(ring: &Ring<'_>, node: &Node<'_>) -> Option<Notice> {
    let seen = node.rejections()?;
    let cost = match (seen.repaired, seen.copied) {
        _ if seen.awaits_copy => "The node needs a copy of all its data",
        _ if seen.repairing => {
            "Only the keys of those requests are being repaired with the leader's values"
        }
        (0, 0) => return None,
        (_, 0) => "Only the keys of those requests were repaired with the leader's values",
        (0, _) => "The node needed a copy of all its data",
        _ => "Some rejections cost only a repair of their keys, and others a copy of the node",
    };
    let releases = node
        .release()
        .zip(rejection::leaders_release(&ring.nodes, node));
    let remedy = if releases.is_some_and(|(own, leader)| !own.can_follow(leader)) {
        "Upgrade this store to the leader's release with spec.store.image, and avoid newer commands until then"
    } else {
        "If this repeats, avoid the command or upgrade the store, and report the fault"
    };
    let what = rejection::describe(&ring.nodes, node);
    let message = format!("{what}. {cost}. {remedy}");
    Some(Notice::informs(reason::EFFECT_REJECTED, message).about(&node.name))
}

#[cfg(test)]
mod tests;
