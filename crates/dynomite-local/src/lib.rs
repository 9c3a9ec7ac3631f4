//! Runs nodes without Kubernetes, for the program `dynomite-local` and for the test rig.
//!
//! A node's sidecar does the same work as in a pod, but reads its configuration from a file. This
//! crate replaces the kubelet, and the small part of the operator that a ring needs in order to
//! serve.
//!
//! - `layout`: the racks and hosts of a new ring, and the files that describe its nodes
//! - `replication`, `access`: the options of a new ring, and their defaults
//! - `credentials`: its password and certificates
//! - `node_dir`: the files of one node; `private_files` writes them; `site`: where the node listens
//! - `programs`: finds sidecar, engine and store
//! - `node`: the running processes of a node, each under a `launcher`
//! - `supervisor`: keeps nodes running, and stops them
//! - `report`: a node's status report; `recovery`: which replica serves after all were down
//! - `risks`: why a node must not stop, and which writes are missing or lost
//! - `program`, `foreground`, `control`: the command line

mod access;
mod control;
mod credentials;
mod foreground;
mod launcher;
mod layout;
mod node;
mod node_dir;
mod private_files;
pub mod program;
mod programs;
pub mod recovery;
mod replication;
pub mod report;
mod risks;
mod site;
mod supervisor;

pub use launcher::Launcher;
pub use layout::Layout;
pub use node::{NodeProcess, Output};
pub use node_dir::{NodeDir, Request};
pub use programs::{Programs, kind_of};
pub use replication::{Durability, ReplicationOptions};
pub use site::{Ports, Site};
pub use supervisor::Supervisor;
