//! Describes the replicated writes that a follower's store has rejected.

use std::collections::BTreeSet;

use dynomite_api::contract::OrderFacts;
use dynomite_protocol::order::Rejections;
use dynomite_protocol::store::Release;

use super::Node;
use super::write_order::facts;

/// A phrase in the reason with which the operator tells a node to copy a replica, if the node's
/// store has rejected a replicated write. The node repeats that reason in its report, so the
/// operator can recognise the case later.
pub(crate) const HAS_REJECTED: &str = "has rejected a write of its leader";

/// The maximum length of a command name that a message includes.
const NAME_LIMIT: usize = 32;

impl Node<'_> {
    pub(crate) fn rejections(&self) -> Option<&Rejections> {
        facts(self)?.rejections.as_deref()
    }

    /// Whether the node must copy a replica because its store has rejected a replicated write.
    /// Engines of older releases report this only if the store is older than the leader's.
    pub(crate) fn copies_after_rejection(&self) -> bool {
        self.rejections().is_some_and(|it| it.awaits_copy)
            || facts(self).is_some_and(|it| it.needs_copy && it.cannot_repeat)
    }
}

pub(crate) fn leaders_release(nodes: &[Node<'_>], node: &Node<'_>) -> Option<Release> {
    let OrderFacts { home, leader, .. } = facts(node)?;
    if let Some(home) = home.as_ref().filter(|it| it.follows()) {
        return node.release_in(home.epoch.home);
    }
    let mut replicas = nodes.iter().filter(|it| it.token == node.token);
    // A node that waits for a copy reports no leader, so ask its replicas.
    let mut leaders = replicas.clone().filter_map(facts).map(|it| &it.leader);
    let rack = Some(leader)
        .filter(|it| !it.is_empty())
        .or_else(|| leaders.find(|it| !it.is_empty()))?;
    replicas.find(|it| it.rack.name == *rack)?.release()
}

/// A message with the node's name, both store releases and the rejected commands.
pub(crate) fn describe(nodes: &[Node<'_>], node: &Node<'_>) -> String {
    let leader = leaders_release(nodes, node).filter(|it| Some(*it) != node.release());
    let [own, leader] =
        [node.release(), leader].map(|it| it.map_or_else(String::new, |it| format!(" ({it})")));
    let is_name = |name: &&String| {
        let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"._|".contains(&it);
        name.len() <= NAME_LIMIT && name.bytes().all(is_plain)
    };
    let reported = node.rejections().into_iter().flat_map(|it| &it.commands);
    let names: BTreeSet<_> = reported
        .filter(is_name)
        .take(Rejections::MAX_COMMANDS)
        .map(|it| it.to_ascii_uppercase())
        .collect();
    let commands = match &Vec::from_iter(names)[..] {
        [] => String::new(),
        [name] => format!(", caused by {name}"),
        names => format!(", caused by one of {}", names.join(", ")),
    };
    format!(
        "the store of node {}{own} {HAS_REJECTED}{leader}{commands}",
        node.name
    )
}
