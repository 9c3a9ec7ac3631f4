//! Decides where a token gets its data from when several datacenters are linked and one is the
//! home.
//!
//! A token in a follower datacenter never starts empty. One replica copies the home, and the other
//! replicas copy that replica. A home starts empty only if no other datacenter has data, because
//! the other datacenters would all replace their data with the empty home's.

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_api::contract::{DatacenterId, DatacenterLink, Epoch, StoreRole};

use crate::helpers::digest;
use crate::reason;
use crate::ring::provenance::LastHome;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::Notice;

pub(crate) fn copies_home(ring: &Ring<'_>, node: &Node<'_>) -> bool {
    let holders = || ring.holders(node.token);
    // A node without local replicas always gets the home's nodes as donors, so it can warm up while
    // the operator is down.
    if holders().count() == 1 {
        return true;
    }
    let candidates = ring
        .replicas(node.token)
        .filter(|it| it.answers() && !it.held());
    let first = candidates.min_by_key(|it| {
        let copy = it.warm_up();
        let has_begun = copy.is_some_and(|copy| holders().all(|local| local.name != copy.donor));
        let is_unfit = it.cannot_serve() || it.store_is_stuck() || it.refuses_writes();
        (
            !has_begun,
            is_unfit,
            it.may_be_proven(),
            !it.is_to_renew(),
            &it.rack.name,
        )
    });
    !has_local_donor(ring, node.token) && first.is_some_and(|it| it.name == node.name)
}

pub(super) fn has_local_donor(ring: &Ring<'_>, token: Token) -> bool {
    ring.holders(token).any(|it| {
        it.has_proof() && !it.terminating() && !it.held() && ring.sync.behind(&it.name).is_none()
    })
}

/// Whether a token of a follower datacenter has never had the home's data. `last` remembers a
/// completed copy, because the nodes cannot always show it: they can lose their data or become
/// unreachable.
pub(super) fn awaits_first_copy(ring: &Ring<'_>, token: Token, last: Option<&LastHome>) -> bool {
    let has_copied =
        ring.served_since.is_some() && last.is_some_and(|it| it.epoch > 0 && !it.lacks_data);
    !has_copied && epochs_in_logs(ring, token).next().is_none()
}

/// The epochs of the homes that wrote the logs of a token's replicas.
pub(super) fn epochs_in_logs(ring: &Ring<'_>, token: Token) -> impl Iterator<Item = Epoch> {
    let in_store = ring
        .holders(token)
        .filter_map(|node| node.order()?.position);
    let in_files = ring.holders(token).filter_map(|node| {
        let account = node.heard()?.unproven.as_ref()?.account.as_ref()?;
        account.received.as_ref()?.position
    });
    let epochs = in_store.chain(in_files).map(|it| it.elected.term.epoch());
    epochs.filter(|it| it.is_named())
}

/// Whether a token of a new ring may begin empty, or with a backup.
pub(crate) fn may_begin(cluster: &Cluster, ring: &Ring<'_>, token: Token) -> bool {
    ring.home.obstacle.is_none()
        && !ring.home.is_followed_by(token)
        && risk_of_beginning(cluster, ring, token).is_none()
}

/// Why a token of a new home must not start serving yet. The new ring may be the replacement for a
/// lost ring, and then another datacenter has the only copy of the data.
pub(super) fn risk_of_beginning(
    cluster: &Cluster,
    ring: &Ring<'_>,
    token: Token,
) -> Option<Notice> {
    ring.home.desired?;
    // Skip the check once a local replica has started with data. The other datacenters learn the
    // home's epoch (its generation number) from that replica, and would then wrongly seem to have
    // data of an earlier home.
    if cluster.accepts_loss() || ring.home.is_followed_by(token) || has_local_donor(ring, token) {
        return None;
    }
    let sightings = || {
        ring.holders(token)
            .filter_map(Node::home)
            .flat_map(|it| &it.remotes)
    };
    if let Some(other) = sightings().find(|it| it.epoch.is_named()) {
        let (name, command) = (&other.datacenter, cluster.acceptance_command());
        let message = format!(
            "this ring is new, and datacenter {name} has the data of an earlier home. To keep that data, run `kubectl dynomite promote --force` on the ring of {name}. To discard it: {command}"
        );
        return Some(Notice::asks_person(reason::HOME_EMPTY, message));
    }
    let name = cluster
        .remote_names()
        .find(|name| sightings().all(|it| it.datacenter != *name))?;
    let message = format!(
        "this new home begins when it has confirmed that datacenter {name} has no data of an earlier home: check the link Secrets and spec.home of both rings. If that ring cannot return, see docs/runbooks/datacenters.md"
    );
    Some(Notice::waits(reason::AWAITING_DATACENTER, message))
}

/// Why a follower ring refuses changed connection settings for its home, if they have a new CA. A
/// home that was recreated without its `remoteDatacenters` has started empty, and its new CA is the
/// only sign of that.
pub(crate) fn risk_of_link(
    cluster: &Cluster,
    ring: &Ring<'_>,
    before: &DatacenterLink,
    link: &DatacenterLink,
) -> Option<Notice> {
    let name = &link.datacenter;
    let (old, new) = (before.authorities.as_str(), link.authorities.as_str());
    let shares_ca = old.contains(new) || new.contains(old);
    let is_home = |id: &DatacenterId| *id == DatacenterId::of(name);
    if shares_ca || ring.served_since.is_none() || !ring.home.following.values().any(is_home) {
        return None;
    }
    let consent = digest(&new);
    (cluster.loss_accepted_for.as_ref() != Some(&consent)).then(|| {
        let otherwise = if ring.home.awaits_first_copy {
            ""
        } else {
            " Only if the home was recreated without its data, run `kubectl dynomite promote --force` on this ring, which erases the keys of that new ring."
        };
        let message = format!(
            "the home {name} has a new CA, so it may be a new ring, whose data would replace the data here.{otherwise} If only the CA is new, or to take that ring's data: {}",
            cluster.annotate_command(ANNOTATION_ACCEPT_LOSS, &consent)
        );
        Notice::asks_person(reason::DATA_WOULD_BE_REPLACED, message)
    })
}

/// Whether `node`, the best replica of a token in the home, has lost the token's data. If it
/// served, the other datacenters would replace their own copies with its empty or partial data.
pub(crate) fn would_spread_loss(cluster: &Cluster, node: &Node<'_>, ended_empty: bool) -> bool {
    let is_partial = node.store().is_some_and(|it| it.role == StoreRole::Replica);
    cluster.spec.home.is_some()
        && !cluster.spec.remote_datacenters.is_empty()
        && (is_partial || node.keys() == 0 && !ended_empty)
}

/// The status message that asks an administrator to decide about a token whose data the home has
/// lost. `command` is the `kubectl` command that accepts the loss.
pub(crate) fn loss_notice(token: Token, command: &str) -> Notice {
    let message = format!(
        "token {token} has lost its data in the home, and another datacenter may still have it. To keep that data, run `kubectl dynomite promote --force` on the ring there, which loses the writes of all tokens that have not arrived there. To discard it in all datacenters: {command}"
    );
    Notice::asks_person(reason::HOME_EMPTY, message)
}
