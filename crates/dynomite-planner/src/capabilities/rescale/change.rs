//! Advances a rescale by one decision, or reports what it waits for. The progress is saved as a
//! [`Record`] in the ConfigMap that also holds the nodes' tokens.

use std::collections::BTreeSet;

use dynomite_api::contract::ProofKind;
use dynomite_api::crd::WriteOrder;
use dynomite_protocol::rescale::RescaleTask;
use dynomite_protocol::ring_map::{Owners, RingMap};
use jiff::Timestamp;

use super::readiness::{has_turn, have_map, no_foreign_claim, until};
use super::{checks, follower, goal, moves, removal};
use crate::helpers::quantity;
use crate::plan::{Action, Object, Pass, Step};
use crate::ring::Node;
use crate::ring::home::placement;
use crate::ring::rescale::{Change, Groups, Record, pieces};
use crate::wait::Notice;
use crate::{objects, reason};

/// The outcome of a decision in a rescale. `Ok` may carry an Event to emit, and `Err` says why
/// nothing can be decided yet.
pub(super) type Decided = Result<Option<Action>, Notice>;

pub(crate) fn rescale(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    checks::rehearse(pass, &mut step);
    let Some(before) = pass
        .ring
        .rescale
        .record()
        .cloned()
        .or_else(|| first_record(pass))
    else {
        return step;
    };
    let mut record = before.clone();
    let decided = decide(pass, &mut record, &mut step);
    if record.change.is_some() {
        let limit = pass
            .cluster
            .spec
            .rescale
            .as_ref()
            .and_then(|it| it.max_bytes_per_second.as_ref());
        record.desired.bytes_per_second = limit.and_then(|it| quantity::bytes(&it.0));
    }
    let why = "the rescale has progressed";
    if record != before {
        write_record(&record, pass, &mut step, why);
    }
    match decided {
        Ok(Some(event)) => step.act(event, why),
        Ok(None) => {}
        Err(notice) => step.wait(notice),
    }
    if pass.ring.rescale.is_changing() && !(is_paused(pass) && pass.ring.rescale.is_swept()) {
        step.poll(pass.now);
    }
    step
}

/// The initial saved state for a ring's first rescale. It is written only once the checks have
/// accepted the new size.
fn first_record(pass: &Pass<'_>) -> Option<Record> {
    let ids = &pass.ring.tokens.by_ordinal;
    let is_due = ids.len() != pass.cluster.tokens.len()
        || placement::offered(pass.cluster, pass.ring).is_some();
    let groups = is_due.then(|| Groups::first(ids))?;
    let map = RingMap::first(groups.first_owners()?);
    let mut record = Record::new(groups, map);
    record.swept_at = Some(pass.now);
    record.swept_proofs = proofs_from_files(pass);
    Some(record)
}

fn decide(pass: &Pass<'_>, record: &mut Record, step: &mut Step) -> Decided {
    if pass.ring.home.is_followed() && pass.ring.rescale.moving().is_none() {
        return follower::decide(pass, record, step);
    }
    if pass.ring.served_since.is_none() {
        return Err(until(
            "the ring has served at its first size. If it cannot start, see docs/runbooks/rescale.md",
        ));
    }
    if let Some(map) = moves::later_map(pass.ring, record) {
        return moves::adopt(pass, record, map);
    }
    match record.desired.task.clone() {
        Some(RescaleTask::HandOver(_)) => return Err(moves::await_outcome(pass.ring)),
        Some(RescaleTask::Copy(copy)) => return moves::follow_copy(pass, record, copy),
        Some(RescaleTask::Sweep) | None => {}
    }
    if !record.groups.retired.is_empty() {
        return removal::clear(pass, record, step);
    }
    let goal = record
        .goal()
        .filter(|it| goal::fits_spec(pass.cluster, it))
        .cloned();
    let is_due = record.change.is_some() || record.groups.ids.len() != pass.cluster.tokens.len();
    if is_due
        && goal.is_none()
        && !is_paused(pass)
        && let Some(event) = choose_goal(pass, record, step)
    {
        return Ok(Some(event));
    }
    // When the spec goes back to the old size, remove the new nodes without waiting for the sweep
    // (the deletion of keys that nodes do not own). New pods that cannot start would block the
    // sweep for ever.
    if goal.is_some() && !is_paused(pass) && removal::is_due(pass, record) {
        return removal::retire(pass, record);
    }
    if record.swept_at.is_none() {
        moves::sweep(pass.ring, record)?;
        record.swept_at = Some(pass.now);
        record.swept_proofs = proofs_from_files(pass);
        return Ok(None);
    }
    match goal {
        _ if is_due && is_paused(pass) => {
            let message = "the rescale is paused: set spec.rescale.paused to false to continue";
            Err(Notice::waits(reason::RESCALE_PAUSED, message))
        }
        Some(goal) => approach(pass, record, &goal),
        None => {
            rest(pass, record);
            Ok(None)
        }
    }
}

