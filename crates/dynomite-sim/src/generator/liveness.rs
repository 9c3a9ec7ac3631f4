//! Checks at the end of a run that a healthy majority serves clients. All faults are healed, except
//! those in a minority of the racks. The Service must then serve every request, and must keep doing
//! so when that minority recovers. The time limits are those of "When a ring serves again" in
//! `docs/reference/thresholds.md`.

use dynomite_api::contract::{ConsistencyLevel, OrderRole};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

use super::actor::{Actor, follow_advice};
use crate::federation::Federation;
use crate::history::check;
use crate::ring::{Freeze, Node, Operation};
use crate::store::{FAULTY_KEY, SEQUENCE_PREFIX};
use crate::time::ms;
use crate::world::World;

/// The time that the ring gets for restarts, copies and elections, in milliseconds.
const RECOVERY_TIMEOUT_MS: u64 = 30_000;
/// A ring counts as recovered once no request has failed and the leaders have been stable for this
/// many milliseconds. This is longer than the request timeout.
const STABLE_WINDOW_MS: u64 = 7000;
/// A node that cannot serve its clients leaves the Service's endpoints within this time.
const UNREADY_GRACE_PERIOD_MS: u64 = 6000;
/// After all replicas were down, the ring may have to merge their diverged data. The check then
/// allows at least this many extra milliseconds for the recovery.
const MIN_MERGE_TIMEOUT_MS: u64 = 30_000;
/// After all replicas were down, a majority waits this long for a missing replica, even in a
/// durable ring.
const MISSING_REPLICA_TIMEOUT_MS: u64 = 30_000;
/// The number of elections that each token may have during [`STABLE_WINDOW_MS`]. One election hands
/// over the leadership, and another returns it to the preferred replica.
const ELECTIONS: usize = 2;
/// The reasons that the status shows while the ring waits for a missing replica.
const WAITS: [&str; 3] = ["AwaitingAdmission", "ReplicaMissing", "MergingReplicas"];

pub(super) fn judge(actor: &mut Actor, choice: Option<usize>) -> Result<(), String> {
    let home = actor.all.home();
    // Heal every rack if the ring has never served, because an unreachable pod keeps a new ring
    // from starting. See `NeverServed` in `docs/runbooks/unavailable.md`.
    let has_served = actor.all.nodes(home).any(Node::has_serve_order);
    let broken = choice
        .filter(|_| has_served)
        .map_or_default(|it| minority(actor, home, it));
    actor.heal_except(&broken);
    let names: Vec<_> = (broken.iter().map(|it| &actor.all.ring.nodes[*it].name)).collect();
    actor
        .all
        .ring
        .say(format!("these nodes stay broken: {names:?}"));
    let limit = (!actor.shape.is_durable).then_some(u64::from(actor.shape.wait_seconds) * 1000);
    let all = &mut actor.all;
    all.set_load(2);
    if !serves_again(all, limit, &broken)? || broken.is_empty() {
        return Ok(());
    }
    // Skip the rest of the check during a rolling restart. While a minority is broken, restarting
    // another pod may lose the majority for a moment. See "A restart while a zone is down" in
    // `docs/reference/restarts.md`.
    let declared = all.at(home, |it| it.declared());
    let others = all.ring.all().filter(|it| !broken.contains(it));
    let mut others = others.map(|it| &all.ring.nodes[it]);
    if others.any(|it| (it.has_pod() || declared.contains(&it.name)) && !it.is_ready()) {
        return Ok(());
    }
    // Skip the rest of the check if a serving replica is not yet admitted as a voter, which is
    // possible at `DC_ONE`. The broken replica may then return with the better log. The serving
    // replicas would have to stop serving and copy its data.
    if awaits_admission(all) {
        return Ok(());
    }
    let first = all.ring.operations.len();
    actor.heal_except(&[]);
    let all = &mut actor.all;
    all.steps(STABLE_WINDOW_MS)?;
    let requests = all.ring.operations[first..].iter();
    let mut of_majority = requests.filter(|it| !broken.contains(&all.ring.node_of(it)));
    // Ignore failed appends to shared lists and streams. If both sides of a partition have written
    // such a key, an append may get an unknown outcome while their data is merged.
    let is_judged = |it: &Operation| it.reply.is_some() && !it.word(1).starts_with(SEQUENCE_PREFIX);
    let failed = of_majority.find(|it| is_judged(it) && !it.is_served());
    check(failed.is_none(), || {
        format!("the return of a minority fails a request of the majority: {failed:?}")
    })
}

