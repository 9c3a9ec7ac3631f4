//! Rescales a ring that follows a home datacenter. Such a ring moves no keys itself. It adopts the
//! home's *ring map*, which says which *group* (the replicas of one shard) owns which keys. Its
//! groups then get their keys from the home.
//!
//! ```text
//! goal -> groups that the home lacks leave -> new groups copy the home -> the home's map -> all groups get links
//! ```
//!
//! The old groups stay disconnected from the home until the end. So they keep the keys that the new
//! groups have not copied yet.

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_protocol::ring_map::Owners;

use super::change::Decided;
use super::readiness::{have_map, no_backup, no_foreign_claim, until};
use super::{checks, lost_record, removal};
use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::ring::Node;
use crate::ring::home::{journals, placement};
use crate::ring::rescale::{Change, Record};
use crate::wait::Notice;

pub(super) fn decide(pass: &Pass<'_>, record: &mut Record, step: &mut Step) -> Decided {
    // Count the cleanup of moved keys as done once this ring has caught up with the home. The
    // home's leaders delete those keys, and the deletions arrive through replication.
    if record.swept_at.is_none() && placement::has_caught_up(pass.cluster, pass.ring) {
        record.swept_at = Some(pass.now);
    }
    if record.desired.task.is_some() {
        record.begin_epoch();
        return Ok(None);
    }
    if !record.groups.retired.is_empty() {
        return removal::clear(pass, record, step);
    }
    if let Some(goal) = placement::offered(pass.cluster, pass.ring) {
        record.change = Some(Change {
            start: record.owners().clone(),
            goal: Some(goal.clone()),
            started: pass.now,
        });
        let message = format!(
            "the ring adopts the home's ring map, with {} nodes per rack",
            goal.list().len()
        );
        return Ok(Some(Action::normal(reason::RESCALE_STARTED, message)));
    }
    match record.goal().cloned() {
        Some(goal) => approach(pass, record, goal),
        None if record.change.is_some() => confirm_rebuilt(pass, record),
        None if record.groups.ids.len() == pass.cluster.tokens.len() => Ok(None),
        None => Err(checks::refusal_of_follower(pass)),
    }
}

/// After the rescale's saved state was rebuilt, waits until the home confirms which shard owns
/// which keys. The rebuilt state does not show whether the ring was in the middle of adopting
/// another assignment.
fn confirm_rebuilt(pass: &Pass<'_>, record: &mut Record) -> Decided {
    if pass.ring.home.owners() != Some(record.owners()) {
        return Err(until(
            "the home's link Secret confirms the ring map: run `kubectl dynomite join` again",
        ));
    }
    have_map(
        pass.ring.all().filter(|node| node.may_serve()),
        &record.desired.map,
    )?;
    record.change = None;
    Ok(None)
}

fn approach(pass: &Pass<'_>, record: &mut Record, goal: Owners) -> Decided {
    let ring = pass.ring;
    no_pending_writes(pass)?;
    have_map(ring.all(), &record.desired.map)?;
    no_backup(pass)?;
    let kept = placement::shared_groups(&record.groups.ids, &goal);
    if kept < record.groups.ids.len() {
        return drop_groups(pass, record, kept);
    }
    let new = record.groups.missing(&goal);
    if !new.is_empty() {
        no_foreign_claim(pass)?;
        record.change_groups(|groups| groups.ids.extend(new));
        return Ok(None);
    }
    if *record.owners() != goal {
        let lacks_copy =
            |node: &&Node<'_>| placement::is_new_group(ring, node.token) && !node.ready();
        if let Some(node) = ring
            .nodes
            .iter()
            .find(lacks_copy)
            .filter(|_| !ring.home.awaits_first_copy())
        {
            return Err(until(&format!(
                "node {} has copied the home, which needs this ring's current link Secret",
                node.name
            )));
        }
        record.desired.map = record.desired.map.completed(goal);
        record.swept_at = None;
        return Ok(None);
    }
    record.change = None;
    Ok(Some(Action::normal(
        reason::RESCALE_COMPLETED,
        "the ring has the home's ring map".to_owned(),
    )))
}

/// Waits while writes that this datacenter has acknowledged have not reached the home. That happens
/// only if the home removed this ring before this ring was detached from it.
fn no_pending_writes(pass: &Pass<'_>) -> Result<(), Notice> {
    let command = journals::missing_consent(pass.cluster)
        .filter(|_| journals::has_pending(pass.cluster, pass.ring));
    match command {
        None => Ok(()),
        Some(command) if pass.ring.all().any(Node::has_overdue_writes) => {
            let message = format!(
                "the home has changed its size before it got this ring's pending local writes, which status.home.localWrites counts. Joining loses the writes of all keys that have moved. Read what you need from this ring, and then: {command}"
            );
            Err(Notice::asks_person(reason::LOCAL_WRITES_PENDING, message))
        }
        Some(_) => Err(until("no node writes locally")),
    }
}

/// Removes all shards after the first `kept`: first takes their key ranges away, then marks their
/// nodes for deletion. A node cannot switch to another shard, so its pod and volume have to be
/// replaced.
fn drop_groups(pass: &Pass<'_>, record: &mut Record, kept: usize) -> Decided {
    let mut owners = record.owners().list().to_vec();
    owners.retain(|it| record.groups.ids[..kept].contains(&Token(it.group.0)));
    let owners = Owners::try_from(owners).map_err(|_| lost_record::unknown_groups(pass.cluster))?;
    may_erase(pass, kept)?;
    if owners == *record.owners() {
        record.change_groups(|groups| groups.retired = groups.ids.split_off(kept));
    } else {
        record.desired.map = record.desired.map.completed(owners);
    }
    Ok(None)
}

/// Asks an administrator for separate consent before volumes with keys are deleted. The usual
/// consent to joining a home is not enough, because it promises that nodes keep their old files.
fn may_erase(pass: &Pass<'_>, kept: usize) -> Result<(), Notice> {
    let cluster = pass.cluster;
    let consent = format!("erase-own-keys-{}", cluster.id.uid);
    if cluster.loss_accepted_for.as_ref() == Some(&consent) {
        return Ok(());
    }
    for node in pass.ring.all().filter(|node| node.ordinal >= kept) {
        let Some(store) = node.store().filter(|it| !it.loading) else {
            return Err(until(&format!("the store of node {} answers", node.name)));
        };
        if store.keys > 0 {
            let message = format!(
                "the home's ring map needs other nodes from ordinal {kept} on, so their volumes are deleted with all their keys, and no files are kept aside. Take a backup if you need those keys, and then: {}",
                cluster.annotate_command(ANNOTATION_ACCEPT_LOSS, &consent)
            );
            return Err(Notice::asks_person(reason::DATA_WOULD_BE_REPLACED, message));
        }
    }
    Ok(())
}
