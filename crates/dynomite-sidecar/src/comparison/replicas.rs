//! Sends the requests of a key-by-key comparison to the token's replicas, including this node.

use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{
    Broken, CompareAsk, CompareKeys, CompareQuestion, Key, KeyVote, Leadership, Repairs,
};
use dynomite_protocol::hidden::without_value;
use jiff::Timestamp;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::{Assignment, CompareError, Comparer, broken, key_names};
use crate::driver_channels::ReplicationAsk;
use crate::peer_client::CompareLink;

/// The delay after reading one piece of a large key, as a multiple of the time that the read took.
const PIECE_DELAY_FACTOR: u32 = 3;

/// The total weight (size) of values that even a slow replica can check in one second.
const WEIGHT_PER_SECOND: u64 = 128 << 10;

/// The extra timeout for a request to repair keys. The replica needs this time to read the values
/// again before it repairs them.
fn work_of(ask: &CompareAsk) -> Duration {
    let CompareAsk::Mend { keys } = ask else {
        return Duration::ZERO;
    };
    let weights = keys
        .iter()
        .flat_map(|(_, votes)| votes)
        .map(|it| it.detail().weight as u64);
    Duration::from_secs(weights.fold(0, u64::saturating_add) / WEIGHT_PER_SECOND)
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Replicas<'a> {
    comparer: &'a Comparer,
    round: u64,
    in_pieces: bool,
    is_partial: bool,
    /// Whether databases 1 to 15 are compared too.
    pub(super) all_databases: bool,
    /// The name of each replica and the connection to it, in the order in which the operator lists
    /// them. The connection is `None` for this node.
    links: Vec<(String, Option<CompareLink>)>,
    /// This node's index in `links`.
    pub(super) own: Option<usize>,
    /// Whether the token uses leader-based replication.
    pub(super) are_ordered: bool,
    /// The time since which this node has had its current proof.
    pub(super) proof_since: Option<Timestamp>,
}

impl<'a> Replicas<'a> {
    pub(super) fn new(comparer: &'a Comparer, work: &Assignment, in_pieces: bool) -> Self {
        let ask = ReplicationAsk {
            node: work.own.clone(),
            cluster_uid: work.cluster_uid.clone(),
            token: work.token,
        };
        let replicas = &work.order.replicas;
        let links = replicas.iter().map(|replica| {
            let link = || comparer.client.link(replica.clone(), ask.clone());
            let link = (replica.name != work.own).then(link);
            (replica.name.clone(), link)
        });
        Self {
            comparer,
            round: work.order.round,
            in_pieces,
            is_partial: work.is_partial,
            all_databases: false,
            links: links.collect(),
            own: replicas.iter().position(|r| r.name == work.own),
            are_ordered: work.is_ordered,
            proof_since: work.proof_since,
        }
    }

    pub(super) fn read_in_pieces(&mut self) {
        self.in_pieces = true;
    }

    pub(super) fn are_read_in_pieces(&self) -> bool {
        self.in_pieces
    }

    pub(super) fn count(&self) -> usize {
        self.links.len()
    }

    async fn ask(&mut self, at: usize, mut ask: CompareAsk) -> Result<Bytes, Broken> {
        let (name, link) = &mut self.links[at];
        let Some(link) = link else {
            return Err(broken(
                "AskedItself",
                "a node cannot send a request to itself",
            ));
        };
        if !self.all_databases {
            key_names::convert(&mut ask, key_names::to_plain);
        }
        let question = CompareQuestion {
            round: self.round,
            ask,
            in_pieces: self.in_pieces,
            all_databases: self.all_databases,
        };
        let body = serde_json::to_vec(&question);
        let body = body.map_err(|error| broken("Unspeakable", error.to_string()))?;
        let answer = link.ask(body.into(), work_of(&question.ask)).await;
        answer.map_err(|why| broken("ReplicaAway", format!("node {name}: {why}")))
    }

