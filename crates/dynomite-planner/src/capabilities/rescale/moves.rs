//! Runs one *move* of a rescale: the migration of one key range from one *group* (the replicas of a
//! shard) to another. The *ring map* says which group owns which range, and a move takes place
//! within one version (epoch) of that map.
//!
//! ```text
//! all nodes have the map -> Sweep -> Copy -> HandOver -> the engines report the next map
//!                                     '----> the operator abandons the move
//! ```

use dynomite_api::Token;
use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::{FailureCause, Move, MoveFailure, RescaleTask};
use dynomite_protocol::ring_map::{Owners, RingMap};

use super::change::{Decided, is_paused};
use super::goal;
use super::readiness::{
    facts, facts_under, has_turn, have_map, healthy, no_backup, no_rack_leaves, no_store_roll,
    until,
};
use crate::plan::{Action, Pass};
use crate::reason;
use crate::ring::rescale::{Record, Setback};
use crate::ring::{Node, Ring};
use crate::wait::Notice;

/// Requests a *sweep*, in which each group deletes the keys that it does not own under the current
/// ring map. Succeeds once every group has finished.
pub(super) fn sweep(ring: &Ring<'_>, record: &mut Record) -> Result<(), Notice> {
    if record.desired.task.is_none() {
        have_map(ring.all(), &record.desired.map)?;
        record.desired.task = Some(RescaleTask::Sweep);
        return Err(await_sweep());
    }
    record
        .groups
        .ids
        .iter()
        .try_for_each(|id| swept_term(ring, &record.desired.map, *id).map(drop))
}

fn await_sweep() -> Notice {
    until("each leader has deleted the keys that its nodes do not own")
}

/// The Raft term of a shard's latest leader, once that leader has deleted the keys that the shard
/// does not own.
fn swept_term(ring: &Ring<'_>, map: &RingMap, id: Token) -> Result<Term, Notice> {
    let leader = ring
        .holders(id)
        .filter_map(|node| facts_under(node, map))
        .max_by_key(|it| it.term);
    leader
        .filter(|it| it.is_swept)
        .and_then(|it| it.term)
        .ok_or_else(await_sweep)
}

pub(super) fn begin(pass: &Pass<'_>, record: &mut Record, owners: Owners) -> Decided {
    let setback = record.setback.as_ref();
    if let Some(notice) = setback.and_then(|it| it.backoff(pass.cluster, pass.now)) {
        // If the store image is being changed, report that instead of the backoff. Mixed store
        // versions may be why the last key migration failed.
        no_store_roll(pass)?;
        return Err(notice);
    }
    has_turn(pass, record)?;
    sweep(pass.ring, record)?;
    let map = &record.desired.map;
    have_map(pass.ring.all(), map)?;
    if let Some((source, target)) = map.owners.move_to(&owners) {
        record.desired.task = Some(RescaleTask::Copy(Move {
            owners,
            source_term: swept_term(pass.ring, map, Token(source.0))?,
            target_term: swept_term(pass.ring, map, Token(target.0))?,
        }));
        record.swept_at = None;
    }
    Ok(None)
}

/// Monitors the copying of a key range to its new owner. Abandons the migration if necessary, or
/// requests the handover of ownership once the copy is complete.
pub(super) fn follow_copy(pass: &Pass<'_>, record: &mut Record, copy: Move) -> Decided {
    let ring = pass.ring;
    let leaders_stay = |(source, target): &(Token, Token)| {
        may_still_lead(ring, *source, copy.source_term)
            && may_still_lead(ring, *target, copy.target_term)
    };
    let going = ring
        .rescale
        .moving()
        .filter(leaders_stay)
        .filter(|_| reported_failure(ring, record).is_none());
    let Some((_, target)) = going else {
        let event = note_failure(pass, record, "a leader has changed during the copy");
        record.begin_epoch();
        return Ok(Some(event));
    };
    if let Some(why) = reason_to_yield(pass, record) {
        record.begin_epoch();
        let message = format!("the copy of {} is abandoned, because {why}", range(ring));
        return Ok(Some(Action::normal(reason::MOVE_ABANDONED, message)));
    }
    let Some(epoch) = copied_epoch(ring) else {
        let limit = record.desired.bytes_per_second.map_or(
            "",
            |_| ". Clients' changes count against spec.rescale.maxBytesPerSecond too",
        );
        return Err(Notice::waits(
            reason::RESCALING,
            format!("the nodes copy {}{limit}", range(ring)),
        ));
    };
    healthy(pass)?;
    have_map(ring.all(), &record.desired.map)?;
    no_backup(pass)?;
    let lacks_copy = |node: &&Node<'_>| node.heard().and_then(|it| it.saved_copy) != Some(epoch);
    if let Some(node) = ring.holders(target).find(lacks_copy) {
        return Err(until(&format!(
            "node {} has saved the copied range",
            node.name
        )));
    }
    record.desired.task = Some(RescaleTask::HandOver(copy));
    Ok(None)
}

