//! Repairs a key that differs between replicas, by copying the correct value into the store. In
//! leader-based replication, a follower's store is read-only. So the leader writes the correct
//! value, and the write replicates to all followers.

use std::slice;
use std::time::Duration;

use dynomite_api::contract::{
    Broken, COMPARE_REPAIR_MAX, COMPARE_VALUE_MAX, Key, KeyVote, Leadership, OrderRole, Repairs,
};
use dynomite_lifecycle::{
    Comparison, Difference, Verdict, has_majority, leader_has_written, repairable, same, unchanged,
    verdict, verdict_with_leader,
};

use super::key_watch::KeyWatch;
use super::replicas::Replicas;
use super::round::MIN_STEP_DELAY;
use super::{Assignment, CompareError, Comparer, rewrites_keys};
use crate::engine_rest;

/// How many times a replica is asked to repair the same keys.
const REPAIR_TRIES: u32 = 3;

const REPAIR_BACKOFF: Duration = Duration::from_secs(1);

/// How many times a key must be seen to differ again before the node requests a full copy of the
/// data. A frequently written key, such as a lock, may show the same difference a few times by
/// chance.
const CONFIRMATIONS: usize = 32;

/// If a value's weight (size) exceeds this limit, its difference is confirmed only once. A single
/// read of such a value already takes long enough.
const CONFIRMED_WEIGHT_MAX: usize = 64 << 10;

impl Comparer {
    /// Asks each replica to repair its wrong keys. If the operator has not allowed repairs, only
    /// counts these keys.
    pub(super) async fn repair(
        &self,
        replicas: &mut Replicas<'_>,
        round: &mut Comparison,
        work: &Assignment,
    ) -> Result<(), Broken> {
        let mut found = round.differences().to_vec();
        if work.order.repair {
            for difference in &mut found {
                if let Err(why) = Self::choose_losers(replicas, difference).await {
                    self.log_failure(&why);
                    difference.losers.clear();
                    round.count_repairs(0, 1);
                }
            }
        }
        for at in 0..replicas.count() {
            let of_this = found.iter().filter(|found| found.losers.contains(&at));
            let keys: Vec<_> = of_this.map(|d| (d.key.clone(), d.votes.clone())).collect();
            if !work.order.repair {
                round.count_repairs(0, keys.len() as u64);
                continue;
            }
            for keys in keys.chunks(COMPARE_REPAIR_MAX) {
                let mut repairs = self.repair_at(replicas, at, keys).await;
                // Retry, so that a briefly busy store does not keep a difference until the next
                // comparison. Keys that are already repaired stay unchanged.
                for _ in 1..REPAIR_TRIES {
                    if repairs.left == 0 || !rewrites_keys(self.kind()) {
                        break;
                    }
                    tokio::time::sleep(REPAIR_BACKOFF).await;
                    let repaired = repairs.repaired;
                    repairs = self.repair_at(replicas, at, keys).await;
                    repairs.repaired += repaired;
                }
                if repairs.left > 0 {
                    tracing::warn!(left = repairs.left, why = repairs.why, "keys still differ");
                }
                round.count_repairs(repairs.repaired, repairs.left);
                self.tell(round);
                tokio::time::sleep(MIN_STEP_DELAY).await;
            }
        }
        Ok(())
    }

    /// Decides again which replicas have the wrong value, taking the leader into account. If the
    /// leader wrote its value itself, the followers that differ are wrong, even if they are the
    /// majority.
    async fn choose_losers(
        replicas: &mut Replicas<'_>,
        difference: &mut Difference,
    ) -> Result<(), CompareError> {
        let leadership = replicas.leadership(&difference.key).await?;
        if let Verdict::Differ { losers, .. } = verdict_with_leader(&difference.votes, &leadership)
        {
            difference.losers = losers;
        }
        Ok(())
    }

    pub(super) async fn leadership(&self, key: &Key) -> Result<Leadership, CompareError> {
        let (facts, has_written) = engine_rest::read_written(self.site.admin(), key).await?;
        let position = facts.position.filter(|it| it.in_sync && facts.majority);
        Ok(Leadership {
            term: position.map(|it| it.term),
            leads: facts.role == OrderRole::Leader,
            has_written,
            equal_in: self.state().equal_in,
        })
    }

    /// Logs why a differing key could not be repaired. Consecutive failures with the same cause are
    /// logged only once.
    pub(super) fn log_failure(&self, why: &CompareError) {
        let why = why.to_string();
        if std::mem::replace(&mut self.state().failure, why.clone()) != why {
            tracing::warn!(why, "a key that differs was not repaired");
        }
    }

    /// Asks the replica with the index `at` to repair these differing keys in its own store.
    async fn repair_at(
        &self,
        replicas: &mut Replicas<'_>,
        at: usize,
        keys: &[(Key, Vec<KeyVote>)],
    ) -> Repairs {
        if replicas.own == Some(at) {
            return self.repair_here(replicas, keys.to_vec()).await;
        }
        let asked = replicas.repair(at, keys.to_vec()).await;
        asked.unwrap_or_else(|broken| Repairs {
            repaired: 0,
            left: keys.len() as u64,
            why: broken.message,
        })
    }

