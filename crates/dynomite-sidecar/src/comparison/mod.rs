//! Compares this node's store with the other replicas of its token, and repairs the keys that
//! differ.
//!
//! ```text
//!  leader                                                another replica
//!  SCAN ─ keys ─▶ own votes                               votes (one short EVAL for each piece)
//!     └──────── POST /v1/compare: votes? ───────────────▶  ┘
//!  differs twice ─▶ mend:  own store ◀── value? ─────────▶ DUMP, if it is unchanged
//!     └──────── POST /v1/compare: mend? ────────────────▶ checks again, repairs its own store
//! ```
//!
//! Each replica casts a *vote* on each key: a digest of its value, or that the key is absent. A
//! *round* is one comparison of all keys. The operator requests each round, and chooses the node
//! that leads it.
//!
//! A node answers and repairs only while the operator's request for that round is in force. The
//! node writes only to its own store, and only after it has checked the keys itself. An attacker
//! who controls one node can therefore make the other nodes check keys, and nothing more. In
//! leader-based replication, a node writes through the token's leader instead of to its own store.
//!
//! Some stores cannot rewrite single keys, and some keys are too large to be rewritten. The node
//! then only reports that it is outvoted, and the operator makes the node copy all data from
//! another replica.

mod key_names;
mod key_watch;
mod local_store;
mod merge;
mod repair;
mod replicas;
mod round;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{
    Broken, COMPARE_KEYS_MAX, COMPARE_REPAIR_MAX, CompareAsk, CompareOrder, CompareQuestion,
    CompareReport, CompareRound, CompareTally, Key, KeyVote, NodeDesired, NodeReport, OrderRole,
    ProofKind, Term,
};
use dynomite_lifecycle::{SETTLE_DELAY, settle_time};
use dynomite_protocol::hidden::without_value;
use dynomite_protocol::store::{Ability, StoreKind};
use jiff::Timestamp;
use serde::Serialize;
use tokio::sync::watch;

use crate::driver_channels::{ReplicationAsk, SidecarView};
use crate::engine_rest::EngineError;
use crate::peer_client::PeerClient;
use crate::site::Site;
use crate::store::StoreError;
use key_watch::KeyWatch;
use local_store::LocalStore;
use replicas::Replicas;
use round::MAX_STEP_DELAY;

/// Compares this node with the other replicas of its token.
#[derive(Debug)]
pub struct Comparer {
    site: Arc<Site>,
    client: PeerClient,
    state: Mutex<Rounds>,
    /// The kind of store. Set when the operator first requests a comparison.
    kind: OnceLock<StoreKind>,
    /// The connection to the local store. The lock lets only one request at a time reach the store.
    own: tokio::sync::Mutex<Option<LocalStore>>,
    settle: Duration,
    max_step_delay: Duration,
}

#[derive(Debug, Default)]
struct Rounds {
    last: Option<CompareRound>,
    merge: Option<CompareRound>,
    left: u64,
    repaired_here: u64,
    /// Set when the other replicas have outvoted this node's data, so that the node needs a full
    /// copy. The value is the start time of the node's proof at that moment. A full copy creates a
    /// new proof with another start time, and the node then stops counting as outvoted.
    outvoted: Option<Timestamp>,
    /// The Raft term of the latest comparison that this node led and that left all replicas equal.
    /// The term is read when the comparison begins.
    equal_in: Option<Term>,
    /// Why the repair of a key last failed in the current comparison. Kept so that the same cause
    /// is logged only once.
    failure: String,
}

impl Rounds {
    /// The latest run of the kind that `order` requests. The two kinds are regular comparisons, and
    /// merges, in which a node copies its missing values before it serves.
    fn round(&mut self, order: &CompareOrder) -> &mut Option<CompareRound> {
        if order.merge.is_some() {
            &mut self.merge
        } else {
            &mut self.last
        }
    }
}

