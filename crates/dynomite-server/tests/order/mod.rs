//! Tests the leader-based replication ("one order") of a token's writes, with real engines and
//! stores.

mod race;
mod repertoire;
pub(crate) mod restarts;
mod trial;

mod costs;
mod databases;
mod disk_hunt;
mod durability;
mod each_store;
mod eviction;
mod expiry;
mod following;
mod forwarding;
mod heavy;
mod indexes;
mod kvrocks;
mod load;
mod local_writes;
mod modules;
mod out_of_step;
mod races;
mod rack_reads;
mod receipts;
mod rejections;
mod repairs;
mod rescale;
mod searches;
mod splits;
mod store_faults;
mod store_upgrade;
mod switchover;
mod threads;
mod tls;
mod two_releases;
mod volumes;
mod working_store;

use std::path::Path;
use std::time::Duration;

use dynomite_rig::{Datacenters, Node, Ring, Shape, stores};

use crate::{FLUSH, engine};

/// Starts a ring with the default store. `None` if no store is installed.
fn start_ring(shape: Shape) -> Option<Ring> {
    Some(start_ring_with(&stores::first()?, shape))
}

fn start_ring_with(store: &Path, shape: Shape) -> Ring {
    Ring::start(&engine(), store, shape.with_settings(FLUSH))
}

fn start_datacenters(store: &Path, shape: Shape, delay: Duration) -> Datacenters {
    Datacenters::start(&engine(), store, shape.with_settings(FLUSH), delay)
}

/// How many connections to its store a node has closed because the replies no longer matched the
/// requests.
pub fn closed_connections(node: &Node) -> u64 {
    node.metric("store_out_of_step_total ").unwrap_or(0)
}
