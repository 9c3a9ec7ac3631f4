//! Tracks and checks *tentative* writes: acknowledged writes that may still be lost, because not
//! all replicas have them yet.
//!
//! Each lost write needs its own cause that the manual allows. If the manual promises a report of
//! the loss for that cause, the status must show that report.

use std::collections::BTreeSet;
use std::time::Duration;

use dynomite_api::crd::LossStatus;

use crate::history::{Excuse, Write, check};
use crate::ring::{Node, Ring};
use crate::store::Keys;
use crate::world::World;

/// During a partition, how often to check which stores have the tentative writes, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 500;
/// A store syncs its files within this time.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// A killed engine is back and connected within this time.
const MAX_RESTART_DURATION: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// A ring with leaders has acknowledged the write at `DC_ONE`.
    Ordered,
    /// Only a minority of the replicas of a classical (leaderless) ring has had the write.
    Minority,
    /// A majority of the replicas of a classical (leaderless) ring has had the write.
    Majority,
    /// The ring had to keep the write at first, but a recovery or an administrator has since
    /// accepted data without it.
    GivenUp,
}

#[derive(Clone)]
pub(super) struct Tentative {
    pub(super) write: Write,
    pub(super) standing: Standing,
    /// Whether a serving replica may have missed the write.
    pub(super) may_be_missed: bool,
    /// Whether a new leader or a recovery has continued without the write. The ring must report
    /// such a loss.
    pub(super) is_taken_over: bool,
}

impl Tentative {
    pub(super) fn new(write: Write, standing: Standing) -> Self {
        Self {
            write,
            standing,
            may_be_missed: false,
            is_taken_over: false,
        }
    }
}

/// Whether a power cut hit a replica within a second of the write, before the write was synced to
/// its files.
fn was_unsynced(ring: &Ring, write: &Write) -> bool {
    let early = write
        .failures(ring)
        .filter(|it| it.at < write.sent + SYNC_INTERVAL);
    let mut synced = early.filter_map(|it| it.synced.as_ref());
    synced.any(|keys| !write.is_in(keys))
}

impl World {
    pub(super) fn follow_tentative_writes(&mut self) {
        let is_split = self.ring.is_partitioned();
        if is_split && !self.now.is_multiple_of(CHECK_INTERVAL_MS)
            || self.oracle.ledger.tentative.is_empty()
        {
            return;
        }
        let (declared, sets) = (self.declared(), &self.server.objects.stateful_sets);
        let (ring, ledger) = (&self.ring, &mut self.oracle.ledger);
        for mut it in std::mem::take(&mut ledger.tentative) {
            let token = ring.group_of(&it.write.key);
            let replicas = ring.nodes.iter().filter(|node| node.token() == token);
            let (pods, has_it) = (
                replicas.clone().filter(|node| node.has_pod()),
                |node: &&Node| it.write.is_in(node.keys()),
            );
            let serving = pods.clone().filter(|node| node.holds_data());
            // Whether the write is safe only when every replica has it, even the replicas that are
            // down. A replica that returns with files that lack the write may win an election, or a
            // comparison of the replicas' keys.
            let needs_all = match it.standing {
                Standing::Minority => it.may_be_missed,
                Standing::Majority => {
                    ring.now < it.write.sent + SYNC_INTERVAL || was_unsynced(ring, &it.write)
                }
                _ => true,
            };
            let is_back_soon = |node: &Node| {
                let set = node.name.rsplit_once('-').map_or("", |(set, _)| set);
                declared.contains(&node.name) || sets.contains_key(set)
            };
            let members = replicas.filter(|node| node.has_pod() || is_back_soon(node));
            let has_spread = !is_split
                && (!needs_all || members.clone().all(|node| has_it(&node)))
                && it.standing != Standing::GivenUp
                && serving.clone().any(|node| node.terminating.is_none())
                && serving.clone().all(|node| has_it(&node));
            // Check whether the write has reached a majority. Count only racks that are in the
            // quorum, and require at least one rack that stays in the spec.
            let counts = |node: &&Node| !node.is_removed();
            let mut holders = serving.filter(has_it).filter(counts);
            if it.standing == Standing::Minority
                && 2 * holders.clone().count() > members.filter(counts).count()
                && holders.any(|node| declared.contains(&node.name))
            {
                it.standing = Standing::Majority;
            }
            if let Some(token) = token.filter(|_| has_spread) {
                ledger.owe(token, it.write, it.standing, self.now);
                continue;
            }
            ledger.tentative.push(it);
        }
    }

    pub(crate) fn note_losses(&mut self, losses: &[LossStatus]) {
        for loss in losses {
            let token = self.oracle.tokens.get(&loss.node).copied();
            let token = token.filter(|_| self.config.grows_to.is_none());
            let records = &mut self.oracle.ledger.records;
            if records.note(loss, token, self.ring.now) {
                self.say(format!("the status records: {}", loss.message));
                self.ring.reach(&loss.message);
            }
        }
    }

