//! Chooses the replica that serves when no replica has proven data: in a new ring, and after all
//! replicas were down.
//!
//! Replicas are ranked as the operator ranks them. But unlike the operator, this code waits for a
//! missing replica without a time limit. The exception is a durable ring whose other replicas have
//! every acknowledged write on disk.

use std::cmp::Reverse;

use anyhow::Result;
use dynomite_api::contract::{
    DesiredWriteOrder, Grant, NodePhase, NodeReport, OrderRole, Permission, Persistence,
    StoredPosition,
};
use dynomite_api::freshness::{Volume, freshest, was_emptied};
use jiff::{SignedDuration, Timestamp};

use crate::{NodeDir, report};

/// How many seconds to wait for the remaining replicas once a majority has volumes with all
/// confirmed writes. Waiting may avoid a full copy.
const GRACE_PERIOD_SECONDS: u32 = 10;

/// The replicas of one token, each with its name and its report.
pub struct Replicas(Vec<(String, Option<NodeReport>)>);

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// This replica serves, or is about to. The others copy it.
    Settled(String),
    /// These replicas may have the freshest data, but have not yet reported what they have.
    Missing(Vec<String>),
    /// The ring has served before, but no replica knows how fresh its files are. The named replica
    /// has the most keys.
    Unknown(String),
    /// No replica has ever had data. The named replica should serve first.
    New(String),
    /// This replica should serve.
    Freshest(String),
}

impl Verdict {
    /// A message that explains what the replicas wait for, and what the user can do.
    pub fn wait(&self) -> Option<String> {
        let serve = "run `dynomite-local serve` with its directory, on its machine";
        Some(match self {
            Self::Settled(_) => return None,
            Self::Missing(names) => format!(
                "no replica serves until these have started and read their files, because they may \
                 have the newest writes: {}",
                names.join(", ")
            ),
            Self::Unknown(fullest) => format!(
                "the ring has served before, but no replica has files that it could load: see the \
                 stores' logs, and start with the store that wrote the files. To discard that data \
                 instead, run `dynomite-local serve --accept-loss` with the directory of {fullest}"
            ),
            Self::New(first) => format!("the ring is new, and {first} should begin: {serve}"),
            Self::Freshest(name) => {
                format!("no replica serves, and {name} has the freshest data: {serve}")
            }
        })
    }
}

impl Replicas {
    /// Fetches the reports of the node and all its replicas.
    pub fn of(node: &NodeDir) -> Self {
        let port = node.site().ports.plain;
        let others = node.desired().donors.iter();
        let others = others.map(|it| (it.name.clone(), report::fetch(&it.name, &it.host, port)));
        let own = (node.name().to_owned(), report::of(node));
        Self(others.chain([own]).collect())
    }

    /// Decides which replica of `node`'s token should serve. With `accepts_loss`, it does not wait
    /// for missing replicas.
    pub fn verdict(&self, node: &NodeDir, accepts_loss: bool) -> Verdict {
        let is_persistent = node.desired().store.persistence != Persistence::None;
        let seconds = match node.desired().order {
            DesiredWriteOrder::One {
                wait_seconds: Some(wait),
            } => wait.min(GRACE_PERIOD_SECONDS),
            _ => GRACE_PERIOD_SECONDS,
        };
        let grace = SignedDuration::from_secs(seconds.into());
        self.decide(
            is_persistent && node.has_served(),
            accepts_loss,
            grace,
            Timestamp::now(),
        )
    }

    /// Permits `node` to serve the data that it has. The process that runs the node withdraws the
    /// permission after its use.
    pub fn grant(&self, node: &NodeDir, grant: fn(String) -> Grant) -> Result<()> {
        let own = self.reports().find(|it| it.node == node.name());
        node.set_grant(own.map(|it| grant(it.pod_uid.clone())).as_ref())
    }

