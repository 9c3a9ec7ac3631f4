//! Writes and checks a few keys in the Redis databases 1 and 3, which the digests of
//! [`crate::data`] do not cover.

use std::time::Duration;

use anyhow::{Context as _, Result};
use dynomite_protocol::database::StoreDatabase;

use crate::data::ask_engine;
use crate::{TestCluster, TestRing, holds, wait_for};

/// The databases that get keys. The two behave differently. The engine reserves the store's
/// database 1 for itself, so the clients' database 1 has another number in the store. Database 3
/// keeps its number.
const FILLED: [u32; 2] = [1, 3];
/// The keys that are written to each database. Databases other than 0 are not sharded, so all these
/// keys must be on the ring's first token. There are enough keys that sharding would put some on
/// another token.
const KEYS: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// Whether the engine under test supports `SELECT` of further databases. Netflix's engine does not.
pub fn are_possible(ring: &TestRing<'_>) -> Result<bool> {
    Ok(ring.condition("OneOrder")?.1 != "EngineUnaware")
}

/// Waits until the ring's condition `Databases` is true, and the engine in `pod` lets clients
/// select a database.
pub fn wait_on(cluster: &TestCluster, ring: &TestRing<'_>, pod: &str) -> Result<()> {
    wait_for("the ring to have databases", WAIT_TIMEOUT, || {
        let condition = ring.condition("Databases")?;
        if condition.0 != "True" {
            return Ok(Err(format!("Databases is {condition:?}")));
        }
        ask_engine(cluster, ring, pod, "SELECT 15\n").map(|_| Ok(()))
    })
}

/// Sets each key to a value that contains the seed and the database number.
pub fn fill(cluster: &TestCluster, ring: &TestRing<'_>, seed: &str) -> Result<()> {
    wait_on(cluster, ring, &last_pod(ring)?)?;
    let write = |number| {
        let pairs = KEYS.map(|key| format!("{key} {seed}-{number}"));
        format!("MSET {}", pairs.join(" "))
    };
    ask_each(cluster, ring, write).map(drop)
}

/// Waits until clients read the values that [`fill`] has written, and only the stores of the first
/// token hold the keys.
pub fn check(cluster: &TestCluster, ring: &TestRing<'_>, seed: &str) -> Result<()> {
    let values = |number| vec![format!("{seed}-{number}"); KEYS.len()].join("\n");
    let expected = FILLED.map(|it| format!("OK\n{}", values(it))).join("\n");
    wait_for("the keys of databases 1 and 3", WAIT_TIMEOUT, || {
        for pod in ring.pod_uids()?.keys() {
            let info = ring.redis_cli(pod, &["INFO", "keyspace"])?;
            let is_right = |number| {
                if pod.ends_with("-0") {
                    info.contains(&format!("db{number}:keys={},", KEYS.len()))
                } else {
                    !info.contains(&format!("db{number}:"))
                }
            };
            if !FILLED
                .map(|it| StoreDatabase::of_backup(it).0)
                .into_iter()
                .all(is_right)
            {
                return Ok(Err(format!("the store of {pod} has {info:?}")));
            }
        }
        let read = ask_each(cluster, ring, |_| format!("MGET {}", KEYS.join(" ")))?;
        Ok(holds(read == expected, format!("a client reads {read:?}")))
    })
}

/// Deletes the keys of [`fill`].
pub fn clear(cluster: &TestCluster, ring: &TestRing<'_>) -> Result<()> {
    ask_each(cluster, ring, |_| format!("DEL {}", KEYS.join(" "))).map(drop)
}

fn ask_each(
    cluster: &TestCluster,
    ring: &TestRing<'_>,
    command: impl Fn(u32) -> String,
) -> Result<String> {
    let lines = FILLED.map(|number| format!("SELECT {number}\n{}\n", command(number)));
    ask_engine(cluster, ring, &last_pod(ring)?, &lines.concat())
}

/// The ring's last pod. If a rack has several nodes, this pod does not own the first token, so
/// requests through it also test forwarding.
fn last_pod(ring: &TestRing<'_>) -> Result<String> {
    let last = ring.pod_uids()?.into_keys().next_back();
    last.context("the ring has no pods")
}
