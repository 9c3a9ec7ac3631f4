//! Removes the nodes with the highest ordinals when the ring shrinks, once they own no keys. The
//! nodes with one ordinal form a *group*.
//!
//! ```text
//! retired in the record -> fewer replicas -> the pods drain -> their claims are deleted -> forgotten
//! ```
//!
//! No keys are migrated meanwhile, so a node that is shutting down still routes its last requests
//! correctly.

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_TOKEN;
use dynomite_api::contract::Peer;
use jiff::SignedDuration;
use kube::ResourceExt;

use super::change::Decided;
use super::readiness::{have_map, no_backup, no_restore, until};
use crate::plan::{Pass, Step};
use crate::reason;
use crate::ring::rescale::{Record, id_on_claim};
use crate::ring::tokens::{node_of_claim, ordinal_of};
use crate::spec::ObjectKind;
use crate::wait::Notice;

/// How long other datacenters get to learn the new tokens: twice the longest interval at which
/// their operators poll this ring's description.
const REMOTE_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(2);

/// Whether the surplus groups can be removed. They must own no key range. They must also have
/// deleted their migrated keys, unless one of their nodes is down and prevents that.
pub(super) fn is_due(pass: &Pass<'_>, record: &Record) -> bool {
    let ring = pass.ring;
    let surplus = record
        .groups
        .ids
        .get(pass.cluster.tokens.len()..)
        .unwrap_or_default();
    let is_down = |id: &Token| ring.holders(*id).any(|node| !node.ready());
    !surplus.is_empty()
        && surplus.iter().all(|id| ring.rescale.is_vacant(*id))
        && (record.swept_at.is_some() || surplus.iter().any(is_down))
}

pub(super) fn retire(pass: &Pass<'_>, record: &mut Record) -> Decided {
    let ring = pass.ring;
    have_map(
        ring.all()
            .filter(|node| !ring.rescale.is_vacant(node.token)),
        &record.desired.map,
    )?;
    no_restore(pass)?;
    no_backup(pass)?;
    remotes_know(pass, record)?;
    record.change_groups(|groups| groups.retired = groups.ids.split_off(pass.cluster.tokens.len()));
    Ok(None)
}

/// Waits until the other datacenters know which nodes own the keys now. Until then those
/// datacenters send writes to the emptied nodes, which must stay to forward them.
fn remotes_know(pass: &Pass<'_>, record: &Record) -> Result<(), Notice> {
    let cluster = pass.cluster;
    // Do not wait for a datacenter that is connected only by a copied link Secret, because it is
    // linked again after the rescale.
    let remotes = cluster.spec.remote_datacenters.iter();
    let remotes: Vec<_> = remotes
        .filter(|it| it.describe.is_some() || !it.seeds.is_empty())
        .collect();
    if remotes.is_empty() || cluster.skips_checks() {
        return Ok(());
    }
    // If this ring lists another datacenter by fixed peer addresses (seeds), that datacenter
    // probably does the same for this ring. Waiting does not help then, so ask an administrator to
    // update those addresses.
    let all_ask = remotes.iter().all(|it| it.describe.is_some());
    match record.swept_at.filter(|_| all_ask) {
        Some(at) if pass.now.duration_since(at) >= REMOTE_GRACE_PERIOD => Ok(()),
        Some(_) => Err(until(
            "the other datacenters have had two minutes to read the new tokens",
        )),
        None => {
            let message = format!(
                "the pods from ordinal {} on own no keys, but other datacenters may still send writes to them. Take these pods out of the seeds there, and then run `{}`",
                cluster.tokens.len(),
                cluster.skip_checks_command()
            );
            Err(Notice::asks_person(reason::RESCALING, message))
        }
    }
}

/// The id of a node's shard, if the rescale is removing that shard.
fn retired_id(pass: &Pass<'_>, node: &str) -> Option<Token> {
    let groups = &pass.ring.rescale.record()?.groups;
    let index = ordinal_of(pass.cluster, node)?.checked_sub(groups.ids.len())?;
    groups.retired.get(index).copied()
}

/// Deletes the volume claims of the nodes that a shrink has removed. Otherwise a later node with
/// the same ordinal would find their files.
pub(super) fn clear(pass: &Pass<'_>, record: &mut Record, step: &mut Step) -> Decided {
    let observed = pass.observed;
    for set in pass.ring.all().filter_map(|node| node.set) {
        let replicas = set
            .spec
            .as_ref()
            .and_then(|it| usize::try_from(it.replicas?).ok());
        if replicas > Some(record.groups.ids.len()) {
            return Err(until(&format!(
                "StatefulSet {} has fewer replicas",
                set.name_any()
            )));
        }
    }
    if let Some(pod) = observed
        .pods
        .keys()
        .find(|it| retired_id(pass, it).is_some())
    {
        return Err(until(&format!(
            "pod {pod} has stopped. It owns no keys, so you may delete it by force if its machine is gone"
        )));
    }
    let mut remaining = None;
    for (name, claim) in &observed.claims {
        let Some(id) = node_of_claim(name).and_then(|node| retired_id(pass, node)) else {
            continue;
        };
        remaining = Some(name);
        let mark = claim.annotations().get(ANNOTATION_TOKEN);
        let is_emptied = mark.is_none_or(|it| id_on_claim(it) == id.to_string());
        if is_emptied && claim.metadata.deletion_timestamp.is_none() {
            step.delete(
                ObjectKind::PersistentVolumeClaim,
                &claim.metadata,
                true,
                "its keys have moved to other nodes",
            );
        }
    }
    if let Some(name) = remaining {
        return Err(until(&format!("PersistentVolumeClaim {name} is deleted")));
    }
    record.change_groups(|groups| groups.retired.clear());
    Ok(None)
}

/// The nodes that a shrink has removed but that are still running. They stay in the other nodes'
/// peer lists, because they may still have clients.
pub(crate) fn draining_peers(pass: &Pass<'_>) -> Vec<Peer> {
    let cluster = pass.cluster;
    let peers = pass.observed.pods.iter().filter_map(|(name, pod)| {
        let (token, ordinal) = (retired_id(pass, name)?, ordinal_of(cluster, name)?);
        let of_rack = pass
            .ring
            .all()
            .find(|it| cluster.node_name(&it.rack.name, ordinal) == *name)?;
        let address = pod.status.as_ref()?.pod_ip.as_deref()?;
        Some(Peer {
            host: cluster.host(name),
            token,
            ..of_rack.as_peer(cluster, Some(address))
        })
    });
    peers.collect()
}
