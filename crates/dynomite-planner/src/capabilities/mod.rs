//! Implements the *capabilities*: the things that the operator can do to a ring. The module `steps`
//! calls them, and its sequence differs from that of the table below.
//!
//! # Layers
//!
//! A capability uses only the capabilities below it in this table. To learn whether other work is
//! under way, it asks the module `turns`.
//!
//! | module | what it does |
//! |---|---|
//! | `access` | changes passwords, TLS, the network policy and the links to other datacenters |
//! | `provisioning` | creates, updates and deletes the ring's objects |
//! | `rescale` | changes the number of nodes in each rack |
//! | `hibernation` | stops all pods, and starts them again |
//! | `removed_racks` | deletes the racks that left the spec |
//! | `replacement` | replaces a node that has lost its machine or its volume |
//! | `roll` | resizes or replaces outdated pods |
//! | `repair` | compares replicas, and resyncs nodes that have missed writes |
//! | `warm_up` | decides where a node gets its data, also after all replicas were down |
//! | `restore` | replaces the ring's data with a backup |
//! | `backup` | takes, verifies and deletes backups |

pub(crate) mod access;
pub(crate) mod backup;
pub(crate) mod hibernation;
pub(crate) mod provisioning;
pub(crate) mod removed_racks;
pub(crate) mod repair;
pub(crate) mod replacement;
pub(crate) mod rescale;
pub(crate) mod restore;
pub(crate) mod roll;
pub(crate) mod warm_up;
