//! Tests rings in two datacenters.

mod forwarding;
mod home;
mod region;
