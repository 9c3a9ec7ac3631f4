//! Merges the data of a token's replicas after an outage. When every replica is missing some
//! writes, the freshest replica fetches its missing writes from the others before it serves.

use dynomite_api::contract::{CompareOrder, Merge};
use dynomite_api::freshness::clock_lag;
use jiff::{SignedDuration, Timestamp};

use super::decision::{MISSING_REPLICA_GRACE_PERIOD, write_quorum};
use crate::helpers::digest;
use crate::plan::Pass;
use crate::reason;
use crate::ring::Node;
use crate::wait::Notice;

pub(super) enum MergeProgress {
    /// The merge is running. Holds the instruction for the sidecars, and the deadline.
    Running(CompareOrder, Timestamp),
    /// The merge has finished or is impossible. Holds a sentence about the outcome, for the
    /// Kubernetes Event.
    Ended(String),
}

/// The progress of the merge into `leader`, which here is the freshest replica. Each of `others`
/// comes with the number of its writes that `leader` is missing.
pub(super) fn progress(
    pass: &Pass<'_>,
    leader: &Node<'_>,
    others: &[(&Node<'_>, u64)],
) -> MergeProgress {
    let (racks, needed) = write_quorum(pass);
    // If writes need no quorum, leave out replicas that have no additional writes. They could only
    // bring deleted keys back.
    let others = others
        .iter()
        .filter(|(_, missing)| needed > 1 || *missing > 0);
    let nodes: Vec<&Node<'_>> = [leader]
        .into_iter()
        .chain(others.map(|(node, _)| *node))
        .collect();
    let can_merge = |node: &&Node<'_>| node.comparison().is_some_and(|said| said.can_merge);
    let (Ok(report), true) = (&leader.report, nodes.iter().all(can_merge)) else {
        return MergeProgress::Ended(
            "The missing writes were not merged: a sidecar is too old, or its store cannot merge"
                .to_owned(),
        );
    };
    let stores = nodes.iter().map(|node| {
        let store = node.store()?;
        Some((node.pod_uid(), &store.run_id))
    });
    let basis = digest(&stores.collect::<Vec<_>>());
    let round = leader.comparison().and_then(|said| said.merge.as_ref());
    let round = round.filter(|round| round.basis == basis);
    let wait = time_limit(pass);
    let began = round.and_then(|round| {
        round
            .started_at
            .checked_add(clock_lag(report, pass.now))
            .ok()
    });
    // Without a timer, the limit only says when to look again.
    let limit = began
        .filter(|_| pass.cluster.gives_up_by_timer())
        .unwrap_or(pass.now)
        .checked_add(wait)
        .unwrap_or(Timestamp::MAX);
    if let Some(round) = round.filter(|round| round.finished_at.is_some() || pass.now >= limit) {
        let found = round.found;
        let rest = match (&round.broken, round.finished_at) {
            (Some(broken), _) => format!("the merge ended early: {}", broken.message),
            (None, None) => "the merge did not end within spec.recovery.waitSeconds".to_owned(),
            (None, Some(_)) => format!(
                "{} keys differ without a quorum or could not be compared, and stay as this node has them",
                found.skipped + found.left
            ),
        };
        return MergeProgress::Ended(format!(
            "Before that it took {} keys from the other nodes; {rest}. The others keep their files in kept-aside, if they have enough free space",
            found.repaired
        ));
    }
    let order = CompareOrder {
        pod_uid: String::new(),
        // Derive the number of this merge from the pods' UIDs and the stores' run IDs, so that it
        // stays the same after a restart of the operator.
        round: basis
            .get(..8)
            .and_then(|digits| u64::from_str_radix(digits, 16).ok())
            .unwrap_or(0),
        basis,
        leader: leader.name.clone(),
        merge: Some(Merge {
            deciding: racks.max(nodes.len()) + 1 - needed,
        }),
        replicas: nodes.into_iter().map(Node::as_donor).collect(),
        repair: false,
    };
    MergeProgress::Running(order, limit)
}

/// How long a merge may take. The limit is at least `MISSING_REPLICA_GRACE_PERIOD`, so that the
/// reachable replicas are still merged if `spec.recovery.waitSeconds` is 0.
fn time_limit(pass: &Pass<'_>) -> SignedDuration {
    SignedDuration::from_secs(i64::from(pass.cluster.spec.recovery.wait_seconds))
        .max(MISSING_REPLICA_GRACE_PERIOD)
}

pub(super) fn notice(pass: &Pass<'_>, leader: &Node<'_>) -> Notice {
    let limit = if pass.cluster.gives_up_by_timer() {
        let seconds = time_limit(pass).as_secs();
        format!(", after {seconds} s at most (spec.recovery.waitSeconds)")
    } else {
        String::new()
    };
    let message = format!(
        "each node of token {} lacks some writes: {} takes them from the others and then serves{limit}",
        leader.token, leader.name
    );
    Notice::waits(reason::MERGING_REPLICAS, message)
}
