//! Runs real engines and stores on loopback, for tests and benchmarks. Every failure panics.
//!
//! - [`Ring`] starts the nodes of a [`Shape`], does the sidecars' work, and injects faults.
//!   [`Datacenters`] links two rings, and [`Groups`] moves a range of keys within a ring.
//! - [`SidecarRing`] starts the ring of `dynomite-local` instead, which has real sidecars. Its nodes
//!   can run on a [`Disk`] that fails on demand, or on a [`SmallVolume`] that fills up.
//!   [`Archive`] turns on archiving of writes, and a temporary [`Scratch`] pod replays the archive.
//! - [`Node`] is one running [`Engine`], and [`Store`] runs one of the [`stores`]. Each is killed on drop.
//!   A store can load the [`TestModule`].
//! - [`Connection`] is a client for nodes and stores. It reads an [`Answer`] with its exact types, or a plain [`Reply`].
//! - [`Relay`] blocks, delays, records or corrupts the traffic between two programs.
//! - [`s3`] is an S3 server inside the test's process, with injected faults.
//! - [`Load`] writes at a fixed rate, and [`Authority`] issues certificates.
//! - [`eventually`] waits for a condition, and [`alone`] keeps other tests from running engines meanwhile.
//! - [`metrics_page`] compares a program's metrics with the manual.

mod addresses;
mod answer;
mod archive;
mod authority;
mod clock;
mod connection;
mod datacenters;
pub mod digest;
mod dir;
mod disk;
mod groups;
mod load;
pub mod metrics_page;
mod module;
mod moved_data;
mod node;
mod provider;
mod relay;
mod ring;
pub mod s3;
mod scratch;
mod secure_port;
mod shape;
mod sidecars;
mod small_volume;
mod store;
pub mod stores;
mod turn;
pub mod usage;
mod waiting;

pub use addresses::{Addresses, free_port};
pub use answer::{Answer, Reply, strings};
pub use archive::{Archive, Base};
pub use authority::{Authority, HOST, Identity, PEER};
pub use clock::an_hour_ago;
pub use connection::Connection;
pub use datacenters::Datacenters;
pub use dir::Dir;
pub use disk::{Disk, DiskFault, Tail};
pub use dynomite_local::{Launcher, NodeProcess, Programs};
pub use groups::{Groups, NEW, OLD, tag_of};
pub use load::{CLOCK, Load, Writes, burst};
pub use module::TestModule;
pub use moved_data::{BusyCollections, fill_range, wait_for_range};
pub use node::{Engine, Node, NodeConfig, THREADS, TOKEN, http};
pub use provider::Provider;
pub use relay::Relay;
pub use ring::{Member, Ring};
pub use scratch::Scratch;
pub use shape::Shape;
pub use sidecars::{SidecarRing, probe};
pub use small_volume::SmallVolume;
pub use store::{REPLICA_BUFFER, Store};
pub use turn::{Alone, alone};
pub use waiting::{StopOnDrop, WAIT_TIMEOUT, eventually};