    /// Overwrites these differing keys in the local store with the correct values. Skips a key if a
    /// replica's value has changed since the comparison read it.
    pub(super) async fn repair_here(
        &self,
        replicas: &mut Replicas<'_>,
        keys: Vec<(Key, Vec<KeyVote>)>,
    ) -> Repairs {
        let mut done = Repairs::default();
        for (key, before) in keys {
            match self.repair_key(replicas, &key, &before).await {
                Ok(true) => done.repaired += 1,
                Ok(false) => {}
                Err(why) => {
                    self.log_failure(&why);
                    done.left += 1;
                    done.why = why.to_string();
                }
            }
        }
        self.state().repaired_here += done.repaired;
        done
    }

    /// Repairs one key that differs between the replicas, and returns whether this node wrote the
    /// key. An error means that the key needs a repair but did not get it.
    async fn repair_key(
        &self,
        replicas: &mut Replicas<'_>,
        key: &Key,
        before: &[KeyVote],
    ) -> Result<bool, CompareError> {
        let own = replicas.own.ok_or(CompareError::NoReplica)?;
        if before.len() != replicas.count() {
            return Err(CompareError::NotAllowed);
        }
        // Start the `WATCH` first, so that it detects any write after the reads on which the
        // decision is based.
        let watch = if replicas.are_ordered {
            KeyWatch::at_leader(&self.site, key).await?
        } else {
            KeyWatch::at_own_store(&self.site, key).await?
        };
        let leadership = replicas.leadership(key).await?;
        let (winner, losers) = match verdict_with_leader(before, &leadership) {
            Verdict::Differ { winner, losers } => (winner, losers),
            Verdict::Same => return Ok(false),
            Verdict::Unclear => return Err(CompareError::Undecided),
        };
        if !rewrites_keys(self.kind()) || before[winner].detail().weight > COMPARE_VALUE_MAX {
            let is_original =
                leadership[winner].leads && leader_has_written(&leadership) == Some(true);
            if !is_original && !has_majority(before, winner) {
                return Err(CompareError::NoMajority);
            }
            if replicas.are_ordered && leadership[own].term.is_none() {
                return Err(CompareError::Lags);
            }
            if losers.contains(&own) {
                self.ask_for_copy(replicas, watch, key, before).await?;
            }
            return Ok(false);
        }
        let votes = replicas.votes(slice::from_ref(key)).await?.concat();
        if verdict(&votes) == Verdict::Same {
            return Ok(false);
        }
        let is_unchanged = if replicas.are_ordered {
            unchanged(&votes, before)
        } else {
            repairable(&votes, before)
        };
        if !is_unchanged {
            return Err(CompareError::WrittenMeanwhile);
        }
        if replicas.are_ordered && !losers.iter().any(|at| leadership[*at].leads) {
            watch.rewrite().await?;
        } else if losers.contains(&own) && !same(&votes[own], &votes[winner]) {
            Self::take_value(replicas, watch, key, (winner, &votes[winner])).await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Rechecks a key that differs between the replicas. If the difference persists, marks this
    /// node as outvoted, so that the operator makes it copy all data from another replica. An error
    /// means that the key still differs.
    async fn ask_for_copy(
        &self,
        replicas: &mut Replicas<'_>,
        watch: KeyWatch<'_>,
        key: &Key,
        before: &[KeyVote],
    ) -> Result<(), CompareError> {
        if self
            .state()
            .outvoted
            .is_some_and(|since| Some(since) == replicas.proof_since)
        {
            return Err(CompareError::NeedsCopy);
        }
        let is_heavy = before
            .iter()
            .any(|it| it.detail().weight > CONFIRMED_WEIGHT_MAX);
        for _ in 0..if is_heavy { 1 } else { CONFIRMATIONS } {
            if !unchanged(
                &replicas.votes(slice::from_ref(key)).await?.concat(),
                before,
            ) {
                return Ok(());
            }
            tokio::time::sleep(MIN_STEP_DELAY).await;
        }
        watch.confirm().await?;
        self.state().outvoted = replicas.proof_since;
        Err(CompareError::NeedsCopy)
    }

    /// Fails unless the local store still has the value that `vote` describes, and that value is
    /// small enough to be dumped in one step.
    pub(super) async fn check_unchanged(
        &self,
        key: &Key,
        vote: &KeyVote,
        in_pieces: bool,
    ) -> Result<(), CompareError> {
        let mut resumes = false;
        loop {
            match &self
                .own_votes(slice::from_ref(key), in_pieces, resumes)
                .await?[..]
            {
                [] if in_pieces => resumes = true,
                [now] if same(now, vote) && now.detail().weight <= COMPARE_VALUE_MAX => {
                    return Ok(());
                }
                _ => return Err(CompareError::WrittenMeanwhile),
            }
        }
    }

    /// Replaces the watched key's value with another replica's value, or deletes the key if that
    /// replica does not have it.
    pub(super) async fn take_value(
        replicas: &mut Replicas<'_>,
        watch: KeyWatch<'_>,
        key: &Key,
        (source, theirs): (usize, &KeyVote),
    ) -> Result<(), CompareError> {
        let KeyVote::Value { expires_at, .. } = theirs else {
            return watch.delete().await;
        };
        let dump = replicas.value(source, key, theirs).await?;
        watch.restore(&dump, *expires_at).await
    }
}