/// The operator's request to compare or merge replicas, together with this node's identity and
/// state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Assignment {
    order: CompareOrder,
    own: String,
    cluster_uid: String,
    token: dynomite_api::Token,
    /// Whether the token has a leader and a replicated log, so that repairs must go through the
    /// engine.
    is_ordered: bool,
    /// Whether this node's token holds databases 1 to 15. Only the ring's first replica group does.
    /// Other groups may still have keys in those databases from an earlier restore. No client sees
    /// those keys, and repairing them would overwrite the first group's keys.
    has_databases: bool,
    proof_since: Option<Timestamp>,
    /// Whether this node may be missing keys, because it has only a partial copy of the data. See
    /// [`Proof::is_partial`](dynomite_api::contract::Proof::is_partial).
    is_partial: bool,
    settle: Duration,
}

/// Why this node could not answer another replica during a comparison, or could not repair a key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompareError {
    /// A failure that aborts the whole comparison.
    #[error("{}", .0.message)]
    Round(Broken),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{}", without_value(.0))]
    Json(#[from] serde_json::Error),
    #[error("this node was not told of this comparison")]
    NoOrder,
    #[error("this request is not allowed now, or has too many keys")]
    NotAllowed,
    #[error("this node is not a replica of the token")]
    NoReplica,
    #[error("the engine does not say which replica leads: {0}")]
    Engine(#[from] EngineError),
    #[error(
        "it is unknown whether the leader or its followers have the right value: if the next comparison says so too, replace the node whose data you trust least, which loses its values of the differing keys"
    )]
    Undecided,
    #[error("this node lags behind its leader: the next comparison checks the key again")]
    Lags,
    #[error("the key was written meanwhile: the next comparison checks it again")]
    WrittenMeanwhile,
    #[error(
        "the key is too large, or this store cannot repair single keys, so the node needs a copy of a replica: replace the node if no copy begins, which loses its values of the differing keys"
    )]
    NeedsCopy,
    #[error(
        "no majority agrees on a key: if the next comparison says so too, replace the node whose data you trust least, which loses its values of the differing keys"
    )]
    NoMajority,
}

impl From<Broken> for CompareError {
    fn from(broken: Broken) -> Self {
        Self::Round(broken)
    }
}

pub(crate) enum CompareReply {
    Json(Bytes),
    /// A value in the store's `DUMP` format.
    Value(Bytes),
}

impl Comparer {
    pub fn new(site: Arc<Site>, client: PeerClient) -> Self {
        Self {
            site,
            client,
            state: Mutex::default(),
            kind: OnceLock::new(),
            own: tokio::sync::Mutex::default(),
            settle: SETTLE_DELAY,
            max_step_delay: MAX_STEP_DELAY,
        }
    }

    fn kind(&self) -> StoreKind {
        self.kind.get().copied().unwrap_or_default()
    }

