//! Delays a snapshot until this node has caught up with its replicas. A snapshot of a lagging node
//! would be missing acknowledged writes.
//!
//! ```text
//! replica b  1 2 3 4 5 6 ┐ writes received when the snapshot is ordered
//! replica c  1 2 3 4 5   ┘
//! this node  1 2 3 4 ······ 5 6 ─▶ the snapshot starts
//! ```
//!
//! This node asks enough replicas to form a majority together with itself. Any two majorities
//! overlap. So if a majority has acknowledged a write, at least one of the nodes asked has
//! confirmed that write. That node may be this node itself, whose store may not have applied the
//! write yet.

use std::net::SocketAddr;
use std::time::Duration;

use dynomite_api::contract::{Donor, NodeDesired, Received};
use jiff::Timestamp;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::engine_rest::{self, EngineError};
use crate::job_failure::JobFailure;
use crate::peer_client::PeerClient;

/// How long a snapshot waits for writes that are still in flight. A node that was disconnected for
/// some seconds needs about as long again to receive its missed writes. Waiting longer is
/// pointless, because another replica has those writes and can take the snapshot.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one replica may take to answer.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between two checks of this node's received writes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Backoff before the replicas are asked again.
const REPLICA_BACKOFF: Duration = Duration::from_secs(1);

pub(super) struct CatchUp<'a> {
    /// The client of the other replicas; `None` outside a ring.
    pub(super) client: Option<&'a PeerClient>,
    pub(super) admin: SocketAddr,
    pub(super) desired: &'a NodeDesired,
    /// How long to wait for writes in flight.
    pub(super) max_wait: Duration,
    /// Called with the reason while the snapshot waits.
    pub(super) waits: &'a (dyn Fn(JobFailure) + Send + Sync),
}

/// Why this node may be missing acknowledged writes.
#[derive(Debug, thiserror::Error)]
enum Doubt {
    #[error(
        "only {have} of the {all} replicas can be asked what was written, so this node may lack \
         writes that were acknowledged"
    )]
    NoMajority { have: usize, all: usize },
    #[error("{count} writes that node {node} has have not arrived")]
    Lagging { count: u64, node: String },
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl CatchUp<'_> {
    /// Waits until this node has all writes that its replicas had a moment ago, and returns that
    /// moment. Fails after the timeout, so that another node can try.
    pub(super) async fn reached(self) -> Result<Timestamp, JobFailure> {
        let deadline = Instant::now() + self.max_wait;
        let mut at = Timestamp::now();
        if let Ok(None) = engine_rest::read_received(self.admin).await {
            // Do not wait if the engine gives its writes no sequence numbers, because it then
            // cannot tell which writes it has missed.
            return Ok(at);
        }
        let mut others = None;
        loop {
            let (doubt, pause) = match &others {
                None => {
                    at = Timestamp::now();
                    match self.ask_replicas().await {
                        Ok(received) => {
                            others = Some(received);
                            // Check at once, without sleeping: this node most likely has all writes
                            // already.
                            continue;
                        }
                        Err(doubt) => (doubt, REPLICA_BACKOFF),
                    }
                }
                Some(others) => match self.check_received(others).await {
                    Ok(()) => return Ok(at),
                    Err(doubt) => (doubt, POLL_INTERVAL),
                },
            };
            if Instant::now() >= deadline {
                let message = format!(
                    "no snapshot was taken, because {doubt}: take a new backup when a majority of \
                     the replicas is reachable and in sync"
                );
                return Err(JobFailure::retryable("WritesMissing", message));
            }
            (self.waits)(JobFailure::retryable("WritesOnTheirWay", doubt.to_string()));
            tokio::time::sleep(pause).await;
        }
    }

    /// Asks each replica, this node included, which writes it has confirmed. Fails unless a
    /// majority answers.
    async fn ask_replicas(&self) -> Result<Vec<(String, Received)>, Doubt> {
        let Some(client) = self.client else {
            return Ok(Vec::new());
        };
        let own = &self.desired.node;
        let is_replica =
            |datacenter: &str, token| datacenter == own.datacenter && token == own.token;
        let peers = self.desired.peers.iter();
        let others = peers
            .filter(|peer| is_replica(&peer.datacenter, peer.token))
            .count();
        let mut asked = JoinSet::new();
        for donor in &self.desired.donors {
            asked.spawn(received(client.clone(), donor.clone()));
        }
        let answers = asked.join_all().await;
        let answers: Vec<_> = answers.into_iter().flatten().collect();
        let (have, all) = (answers.len() + 1, others + 1);
        // Of two replicas, each has every write that a majority has.
        if have > all / 2 || all == 2 {
            let here = (
                own.name.clone(),
                engine_rest::read_received(self.admin).await?,
            );
            let numbered = answers.into_iter().chain([here]);

            return Ok(numbered
                .filter_map(|(name, it)| Some((name, it?.with_confirmed())))
                .collect());
        }
        Err(Doubt::NoMajority { have, all })
    }

    /// Checks that this node has received all the writes in `others`.
    async fn check_received(&self, others: &[(String, Received)]) -> Result<(), Doubt> {
        if others.is_empty() {
            return Ok(());
        }
        // Stop waiting on `None`. It means that the engine has meanwhile been replaced by an engine
        // that does not number writes.
        let Some(own) = engine_rest::read_received(self.admin).await? else {
            return Ok(());
        };
        let lacks = others.iter().map(|(name, other)| (own.awaits(other), name));
        let most = lacks.max().filter(|(lacks, _)| *lacks > 0);
        most.map_or(Ok(()), |(count, node)| {
            Err(Doubt::Lagging {
                count,
                node: node.clone(),
            })
        })
    }
}

/// Asks a replica which writes it has received. Returns its name and those writes, or `None` if it
/// does not answer.
async fn received(client: PeerClient, donor: Donor) -> Option<(String, Option<Received>)> {
    match tokio::time::timeout(REPLICA_TIMEOUT, client.received(&donor)).await {
        Ok(Ok(received)) => Some((donor.name, received)),
        Ok(Err(why)) => {
            tracing::debug!(
                node = donor.name, %why, "cannot read the received writes of a replica"
            );
            None
        }
        Err(_) => None,
    }
}
