//! The operator's IO: it observes clusters, carries out the planner's plans and publishes what it found.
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
//! - Start: [`flags`], [`main_loop`], [`lease`], [`leadership`], [`queue`]
//! - One reconcile: [`reconcile`], [`context`], [`pace`], [`polling`]
//! - Watches: [`api_watches`], [`index`], [`decoding`], [`compression`]
//! - Reading: [`observe`], [`node_client`], [`volume_hosts`], [`remotes`], [`name_conflicts`]
//! - Writing: [`apply`], [`apply_objects`], [`delete_objects`], [`evict_resize`]
//! - The API server's answers: [`replacement_check`], [`api_errors`], [`reply_memory`]
//! - Certificates: [`certificates`], [`certificate_cache`], [`issue_certificates`]
//! - Passwords, TLS for clients, the network policy: [`access_objects`]
//! - Backups and restores: [`dependents`], [`backups`], [`restores`], [`backup_credentials`], [`errands`]
//! - Reporting: [`write_status`], [`events`], [`write_event`], [`metrics`], [`http`], [`telemetry`]
//! - Permissions: [`rbac`]

pub mod access_objects;
pub mod api_errors;
pub mod api_watches;
pub mod apply;
pub mod apply_objects;
pub mod backup_credentials;
pub mod backups;
pub mod certificate_cache;
pub mod certificates;
pub mod compression;
pub mod context;
pub mod decoding;
pub mod delete_objects;
pub mod dependents;
pub mod errands;
pub mod events;
pub mod evict_resize;
pub mod flags;
pub mod http;
pub mod index;
pub mod issue_certificates;
pub mod leadership;
pub mod lease;
pub mod main_loop;
pub mod metrics;
pub mod name_conflicts;
pub mod node_client;
pub mod observe;
pub mod pace;
pub mod polling;
pub mod queue;
pub mod rbac;
pub mod reconcile;
pub mod remotes;
pub mod replacement_check;
pub mod reply_memory;
pub mod restores;
pub mod telemetry;
pub mod volume_hosts;
pub mod write_event;
pub mod write_status;
