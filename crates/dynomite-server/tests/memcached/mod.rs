//! Tests rings whose stores are memcached.

mod client;

mod differential;
mod faults;
mod hunt;
mod meta;
mod out_of_step;
mod outside;
mod refusals;
mod replicas;

use std::time::Duration;

use dynomite_rig::{Ring, Shape, eventually, stores};

use self::client::Client;
use crate::{engine, is_long};

const QUORUM: &str = "  read_consistency: dc_safe_quorum\n  write_consistency: dc_quorum\n";

/// The number of iterations for a test: `count`, or ten times as many in the long test tier.
fn scaled(count: usize) -> usize {
    if is_long() { 10 * count } else { count }
}

/// Describes a test ring with this many racks and tokens. Its nodes are numbered rack by rack. The
/// nodes of the first rack execute each write before the other replicas do.
fn shape(racks: usize, tokens: usize) -> Shape {
    const TOKENS: [&[u32]; 2] = [&[u32::MAX], &[u32::MAX / 2, u32::MAX / 2 * 2]];
    Shape::new(racks, TOKENS[tokens - 1]).with_timeout(Duration::from_secs(5))
}

fn start(racks: usize, tokens: usize, settings: &'static str) -> Option<Ring> {
    start_as(shape(racks, tokens).with_settings(settings))
}

fn start_as(shape: Shape) -> Option<Ring> {
    let ring = Ring::start(&engine(), &stores::memcached()?, shape);
    await_service(&ring);
    Some(ring)
}

fn await_service(ring: &Ring) {
    ring.wait_until_serving();
    for node in ring.nodes() {
        let mut client = client_of(ring, node);
        eventually("the node serves", || {
            client.ask("stats").starts_with("STAT") && client.ask("get -") == "END\r\n"
        });
    }
}

/// Waits until a node reports this many serving peers.
fn await_peers(ring: &Ring, node: usize, count: usize) {
    eventually("the node knows which peers serve", || {
        let peers = ring.node(node).get("/peers");
        peers.is_some_and(|it| it.matches("\"serving\": true").count() == count)
    });
}

fn client_of(ring: &Ring, node: usize) -> Client {
    Client(ring.client(node))
}

fn store_of(ring: &Ring, node: usize) -> Client {
    Client(ring.store(node))
}

/// Waits until every store gives this reply.
fn await_stores(ring: &Ring, request: &str, reply: &str) {
    for node in ring.nodes() {
        let mut store = store_of(ring, node);
        let what = format!("store {node} answers {request} with {reply}");
        eventually(&what, || store.ask(request) == reply);
    }
}