/// Chooses the racks that stay broken, and returns their nodes. The other racks of the home remain
/// a majority.
fn minority(actor: &mut Actor, home: usize, choice: usize) -> Vec<usize> {
    let (nodes, spare) = actor.all.at(home, |world| {
        let nodes: Vec<_> = world.own().map(|it| (world.rack_of(it), it)).collect();
        (nodes, world.spare_racks())
    });
    let broken = nodes.iter().filter(|(_, it)| actor.is_broken(home, *it));
    let mut racks: Vec<_> = broken.map(|(rack, _)| *rack).collect();
    racks.dedup();
    // Heal a rack that still holds a write whose effect the followers reject. That write is a fault
    // of the other racks, and would hit them when this rack returns.
    let ring = &actor.all.ring;
    let is_held = |it: &&Operation| it.reply.is_none() && it.word(1) == FAULTY_KEY;
    for node in ring
        .operations
        .iter()
        .filter(is_held)
        .map(|it| ring.node_of(it))
    {
        racks.retain(|rack| !nodes.contains(&(*rack, node)));
    }
    let first = choice.checked_rem(racks.len()).unwrap_or(0);
    racks.rotate_left(first);
    racks.truncate(spare);
    let stay = nodes.into_iter().filter(|(rack, _)| racks.contains(rack));
    stay.map(|(_, node)| node).collect()
}

/// Runs until the ring has served without failures for [`STABLE_WINDOW_MS`]. Returns false if the
/// ring waits indefinitely for a missing replica, and the manual allows that. Fails if the recovery
/// takes too long for any other reason.
fn serves_again(
    all: &mut Federation,
    limit: Option<u64>,
    broken: &[usize],
) -> Result<bool, String> {
    let (mut begun, mut watched) = (all.now, all.ring.operations.len());
    let (mut failed_at, mut failure) = (begun, String::new());
    let (mut elections, mut pods) = (all.ring.elections, pod_uids(all));
    let (mut waited, mut seen_elections, mut elected_at) = (0, elections, None);
    let most_elections = ELECTIONS * all.config(0).most_nodes() as usize;
    let is_stuck = |all: &Federation, oldest: usize| {
        let open = all.ring.operations.get(oldest);
        open.is_some_and(|it| it.called + ms(1000) < all.ring.now)
    };
    while all.now < failed_at + STABLE_WINDOW_MS
        || is_stuck(all, watched) && all.now < begun + 2 * RECOVERY_TIMEOUT_MS
    {
        let before = all.now;
        all.steps(250)?;
        follow_advice(all);
        if !broken.is_empty() && waits_for_replica(all) {
            waited += all.now - before;
        }
        let open = &all.ring.operations[watched..];
        let has_ended =
            |it: &&Operation| it.reply.is_some() || it.called + ms(STABLE_WINDOW_MS) < all.ring.now;
        let ended = open.iter().take_while(has_ended).count();
        if std::mem::replace(&mut seen_elections, all.ring.elections) != all.ring.elections {
            elected_at = Some(all.now);
        }
        // Excuse the failed requests of a broken node for a short time after an election. That node
        // may be able to reach the old leader but not the new leader, and then fails requests until
        // it becomes unready.
        let is_leaving = |it: &Operation| {
            broken.contains(&all.ring.node_of(it))
                && elected_at.is_some_and(|it| all.now < it + UNREADY_GRACE_PERIOD_MS)
        };
        let failed = open[..ended]
            .iter()
            .rfind(|it| !it.is_served() && !is_leaving(it));
        let failed =
            failed.map(|it| format!("{it:?} at {}", all.ring.nodes[all.ring.node_of(it)].name));
        watched += ended;
        // Restart the count of elections when a pod was replaced, because a rolling restart moves
        // the leaders on purpose.
        if pods != pod_uids(all) {
            (elections, pods) = (all.ring.elections, pod_uids(all));
            // Restart the recovery timeout too, because a single rack cannot serve while one of its
            // pods restarts.
            if all.at(0, |it| it.server.resource.spec.racks.len() == 1) {
                begun = all.now;
            }
        }
        let won = all.ring.elections - elections;
        let unrest = (won > most_elections).then(|| format!("{won} elections in a row"));
        if let Some(what) = failed.or(unrest).or_else(|| lacks_endpoint(all)) {
            (failed_at, failure, elections) = (all.now, what, all.ring.elections);
        }
        let has_merged = all.ring.reached.iter().any(|it| it == "MergingReplicas");
        let least = if has_merged { MIN_MERGE_TIMEOUT_MS } else { 0 };
        let excused = waited.min(limit.map_or(MISSING_REPLICA_TIMEOUT_MS, |it| it.max(least)));
        if failed_at > begun + RECOVERY_TIMEOUT_MS + excused {
            if limit.is_none() && waits_for_replica(all) || awaits_unreachable_replica(all, broken)
            {
                return Ok(false);
            }
            let (seconds, state) = ((failed_at - begun) / 1000, all.describe());
            return Err(format!(
                "a healthy majority does not serve after {seconds} s: {failure}\n{state}"
            ));
        }
    }
    Ok(true)
}