pub(super) fn is_paused(pass: &Pass<'_>) -> bool {
    pass.cluster
        .spec
        .rescale
        .as_ref()
        .is_some_and(|it| it.paused)
}

/// Chooses and records which shard will own which key range at the size in the spec, unless the
/// checks refuse that size.
fn choose_goal(pass: &Pass<'_>, record: &mut Record, step: &mut Step) -> Option<Action> {
    let start = record.owners().clone();
    let goal = goal::of_spec(pass.cluster, &start, &record.groups)?;
    let (width, moves) = pieces::distance(&start, &goal);
    if moves > 0 && !checks::allows(pass, &start, &goal, step) {
        return None;
    }
    let (from, to) = (record.groups.ids.len(), goal.list().len());
    let course = if from == to {
        format!("settles at {to}")
    } else {
        format!("goes from {from} to {to}")
    };
    let message = format!(
        "the ring {course} nodes per rack: {} % of the keys move (ranges: {moves})",
        (width * 100 + pieces::RING / 2) / pieces::RING
    );
    record.change = Some(Change {
        start,
        goal: Some(goal),
        started: pass.now,
    });
    record.setback = None;
    Some(Action::normal(reason::RESCALE_STARTED, message))
}

/// Takes the next step towards the final assignment of key ranges (`goal`): adds the new nodes,
/// begins to migrate the next range, or completes the rescale.
fn approach(pass: &Pass<'_>, record: &mut Record, goal: &Owners) -> Decided {
    let new = record.groups.missing(goal);
    if !new.is_empty() {
        no_foreign_claim(pass)?;
        // Wait until all engines have the ring map (which shard owns which keys). An engine without
        // it would treat a new shard's id as a token, and route keys to the empty shard.
        have_map(pass.ring.all(), &record.desired.map)?;
        has_turn(pass, record)?;
        record.change_groups(|groups| groups.ids.extend(new));
        return Ok(None);
    }
    if let Some(owners) = pieces::next(record.owners(), goal) {
        return moves::begin(pass, record, owners);
    }
    record.change = None;
    record.begin_epoch();
    let message = format!(
        "the ring has reached its size, nodesPerRack: {}",
        goal.list().len()
    );
    Ok(Some(Action::normal(reason::RESCALE_COMPLETED, message)))
}

/// Handles the time between rescales. If a node has restarted from old files, it may have keys that
/// have moved away, so this requests another *sweep* to delete them. It also clears the task of a
/// finished sweep.
fn rest(pass: &Pass<'_>, record: &mut Record) {
    let may_sweep = pass.cluster.spec.consistency.order != Some(WriteOrder::Classical)
        && pass.ring.all().all(Node::ready)
        && record.desired.map.changed_at > 0;
    if record.desired.task.is_some() {
        record.begin_epoch();
    } else if may_sweep && !proofs_from_files(pass).is_subset(&record.swept_proofs) {
        record.swept_at = None;
    }
}

fn proofs_from_files(pass: &Pass<'_>) -> BTreeSet<Timestamp> {
    let proofs = pass
        .ring
        .all()
        .filter_map(|node| Some(&node.heard()?.proof));
    let accepted = proofs.filter(|it| it.kind == ProofKind::AcceptedLocal);
    accepted.filter_map(|it| it.since).collect()
}

pub(super) fn write_record(record: &Record, pass: &Pass<'_>, step: &mut Step, why: &str) {
    let record = objects::rescaled_token_record(pass.cluster, pass.observed, pass.ring, record);
    step.apply(Object::ConfigMap(record), why);
}
