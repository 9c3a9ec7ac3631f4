//! Controls the replication stream through which a store receives a full copy of the data. The code
//! works for any kind of store, and for any source of the data.

mod gate;
mod primary;
mod streams;

#[cfg(test)]
pub(crate) use gate::Copied;
pub use gate::{Gate, Passage};
pub use primary::{Ended, FileSource, Opened, Primary, Source, fresh_history};
pub(crate) use streams::{DATA_BUFFER, Duplex, REPLY_BUFFER, Tapped, garbled, pipe};
