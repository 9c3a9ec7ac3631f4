//! Implements `spec.home.detached`, and decides which nodes may connect to other datacenters.

use dynomite_api::Token;

use super::{journals, placement};
use crate::reason;
use crate::ring::Ring;
use crate::spec::Cluster;
use crate::wait::Notice;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Attachment {
    #[default]
    Attached,
    /// The ring is about to detach. It acknowledges no more writes locally, but stays connected to
    /// deliver its pending writes to the home.
    Delivering,
    Detached,
}

impl Attachment {
    pub(super) fn of(cluster: &Cluster, ring: &Ring<'_>) -> Self {
        let follows = ring
            .tokens
            .by_ordinal
            .iter()
            .all(|it| ring.home.is_followed_by(*it));
        if !follows || !cluster.spec.home.as_ref().is_some_and(|it| it.detached) {
            return Self::Attached;
        }
        // Do not detach while a node is down or unreachable, because it may have writes for the
        // home that its replicas do not have.
        let is_unknown = journals::last_status(cluster).is_some()
            && ring
                .all()
                .any(|node| !node.proven() || node.local_writes().is_none());
        if is_unknown || journals::has_pending(cluster, ring) {
            Self::Delivering
        } else {
            Self::Detached
        }
    }
}

/// Whether the replicas of a token may connect to other datacenters. Their ring map (the assignment
/// of key ranges to tokens) must match the home's. Otherwise they would send writes to a token that
/// does not own the keys. They would also replicate the deletion of keys that they still serve.
pub(crate) fn has_links(ring: &Ring<'_>, id: Token) -> bool {
    ring.home.attachment != Attachment::Detached
        && (!placement::is_joining(ring) || placement::is_new_group(ring, id))
}

/// The status message that explains why the ring is deliberately not connected to its home.
pub(super) fn closed_links(ring: &Ring<'_>) -> Option<Notice> {
    if ring.home.attachment == Attachment::Detached {
        let message = "writes and quorum reads fail, because this ring is detached from its home; DC_ONE reads get old data. If `kubectl dynomite scale` was interrupted, run it again. Otherwise run `kubectl dynomite join` to follow the home again";
        return Some(Notice::informs(reason::DETACHED, message));
    }
    let message = "writes and quorum reads fail until this ring has adopted the home's ring map: see status.rescale";
    placement::is_joining(ring).then(|| Notice::informs(reason::AWAITING_HOME, message))
}

pub(super) fn delivery(ring: &Ring<'_>) -> Option<Notice> {
    let message =
        "the ring detaches when all its nodes serve, and the home has confirmed their local writes";
    (ring.home.attachment == Attachment::Delivering)
        .then(|| Notice::waits(reason::DETACHING, message))
}
