//! Leads a key-by-key comparison of a token's replicas: scans the keys of every replica, and
//! rechecks the keys that differ.

use std::time::Duration;

use dynomite_api::contract::{Broken, CompareKeys, Term};
use dynomite_lifecycle::Comparison;
use tokio::time::Instant;

use super::replicas::Replicas;
use super::{Assignment, Comparer, local_store};

/// After each step, the comparison sleeps this many times as long as the step took. So it keeps the
/// store and the sidecar busy for only a tenth of the time.
const STEP_DELAY_FACTOR: u32 = 9;

pub(super) const MIN_STEP_DELAY: Duration = Duration::from_millis(5);

/// How long the other replicas may take to receive the operator's request for this comparison.
const ORDER_ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval between checks whether a replica has received the operator's request.
const ORDER_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How many differing keys are rechecked in one batch.
const SECOND_LOOKS: usize = 64;

/// The longest delay between two steps. A very slow step has spent its time waiting, not working,
/// so it needs no proportional delay.
pub(super) const MAX_STEP_DELAY: Duration = Duration::from_secs(1);

impl Comparer {
    pub(super) async fn lead(&self, work: &Assignment, term: Option<Term>) -> Result<(), Broken> {
        if let Some(merge) = work.order.merge {
            return self.merge(work, merge).await;
        }
        let mut replicas = Replicas::new(self, work, false);
        let began = Instant::now();
        let mut round = Comparison::default();
        if meet(&mut replicas, work).await? {
            replicas.read_in_pieces();
            let lent = self.own().await?;
            let key = lent.own.key_of_indexes();
            if let Some(key) = lent.back(Ok(key)).map_err(|why| local_store::away(&why))? {
                let votes = replicas.votes(std::slice::from_ref(&key)).await?.concat();
                round.first(key, votes, began.elapsed());
            }
        }
        // Scan the local keys first, and then the keys that only other replicas have.
        let own = replicas.own;
        let others = (0..replicas.count()).filter(|at| own != Some(*at));
        let places: Vec<usize> = own.into_iter().chain(others).collect();
        'places: for at in places {
            let mut cursor = "0".to_owned();
            loop {
                let step = Instant::now();
                cursor = self
                    .step(&mut replicas, at, cursor, &mut round, began)
                    .await?;
                self.tell(&round);
                if round.is_full() {
                    self.second(&mut replicas, &mut round, (began, work.settle))
                        .await?;
                }
                if round.is_over() {
                    round.ends_early();
                    break 'places;
                }
                if cursor == "0" {
                    break;
                }
                let rest =
                    (step.elapsed() * STEP_DELAY_FACTOR).clamp(MIN_STEP_DELAY, self.max_step_delay);
                tokio::time::sleep(rest).await;
            }
        }
        self.second(&mut replicas, &mut round, (began, work.settle))
            .await?;
        self.repair(&mut replicas, &mut round, work).await?;
        self.tell(&round);
        let is_whole =
            replicas.are_read_in_pieces() && replicas.all_databases == work.has_databases;
        if is_whole && round.tally().left == 0 && !round.tally().more {
            self.state().equal_in = term;
        }
        Ok(())
    }

    pub(super) fn tell(&self, round: &Comparison) {
        if let Some(last) = &mut self.state().last {
            last.found = round.tally();
        }
    }

    /// Compares one batch of a replica's keys and returns the next cursor.
    async fn step(
        &self,
        replicas: &mut Replicas<'_>,
        at: usize,
        cursor: String,
        round: &mut Comparison,
        began: Instant,
    ) -> Result<String, Broken> {
        let found = self.unseen_keys(replicas, at, cursor).await?;
        round.count_long_names(found.long_names);
        for keys in found.keys.chunks(dynomite_api::contract::COMPARE_KEYS_MAX) {
            let votes = replicas.votes(keys).await?;
            for (key, votes) in keys.iter().zip(votes) {
                round.first(key.clone(), votes, began.elapsed());
            }
        }
        Ok(found.cursor)
    }

    /// Returns the next batch of a replica's keys. For another replica, leaves out the keys that
    /// the local store has too, because the local scan has covered them.
    pub(super) async fn unseen_keys(
        &self,
        replicas: &mut Replicas<'_>,
        at: usize,
        cursor: String,
    ) -> Result<CompareKeys, Broken> {
        if replicas.own == Some(at) {
            let mut lent = self.own().await?;
            let keys = lent.own.keys(&cursor, replicas.all_databases).await;
            return lent.back(keys).map_err(|why| local_store::away(&why));
        }
        let mut found = replicas.keys(at, cursor).await?;
        let mut lent = self.own().await?;
        let absent = lent.own.absent(found.keys).await;
        found.keys = lent.back(absent).map_err(|why| local_store::away(&why))?;
        found.long_names = 0;
        Ok(found)
    }

    /// Rechecks the keys that differed, after writes in flight have had time to arrive.
    async fn second(
        &self,
        replicas: &mut Replicas<'_>,
        round: &mut Comparison,
        (began, settle): (Instant, Duration),
    ) -> Result<(), Broken> {
        let Some(ripe) = round.ripe_at(settle) else {
            return Ok(());
        };
        tokio::time::sleep_until(began + ripe).await;
        loop {
            let keys = round.next(SECOND_LOOKS);
            if keys.is_empty() {
                return Ok(());
            }
            let votes = replicas.votes(&keys).await?;
            for (key, votes) in keys.iter().zip(votes) {
                round.second(key, votes);
            }
            tokio::time::sleep(MIN_STEP_DELAY).await;
        }
    }
}

/// Waits until every other replica has received the operator's request for this comparison. The
/// operator sends the request to one node at a time. Returns whether all replicas can read large
/// keys in pieces. Also includes databases 1 to 15 in the comparison if every replica supports
/// them.
pub(super) async fn meet(replicas: &mut Replicas<'_>, work: &Assignment) -> Result<bool, Broken> {
    let (mut read_pieces, mut all_databases) = (true, work.has_databases);
    let deadline = Instant::now() + ORDER_ARRIVAL_TIMEOUT;
    for at in 0..replicas.count() {
        while replicas.own != Some(at) {
            match replicas.keys(at, "0".to_owned()).await {
                Ok(found) => {
                    read_pieces &= found.reads_pieces;
                    all_databases &= found.knows_databases;
                    break;
                }
                Err(broken) if Instant::now() >= deadline => return Err(broken),
                Err(_) => tokio::time::sleep(ORDER_POLL_INTERVAL).await,
            }
        }
    }
    replicas.all_databases = all_databases;
    Ok(read_pieces)
}
