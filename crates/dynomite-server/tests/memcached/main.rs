//! Rings of memcached, through the binary to real stores. `DYNOMITE_MEMCACHED` names the store's program.

#[expect(
    dead_code,
    unused_imports,
    reason = "these tests need real stores, so they use only a part of the rig"
)]
#[path = "../rig/mod.rs"]
mod rig;
#[path = "../rig/store_relay.rs"]
mod store_relay;

#[expect(dead_code, reason = "only valid certificates of clients are needed")]
#[path = "../access/authority.rs"]
mod authority;
#[expect(dead_code, reason = "it only carries lines over TLS")]
#[path = "../access/client.rs"]
mod caller;

mod client;
mod ring;

mod differential;
mod faults;
mod out_of_step;
mod outside;
mod refusals;
mod replicas;
