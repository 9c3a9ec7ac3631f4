//! Tests the plugin against a mock API server with Kubernetes objects that were recorded from a
//! real cluster. The module `plugin` of the tests on a real cluster records those objects, and
//! tests the commands that need real stores.

mod changes;
mod connection;
mod kubelet;
mod links;
mod point_in_time;
mod release_patches;
mod server;
mod tls;
mod views;
