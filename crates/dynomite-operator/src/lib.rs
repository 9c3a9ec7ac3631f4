//! The operator's IO: it observes clusters, carries out the planner's plans and publishes what it found.
//! Every decision is in `dynomite_planner`.
//!
//! # One reconcile
//!
//! Each line is called by the line that it hangs from.
//!
//! ```text
//! Watches::watch                      1. a watch event arrives
//! ├ Index::handle                        the cache takes it
//! └ Watches::wake ─ Queue::push          its label or its spec names the cluster
//!
//! runtime::main_loop::reconcile_all   2. takes the most urgent cluster from the queue
//! └ Reconciler::take_turn ─ reconcile_once
//!   ├ observation::observe            3. reads the caches, the Secrets, and each sidecar's report
//!   ├ dynomite_planner::plan          4. decides, as a pure function
//!   ├ actions::apply                  5. carries out each action, as carry_out lists them
//!   │ ├ objects::apply_all               StatefulSets, Services and other objects
//!   │ ├ pods::evict                      for Action::Evict, through the Eviction API
//!   │ └ assign_all                       gives each sidecar its desired document, which may allow a warm-up
//!   ├ dynomite_planner::status        6. says what the ring and the plan amount to
//!   ├ status::publish                 7. writes the status, Events and metrics
//!   └ Pace::next                      8. the pause until the next reconcile, because reports are polled
//! ```
//!
//! Secrets are not watched, because the operator may not list them. A deleted certificate wakes its
//! cluster through a `ConfigMap` that it owns ([`certificates::cache`]). An edited Secret wakes nothing: a
//! later reconcile reads it again, after a time that [`certificates::cache`], [`access`] and
//! [`backup::credentials`] each set for their Secrets. The last does so only while a backup or a restore needs them.
//!
//! The node itself decides to begin a warm-up. The `lib.rs` of `dynomite_sidecar` continues from the document.
//!
//! # Why not `Controller` and reflector
//!
//! The watches are kube-runtime's `watcher`, but the queue and the cache are ours.
//!
//! - `Controller` runs reconciles in the order of their times. After an outage, a ring that needs help
//!   would wait behind hundreds of healthy rings. [`queue`] has priorities, and keeps slots free.
//! - A reflector may be older than the operator's last write, so a plan could evict a second pod.
//!   [`watch::cache`] also takes the answers to writes. It keeps objects compressed, and one object that
//!   cannot be decoded stops only its own cluster.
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
//! | [`pace`], [`queue`] | when a cluster is reconciled |
//! | [`metrics`] | the page at `/metrics` |
//! | [`apply_error`] | why an action has failed |
//! | [`nodes`] | calls to sidecars |
//! | [`authority`] | making and reading certificates |
//! | [`api`], [`rbac`] | calls to the API server, and the permissions for them |
//! | [`leadership`] | the right to write |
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
pub mod pace;
pub mod queue;
pub mod rbac;
pub mod reconcile;
pub mod remotes;
pub mod runtime;
pub mod status;
pub mod watch;
