//! Datacenters that follow a home: whether `spec.home` goes into the desired documents, and which
//! tokens follow.
//!
//! The operator only passes `spec.home` on to the nodes. The engines move the home between
//! datacenters themselves, token by token, and the spec may be stale. So the engines' reports
//! decide where the home is.
//!
//! - `naming`: when a home first goes into the documents
//! - `data`: which node copies the home, and when a home may begin empty
//! - `takeover`: when a promotion is held back
//! - `placement`, `attachment`: the ring map that linked rings share, and the links while it changes
//! - `local_writes`: when the engines may write locally, and how much
//! - `stores`: whether each datacenter's store can follow the home's
//! - `lag`, `journals`, `notices`, `status`: what the status and the Events report

pub(crate) mod attachment;
pub(crate) mod data;
pub(crate) mod journals;
pub(crate) mod lag;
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

use super::write_order::facts;
use super::{Node, Ring};
use crate::observed::Observed;
use crate::spec::Cluster;
use crate::wait::Notice;
use attachment::Attachment;

#[derive(Debug, Default)]
pub(crate) struct Home {
    desired: Option<DesiredHome>,
    /// Why the spec's home is not in the documents yet.
    obstacle: Option<Notice>,
    /// The highest epoch that an engine has ever reported.
    epoch: Epoch,
    /// The tokens that follow, each with its home.
    following: BTreeMap<Token, DatacenterId>,
    journal_bytes: Option<u64>,
    /// Whether a following token has never had the home's data.
    awaits_first_copy: bool,
    /// A promotion that the spec asks for but that is held back, so the desired documents still
    /// name the previous home.
    held_claim: Option<DesiredHome>,
    attachment: Attachment,
    /// The ring map in the link Secret of the home that this ring follows.
    owners: Option<Owners>,
}

impl Home {
    /// Fills in the ring's home. Each part depends on the parts before it.
    pub(super) fn resolve(cluster: &Cluster, observed: &Observed, ring: &mut Ring<'_>) {
        ring.home = Self::new(cluster, ring);
        if ring.home.desired.is_none() {
            return;
        }
        ring.home.attachment = Attachment::of(cluster, ring);
        let home = ring.home.followed();
        ring.home.owners = home.and_then(|id| placement::of_link(cluster, observed, id));
        ring.home.journal_bytes = local_writes::desired(cluster, ring);
    }

    fn new(cluster: &Cluster, ring: &Ring<'_>) -> Self {
        let Some(desired) = cluster.spec.home.as_ref().and_then(HomeSpec::desired) else {
            return Self::default();
        };
        let obstacle = naming::obstacle(cluster, ring, desired);
        if obstacle.is_some() {
            return Self {
                obstacle,
                ..Self::default()
            };
        }
        takeover::held_back(cluster, ring, desired)
            .unwrap_or_else(|| Self::under(cluster, ring, desired))
    }

    /// The state of a ring whose desired documents name this home.
    fn under(cluster: &Cluster, ring: &Ring<'_>, desired: DesiredHome) -> Self {
        let recorded = cluster
            .status_home
            .as_ref()
            .filter(|it| it.epoch > 0)
            .map(|it| Epoch {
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
                .any(|it| data::awaits_first_copy(cluster, ring, *it)),
            following,
            ..Self::default()
        }
    }

    /// The home for the nodes' documents.
    pub(crate) fn desired(&self) -> Option<DesiredHome> {
        self.desired
    }

    /// The home for the desired documents of one token. A token that a rescale adds to the home
    /// (`is_vacant`) has no log that could be handed over. So it can only begin in the other
    /// tokens' epoch with a forced promotion.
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

    /// The home's ring map, if this ring follows and has the home's link Secret.
    pub(crate) fn owners(&self) -> Option<&Owners> {
        self.owners.as_ref()
    }

    pub(crate) fn awaits_first_copy(&self) -> bool {
        self.awaits_first_copy
    }

    /// The journal size, which limits pending local writes, for the desired documents; `None`
    /// without local writes.
    pub(crate) fn journal_bytes(&self) -> Option<u64> {
        self.journal_bytes
    }

    /// Whether a token gets its data and its writes from another datacenter.
    pub(crate) fn is_followed_by(&self, token: Token) -> bool {
        self.following.contains_key(&token)
    }

    /// The home that a token follows.
    pub(crate) fn followed_by(&self, token: Token) -> Option<DatacenterId> {
        self.following.get(&token).copied()
    }

    /// The home that this ring follows, with any of its tokens.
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

/// The home that a token follows in `epoch`; `None` if this ring is its home.
fn home_elsewhere(
    cluster: &Cluster,
    ring: &Ring<'_>,
    token: Token,
    desired: DesiredHome,
    epoch: Epoch,
) -> Option<DatacenterId> {
    let is_claimed = begins_here(cluster, desired)
        && (!epoch.is_named() || desired.is_forced() && desired.epoch() >= epoch);
    // In a switchover, the new home counts as the home from the handover on, even before it has won
    // an election in its own epoch.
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

/// Whether the desired home makes this ring the home without a handover, as in the first epoch or
/// by a forced promotion.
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

    /// Whether the node has local writes that the home should have confirmed by now.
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
