//! The engine's only match from a kind of store to its folder.

use dynomite_protocol::store::StoreKind;

use super::own::Backend;
use super::pipe::Adapter;
use super::{kvrocks, memcached, redis};
use crate::command::Vocabulary;

/// How the engine deals with a kind of store. Each kind's folder fills one in.
#[derive(Debug)]
pub(crate) struct StoreProfile {
    pub vocabulary: Vocabulary,
    pub(super) adapter: Option<Adapter>,
    /// The store under one order, if it has that ability.
    pub(super) backend: Option<fn() -> Box<dyn Backend>>,
}

impl StoreProfile {
    /// Every engine has a replica. Without a backend of its own kind, that replica never begins.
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
