//! The program against recorded objects. The cluster tests of the module `plugin` record them, and
//! test the commands that need real stores.

mod changes;
mod connection;
mod kubelet;
mod links;
mod point_in_time;
mod server;
mod tls;
mod views;