    /// The reasons for which the manual allows the loss of this write.
    fn excuses(&self, it: &Tentative, keys: &Keys) -> Vec<Excuse> {
        let (ring, write) = (&self.ring, &it.write);
        // Whether so many replicas have lost their data since the write that the remaining replicas
        // are not a majority.
        let ends_majority = || {
            let failed: BTreeSet<_> = write.failures(ring).map(|it| &it.node).collect();
            let token = ring.group_of(&write.key);
            let replicas = self.nodes().filter(|it| it.token() == token).count();
            !self.config.persistent && 2 * failed.len() >= replicas
        };
        // Whether the write was sent just after a node's failure. It may then be lost, because an
        // engine that has just restarted accepts writes before it is connected to all replicas.
        let follows_restart = || {
            let mut failures = ring.evidence.failures().iter();
            failures.any(|it| (it.at..it.at + MAX_RESTART_DURATION).contains(&write.sent))
        };
        // A write may be lost while the ring switches between leaders and the leaderless mode. See
        // "Switching between the modes" in `docs/reference/consistency.md`.
        let is_switched = self.config.misses_writes && write.sent < self.oracle.switched_until;
        // Whether all replicas failed just after the write. They then also lose their report of a
        // conflict. See "Risk" in `docs/runbooks/lost-writes.md`.
        let have_all_failed = || {
            let token = ring.group_of(&write.key);
            let later = ring.evidence.failures().iter();
            let later = later.filter(|it| it.token == token);
            let later =
                later.filter(|it| (write.sent..write.sent + MAX_RESTART_DURATION).contains(&it.at));
            let failed: BTreeSet<_> = later.map(|it| &it.node).collect();
            failed.len() >= self.server.resource.spec.racks.len()
        };
        // Whether the write's last replica was in a removed rack. The operator reports that loss at
        // once, which may be well before the rack's pod exits. So the report may be older than the
        // failure.
        let is_removed = || {
            let last = write.last_failure(ring);
            last.is_some_and(|it| !self.declared().contains(&it.node))
        };
        match it.standing {
            Standing::Ordered if it.is_taken_over => [
                vec![Excuse::recorded(write.sent)],
                write.excuses(ring, keys),
            ]
            .concat(),
            Standing::Ordered
                if is_switched
                    || is_removed()
                    || have_all_failed() && !write.excuses(ring, keys).is_empty() =>
            {
                let mut excuses = write.excuses(ring, keys);
                excuses.push(Excuse::recorded(write.sent));
                excuses
            }
            Standing::Ordered => write.excuses(ring, keys),
            Standing::GivenUp => vec![Excuse::recorded(write.sent)],
            // A classical (leaderless) ring loses a write if the last replica that had it crashes,
            // and does not report that loss. See "In a classical ring" in
            // `docs/reference/recovery.md`, and "Risk" in `docs/runbooks/lost-writes.md`.
            _ if write.last_failure(ring).is_some() => vec![Excuse::Silent],
            Standing::Majority if ends_majority() => vec![Excuse::Silent],
            Standing::Majority if it.may_be_missed && was_unsynced(ring, write) => {
                vec![Excuse::recorded(write.sent)]
            }
            Standing::Minority if it.may_be_missed || follows_restart() => {
                vec![Excuse::recorded(write.sent)]
            }
            Standing::Majority | Standing::Minority => Vec::new(),
        }
    }

    /// Checks each acknowledged write that was lost before it reached all replicas. The loss needs
    /// an allowed cause, and the report in the status that this cause requires. Call this when the
    /// cluster has settled.
    pub(super) fn check_tentative_writes(&self) -> Result<(), String> {
        let ledger = &self.oracle.ledger;
        let mut lost: Vec<_> = (ledger.tentative.iter())
            .filter_map(|it| {
                let token = self.ring.group_of(&it.write.key)?;
                let replicas = self.nodes().filter(|node| node.token() == Some(token));
                let keys = replicas
                    .map(Node::keys)
                    .find(|keys| !it.write.is_in(keys))?;
                Some((it, token, keys, self.excuses(it, keys)))
            })
            .collect();
        // Match the writes with the fewest possible causes first. Otherwise a write with two causes
        // might use up the only loss report that fits another write.
        lost.sort_by_key(|(it, .., excuses)| (excuses.len(), it.write.sent));
        let mut records = ledger.records.clone();
        lost.iter().try_for_each(|(it, token, keys, excuses)| {
            check(records.redeem(*token, excuses), || {
                let words = it.write.describe_loss(excuses, keys);
                let (standing, count) = (it.standing, lost.len());
                format!("{standing:?}, one of {count}: {words}")
            })
        })
    }
}
