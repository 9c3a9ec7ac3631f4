//! Compares this node's store with the other replicas of its token, and repairs it.
//!
//! ```text
//!  leader                                                another replica
//!  SCAN ─ keys ─▶ own votes                               votes (one EVAL between two writes)
//!     └──────── POST /v1/compare: votes? ───────────────▶  ┘
//!  differs twice ─▶ level: own store ◀── value? ─────────▶ DUMP, if it is unchanged
//!     └──────── POST /v1/compare: level? ───────────────▶ checks again, repairs its own store
//! ```
//!
//! A node answers and repairs only while it holds the order for the round. It writes only to its
//! own store, and only after it has checked the keys itself. An attacker who controls one node can
//! therefore make the other nodes check keys, and nothing more. With one order for the token,
//! a node asks the token's leader to write the key again instead.

mod answer_only_when_ordered;
mod ask_replicas;
mod lead_and_pace;
mod merge;
mod repair_by_copy_or_leader;
mod scan_and_skip_keys;
mod start_or_withdraw;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{
    Broken, CompareOrder, CompareReport, CompareRound, Key, KeyVote, NodeDesired, NodeReport,
};
use dynomite_lifecycle::SETTLE;

use self::lead_and_pace::LONGEST_REST;
use crate::peer_client::PeerClient;
use crate::site::Site;
use crate::store::StoreError;
use scan_and_skip_keys::LocalStore;

/// Compares this node with the other replicas of its token.
#[derive(Debug)]
pub(crate) struct Comparer {
    site: Arc<Site>,
    client: PeerClient,
    state: Mutex<Rounds>,
    /// The lock lets only one request at a time reach the store.
    own: tokio::sync::Mutex<Option<LocalStore>>,
    settle: Duration,
    longest_rest: Duration,
}

#[derive(Debug, Default)]
struct Rounds {
    last: Option<CompareRound>,
    merge: Option<CompareRound>,
    left: u64,
    repaired_here: u64,
}

impl Rounds {
    /// The last round of the order's kind. Merges do not count as regular comparisons.
    fn round(&mut self, order: &CompareOrder) -> &mut Option<CompareRound> {
        if order.merge.is_some() {
            &mut self.merge
        } else {
            &mut self.last
        }
    }
}

/// An order for this node, with the node's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Assignment {
    order: CompareOrder,
    own: String,
    cluster_uid: String,
    token: dynomite_api::Token,
    /// Whether the token has one order, so that repairs must go through the engine.
    is_ordered: bool,
    settle: Duration,
}

/// Why a replica's question was not answered, or a key was not repaired.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompareError {
    /// A failure that would also end a round.
    #[error("{}", .0.message)]
    Round(Broken),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("this node was not told of this comparison")]
    NoOrder,
    #[error("this cannot be asked now, or not for so many keys")]
    NotAllowed,
    #[error("this node is no replica of the token")]
    NoReplica,
    #[error("the key has changed since the vote")]
    ValueChanged,
    #[error("it was written meanwhile: the next comparison looks again")]
    WrittenMeanwhile,
}

impl From<Broken> for CompareError {
    fn from(broken: Broken) -> Self {
        Self::Round(broken)
    }
}

pub(crate) enum CompareReply {
    Json(Bytes),
    /// A value as the store dumps it.
    Value(Bytes),
}

impl Comparer {
    pub(crate) fn new(site: Arc<Site>, client: PeerClient) -> Self {
        Self {
            site,
            client,
            state: Mutex::default(),
            own: tokio::sync::Mutex::default(),
            settle: SETTLE,
            longest_rest: LONGEST_REST,
        }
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
            can_merge: true,
            merge: state.merge.clone(),
        });
    }

    /// Borrows the connection to the local store for one request.
    async fn own(&self) -> Result<BorrowedStore<'_>, Broken> {
        let mut place = self.own.lock().await;
        let own = match place.take() {
            Some(own) => own,
            None => LocalStore::open(&crate::store::sockets::current(&self.site)).await?,
        };
        Ok(BorrowedStore { place, own })
    }

    async fn own_votes(&self, keys: &[Key]) -> Result<Vec<KeyVote>, Broken> {
        let mut lent = self.own().await?;
        let votes = lent.own.votes(keys).await;
        lent.back(votes)
            .map_err(|why| scan_and_skip_keys::away(&why))
    }
}

/// The borrowed connection to the local store. It is returned only after a successful reply. After
/// an error or a cancelled request, the next request opens a new connection.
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

fn broken(reason: &str, message: impl Into<String>) -> Broken {
    Broken {
        reason: reason.to_owned(),
        message: message.into(),
    }
}
