//! Small functions that know nothing of rings.

mod digest;
pub(crate) mod kubectl;
pub(crate) mod quantity;

pub use digest::digest;