    async fn hear<T: DeserializeOwned>(&mut self, at: usize, ask: CompareAsk) -> Result<T, Broken> {
        let answer = self.ask(at, ask).await?;
        serde_json::from_slice(&answer).map_err(|error| {
            let message = format!("node {}: {}", self.links[at].0, without_value(&error));
            broken("AnswerUnreadable", message)
        })
    }

    /// The next batch of another replica's keys.
    pub(super) async fn keys(&mut self, at: usize, cursor: String) -> Result<CompareKeys, Broken> {
        let mut found: CompareKeys = self.hear(at, CompareAsk::Keys { cursor }).await?;
        if !self.all_databases {
            found.keys.iter_mut().for_each(key_names::from_plain);
        }
        Ok(found)
    }

    async fn votes_of(&mut self, at: usize, keys: &[Key]) -> Result<Vec<KeyVote>, Broken> {
        let mut votes = Vec::with_capacity(keys.len());
        let mut resumes = false;
        while votes.len() < keys.len() {
            let (rest, began) = (&keys[votes.len()..], Instant::now());
            let more: Vec<KeyVote> = if self.own == Some(at) {
                let votes = self.comparer.own_votes(rest, self.in_pieces, resumes);
                super::cast(votes.await?, self.is_partial)
            } else {
                let keys = rest.to_vec();
                self.hear(at, CompareAsk::Votes { keys, resumes }).await?
            };
            resumes = true;
            if self.in_pieces && more.len() < rest.len() {
                let pause = began.elapsed() * PIECE_DELAY_FACTOR;
                tokio::time::sleep(pause.min(self.comparer.max_step_delay)).await;
            } else if more.is_empty() || more.len() > rest.len() {
                let message = format!("node {} sent the wrong number of votes", self.links[at].0);
                return Err(broken("AnswerUnreadable", message));
            }
            votes.extend(more);
        }
        Ok(votes)
    }

    /// For each of these keys, the vote of every replica. A vote is the digest of the replica's
    /// value, or says that the key is absent.
    pub(super) async fn votes(&mut self, keys: &[Key]) -> Result<Vec<Vec<KeyVote>>, Broken> {
        let mut votes = vec![Vec::with_capacity(self.count()); keys.len()];
        for at in 0..self.count() {
            let of_replica = self.votes_of(at, keys).await?;
            for (of_key, vote) in votes.iter_mut().zip(of_replica) {
                // With a leader, count an abstention as "absent". A store that evicts keys abstains
                // on a missing key, because it may have evicted the key. But here only the leader
                // evicts, and the followers repeat its evictions.
                let counts = self.are_ordered && self.in_pieces && vote == KeyVote::Abstains;
                of_key.push(if counts { KeyVote::Absent } else { vote });
            }
        }
        Ok(votes)
    }

    /// Asks each replica for its role and term, and whether it has written `key` as the leader.
    /// Sidecars of older releases cannot report this, so their entries keep the default value.
    pub(super) async fn leadership(&mut self, key: &Key) -> Result<Vec<Leadership>, CompareError> {
        let mut all = vec![Leadership::default(); self.count()];
        if !self.are_ordered {
            return Ok(all);
        }
        for (at, replica) in all.iter_mut().enumerate() {
            if self.own == Some(at) {
                *replica = self.comparer.leadership(key).await?;
            } else if self.in_pieces {
                *replica = self
                    .hear(at, CompareAsk::Leadership { key: key.clone() })
                    .await?;
            }
        }
        Ok(all)
    }

    /// Fetches a key's `DUMP` from another replica. Fails if the value has changed since that
    /// replica described it as `is`.
    pub(super) async fn value(
        &mut self,
        at: usize,
        key: &Key,
        is: &KeyVote,
    ) -> Result<Bytes, Broken> {
        let ask = CompareAsk::Value {
            key: key.clone(),
            is: is.clone(),
        };
        self.ask(at, ask).await
    }

    /// Asks another replica to repair these differing keys in its own store.
    pub(super) async fn repair(
        &mut self,
        at: usize,
        keys: Vec<(Key, Vec<KeyVote>)>,
    ) -> Result<Repairs, Broken> {
        self.hear(at, CompareAsk::Mend { keys }).await
    }
}