fn pod_uids(all: &Federation) -> Vec<String> {
    all.ring.nodes.iter().map(|it| it.uid.clone()).collect()
}

fn lacks_endpoint(all: &mut Federation) -> Option<String> {
    let empty = (all.all()).find(|it| all.at(*it, |world| world.endpoints().is_empty()));
    empty.map(|_| "a Service has no endpoint".to_owned())
}

/// Whether a follower at `DC_ONE` waits to be admitted as a voter. Asks the engines, because the
/// status does not show that at `DC_ONE`.
fn awaits_admission(all: &mut Federation) -> bool {
    let is_at_one = !all.config(0).quorum;
    let mut facts = all.nodes(all.home()).map(Node::facts);
    is_at_one && facts.any(|it| it.role == OrderRole::Follower && !it.admitted)
}

/// Whether the ring waits for a missing replica. Checks the nodes as well as the status, because
/// after all replicas were down, the status reports the missing replica only after a delay.
fn waits_for_replica(all: &mut Federation) -> bool {
    let (awaits_admission, all) = (awaits_admission(all), &*all);
    let nodes = || all.nodes(all.home());
    let is_proven = |node: &Node| nodes().any(|it| it.token() == node.token() && it.is_proven());
    !nodes().filter(|it| it.token().is_some()).all(is_proven)
        || awaits_admission
        || all.status(all.home()).is_some_and(|status| {
            let conditions = status.conditions.iter().map(|it| &it.reason);
            let mut reasons = conditions.chain(status.plan.iter().map(|it| &it.reason));
            reasons.any(|it| WAITS.contains(&it.as_str()))
        })
}

/// Whether a token waits for a replica that is running but unreachable. The token waits without a
/// time limit if every reachable replica lacks a proof or has missed writes. See "When a ring
/// serves again" in the manual.
fn awaits_unreachable_replica(all: &Federation, broken: &[usize]) -> bool {
    let nodes = &all.ring.nodes;
    let has_missed_writes = |node: &Node| {
        let mut plan = all.status(all.home()).into_iter().flat_map(|it| &it.plan);
        let words = format!("node {} has missed writes", node.name);
        plan.any(|it| it.message.contains(&words))
    };
    let runs = |it: &&Node| it.freeze() != Freeze::Nothing || it.is_proven();
    let unreachable = || broken.iter().map(|it| &nodes[*it]).filter(runs);
    let is_unreachable = |node: &Node| unreachable().any(|it| it.name == node.name);
    unreachable().any(|awaited| {
        let mut replicas = nodes.iter().filter(|it| it.token() == awaited.token());
        replicas.all(|it| is_unreachable(it) || !it.is_proven() || has_missed_writes(it))
    })
}

impl World {
    /// How many racks may be broken while the other racks are still a majority. It is 0 while racks
    /// are being added or removed.
    fn spare_racks(&self) -> usize {
        let resource = &self.server.resource;
        let mut declared: Vec<_> = resource.spec.racks.iter().map(|it| &it.name).collect();
        declared.sort();
        let is_steady = self.server.objects.stateful_sets.len() == declared.len()
            && (resource.status.iter())
                .any(|it| it.quorum_racks.iter().eq(declared.iter().copied()));
        // A durable ring (one that syncs every write to disk) with a lost volume can spare no rack.
        // The operator replaces that volume only while all other replicas are ready.
        let mut claims = self.server.objects.claims.values();
        let is_lost = |it: &PersistentVolumeClaim| {
            (it.status.as_ref()).is_some_and(|it| it.phase.as_deref() == Some("Lost"))
        };
        match resource.spec.consistency.write {
            _ if !is_steady || self.config.durable && claims.any(is_lost) => 0,
            Some(ConsistencyLevel::DcOne) if declared.len() == 2 => 1,
            _ => (declared.len() - 1) / 2,
        }
    }
}
