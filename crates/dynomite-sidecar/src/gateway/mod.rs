//! Connects this node with its replicas in other datacenters, whose pods cannot be reached
//! directly.
//!
//! ```text
//! engine ─ sidecar ═══ gateway Service ═══ any sidecar ═══ the replica's sidecar ─ engine
//!          `dialer`                        `entrance`
//!              └──────────── mutual TLS, `channel` ────────────┘
//! ```
//!
//! The TLS `ClientHello` says which replica the caller wants (`peer_client::route`), so the sidecar
//! in the middle does not need to decrypt anything. Each of two replicas opens its own replication
//! connection (a *channel*). So they usually still have one connection when a relaying pod
//! restarts.

pub(crate) mod channel;
mod dialer;
mod entrance;

pub(crate) use dialer::Dialer;
pub(crate) use entrance::Entrance;
