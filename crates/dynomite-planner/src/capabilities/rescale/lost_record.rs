//! Rebuilds the *token record*, the ConfigMap that says who owns which keys, if a rescaled ring has
//! lost it or has an outdated one. The source is the configuration that the nodes have saved.
//!
//! A key range changes its owner only after every node has been told to hand it over. So every node
//! has saved either the current owners, or the instruction for the handover that led to them. In
//! the second case, the engines work out that handover's outcome again.

use dynomite_protocol::ring_map::RingMap;

use super::change::write_record;
use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::ring::Node;
use crate::ring::rescale::{Change, Groups, Record, latest_saved, saved};
use crate::spec::Cluster;
use crate::wait::Notice;

/// Rebuilds an outdated token record, and stops the rest of the reconcile until that is done. If
/// the record only looked outdated because of a stale read, the API server rejects the write.
pub(crate) fn rebuild(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    if !pass.ring.rescale.is_outdated() {
        return step;
    }
    step.stop = true;
    step.poll(pass.now);
    match from_nodes(pass) {
        Ok(mut record) => {
            record.change = Some(Change {
                start: record.owners().clone(),
                goal: None,
                started: pass.now,
            });
            let why = "the nodes know a later ring map";
            write_record(&record, pass, &mut step, why);
            let message = format!(
                "ConfigMap {} was missing or outdated, and was rebuilt from the ring map that the nodes have saved",
                pass.cluster.token_record()
            );
            step.act(Action::warning(reason::TOKEN_RECORD_REBUILT, message), why);
        }
        Err(notice) => step.wait(notice),
    }
    step
}

fn from_nodes(pass: &Pass<'_>) -> Result<Record, Notice> {
    let (cluster, ring) = (pass.cluster, pass.ring);
    let groups = ring
        .tokens
        .groups
        .clone()
        .unwrap_or_else(|| Groups::first(&ring.tokens.by_ordinal));
    // Wait until a majority of nodes have reported their ring map (who owns which keys). A single
    // node's map may be old: its volume may come from a snapshot, or its rack may have been down
    // during the rescale.
    let is_known_by_most = 2 * ring.all().filter_map(saved).count() > ring.all().count();
    if let Some(node) = ring
        .all()
        .find(|node| node.heard().is_none() && !is_known_by_most)
    {
        let message = format!(
            "ConfigMap {} lacks the current ring map, and is rebuilt when most nodes have reported theirs: bring back node {}",
            cluster.token_record(),
            node.name
        );
        return Err(Notice::waits(reason::RING_MAP_UNKNOWN, message));
    }
    let Some(desired) = latest_saved(ring.all()) else {
        // No node has saved a ring map. Fall back to the initial map only if no key has moved yet,
        // or if the ring has no persistence and so no key is left.
        let is_harmless =
            !cluster.persistent() || groups.epoch == 0 && ring.all().all(Node::proven);
        let owners = groups
            .first_owners()
            .filter(|_| is_harmless)
            .ok_or_else(|| unknown_map(cluster))?;
        let map = RingMap {
            epoch: groups.epoch,
            ..RingMap::first(owners)
        };
        return Ok(Record::new(groups, map));
    };
    if !groups.missing(&desired.map.owners).is_empty() {
        return Err(unknown_groups(cluster));
    }
    match groups.epoch.saturating_sub(desired.map.epoch) {
        0 => {
            let mut record = Record::new(groups, desired.map.clone());
            record.desired = desired.clone();
            Ok(record)
        }
        // The list of shards is one version (epoch) ahead of the saved ring map. Keep the saved
        // owners, because adding or removing shards raises the version without moving keys.
        1 => Ok(Record::new(groups, desired.map.abandoned())),
        _ => Err(unknown_map(cluster)),
    }
}

fn unknown_map(cluster: &Cluster) -> Notice {
    refusal(cluster, "no node has the current ring map")
}

pub(super) fn unknown_groups(cluster: &Cluster) -> Notice {
    refusal(
        cluster,
        "its ring map names nodes that no record or volume claim knows",
    )
}

fn refusal(cluster: &Cluster, why: &str) -> Notice {
    let message = format!(
        "the ring has changed its size, and {why}: restore the latest ConfigMap {}, or restore a backup into a new ring, which loses the later writes",
        cluster.token_record()
    );
    Notice::asks_person(reason::RING_MAP_UNKNOWN, message)
}
