//! One order for the writes of a token: the binary with real stores, on loopback.
//!
//! The stores are those that `DYNOMITE_STORES` names (paths with colons between), or else those of
//! this machine. Most tests take the first store only.

#[expect(
    dead_code,
    unused_imports,
    reason = "these tests need real stores, so they use only a part of the rig"
)]
#[path = "../rig/mod.rs"]
mod rig;
#[path = "../rig/store_relay.rs"]
mod store_relay;

#[expect(dead_code, reason = "these tests need no invalid certificates")]
#[path = "../access/authority.rs"]
mod authority;
#[expect(dead_code, reason = "these tests need only clients with TLS")]
#[path = "../access/client.rs"]
mod client;

mod candidate;
mod clock;
mod connection;
mod datacenters;
mod race;
mod relay;
mod repertoire;
mod restarts;
mod ring;
mod server;
mod steady_load;
mod uniform_load;
mod usage;

mod each_store;
mod following;
mod forwarding;
mod heavy;
mod kvrocks;
mod load;
mod local_writes;
mod measured;
mod measured_datacenters;
mod measured_stores;
mod measured_writes;
mod out_of_step;
mod races;
mod rescale;
mod side_by_side;
mod store_upgrade;
mod threads;
mod tls;
mod working_store;
