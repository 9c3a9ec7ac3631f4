//! Repairs a key by copying the winning value into the store. While its token has one order, a
//! follower's store is read-only. So the leader writes the key again, and its value wins everywhere.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use dynomite_api::contract::{Broken, COMPARE_REPAIR_MAX, Key, KeyVote, Repairs};
use dynomite_lifecycle::{Comparison, Verdict, repairable, verdict};
use redis::ConnectionAddr;

use super::replicas::Replicas;
use super::round::REST_LEAST;
use super::{Assignment, CompareError, Comparer, rewrites_keys};
use crate::store::{self, StoreError};

const REWRITE: &str = include_str!("rewrite.lua");

/// How often a replica is asked to repair the same keys.
const REPAIR_TRIES: u32 = 3;

const REPAIR_PAUSE: Duration = Duration::from_secs(1);

/// How often a difference must be seen again before it costs a whole copy. A busy lock may differ in
/// the same way a few times by chance.
const CONFIRMATIONS: usize = 32;

/// Rewrites a key through the engine: by its socket if it has one, else by its client port. This
/// changes no value at the leader, so it is safe beside any write of a client.
async fn rewrite(socket: PathBuf, port: SocketAddr, key: &Key) -> Result<(), StoreError> {
    let mut connection = match store::connect(ConnectionAddr::Unix(socket)).await {
        Ok(connection) => connection,
        Err(_) => store::connect(ConnectionAddr::Tcp(port.ip().to_string(), port.port())).await?,
    };
    let mut script = redis::cmd("EVAL");
    script.arg(REWRITE).arg(1).arg(&key.0);
    Ok(script.exec_async(&mut connection).await?)
}

impl Comparer {
    /// Asks each replica to repair its own store.
    pub(super) async fn repair(
        &self,
        replicas: &mut Replicas<'_>,
        round: &mut Comparison,
        work: &Assignment,
    ) -> Result<(), Broken> {
        let found = round.differences().to_vec();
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
                    tokio::time::sleep(REPAIR_PAUSE).await;
                    let repaired = repairs.repaired;
                    repairs = self.repair_at(replicas, at, keys).await;
                    repairs.repaired += repaired;
                }
                if repairs.left > 0 {
                    tracing::warn!(left = repairs.left, why = repairs.why, "keys still differ");
                }
                round.count_repairs(repairs.repaired, repairs.left);
                self.tell(round);
                tokio::time::sleep(REST_LEAST).await;
            }
        }
        Ok(())
    }

    /// Asks one replica to repair these keys in its own store.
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

    /// Repairs these keys in the local store, unless a replica's value has changed since the vote.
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
                    done.left += 1;
                    done.why = why.to_string();
                }
            }
        }
        self.state().repaired_here += done.repaired;
        done
    }

    /// Whether the key was repaired. An error means that a needed repair did not happen.
    async fn repair_key(
        &self,
        replicas: &mut Replicas<'_>,
        key: &Key,
        before: &[KeyVote],
    ) -> Result<bool, CompareError> {
        let own = replicas.own.ok_or(CompareError::NoReplica)?;
        if !rewrites_keys(self.kind()) {
            return self
                .ask_for_copy(replicas, own, key, before)
                .await
                .map(|()| false);
        }
        let votes = replicas.votes(std::slice::from_ref(key)).await?;
        let votes = votes.into_iter().next().unwrap_or_default();
        // A rewrite cannot undo a write, so it needs no unchanged votes.
        if !replicas.are_ordered && !repairable(&votes, before) {
            return Err(CompareError::WrittenMeanwhile);
        }
        let Verdict::Differ { winner, losers } = verdict(&votes) else {
            return Ok(false);
        };
        if !losers.contains(&own) {
            return Ok(false);
        }
        if replicas.are_ordered {
            rewrite(self.site.engine_socket(), self.site.client(), key).await?;
            return Ok(true);
        }
        let taken = self.take_value(replicas, key, &votes[own], (winner, &votes[winner]));
        taken
            .await?
            .then_some(true)
            .ok_or(CompareError::WrittenMeanwhile)
    }

    /// Reports this node as outvoted if the difference lasts. An error means that the key still differs.
    async fn ask_for_copy(
        &self,
        replicas: &mut Replicas<'_>,
        own: usize,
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
        let is_majority =
            |vote: &&KeyVote| before.iter().filter(|it| it == vote).count() * 2 > before.len();
        let majority = before
            .iter()
            .find(is_majority)
            .ok_or(CompareError::NoMajority)?;
        for _ in 0..CONFIRMATIONS {
            let votes = replicas.votes(std::slice::from_ref(key)).await?;
            if votes != [before] || before[own] == *majority {
                return Ok(());
            }
            tokio::time::sleep(REST_LEAST).await;
        }
        self.state().outvoted = replicas.proof_since;
        Err(CompareError::NeedsCopy)
    }

    /// Copies another replica's value into the local store; `false` if the key was written
    /// meanwhile.
    pub(super) async fn take_value(
        &self,
        replicas: &mut Replicas<'_>,
        key: &Key,
        own: &KeyVote,
        (source, theirs): (usize, &KeyVote),
    ) -> Result<bool, CompareError> {
        let value = match theirs {
            KeyVote::Value { expires_at, .. } => {
                let value = replicas.value(source, key, theirs).await;
                Some((value?, *expires_at))
            }
            _ => None,
        };
        let becomes = value.as_ref().map(|(dump, at)| (&dump[..], *at));
        let mut lent = self.own().await?;
        let repairs = lent.own.repair(key, own, becomes).await;
        Ok(lent.back(repairs)?)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use dynomite_rig::stores;

    use super::*;
    use crate::fixture::real_store::Store;

    #[tokio::test]
    async fn a_follower_gets_the_value_expiry_or_absence_of_its_leader() {
        for server in stores::all() {
            // The leader's store stands in for the engine, and feeds the follower itself.
            let free = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
            let address = free.expect("a port");
            let port = address.port().to_string();
            let listens = [
                "--bind",
                "127.0.0.1",
                "--port",
                &port,
                "--repl-diskless-sync",
                "no",
            ];
            let leader = Store::start(&server, &listens);
            let follower = Store::start(&server, &["--replica-read-only", "no"]);
            let _: String = leader.ask(&[b"SET", b"lasting", b"right"]);
            let _: String = leader.ask(&[b"SET", b"expiring", b"right", b"EX", b"9000"]);
            follower.copy(address.port());
            let keys: [&[u8]; 3] = [b"lasting", b"expiring", b"absent"];
            for key in keys {
                let _: String = follower.ask(&[b"SET", key, b"wrong"]);
                rewrite(PathBuf::new(), address, &Key(key.to_vec()))
                    .await
                    .expect("the script runs");
            }
            follower.until("the last key is deleted", |store| {
                store.ask::<i64>(&[b"EXISTS", b"absent"]) == 0
            });
            for store in [&leader, &follower] {
                let values = keys.map(|key| store.ask::<Option<String>>(&[b"GET", key]));
                let right = || Some("right".to_owned());
                assert_eq!(values, [right(), right(), None], "{server:?}");
                assert_eq!(store.ask::<i64>(&[b"TTL", b"lasting"]), -1);
                let left: i64 = store.ask(&[b"TTL", b"expiring"]);
                assert!((8000..=9000).contains(&left), "{left}");
            }
        }
    }
}
