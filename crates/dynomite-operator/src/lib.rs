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
//! | in reading order | contents |
//! |---|---|
//! | [`runtime`] | flags, leader election, the work queue |
//! | [`reconcile`] | one pass over one cluster, and when the next pass follows |
//! | [`watch`] | the watches and their caches |
//! | [`observation`] | the planner's input |
//! | [`actions`] | the writes that a plan asks for |
//! | [`status`], [`metrics`] | what people see: status, Events, metrics |
//! | [`nodes`] | calls to sidecars |
//! | [`certificates`] | the CA of a ring, and the certificates that it signs |
//! | [`access`] | passwords, TLS for clients, the network policy |
//! | [`backup`] | backups and restores |
//! | [`rbac`] | the operator's permissions |

pub mod access;
pub mod actions;
pub mod backup;
pub mod certificates;
pub mod metrics;
pub mod nodes;
pub mod observation;
pub mod rbac;
pub mod reconcile;
pub mod runtime;
pub mod status;
pub mod watch;
