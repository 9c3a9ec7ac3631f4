//! Tests rings in two datacenters.

mod forwarding;
pub(crate) mod home;
mod region;
