//! Maps each kind of store to the module that supports it. This is the engine's only `match` on the
//! kind of store.

use dynomite_protocol::store::StoreKind;

use super::own::Backend;
use super::pipe::Adapter;
use super::{kvrocks, memcached, redis};
use crate::command::Vocabulary;

/// How the engine works with one kind of store. The module of each kind defines one profile.
#[derive(Debug)]
pub(crate) struct StoreProfile {
    pub vocabulary: Vocabulary,
    pub(super) adapter: Option<Adapter>,
    /// Creates the backend that runs this kind of store under one order; `None` if the store does
    /// not support one order.
    pub(super) backend: Option<fn() -> Box<dyn Backend>>,
}

impl StoreProfile {
    /// Every engine has a replica, which needs a backend. A kind of store without a backend gets
    /// the Redis backend, and its replica never starts.
    pub(super) fn new_backend(&self) -> Box<dyn Backend> {
        self.backend.unwrap_or(redis::order::backend)()
    }

    pub(crate) fn of(kind: StoreKind) -> &'static Self {
        match kind {
            StoreKind::Redis => &redis::PROFILE,
            StoreKind::Kvrocks => &kvrocks::PROFILE,
            StoreKind::Memcached => &memcached::PROFILE,
        }
    }
}
