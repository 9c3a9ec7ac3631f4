//! Erases the type of a value, so that the consensus can carry values for the layer above it (the
//! [extension](crate::extension)) without copying them.

use std::any::Any;
use std::sync::Arc;

pub(crate) type AnyValue = dyn Any + Send + Sync;

/// A value whose type only its creator knows. It equals only its own clones.
#[derive(Debug)]
pub(crate) struct Opaque<T: ?Sized>(pub Arc<T>);

impl<T: ?Sized> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: ?Sized> PartialEq for Opaque<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T: ?Sized> Eq for Opaque<T> {}
