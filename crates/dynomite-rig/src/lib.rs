//! Real engines and stores on loopback, for tests and benchmarks. A failure is a panic.
//!
//! - [`Ring`] starts the nodes of a [`Shape`], does the sidecars' part, and injects faults.
//!   [`Datacenters`] joins two rings, and [`Groups`] moves a range within a ring.
//! - [`SidecarRing`] starts the ring of `dynomite-local` instead, which has real sidecars. A [`Disk`] fails under them,
//!   and a [`SmallVolume`] fills.
//!   [`Archive`] does the operator's part for its archive, which a [`Scratch`] pod replays.
//! - [`Node`] is one [`Engine`], and [`Store`] is one of the [`stores`]. Each ends when it is dropped.
//!   A store can load the [`TestModule`].
//! - [`Connection`] is the client of both. It reads an [`Answer`] with its exact types, or a plain [`Reply`].
//! - [`Relay`] cuts, delays, records or spoils the bytes between two programs.
//! - [`Load`] writes at a fixed rate, and [`Authority`] issues certificates.
//! - [`eventually`] waits for a condition, and [`alone`] keeps other tests' engines away.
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
mod patience;
mod provider;
mod relay;
mod ring;
mod scratch;
mod secure_port;
mod shape;
mod sidecars;
mod small_volume;
mod store;
pub mod stores;
mod turn;
pub mod usage;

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
pub use patience::{PATIENCE, StopOnDrop, eventually};
pub use provider::Provider;
pub use relay::Relay;
pub use ring::{Member, Ring};
pub use scratch::Scratch;
pub use shape::Shape;
pub use sidecars::{SidecarRing, probe};
pub use small_volume::SmallVolume;
pub use store::{REPLICA_BUFFER, Store};
pub use turn::{Alone, alone};
