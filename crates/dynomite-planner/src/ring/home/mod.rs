//! Handles linked datacenters, of which one is the home and the others *follow* (replicate) it.
//! Decides whether the nodes get `spec.home`, and works out which tokens follow another datacenter.
//!
//! The operator only passes `spec.home` on to the nodes. The engines move the home between
//! datacenters themselves, token by token, and the spec may be stale. So the engines' reports
//! decide where the home is.
//!
//! The submodules decide or report the following:
//!
//! - `naming`: when the nodes are first told of a home
//! - `last_home`: which home was last in force, even before the ring was created again
//! - `data`: which node copies the home, and when a home may start empty
//! - `takeover`: when the promotion of this ring to the home must wait
//! - `placement`, `attachment`: the ring map (which token owns which keys) that linked rings
//!   share, and their connections while it changes
//! - `local_writes`: when a follower may acknowledge writes itself, and how many
//! - `stores`: whether each datacenter's store can replicate the home's
//! - `lag`, `journals`, `notices`, `status`: what the status and the Events report

pub(crate) mod attachment;
pub(crate) mod data;
pub(crate) mod journals;
pub(crate) mod lag;
pub(crate) mod last_home;
mod local_writes;
pub(crate) mod naming;
pub(crate) mod notices;
pub(crate) mod placement;
pub(crate) mod status;
pub(crate) mod stores;
mod takeover;

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::contract::{DatacenterId, DesiredHome, Epoch, HomeFacts, LocalWriteFacts};
use dynomite_api::crd::HomeSpec;
use dynomite_protocol::ring_map::Owners;

use super::provenance::LastHome;
use super::write_order::facts;
use super::{Node, Ring};
use crate::observed::Observed;
use crate::spec::Cluster;
use crate::wait::Notice;
use attachment::Attachment;

#[derive(Debug, Default)]
pub(crate) struct Home {
    desired: Option<DesiredHome>,
    /// Why the operator does not send `spec.home` to the nodes yet.
    obstacle: Option<Notice>,
    /// The highest epoch of the home that an engine has ever reported. The epoch increases each
    /// time another datacenter becomes the home.
    epoch: Epoch,
    /// The tokens that replicate another datacenter, each with that datacenter.
    following: BTreeMap<Token, DatacenterId>,
    journal_bytes: Option<u64>,
    /// Whether one of those tokens has never had the home's data.
    awaits_first_copy: bool,
    /// The new home that the spec asks for, if the operator postpones that promotion. The nodes are
    /// still told the previous home meanwhile.
    held_claim: Option<DesiredHome>,
    attachment: Attachment,
    /// The home's ring map (which token owns which keys), read from the Secret that links this ring
    /// to its home.
    owners: Option<Owners>,
}

impl Home {
    /// Computes `ring.home`. The order of the assignments matters, because each reads the fields
    /// that were set before it.
    pub(super) fn resolve(cluster: &Cluster, observed: &Observed, ring: &mut Ring<'_>) {
        ring.home = Self::new(cluster, observed, ring);
        if ring.home.desired.is_none() {
            return;
        }
        ring.home.attachment = Attachment::of(cluster, ring);
        let home = ring.home.followed();
        ring.home.owners = home.and_then(|id| placement::of_link(cluster, observed, id));
        ring.home.journal_bytes = local_writes::desired(cluster, ring);
    }

