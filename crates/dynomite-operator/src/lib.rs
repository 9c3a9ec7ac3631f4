//! The operator's hand: it observes clusters, carries out the planner's plans and publishes what it found.
//!
//! ```text
//! watches ------------+                                     +--> API server
//! Secrets ------------+--> observe --> plan --> apply ------+
//! nodes' reports -----+    (client)   (pure)   (client)     +--> nodes
//!                                        |
//!                                        +--> status --> publish (client)
//! ```
//!
//! In reading order:
//!
//! - Start: [`options`], [`run`], [`lease`], [`leadership`], [`queue`]
//! - One reconcile: [`reconcile`], [`context`], [`polling`]
//! - Watches: [`watches`], [`index`], [`decoding`], [`compression`]
//! - Reading: [`observe`], [`node_client`], [`volumes`], [`remotes`], [`name_conflicts`]
//! - Writing: [`apply`], [`objects`], [`replacement_check`], [`evict_resize`], [`api_errors`]
//! - Certificates: [`certificates`], [`secrets`], [`certificate_secrets`]
//! - Passwords, TLS for clients, the network policy: [`access_objects`]
//! - Backups and restores: [`dependents`], [`backups`], [`restores`], [`backup_credentials`], [`errands`]
//! - Reporting: [`publish`], [`events`], [`write_event`], [`metrics`], [`http`], [`telemetry`]
//! - Permissions: [`rbac`]

pub mod access_objects;
pub mod api_errors;
pub mod apply;
pub mod backup_credentials;
pub mod backups;
pub mod certificate_secrets;
pub mod certificates;
pub mod compression;
pub mod context;
pub mod decoding;
pub mod dependents;
pub mod errands;
pub mod events;
pub mod evict_resize;
pub mod http;
pub mod index;
pub mod leadership;
pub mod lease;
pub mod metrics;
pub mod name_conflicts;
pub mod node_client;
pub mod objects;
pub mod observe;
pub mod options;
pub mod polling;
pub mod publish;
pub mod queue;
pub mod rbac;
pub mod reconcile;
pub mod remotes;
pub mod replacement_check;
pub mod restores;
pub mod run;
pub mod secrets;
pub mod telemetry;
pub mod volumes;
pub mod watches;
pub mod write_event;
