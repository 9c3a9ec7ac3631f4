//! Tests the plugin against recorded objects. The cluster tests of the module `plugin` record those
//! objects, and test the commands that need real stores.

mod changes;
mod connection;
mod kubelet;
mod links;
mod point_in_time;
mod server;
mod tls;
mod views;