    pub(crate) fn have_leader(&self) -> bool {
        let mut orders = self.reports().filter_map(report::order);
        orders.any(|it| it.role == OrderRole::Leader)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&str, Option<&NodeReport>)> {
        (self.0.iter()).map(|(name, report)| (name.as_str(), report.as_ref()))
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &NodeReport> {
        self.0.iter().filter_map(|(_, report)| report.as_ref())
    }

    fn decide(
        &self,
        had_data: bool,
        accepts_loss: bool,
        grace: SignedDuration,
        now: Timestamp,
    ) -> Verdict {
        if let Some(report) = self.reports().find(|it| may_serve(it)) {
            return Verdict::Settled(report.node.clone());
        }
        let heard = || {
            self.reports()
                .filter(|it| has_read_its_files(it) && has_read_its_position(it))
        };
        let names = self.0.iter().map(|(name, _)| name.clone());
        let mut missing: Vec<_> = names
            .filter(|it| heard().all(|own| own.node != *it))
            .collect();
        missing.sort();
        let full = || heard().filter(|it| !was_emptied(it, heard()));
        let keys = |report: &NodeReport| report.store.as_ref().map_or(0, |it| it.keys);
        let fullest = full().max_by_key(|it| (keys(it), Reverse(&it.node)));
        let volumes: Vec<_> = full()
            .filter_map(|it| Volume::of(&it.node, it, now))
            .collect();
        let has_waited = |report: &NodeReport| {
            let unproven = report.unproven.as_ref();
            unproven.is_some_and(|it| report.at.duration_since(it.since) >= grace)
        };
        // Keep waiting while a store loads large files, even beyond the grace period. Once it has
        // loaded them, two followers may elect a leader without a full copy.
        let is_loading = |it: &NodeReport| it.store.as_ref().is_some_and(|it| it.loading);
        let is_patient = !heard().any(has_waited) || self.reports().any(is_loading);
        let has_all = missing.is_empty() || 2 * witnesses(&volumes) > self.0.len() && !is_patient;
        let Some(fullest) = fullest.filter(|_| has_all || accepts_loss) else {
            return Verdict::Missing(missing);
        };
        match freshest(&volumes) {
            Some(freshest) => Verdict::Freshest(freshest.node.to_owned()),
            None if had_data && !accepts_loss => Verdict::Unknown(fullest.node.clone()),
            None if !had_data && keys(fullest) == 0 => Verdict::New(fullest.node.clone()),
            None => Verdict::Freshest(fullest.node.clone()),
        }
    }
}

/// Counts the volumes whose confirmed writes the freshest volume is known to have. Such a volume
/// holds every write that it confirmed, and can be compared with the freshest volume.
fn witnesses(volumes: &[Volume<'_>]) -> usize {
    let whole = || volumes.iter().filter(|it| it.has_all_confirmed());
    let best = freshest(volumes).and_then(|best| whole().find(|it| it.node == best.node));
    best.map_or(0, |best| {
        whole().filter(|it| it.is_ranked_with(best)).count()
    })
}

fn has_read_its_position(report: &NodeReport) -> bool {
    let unproven = report.unproven.as_ref();
    unproven.is_none_or(|it| it.applied_position != StoredPosition::Unread)
}

/// Whether the node has a proof, or may get one without a donor.
fn may_serve(report: &NodeReport) -> bool {
    report::is_proven(report)
        || report.proof.remembered.is_some()
        || report::permission(report) == Some(Permission::Open) && has_read_its_files(report)
}

/// Whether the node's report shows all its data. A node that is shutting down may still accept
/// writes, which it reports only after its next start.
fn has_read_its_files(report: &NodeReport) -> bool {
    report.store.as_ref().is_some_and(|it| !it.loading)
        && report.phase != NodePhase::Draining
        && !report::lacks_document(report)
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{Account, OrderPosition, ProofKind, StoreFacts, Unproven};
    use dynomite_protocol::applied_position::{AppliedPosition, Bound, Claim};

    use super::*;

    const NOW: Timestamp = Timestamp::constant(1_000_000, 0);

    /// The report of a waiting node with `keys` keys, whose last write was `ago` seconds ago.
    fn waiting(keys: u64, ago: Option<i64>) -> NodeReport {
        let mut report = NodeReport::new("", "", "", NOW);
        report.store = Some(StoreFacts {
            keys,
            ..StoreFacts::default()
        });
        let account = ago.map(|ago| Account {
            since: Some(Timestamp::UNIX_EPOCH),
            at: Timestamp::constant(NOW.as_second() - ago, 0),
            complete: true,
            written: None,
            keys: 5,
            received: None,
        });
        report.unproven = Some(Unproven {
            since: NOW,
            permission: None,
            account,
            applied_position: StoredPosition::Absent,
            is_flawed: false,
        });
        report
    }

    fn decide(reports: [Option<NodeReport>; 3], had_data: bool, accepts_loss: bool) -> Verdict {
        let named = ["a", "b", "c"]
            .into_iter()
            .zip(reports)
            .map(|(name, report)| {
                let node = name.to_owned();
                (node.clone(), report.map(|it| NodeReport { node, ..it }))
            });
        Replicas(named.collect()).decide(had_data, accepts_loss, SignedDuration::from_secs(1), NOW)
    }

    #[test]
    fn the_freshest_replica_serves_unless_its_files_are_gone() {
        let ring = |keys| {
            [
                waiting(5, Some(90)),
                waiting(5, Some(60)),
                waiting(keys, Some(30)),
            ]
        };
        let verdict = |keys| decide(ring(keys).map(Some), true, false);
        assert_eq!(verdict(5), Verdict::Freshest("c".into()));
        assert_eq!(verdict(0), Verdict::Freshest("b".into()));
    }

    #[test]
    fn only_a_person_gives_up_a_replica_that_is_silent_or_loads() {
        let mut loading = waiting(0, Some(1));
        loading.store.as_mut().unwrap().loading = true;
        let ring = || [None, Some(waiting(5, Some(60))), Some(loading.clone())];
        let missing = vec!["a".to_owned(), "c".to_owned()];
        assert_eq!(decide(ring(), true, false), Verdict::Missing(missing));
        assert_eq!(decide(ring(), true, true), Verdict::Freshest("b".into()));
    }

    #[test]
    fn a_majority_of_whole_volumes_goes_on_after_a_short_wait() {
        let found = |history, has_all_confirmed| {
            StoredPosition::from(Some(AppliedPosition {
                position: OrderPosition {
                    history,
                    ..OrderPosition::default()
                },
                claim: Some(Claim {
                    bound: Bound::Exact,
                    has_all_confirmed,
                }),
                data_id: 1,
            }))
        };
        let missing = || Verdict::Missing(vec!["c".into()]);
        for (second, waited, expected) in [
            (found(1, true), 1, Verdict::Freshest("a".into())),
            (found(1, true), 0, missing()),
            (found(1, false), 1, missing()),
            (found(2, true), 1, missing()),
            (StoredPosition::Absent, 1, missing()),
            (
                StoredPosition::Unread,
                1,
                Verdict::Missing(vec!["b".into(), "c".into()]),
            ),
        ] {
            let [first, second] = [found(1, true), second].map(|applied_position| {
                let mut report = waiting(5, Some(60));
                let unproven = report.unproven.as_mut().unwrap();
                unproven.applied_position = applied_position;
                unproven.since -= SignedDuration::from_secs(waited);
                Some(report)
            });
            let mut loading = waiting(0, None);
            loading.store.as_mut().unwrap().loading = true;
            let verdict = decide([first.clone(), second.clone(), Some(loading)], true, false);
            assert!(matches!(verdict, Verdict::Missing(_)), "{verdict:?}");
            assert_eq!(decide([first, second, None], true, false), expected);
        }
    }

    #[test]
    fn only_a_new_ring_begins_empty_by_itself() {
        let ring = || [(); 3].map(|()| Some(waiting(0, None)));
        assert_eq!(decide(ring(), false, false), Verdict::New("a".into()));
        assert_eq!(decide(ring(), true, false), Verdict::Unknown("a".into()));
        assert_eq!(decide(ring(), true, true), Verdict::Freshest("a".into()));
    }

    #[test]
    fn no_second_replica_is_chosen_beside_a_proof_or_a_grant() {
        let (mut proven, mut granted) = (waiting(1, None), waiting(1, Some(90)));
        proven.proof.kind = ProofKind::WarmUp;
        granted.unproven.as_mut().unwrap().permission = Some(Permission::Open);
        for first in [proven, granted] {
            let ring = [Some(first), Some(waiting(5, Some(1))), None];
            assert_eq!(decide(ring, true, true), Verdict::Settled("a".into()));
        }
    }
}
