//! Keeps large buffers for reuse, because new buffers are slow. Each page of a new buffer costs a
//! page fault, which in a virtual machine can take longer than compressing that page.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The capacity of the largest buffer that the pool keeps. A larger buffer is freed, because it was
/// allocated for a single large value.
const LARGEST: usize = 16 << 20;

/// A pool that keeps as many buffers as were ever in use at once. Clones share the buffers.
#[derive(Clone, Default)]
pub struct BufferPool(Arc<Mutex<Vec<Vec<u8>>>>);

struct Loan {
    buffer: Vec<u8>,
    pool: BufferPool,
}

impl BufferPool {
    fn spare(&self) -> MutexGuard<'_, Vec<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns an empty buffer with a capacity of at least `bytes`.
    pub fn take(&self, bytes: usize) -> Vec<u8> {
        let mut buffer = self.spare().pop().unwrap_or_default();
        buffer.clear();
        buffer.reserve_exact(bytes);
        buffer
    }

    /// Wraps `buffer` in `Bytes`. The buffer returns to the pool when the last slice of those
    /// `Bytes` is dropped.
    pub fn share(&self, buffer: Vec<u8>) -> Bytes {
        let pool = self.clone();
        Bytes::from_owner(Loan { buffer, pool })
    }

    /// Frees the buffers that are not in use.
    pub fn release(&self) {
        self.spare().clear();
    }
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if self.buffer.capacity() <= LARGEST {
            self.pool.spare().push(std::mem::take(&mut self.buffer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_returns_empty_after_its_last_slice() {
        let pool = BufferPool::default();
        let slice = pool.share(vec![1; 100]).slice(..1);
        assert_eq!(pool.take(0).capacity(), 0);
        drop(slice);
        let again = pool.take(0);
        assert_eq!((again.len(), again.capacity()), (0, 100));
    }

    #[test]
    fn huge_and_released_buffers_are_freed() {
        let pool = BufferPool::default();
        drop(pool.share(pool.take(LARGEST + 1)));
        assert_eq!(pool.take(0).capacity(), 0);
        drop(pool.share(pool.take(100)));
        pool.release();
        assert_eq!(pool.take(0).capacity(), 0);
    }
}
