//! Tests that a node that lags behind its replicas takes no snapshot until it has received their
//! writes.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use dynomite_api::contract::{NodeDesired, Peer};
use dynomite_protocol::order::{LogIndex, OrderPosition};
use jiff::Timestamp;
use serde_json::json;

use super::TEST_TIMEOUT;
use crate::fixture;
use crate::job_failure::JobFailure;
use crate::peer_client::PeerClient;
use crate::secure_port::tests::{Node, Pages, engine};
use crate::snapshot::catch_up::CatchUp;

/// The test setup: this node's fake engine, and another replica.
struct ReplicaPair {
    replica: Node,
    client: PeerClient,
    own: Arc<Pages>,
    admin: SocketAddr,
    desired: NodeDesired,
    waited: Mutex<Vec<JobFailure>>,
}

impl ReplicaPair {
    /// Sets up a token with `replicas` replicas in total. Only one of the other replicas answers.
    fn new(replicas: u8) -> Self {
        let replica = Node::new();
        let client = PeerClient::new(replica.credentials.clone());
        let (own, admin) = engine();
        let mut desired = fixture::desired();
        desired.donors = vec![replica.donor()];
        let token = desired.node.token.0;
        let others = (1..replicas).map(|index| fixture::peer("dc1-b", index, token));
        let elsewhere = Peer {
            datacenter: "dc2".to_owned(),
            ..fixture::peer("dc2-a", 9, token)
        };
        desired.peers = others.chain([elsewhere]).collect();
        Self {
            replica,
            client,
            own,
            admin,
            desired,
            waited: Mutex::default(),
        }
    }

    async fn catch_up(&self, max_wait: Duration) -> Result<Timestamp, JobFailure> {
        let catch_up = CatchUp {
            client: Some(&self.client),
            admin: self.admin,
            desired: &self.desired,
            max_wait,
            waits: &|broken| self.waited.lock().expect("nobody panics").push(broken),
        };
        catch_up.reached().await
    }

    fn has_waited(&self) -> bool {
        !self.waited.lock().expect("nobody panics").is_empty()
    }
}

/// Makes the fake engine report that it has received one node's writes up to the sequence number
/// `last`.
fn receives(engine: &Pages, last: u64) {
    let info = json!({"received": {"c": {"last": last}}}).to_string();
    let mut pages = engine.lock().expect("nobody panics");
    pages.insert("/info", (200, info));
}

#[tokio::test]
async fn a_snapshot_waits_for_what_the_replicas_have() {
    let ring = ReplicaPair::new(3);
    receives(&ring.replica.pages, 9);
    receives(&ring.own, 9);
    ring.catch_up(TEST_TIMEOUT).await.expect("it has all");
    assert!(!ring.has_waited(), "it begins at once");
    // Let this node lag by two writes. While it waits for them, the replica receives more writes,
    // for which this node must not wait.
    receives(&ring.own, 7);
    let arrives = async {
        while !ring.has_waited() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        receives(&ring.replica.pages, 1000);
        receives(&ring.own, 9);
    };
    let both = async { tokio::join!(ring.catch_up(TEST_TIMEOUT), arrives) };
    let (moment, ()) = tokio::time::timeout(TEST_TIMEOUT, both)
        .await
        .expect("it waits until they have arrived");
    moment.expect("they have arrived");
}

#[tokio::test]
async fn a_node_that_lacks_writes_leaves_the_snapshot_to_others() {
    let ring = ReplicaPair::new(3);
    receives(&ring.replica.pages, 9);
    receives(&ring.own, 7);
    let broken = ring.catch_up(Duration::ZERO).await;
    let broken = broken.expect_err("two writes are missing");
    assert_eq!((broken.reason, broken.retry), ("WritesMissing", true));
    for words in ["2 writes that node ring-dc1-a-0 has", "take a new backup"] {
        assert!(broken.message.contains(words), "{broken:?}");
    }
}

#[tokio::test]
async fn a_snapshot_needs_the_entries_that_any_node_has_confirmed_on_receipt() {
    let ring = ReplicaPair::new(3);
    let confirms = |engine: &Pages, confirmed| {
        let position = OrderPosition {
            last: LogIndex(7),
            confirmed,
            ..OrderPosition::default()
        };
        let info = json!({"received": {"@order": position}}).to_string();
        engine
            .lock()
            .expect("nobody panics")
            .insert("/info", (200, info));
    };
    for [ahead, level] in [
        [&ring.own, &ring.replica.pages],
        [&ring.replica.pages, &ring.own],
    ] {
        confirms(ahead, Some(LogIndex(9)));
        confirms(level, None);
        let broken = ring.catch_up(Duration::ZERO).await;
        let broken = broken.expect_err("no store has the last entries");
        assert!(broken.message.contains("2 writes"), "{broken:?}");
    }
}

#[tokio::test]
async fn a_node_that_reaches_no_majority_does_not_know_what_was_written() {
    let ring = ReplicaPair::new(5);
    receives(&ring.replica.pages, 9);
    receives(&ring.own, 9);
    let begun = Instant::now();
    let broken = ring.catch_up(Duration::ZERO).await;
    let broken = broken.expect_err("two of five are none");
    assert!(broken.message.contains("2 of the 5 replicas"), "{broken:?}");
    assert!(begun.elapsed() < TEST_TIMEOUT);
}

#[tokio::test]
async fn one_of_two_replicas_has_every_write_of_a_majority() {
    let mut ring = ReplicaPair::new(2);
    ring.desired.donors.clear();
    receives(&ring.own, 9);
    ring.catch_up(Duration::ZERO).await.expect("it is enough");
}

#[tokio::test]
async fn engines_without_write_numbers_do_not_delay_a_snapshot() {
    let ring = ReplicaPair::new(2);
    for (own, other) in [(Some(7), None), (None, Some(9))] {
        for (engine, last) in [(&ring.own, own), (&ring.replica.pages, other)] {
            engine
                .lock()
                .expect("nobody panics")
                .insert("/info", (200, "{}".to_owned()));
            if let Some(last) = last {
                receives(engine, last);
            }
        }
        ring.catch_up(Duration::ZERO).await.expect("nobody knows");
    }
}
