//! Encodes and decodes the messages between replicas. A number takes eight bytes, and strings and
//! lists begin with their length.
//!
//! A receiver ignores unknown messages and extra bytes at the end of a message, so newer releases
//! may add both.

use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use dynomite_protocol::home::Tally;
use dynomite_protocol::order::{EntryId, LogIndex, OrderPosition, Term};

use crate::interface::{Attempt, NodeId, Uptime, WallTime, millis};

/// A buffer for an outgoing message. The program that embeds this crate provides it.
pub trait Sink {
    /// Appends a few bytes.
    fn copy(&mut self, bytes: &[u8]);

    /// Appends a string that may be large, so the buffer should keep it without a copy.
    fn share(&mut self, bytes: &Bytes);

    /// Appends the type letter with which a message begins.
    fn letter(&mut self, letter: u8) -> &mut Self
    where
        Self: Sized,
    {
        self.copy(&[letter]);
        self
    }

    /// Appends a value.
    fn field(&mut self, field: &impl Field) -> &mut Self
    where
        Self: Sized,
    {
        field.put(self);
        self
    }
}

impl Sink for BytesMut {
    fn copy(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    fn share(&mut self, bytes: &Bytes) {
        self.extend_from_slice(bytes);
    }
}

impl Sink for &mut dyn Sink {
    fn copy(&mut self, bytes: &[u8]) {
        (**self).copy(bytes);
    }

    fn share(&mut self, bytes: &Bytes) {
        (**self).share(bytes);
    }
}

/// The error for a message that ends before its last field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncated;

/// A value that can be encoded in a message. `take` decodes it, and returns `None` if the bytes end
/// too early.
pub trait Field: Sized {
    fn put(&self, to: &mut impl Sink);
    fn take(from: &mut Bytes) -> Option<Self>;
}

impl Field for u64 {
    fn put(&self, to: &mut impl Sink) {
        to.copy(&self.to_le_bytes());
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        from.try_get_u64_le().ok()
    }
}

/// A duration is encoded as whole milliseconds.
impl Field for Duration {
    fn put(&self, to: &mut impl Sink) {
        millis(*self).put(to);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        u64::take(from).map(Self::from_millis)
    }
}

impl Field for bool {
    fn put(&self, to: &mut impl Sink) {
        to.copy(&[u8::from(*self)]);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        from.try_get_u8().ok().map(|byte| byte != 0)
    }
}

impl Field for Bytes {
    fn put(&self, to: &mut impl Sink) {
        (self.len() as u64).put(to);
        to.share(self);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        let length = usize::try_from(u64::take(from)?).ok()?;
        (length <= from.len()).then(|| from.split_to(length))
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, to: &mut impl Sink) {
        (self.len() as u64).put(to);
        for item in self {
            item.put(to);
        }
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        // Collect into an `Option`, so that memory is allocated only for the items that arrive, not
        // for the count that the sender declares.
        (0..u64::take(from)?).map(|_| T::take(from)).collect()
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, to: &mut impl Sink) {
        self.is_some().put(to);
        if let Some(item) = self {
            item.put(to);
        }
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        if bool::take(from)? {
            T::take(from).map(Some)
        } else {
            Some(None)
        }
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, to: &mut impl Sink) {
        self.0.put(to);
        self.1.put(to);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        Some((A::take(from)?, B::take(from)?))
    }
}

impl<T: Field> Field for Box<T> {
    fn put(&self, to: &mut impl Sink) {
        (**self).put(to);
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        T::take(from).map(Self::new)
    }
}

/// Decodes a field that a later release has added at the end of a message. If an older sender omits
/// the field, it gets its default value.
pub(crate) fn later<T: Field + Default>(from: &mut Bytes) -> T {
    T::take(from).unwrap_or_default()
}

/// Encodes a struct as its fields, in this order. Messages from older releases end before the
/// fields in `later`. The fields in `apart` are not encoded with their struct.
macro_rules! fields {
    ($($name:ident { $($field:tt)* } $([later $($later:ident)*])? $((apart $($apart:ident)*))?)*) => {$(
        impl $crate::wire::Field for $name {
            fn put(&self, to: &mut impl $crate::wire::Sink) {
                to$(.field(&self.$field))*$($(.field(&self.$later))*)?;
            }

            fn take(from: &mut bytes::Bytes) -> Option<Self> {
                Some(Self {
                    $($field: $crate::wire::Field::take(from)?,)*
                    $($($later: $crate::wire::later(from),)*)?
                    $($($apart: Default::default(),)*)?
                })
            }
        }
    )*};
}
pub(crate) use fields;

fields! {
    LogIndex { 0 }
    NodeId { 0 }
    Attempt { 0 }
    Uptime { 0 }
    WallTime { 0 }
    Term { counter leader }
    EntryId { term number }
    Tally { writes bytes written_at fork fork_writes }
    OrderPosition { history base term last elected committed unconfirmed in_sync } (apart confirmed tally)
}