    fn state(&self) -> MutexGuard<'_, Rounds> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_to(&self, report: &mut NodeReport, desired: Option<&NodeDesired>) {
        let state = self.state();
        report.compare = Some(CompareReport {
            ordered: self.order(desired).map(|order| order.round),
            last: state.last.clone(),
            left: state.left,
            repaired_here: state.repaired_here,
            can_merge: desired.is_none_or(|it| rewrites_keys(it.store.kind)),
            outvoted: state.outvoted.is_some() && state.outvoted == report.proof.since,
            merge: state.merge.clone(),
        });
    }

    /// Borrows the connection to the local store for one request.
    async fn own(&self) -> Result<BorrowedStore<'_>, Broken> {
        let mut place = self.own.lock().await;
        let own = match place.take() {
            Some(own) => own,
            None => {
                LocalStore::open(&crate::store::sockets::current(&self.site), self.kind()).await?
            }
        };
        Ok(BorrowedStore { place, own })
    }

    async fn own_votes(
        &self,
        keys: &[Key],
        in_pieces: bool,
        resumes: bool,
    ) -> Result<Vec<KeyVote>, Broken> {
        let mut lent = self.own().await?;
        let votes = if in_pieces {
            lent.own.votes_in_pieces(keys, resumes).await
        } else {
            lent.own.votes_at_once(keys).await
        };
        lent.back(votes).map_err(|why| local_store::away(&why))
    }

    fn order<'a>(&self, desired: Option<&'a NodeDesired>) -> Option<&'a CompareOrder> {
        let order = desired?.compare.as_ref()?;
        (order.pod_uid == self.site.pod_uid).then_some(order)
    }

    /// The operator's current request to compare or merge replicas, if this node can take part. For
    /// a comparison, the node must be serving. A merge copies missing values before a node serves,
    /// so the node must have no proof.
    fn work(&self, view: &SidecarView) -> Option<Assignment> {
        let desired = view.desired.as_deref()?;
        let order = self.order(Some(desired))?;
        let kind = *self.kind.get_or_init(|| desired.store.kind);
        let takes_part = match order.merge {
            Some(_) => rewrites_keys(kind) && view.report.proof.kind == ProofKind::Unproven,
            None => view.donates && view.ready,
        };
        if !takes_part {
            return None;
        }
        let timeout = Duration::from_millis(u64::from(desired.engine.timeout_ms));
        let facts = view.report.engine.as_ref().and_then(|it| it.order.as_ref());
        let has_role = facts.is_some_and(|facts| facts.role != OrderRole::Classical);
        let first_group = desired.log.first_group;
        Some(Assignment {
            has_databases: first_group.is_some_and(|it| it.0 == desired.node.token.0),
            proof_since: view.report.proof.since,
            is_partial: view.report.proof.is_partial,
            is_ordered: has_role && order.merge.is_none(),
            order: order.clone(),
            own: desired.node.name.clone(),
            cluster_uid: desired.cluster.uid.clone(),
            token: desired.node.token,
            settle: settle_time(self.settle, timeout),
        })
    }

    /// Runs each comparison or merge that the operator tells this node to lead. Returns when the
    /// sidecar's main loop exits.
    pub(crate) async fn attend(self: Arc<Self>, mut view: watch::Receiver<SidecarView>) {
        loop {
            let work = self.work(&view.borrow_and_update());
            let led = |order: &CompareOrder| {
                let mut state = self.state();
                let last = state
                    .round(order)
                    .as_ref()
                    .filter(|last| last.round == order.round);
                last.is_some_and(|last| last.finished_at.is_some())
            };
            match work {
                Some(work) if work.order.leader == work.own && !led(&work.order) => {
                    let term = term_of(&view.borrow().report);
                    let goes_on = |view: &SidecarView| self.work(view).as_ref() == Some(&work);
                    let withdrawn = async {
                        // Ignore an error, because it only means that the sidecar's main loop has
                        // exited.
                        let _ = view.wait_for(|view| !goes_on(view)).await;
                    };
                    self.begins(&work);
                    let ended = tokio::select! {
                        ended = self.lead(&work, term) => ended,
                        () = withdrawn => match work.order.merge {
                            // Do not record a withdrawn merge as failed, because the operator
                            // requests it again once all replicas are reachable.
                            Some(_) => continue,
                            None => Err(broken("Withdrawn", "the ring is not settled any more")),
                        },
                    };
                    self.ends(&work.order, ended);
                }
                other => {
                    if other.is_none() {
                        *self.own.lock().await = None;
                        self.state().failure.clear();
                    }
                    if view.changed().await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn begins(&self, work: &Assignment) {
        tracing::info!(round = work.order.round, "comparison of replicas started");
        let mut state = self.state();
        let last = state.round(&work.order);
        if work.order.merge.is_some()
            && last
                .as_ref()
                .is_some_and(|last| last.round == work.order.round)
        {
            return;
        }
        *last = Some(CompareRound {
            round: work.order.round,
            basis: work.order.basis.clone(),
            started_at: Timestamp::now(),
            finished_at: None,
            broken: None,
            found: CompareTally::default(),
        });
    }

    fn ends(&self, order: &CompareOrder, ended: Result<(), Broken>) {
        let state = &mut *self.state();
        if let Some(last) = state.round(order) {
            last.finished_at = Some(Timestamp::now());
            last.broken = ended.err();
            tracing::info!(round = last.round, found = ?last.found, broken = ?last.broken, "comparison of replicas ended");
            if last.broken.is_none() && order.merge.is_none() {
                state.left = last.found.left;
            }
        }
    }

    /// Answers another replica's request during a comparison.
    pub(crate) async fn answer(
        &self,
        view: &watch::Receiver<SidecarView>,
        from: &ReplicationAsk,
        mut question: CompareQuestion,
    ) -> Result<CompareReply, CompareError> {
        let work = self.work(&view.borrow()).filter(|work| {
            (work.order.round, &work.cluster_uid, work.token)
                == (question.round, &from.cluster_uid, from.token)
        });
        let Some(work) = work else {
            return Err(CompareError::NoOrder);
        };
        if !question.all_databases {
            key_names::convert(&mut question.ask, key_names::from_plain);
        } else if !work.has_databases {
            return Err(CompareError::NotAllowed);
        }
        match question.ask {
            CompareAsk::Keys { cursor } => {
                let mut lent = self.own().await?;
                let found = lent.own.keys(&cursor, question.all_databases).await;
                let mut found = lent.back(found)?;
                found.knows_databases = work.has_databases;
                if !question.all_databases {
                    found.keys.iter_mut().for_each(key_names::to_plain);
                }
                json(&found)
            }
            CompareAsk::Votes { keys, resumes }
                if keys.len() <= COMPARE_KEYS_MAX && !keys.is_empty() =>
            {
                let votes = self.own_votes(&keys, question.in_pieces, resumes).await?;
                json(&cast(votes, work.is_partial))
            }
            CompareAsk::Leadership { key } => json(&self.leadership(&key).await?),
            CompareAsk::Value { key, is } => {
                let watch = KeyWatch::at_own_store(&self.site, &key).await?;
                self.check_unchanged(&key, &is, question.in_pieces).await?;
                Ok(CompareReply::Value(watch.dump().await?.into()))
            }
            CompareAsk::Mend { keys } if keys.len() <= COMPARE_REPAIR_MAX && work.order.repair => {
                let mut replicas = Replicas::new(self, &work, question.in_pieces);
                replicas.all_databases = question.all_databases;
                json(&self.repair_here(&mut replicas, keys).await)
            }
            _ => Err(CompareError::NotAllowed),
        }
    }
}

/// The connection to the local store, borrowed for one request. The connection is put back only
/// after a successful reply. After an error or a cancelled request, the next request opens a new
/// connection.
struct BorrowedStore<'a> {
    place: tokio::sync::MutexGuard<'a, Option<LocalStore>>,
    own: LocalStore,
}

impl BorrowedStore<'_> {
    fn back<T>(mut self, answer: Result<T, StoreError>) -> Result<T, StoreError> {
        if answer.is_ok() {
            *self.place = Some(self.own);
        }
        answer
    }
}

/// Adjusts the store's votes (its descriptions of each key's value) before they are sent. A node
/// that has only a partial copy of the data abstains on a missing key, instead of voting that the
/// key is absent.
fn cast(mut votes: Vec<KeyVote>, is_partial: bool) -> Vec<KeyVote> {
    for vote in votes.iter_mut().filter(|it| **it == KeyVote::Absent) {
        *vote = dynomite_lifecycle::vote_without_key(is_partial);
    }
    votes
}

/// Whether single keys can be copied between stores of this kind. The copy uses `DUMP` and
/// `RESTORE`, so it needs the same ability as resharding.
fn rewrites_keys(kind: StoreKind) -> bool {
    kind.has(Ability::Resharding)
}

fn term_of(report: &NodeReport) -> Option<Term> {
    Some(report.engine.as_ref()?.order.as_ref()?.position?.term)
}

fn broken(reason: &str, message: impl Into<String>) -> Broken {
    Broken {
        reason: reason.to_owned(),
        message: message.into(),
    }
}

fn json(value: &impl Serialize) -> Result<CompareReply, CompareError> {
    let body = serde_json::to_vec(value)?;
    Ok(CompareReply::Json(body.into()))
}
