//! Tests two datacenters that replicate to each other without a home. It covers replication in both
//! directions, a partition and its healing, and discovery by URL. It also checks that a node never
//! warms up from another datacenter.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use dynomite_e2e::harm::CutOff;
use dynomite_e2e::ring::open_example;
use dynomite_e2e::ring::{READY_TIMEOUT, said};
use dynomite_e2e::{Load, TestCluster, TestRing, holds, prepare, wait_for};
use serde_json::json;

const NAMESPACE: &str = "e2e-datacenters";
/// The time limit for a write to reach all nodes, or for all nodes to discover a new node.
const REPLICATION_TIMEOUT: Duration = Duration::from_mins(1);
const FAR: &str = "far-dc2-a-0";

/// The keys that begin with `word` in the store of `pod`. The pod may belong to either of the two
/// rings, because they share a namespace.
fn keys(ring: &TestRing, pod: &str, word: &str) -> Result<BTreeSet<String>> {
    let text = ring.redis_cli(pod, &["keys", &format!("{word}:*")])?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// Writes keys that begin with `word` through a ring for two seconds, and returns the number of
/// acknowledged writes.
fn write(ring: &TestRing, word: &str) -> Result<u64> {
    let targets = ring.rack_targets()?.join(",");
    let load = Load::writing(ring, &targets, word, &["--seconds", "2"])?;
    let tally = load.end_of_itself()?;
    assert_eq!((tally.failed, tally.lost), (0, 0), "{:?}", tally.examples);
    Ok(tally.acknowledged)
}

fn wait_in_sync(ring: &TestRing, from: &str, to: &str, word: &str) -> Result<usize> {
    wait_for(
        &format!("{to} to have what {from} has of {word}"),
        REPLICATION_TIMEOUT,
        || {
            let (there, here) = (keys(ring, from, word)?, keys(ring, to, word)?);
            Ok(if !there.is_empty() && there == here {
                Ok(there.len())
            } else {
                Err(format!("{} keys there, {} here", there.len(), here.len()))
            })
        },
    )
}

/// Writes through `ring` repeatedly, until all writes of one attempt are replicated from the node
/// `from` to the nodes `to`. Each attempt uses new keys, because a write that was not replicated in
/// an earlier attempt never arrives.
fn wait_forwarded(ring: &TestRing, from: &str, to: &[&str], word: &str) -> Result<()> {
    let mut attempt = 0;
    wait_for(
        &format!("{word} to reach {to:?}"),
        REPLICATION_TIMEOUT,
        || {
            attempt += 1;
            let word = format!("{word}-{attempt}");
            write(ring, &word)?;
            let there = keys(ring, from, &word)?;
            for pod in to {
                let here = keys(ring, pod, &word)?;
                if here.is_empty() || here != there {
                    return Ok(Err(format!("{pod} has {} of {}", here.len(), there.len())));
                }
            }
            Ok(Ok(()))
        },
    )
}

#[test]
fn two_datacenters_replicate_and_never_copy_from_afar() -> Result<()> {
    let (cluster, namespace) = prepare(NAMESPACE)?;
    let text = open_example("two-datacenters.yaml")?;
    let text = text.replace(".default.svc", &format!(".{NAMESPACE}.svc"));
    let (near, far) = text.split_once("---\n").context("two documents")?;
    let near = TestRing::manifest(&cluster, &namespace, near)?;
    let far = TestRing::manifest(&cluster, &namespace, far)?;
    near.wait_ready()?;
    far.wait_ready()?;
    for target in [near.rack_targets()?, far.rack_targets()?].concat() {
        Load::wait_routed(&target)?;
    }

    // Wait until the rings have discovered each other, because until then a write reaches only its
    // own datacenter.
    wait_forwarded(&near, "near-dc1-a-0", &[FAR], "hello")?;
    wait_forwarded(&far, FAR, &["near-dc1-a-0", "near-dc1-b-0"], "reply")?;
    for ring in [&near, &far] {
        let peers = ring.get()?["status"]["access"]["peerTls"].clone();
        anyhow::ensure!(
            peers == "required",
            "the datacenters do not need each other's CA: {peers}"
        );
    }
    write(&near, "out")?;
    wait_in_sync(&near, "near-dc1-a-0", FAR, "out")?;
    write(&far, "back")?;
    for node in ["near-dc1-a-0", "near-dc1-b-0"] {
        wait_in_sync(&near, FAR, node, "back")?;
    }

    {
        let _cut = CutOff::node("node3")?;
        far.wait_endpoint(FAR, false, Duration::from_mins(1))?;
        write(&near, "alone")?;
        near.wait_ready()?;
    }
    far.wait_ready()?;
    wait_forwarded(&near, "near-dc1-a-0", &[FAR], "again")?;

    // Check that the writes which the store missed during the partition are still missing after its
    // restart. A restarted store recovers only from its own datacenter, in this case from its own
    // volume.
    let before = keys(&near, FAR, "alone")?;
    let written = keys(&near, "near-dc1-a-0", "alone")?;
    assert!(
        before.len() < written.len(),
        "nothing was missed: nothing would be shown"
    );
    far.crash_store(FAR)?;
    far.wait_ready()?;
    assert_eq!(keys(&near, FAR, "alone")?, before, "it copied from afar");
    assert!(!keys(&near, FAR, "out")?.is_empty(), "its volume was read");
    follow(&cluster, &near, &far)?;
    namespace.delete(Duration::from_mins(2))
}

/// What a ring's status reports about its remote datacenter: the addresses of its nodes, and the
/// status of the condition `RemotesKnown`.
fn followed(ring: &TestRing) -> Result<(BTreeSet<String>, String)> {
    let ring = ring.get()?;
    let nodes = ring["status"]["remoteDatacenters"][0]["nodes"].as_array();
    let addresses = nodes.into_iter().flatten();
    let addresses = addresses.filter_map(|node| node["address"].as_str().map(str::to_owned));
    Ok((addresses.collect(), said(&ring, "RemotesKnown").0))
}

fn wait_followed(near: &TestRing, wanted: &BTreeSet<String>, answers: &str) -> Result<()> {
    wait_for("the other side to be followed", REPLICATION_TIMEOUT, || {
        let found = followed(near)?;
        Ok(holds(
            (&found.0, found.1.as_str()) == (wanted, answers),
            format!("{found:?}, and not {wanted:?}"),
        ))
    })
    .map_err(|error| error.context(near.describe()))
}

/// Tests discovery of a remote datacenter by URL. The ring `near` knows the ring `far` only by its
/// `describe` URL. `near` must discover an added rack and a replaced pod, and must keep the known
/// addresses while the URL does not answer.
fn follow(cluster: &TestCluster, near: &TestRing, far: &TestRing) -> Result<()> {
    let url = |name: &str| {
        let host = format!("{name}.{NAMESPACE}.svc.cluster.local:8080");
        let describe = format!("http://{host}/REST/v1/admin/cluster_describe");
        json!({"spec": {"remoteDatacenters": [{"name": "dc2", "describe": describe}]}})
    };
    near.patch(&url("far"))?;
    wait_followed(near, &[far.address(FAR)?].into(), "True")?;

    let racks = [("dc2-a", "zone-c"), ("dc2-b", "zone-b")];
    let racks = racks.map(|(name, zone)| json!({"name": name, "zone": zone}));
    far.patch(&json!({"spec": {"racks": racks}}))?;
    far.wait_settled(2, READY_TIMEOUT)?;
    let other = far.address("far-dc2-b-0")?;
    let before = far.address(FAR)?;
    wait_followed(near, &[before.clone(), other.clone()].into(), "True")?;

    cluster.kubectl(&["delete", "pod", FAR, "-n", NAMESPACE])?;
    far.wait_settled(2, READY_TIMEOUT)?;
    let after = far.address(FAR)?;
    assert_ne!(before, after, "a new pod has a new address");
    let both = BTreeSet::from([after, other]);
    wait_followed(near, &both, "True")?;
    wait_forwarded(near, "near-dc1-a-0", &[FAR, "far-dc2-b-0"], "followed")?;

    near.patch(&url("nobody"))?;
    wait_followed(near, &both, "False")?;
    assert_eq!(near.condition("Ready")?.0, "True");
    write(near, "unanswered")?;
    wait_in_sync(near, "near-dc1-a-0", FAR, "unanswered").map(drop)
}
