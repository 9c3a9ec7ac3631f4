//! The operator's IO: it observes clusters, carries out the planner's plans and publishes what it found.
//! Every decision is in `dynomite_planner`.
//!
//! # One reconcile
//!
//! Each line is called by the line that it hangs from.
//!
//! ```text
//! Watches::watch                      1. a watch event arrives
//! ├ Index::handle                        updates the cache
//! └ Watches::wake ─ Queue::push          enqueues the cluster in the object's label or spec
//!
//! runtime::main_loop::reconcile_all   2. takes the most urgent cluster from the queue
//! └ Reconciler::take_turn ─ reconcile_once
//!   ├ observation::observe            3. reads the caches, the Secrets, and each sidecar's report
//!   ├ dynomite_planner::plan          4. decides, as a pure function
//!   ├ actions::apply                  5. carries out each action (carry_out lists them)
//!   │ ├ objects::apply_all               StatefulSets, Services and other objects
//!   │ ├ pods::evict                      for Action::Evict, through the Eviction API
//!   │ └ assign_all                       gives each sidecar its desired document, which may allow a warm-up
//!   ├ dynomite_planner::status        6. computes the status from the observed state and the plan
//!   ├ status::publish                 7. writes the status, Events and metrics
//!   └ RequeuePolicy::next             8. picks the requeue delay, because reports must be polled
//! ```
//!
//! Secrets are not watched, because the operator may not list them. The deletion of a certificate's
//! Secret triggers a reconcile through a `ConfigMap` that the Secret owns
//! ([`certificates::cache`]). An edit of a Secret triggers nothing: a later reconcile reads the
//! Secret again, at an interval that [`certificates::cache`], [`access`] and
//! [`backup::credentials`] each set for their Secrets. Backup credentials are polled only while a
//! backup, a restore or the log archive needs them.
//!
//! The node itself decides to begin a warm-up. The `lib.rs` of `dynomite_sidecar` describes what
//! happens once a sidecar has received its desired document.
//!
//! # Why not `Controller` and reflector
//!
//! The watches are kube-runtime's `watcher`, but the queue and the cache are ours.
//!
//! - `Controller` runs reconciles in the order in which they are due. After an outage, an unhealthy
//!   ring would wait behind hundreds of healthy rings. [`queue`] has priorities, and keeps slots
//!   free for unhealthy rings.
//! - A reflector's cache may be older than the operator's last write, so a plan could evict a
//!   second pod. [`watch::cache`] also stores the API server's responses to writes. It keeps
//!   objects compressed, and one object that cannot be decoded stops only its own cluster.
//!
//! # Layers
//!
//! A module uses only the modules below it in this table, and `cargo xtask tidy` checks that.
//!
//! | module | contents |
//! |---|---|
//! | [`runtime`] | flags, leader election, the main loop and the HTTP port |
//! | [`reconcile`] | one reconcile, and what follows an error |
//! | [`actions`] | the writes that a plan asks for |
//! | [`observation`] | the planner's input |
//! | [`memory`] | what the modules below keep for one cluster, to save calls |
//! | [`backup`] | backups and restores |
//! | [`access`] | passwords, TLS for clients, the network policy |
//! | [`certificates`] | the Secrets with a ring's own certificates |
//! | [`remotes`] | the descriptions of other datacenters |
//! | [`status`] | the status and Events |
//! | [`context`] | what all reconciles share |
//! | [`watch`] | the watches and their caches |
//! | [`requeue`], [`queue`] | when a cluster is reconciled |
//! | [`metrics`] | the page at `/metrics` |
//! | [`apply_error`] | why an action has failed |
//! | [`nodes`] | calls to sidecars |
//! | [`authority`] | issuing and reading certificates |
//! | [`api`], [`rbac`] | calls to the API server, and the permissions for them |
//! | [`leadership`] | whether this operator may write |
//! | [`cluster_key`], `locks` | small helpers |

pub mod access;
pub mod actions;
pub mod api;
pub mod apply_error;
pub mod authority;
pub mod backup;
pub mod certificates;
pub mod cluster_key;
pub mod context;
pub mod leadership;
mod locks;
pub mod memory;
pub mod metrics;
pub mod nodes;
pub mod observation;
pub mod queue;
pub mod rbac;
pub mod reconcile;
pub mod remotes;
pub mod requeue;
pub mod runtime;
pub mod status;
pub mod watch;
