//! Enforces memory limits that many connections share. Bytes count against a limit until their
//! [`Charge`] is dropped.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// A limit on the bytes that are held for one purpose. Clones share the same counter.
///
/// The sum is atomic only so that the engine may move between threads. One thread uses it at a time.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    used: Arc<AtomicUsize>,
    limit: usize,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            used: Arc::default(),
            limit,
        }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.used() + bytes <= self.limit
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        !self.has_room(0)
    }

    /// Counts bytes even if they exceed the limit. The caller then decides what to drop.
    pub(crate) fn charge(&self, bytes: usize) -> Charge {
        let mut charge = Charge {
            budget: self.clone(),
            bytes: 0,
        };
        charge.set(bytes);
        charge
    }

    /// Counts bytes only if they fit within the limit.
    pub(crate) fn try_charge(&self, bytes: usize) -> Option<Charge> {
        self.has_room(bytes).then(|| self.charge(bytes))
    }
}

/// Bytes that count against a [`Budget`] for as long as this value lives.
#[derive(Debug)]
#[must_use]
pub(crate) struct Charge {
    budget: Budget,
    bytes: usize,
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        let others = self.budget.used() - self.bytes;
        self.budget.used.store(others + bytes, Relaxed);
        self.bytes = bytes;
    }

    /// Adds bytes if they fit, and returns whether they did.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        let fits = self.budget.has_room(bytes);
        if fits {
            self.set(self.bytes + bytes);
        }
        fits
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_count_until_their_charge_is_dropped() {
        let budget = Budget::new(10);
        let mut first = budget.charge(4);
        let second = budget.try_charge(6);
        assert!(budget.try_charge(1).is_none() && !first.try_grow(1));
        assert_eq!((budget.used(), budget.is_exceeded()), (10, false));
        first.set(5);
        assert!(budget.is_exceeded());
        drop(second);
        assert!(first.try_grow(5));
        drop(first);
        assert_eq!(budget.used(), 0);
    }
}
