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
//! - One reconcile: [`reconcile`], [`context`], [`reconcile_backoff`], [`reconcile_interval`]
//! - Watches: [`api_watches`], [`watch_cache`], [`undecodable_objects`], [`cache_compression`]
//! - Reading: [`observe`], [`node_client`], [`node_poll_backoff`], [`node_taints_and_volumes`],
//!   [`fetch_remote_descriptions`], [`look_up_name_owners`], [`warning_events`]
//! - Writing: [`apply`], [`apply_objects`], [`delete_objects`], [`evict_resize`]
//! - The API server's answers: [`dry_run_pod`], [`api_errors`], [`reply_memory`]; the nodes': [`rejected_documents`]
//! - Certificates: [`sign_certificates`], [`inspect_certificates`], [`certificate_cache`],
//!   [`write_certificate_secrets`], [`annotate_pods_after_renewal`]
//! - Passwords, TLS for clients, the network policy: [`access_secret_cache`]
//! - Backups and restores: [`dependents`], [`remove_orphan_finalizers`], [`backups_being_restored`],
//!   [`backup_credentials`], [`run_errands`]
//! - Reporting: [`write_status`], [`status_events`], [`write_event`], [`metrics`], [`http`], [`log_setup`]
//! - Permissions: [`rbac`]

pub mod access_secret_cache;
pub mod annotate_pods_after_renewal;
pub mod api_errors;
pub mod api_watches;
pub mod apply;
pub mod apply_objects;
pub mod backup_credentials;
pub mod backups_being_restored;
pub mod cache_compression;
pub mod certificate_cache;
pub mod context;
pub mod delete_objects;
pub mod dependents;
pub mod dry_run_pod;
pub mod evict_resize;
pub mod fetch_remote_descriptions;
pub mod flags;
pub mod http;
pub mod inspect_certificates;
pub mod leadership;
pub mod lease;
pub mod log_setup;
pub mod look_up_name_owners;
pub mod main_loop;
pub mod metrics;
pub mod node_client;
pub mod node_poll_backoff;
pub mod node_taints_and_volumes;
pub mod observe;
pub mod queue;
pub mod rbac;
pub mod reconcile;
pub mod reconcile_backoff;
pub mod reconcile_interval;
pub mod rejected_documents;
pub mod remove_orphan_finalizers;
pub mod reply_memory;
pub mod run_errands;
pub mod sign_certificates;
pub mod status_events;
pub mod undecodable_objects;
pub mod warning_events;
pub mod watch_cache;
pub mod write_certificate_secrets;
pub mod write_event;
pub mod write_status;
