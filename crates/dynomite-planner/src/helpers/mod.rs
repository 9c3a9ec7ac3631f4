//! Small functions that do not depend on the ring's types.

mod digest;
pub(crate) mod kubectl;
pub(crate) mod quantity;

pub use digest::digest;
