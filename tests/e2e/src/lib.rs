//! Support code of the end-to-end tests. In reading order:
//!
//! - [`cluster`], [`namespace`], [`operator`]: the environment of a test
//! - [`ring`], [`shared_ring`], [`wait`], [`endpoints`], [`order`]: the ring under test,
//!   and waiting for it
//! - [`client`], [`dial`], [`load`], [`stop_flag`], [`data`], [`databases`], [`bulk`]: clients and their data
//! - [`mutual_tls`], [`storage`]: a node's admin port, and an S3 server
//! - [`canary`]: checks that keys, values and secrets do not leak
//! - [`harm`], [`small_disk`], [`power`], [`trouble`]: faults
//! - [`chaos`]: clients that record their operations, and the check of the data against them
//! - [`recording`]: saves a ring's resources and reports as samples for compatibility tests

mod api;
pub mod bulk;
pub mod canary;
pub mod chaos;
pub mod client;
pub mod cluster;
pub mod data;
pub mod databases;
pub mod dial;
pub mod endpoints;
pub mod harm;
pub mod load;
pub mod mutual_tls;
pub mod namespace;
pub mod operator;
pub mod order;
pub mod power;
pub mod recording;
pub mod restart;
pub mod ring;
pub mod shared_ring;
pub mod small_disk;
pub mod stop_flag;
pub mod storage;
pub mod trouble;
pub mod wait;

pub use cluster::{CommandOutput, TestCluster};
pub use endpoints::EndpointWatch;
pub use load::{Load, Tally};
pub use mutual_tls::Person;
pub use namespace::Namespace;
pub use operator::Operator;
pub use ring::TestRing;
pub use shared_ring::SharedRing;
pub use storage::ObjectStorage;
pub use wait::{holds, wait_for};

/// Installs the operator if necessary, and creates a new namespace for one test.
pub fn prepare(namespace: &str) -> anyhow::Result<(TestCluster, Namespace)> {
    let cluster = TestCluster::from_env()?;
    Operator::ensure(&cluster)?;
    let namespace = Namespace::create(&cluster, namespace)?;
    Ok((cluster, namespace))
}

/// Whether pods run the optimised image of a release, and not the development build.
pub fn optimised() -> bool {
    std::env::var_os("DYNOMITE_E2E_OPTIMISED").is_some()
}
