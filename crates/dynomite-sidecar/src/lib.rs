//! Implements the sidecar of a node. It checks the node's health, warms the store up from a
//! replica, and uploads snapshots and the log of writes, all under the operator's direction.
//!
//! ```text
//!  operator ── PUT /v1/desired ──▶ secure_port ── Input ──▶ run::driver ◀──▶ dynomite-lifecycle
//!  kubelet ─── probes ───────────▶ plain_port ◀─ SidecarView ──┤  Event        Command
//!                                                              ▼
//!                                       launch, store, engine_rest, peer_client, the volume
//! ```
//!
//! This crate decides nothing about health or data. The state machine in `dynomite-lifecycle` does.
//! The *driver*, the sidecar's main loop, gives each observation to that state machine as an event,
//! and runs the commands that come back. The program's `main` is in `dynomite-sidecar-bin`, and its
//! commands that read backups are in `dynomite-recovery`.
//!
//! # A warm-up
//!
//! 1. The operator lists donors in the node's configuration (the desired document).
//! 2. The lifecycle's `warm_up` chooses a donor, and `run::donor_task` asks that node's sidecar.
//! 3. For `Command::CopyDonor`, the `copy_donor` of the store's client, such as
//!    `store::redis::client`, sends `REPLICAOF` (also known as `SLAVEOF`) with the loopback port of
//!    `tunnel`. memcached is filled key by key.
//! 4. The tunnel, a local TCP proxy, connects the store to the donor's `secure_port::copies`. The
//!    lifecycle stops the stream at the cutover, when the node switches to live writes.
//!
//! # Layers
//!
//! A module uses only the modules below it. `cargo xtask tidy` checks that against this table.
//!
//! | module | job |
//! |---|---|
//! | `run` | The main loop, and its tasks for the store, the engine, the donor and the disk. |
//! | `secure_port` | The mutual-TLS port, for the operator and for other sidecars. |
//! | `plain_port` | The plain HTTP port, for probes, metrics and the engine's list of peers. |
//! | `snapshot` | Uploads snapshots and the log of writes, and downloads the data of a restore. |
//! | `comparison` | Compares replicas and repairs keys. |
//! | `gateway` | Connections to and from other datacenters. |
//! | `tunnel` | The loopback port at which the store finds its donor. |
//! | `launch` | PID 1 of each container, which starts and stops one process. |
//! | `peer_client`, `engine_rest` | The clients of other sidecars and of the engine. |
//! | `engine_conf` | The engine's configuration file. |
//! | `driver_channels` | The main loop's inputs, and the node state that it publishes. |
//! | `store` | The interface that each kind of store implements. |
//! | `copy_stream` | The stream through which a store gets a copy. |
//! | `volume`, `memory_limit` | The free space on the data volume, and a container's memory limit. |
//! | `job_failure` | Why a backup or restore job failed. |
//! | `certificates` | The node's certificate and its ring's CA, reloaded when they change. |
//! | `http`, `connection_limits` | What the servers share. |
//! | `site` | The node's paths and ports. |
//! | `rhythm` | Makes periodic timers expire together. |

pub mod certificates;
pub mod comparison;
mod connection_limits;
pub mod copy_stream;
pub mod driver_channels;
mod engine_conf;
mod engine_rest;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
mod gateway;
mod http;
pub mod job_failure;
pub mod launch;
pub mod memory_limit;
pub mod peer_client;
mod plain_port;
mod rhythm;
pub mod run;
pub mod secure_port;
pub mod site;
pub mod snapshot;
pub mod store;
pub mod tunnel;
pub mod volume;
