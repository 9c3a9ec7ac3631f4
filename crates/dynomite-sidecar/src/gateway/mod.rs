//! Connections to and from other datacenters, whose pods cannot be reached directly.
//!
//! ```text
//! engine ─ sidecar ═══ gateway Service ═══ any sidecar ═══ the replica's sidecar ─ engine
//!          `dialer`                        `entrance`
//!              └──────────── mutual TLS, `channel` ────────────┘
//! ```
//!
//! The first TLS message names the wanted replica (`peer_client::route`), so the sidecar in the middle decrypts
//! nothing. Both sides dial, so two replicas mostly keep a channel when a relaying pod restarts.

pub(crate) mod channel;
mod dialer;
mod entrance;

pub(crate) use dialer::Dialer;
pub(crate) use entrance::Entrance;