    fn new(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> Self {
        let Some(desired) = cluster.spec.home.as_ref().and_then(HomeSpec::desired) else {
            return Self::default();
        };
        let last = last_home::find(cluster, observed, ring);
        let last = last.as_ref();
        let obstacle = naming::obstacle(cluster, ring, desired, last);
        if obstacle.is_some() {
            return Self {
                obstacle,
                ..Self::default()
            };
        }
        takeover::held_back(cluster, ring, desired, last)
            .unwrap_or_else(|| Self::under(cluster, ring, desired, last))
    }

    /// Works out which tokens replicate another datacenter, given that the nodes are told that
    /// `desired` is the home.
    fn under(
        cluster: &Cluster,
        ring: &Ring<'_>,
        desired: DesiredHome,
        last: Option<&LastHome>,
    ) -> Self {
        let recorded = last.filter(|it| it.epoch > 0).map(|it| Epoch {
            number: it.epoch,
            home: match it.datacenter.as_str() {
                "" => DatacenterId::default(),
                name => DatacenterId::of(name),
            },
        });
        let epoch = highest_epoch(ring.all()).max(recorded).unwrap_or_default();
        let following = ring.tokens.by_ordinal.iter().filter_map(|&token| {
            let epoch = highest_epoch(ring.holders(token)).unwrap_or(epoch);
            Some((token, home_elsewhere(cluster, ring, token, desired, epoch)?))
        });
        let following: BTreeMap<_, _> = following.collect();
        Self {
            desired: Some(desired),
            epoch,
            awaits_first_copy: following
                .keys()
                .any(|it| data::awaits_first_copy(ring, *it, last)),
            following,
            ..Self::default()
        }
    }

    /// The home that the operator sends to the nodes.
    pub(crate) fn desired(&self) -> Option<DesiredHome> {
        self.desired
    }

    /// The home that the operator sends to the nodes of one token. A token that a rescale adds to
    /// the home ring (`is_vacant`) must start in the same epoch (generation of the home) as the
    /// other tokens. It has no log that a previous home could hand over, so it gets there by a
    /// forced promotion.
    pub(crate) fn desired_for(&self, cluster: &Cluster, is_vacant: bool) -> Option<DesiredHome> {
        if is_vacant
            && self.epoch.number > 1
            && self.epoch.home == cluster.datacenter_id()
            && !self.is_followed()
        {
            return DesiredHome::new(&cluster.spec.datacenter, self.epoch.number, true);
        }
        self.desired
    }

    /// The home's ring map (which token owns which keys), if this ring is a follower and has the
    /// Secret that links it to the home.
    pub(crate) fn owners(&self) -> Option<&Owners> {
        self.owners.as_ref()
    }

    pub(crate) fn awaits_first_copy(&self) -> bool {
        self.awaits_first_copy
    }

    /// The limit, in bytes, on locally acknowledged writes that wait for the home. `None` if the
    /// nodes should not acknowledge writes locally.
    pub(crate) fn journal_bytes(&self) -> Option<u64> {
        self.journal_bytes
    }

    /// Whether a token gets its data and its writes from another datacenter.
    pub(crate) fn is_followed_by(&self, token: Token) -> bool {
        self.following.contains_key(&token)
    }

    /// The home datacenter that a token replicates, if that is another datacenter.
    pub(crate) fn followed_by(&self, token: Token) -> Option<DatacenterId> {
        self.following.get(&token).copied()
    }

    /// The home datacenter, if any token of this ring replicates another datacenter.
    pub(crate) fn followed(&self) -> Option<DatacenterId> {
        self.following.values().next().copied()
    }

    pub(crate) fn is_followed(&self) -> bool {
        !self.following.is_empty()
    }
}

fn highest_epoch<'n, 'a: 'n>(nodes: impl Iterator<Item = &'n Node<'a>>) -> Option<Epoch> {
    let epochs = nodes.filter_map(Node::home).map(|it| it.epoch);
    epochs.filter(|it| it.is_named()).max()
}

/// The datacenter that a token replicates in `epoch` (a generation of the home); `None` if this
/// ring is the token's home.
fn home_elsewhere(
    cluster: &Cluster,
    ring: &Ring<'_>,
    token: Token,
    desired: DesiredHome,
    epoch: Epoch,
) -> Option<DatacenterId> {
    let is_claimed = begins_here(cluster, desired)
        && (!epoch.is_named() || desired.is_forced() && desired.epoch() >= epoch);
    // In a planned switchover, count this ring as the home as soon as the old home has handed the
    // token over. Its engines may not yet have won an election under the new home's epoch number.
    let mut reports = ring.holders(token).filter_map(Node::home);
    let is_heir = reports.any(|it| it.epoch == epoch && !it.follows());
    let home = if epoch.is_named() {
        epoch
    } else {
        desired.epoch()
    }
    .home;
    (!is_claimed && !is_heir && epoch.home != cluster.datacenter_id()).then_some(home)
}

/// Whether `desired` makes this ring the home without a handover from a previous home. That is so
/// for the very first home (epoch 1), and for a forced promotion.
fn begins_here(cluster: &Cluster, desired: DesiredHome) -> bool {
    desired.name() == cluster.spec.datacenter
        && (desired.epoch().number == 1 || desired.is_forced())
}

impl Node<'_> {
    fn home(&self) -> Option<&HomeFacts> {
        facts(self)?.home.as_ref()
    }

    fn local_writes(&self) -> Option<&LocalWriteFacts> {
        self.home()?.local_writes.as_ref()
    }

    /// Whether the node has locally acknowledged writes that the home should have confirmed by now.
    pub(crate) fn has_overdue_writes(&self) -> bool {
        self.local_writes().is_some_and(journals::is_overdue)
    }

    /// Whether the node's engine replicates the log of another datacenter. The node then has no
    /// local leader and does not vote.
    pub(crate) fn follows_home(&self) -> bool {
        self.home().is_some_and(HomeFacts::follows)
    }

    /// Whether the node follows a home that has a majority, and keeps up with that home.
    pub(crate) fn reaches_home(&self) -> bool {
        self.follows_home() && facts(self).is_some_and(|it| it.majority)
    }
}

#[cfg(test)]
mod tests;
