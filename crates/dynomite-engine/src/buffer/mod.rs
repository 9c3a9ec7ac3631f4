//! The input and output buffers of a connection.

pub(crate) mod inbox;
mod outgoing;

pub(crate) use self::outgoing::Outgoing;
