//! Merges diverged replicas into this node. Before the node serves, it copies its missing values
//! from the other replicas.
//!
//! During a merge no replica accepts writes, and clients are waiting. So a merge checks each key
//! only once, does not throttle itself, and reads each key in a single step instead of in pieces.

use dynomite_api::contract::{Broken, COMPARE_KEYS_MAX, CompareTally, Key, Merge};
use dynomite_lifecycle::{Verdict, merge_source, verdict};

use super::key_watch::KeyWatch;
use super::local_store::away;
use super::replicas::Replicas;
use super::round::meet;
use super::{Assignment, Comparer};

/// How many times a merge is attempted when requests fail.
const ATTEMPTS: u32 = 3;

impl Comparer {
    /// Copies this node's missing values from the other replicas. Starts again after a failed
    /// request.
    pub(super) async fn merge(&self, work: &Assignment, merge: Merge) -> Result<(), Broken> {
        // Fail at once if the local store cannot be compared, so that clients do not wait for the
        // other replicas.
        let mut lent = self.own().await?;
        let detached = lent.own.leave_feed().await;
        lent.back(detached).map_err(|why| away(&why))?;
        let mut attempt = 1;
        loop {
            let mut replicas = Replicas::new(self, work, false);
            meet(&mut replicas, work).await?;
            match self.walk(&mut replicas, merge).await {
                Err(_) if attempt < ATTEMPTS => attempt += 1,
                ended => return ended,
            }
        }
    }

    /// Scans the keys of all replicas, and copies the values that this node is missing. This node
    /// is the first of `replicas`.
    async fn walk(&self, replicas: &mut Replicas<'_>, merge: Merge) -> Result<(), Broken> {
        let repaired = self
            .state()
            .merge
            .as_ref()
            .map_or(0, |round| round.found.repaired);
        let mut tally = CompareTally {
            repaired,
            ..CompareTally::default()
        };
        for at in 0..replicas.count() {
            let mut cursor = "0".to_owned();
            loop {
                let found = self.unseen_keys(replicas, at, cursor).await?;
                for keys in found.keys.chunks(COMPARE_KEYS_MAX) {
                    self.merge_keys(replicas, keys, merge, &mut tally).await?;
                }
                if let Some(round) = &mut self.state().merge {
                    round.found = tally;
                }
                cursor = found.cursor;
                if cursor == "0" {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn merge_keys(
        &self,
        replicas: &mut Replicas<'_>,
        keys: &[Key],
        merge: Merge,
        tally: &mut CompareTally,
    ) -> Result<(), Broken> {
        for (key, votes) in keys.iter().zip(replicas.votes(keys).await?) {
            tally.compared += 1;
            let Some(source) = merge_source(&votes, merge) else {
                let is_confirmed =
                    votes.iter().filter(|vote| **vote == votes[0]).count() >= merge.deciding;
                match verdict(&votes) {
                    Verdict::Unclear => tally.skipped += 1,
                    Verdict::Differ { .. } if !is_confirmed => tally.left += 1,
                    _ => {}
                }
                continue;
            };
            tally.different += 1;
            let taken = async {
                let watch = KeyWatch::at_own_store(&self.site, key).await?;
                self.check_unchanged(key, &votes[0], false).await?;
                Self::take_value(replicas, watch, key, (source, &votes[source])).await
            };
            match taken.await {
                Ok(()) => tally.repaired += 1,
                Err(why) => {
                    self.log_failure(&why);
                    tally.left += 1;
                }
            }
        }
        Ok(())
    }
}
