//! The stream through which a store gets a copy, whatever its kind and wherever the copy comes from.

mod gate;
mod primary;
mod streams;

#[cfg(test)]
pub(crate) use gate::Copied;
pub use gate::{Gate, Passage};
pub use primary::{Ended, FileSource, Opened, Primary, Source, fresh_history};
pub(crate) use streams::{DATA_BUFFER, Duplex, REPLY_BUFFER, Tapped, garbled, pipe};