/// Whether the leader of `term` may still lead the shard `id`. A leader that is merely unreachable
/// counts, because it keeps copying keys until another leader is elected.
fn may_still_lead(ring: &Ring<'_>, id: Token, term: Term) -> bool {
    let may_lead_unheard = |node: &Node<'_>| node.engine().is_none() && node.pod_ready();
    match ring.holders(id).filter_map(|node| facts(node)?.term).max() {
        Some(latest) => latest == term,
        None => ring.holders(id).any(may_lead_unheard),
    }
}

fn reason_to_yield(pass: &Pass<'_>, record: &Record) -> Option<&'static str> {
    let (cluster, underway) = (pass.cluster, pass.underway);
    if is_paused(pass) {
        Some("spec.rescale.paused is true")
    } else if record.goal().is_none() {
        Some("the token record was rebuilt")
    } else if !record.goal().is_some_and(|it| goal::fits_spec(cluster, it)) {
        Some("the goal has changed")
    } else if underway.restore_waits_with(reason::RESCALING)
        || underway.restore_at_nodes().is_some()
    {
        Some("a restore goes first")
    } else {
        no_rack_leaves(pass)
            .is_err()
            .then_some("a rack leaves the ring first")
    }
}

/// Once the sending shard reports that it has copied the whole key range, returns the ring map's
/// epoch (its version number), which identifies this migration.
fn copied_epoch(ring: &Ring<'_>) -> Option<u64> {
    let ((source, _), map) = (ring.rescale.moving()?, &ring.rescale.desired()?.map);
    let mut reports = ring
        .holders(source)
        .filter_map(|node| facts_under(node, map));
    reports
        .any(|it| it.is_copied && it.term.is_some())
        .then_some(map.epoch)
}

/// The instruction for a replica of the receiving shard to save the copied key range to disk. The
/// value is the ring map's epoch (its version number), which identifies this migration.
pub(crate) fn save_copy(ring: &Ring<'_>, node: &Node<'_>) -> Option<u64> {
    ring.rescale
        .moving()
        .filter(|(_, target)| *target == node.token)?;
    copied_epoch(ring)
}

pub(super) fn await_outcome(ring: &Ring<'_>) -> Notice {
    let message = format!(
        "the nodes hand over {}, which needs a majority of the receiving nodes",
        range(ring)
    );
    Notice::waits(reason::RESCALING, message)
}

/// A ring map (who owns which keys) that an engine reports and that is newer than the operator's.
/// The engines create such a map when they complete or abandon the handover of a key range.
pub(super) fn later_map<'a>(ring: &Ring<'a>, record: &Record) -> Option<&'a RingMap> {
    let maps = ring.all().filter_map(|node| facts(node)?.map.as_ref());
    maps.max_by_key(|it| it.rank())
        .filter(|it| it.rank() > record.desired.map.rank())
}

pub(super) fn adopt(pass: &Pass<'_>, record: &mut Record, map: &RingMap) -> Decided {
    if !record.groups.missing(&map.owners).is_empty() {
        return Err(super::lost_record::unknown_groups(pass.cluster));
    }
    let event = if map.owners == *record.owners() {
        note_failure(pass, record, "the handover has not ended in time")
    } else {
        record.setback = None;
        Action::normal(
            reason::RANGE_MOVED,
            format!("the nodes have moved {}", range(pass.ring)),
        )
    };
    (record.desired.map, record.desired.task, record.swept_at) = (map.clone(), None, None);
    Ok(Some(event))
}

fn reported_failure<'a>(ring: &Ring<'a>, record: &Record) -> Option<&'a MoveFailure> {
    let mut failures = ring.all().filter_map(|node| facts(node)?.failure.as_ref());
    failures.find(|it| it.epoch == record.desired.map.epoch)
}

/// Records why the migration of a key range has failed, and returns the Event to emit. It uses the
/// engine's message if there is one, or else `otherwise`.
fn note_failure(pass: &Pass<'_>, record: &mut Record, otherwise: &str) -> Action {
    let failure = reported_failure(pass.ring, record)
        .cloned()
        .unwrap_or_else(|| MoveFailure {
            epoch: record.desired.map.epoch,
            cause: FailureCause::Interrupted,
            message: otherwise.to_owned(),
        });
    let message = format!(
        "the move of {} will be tried again: {}",
        range(pass.ring),
        failure.message
    );
    let earlier = record.setback.as_ref();
    record.setback = Some(Setback::new(pass.cluster, pass.now, failure, earlier));
    Action::warning(reason::MOVE_ABANDONED, message)
}

/// Describes the key range that is being migrated, for a message.
fn range(ring: &Ring<'_>) -> String {
    let ordinal = |id| ring.tokens.by_ordinal.iter().position(|it| *it == id);
    match ring
        .rescale
        .moving()
        .and_then(|(source, target)| ordinal(source).zip(ordinal(target)))
    {
        Some((source, target)) => format!("a range from ordinal {source} to ordinal {target}"),
        None => "a range".to_owned(),
    }
}
