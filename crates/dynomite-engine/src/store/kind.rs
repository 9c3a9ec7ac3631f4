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
    /// Creates the code that runs this kind of store under leader-based replication; `None` if the
    /// store does not support that mode.
    pub(super) backend: Option<fn() -> Box<dyn Backend>>,
}

impl StoreProfile {
    /// Creates the code that runs this kind of store under leader-based replication. Every engine
    /// needs such a backend. So a kind of store without one gets the Redis backend, which is then
    /// never started.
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
