//! Finds out whether the store syncs each write to disk before it answers or replicates the write.

use bytes::Bytes;
use dynomite_order::Syncing;
use dynomite_protocol::store::{Info, StoreKind};

use super::Redis;
use super::replies::Expected;
use crate::store::own::{StoreLinks, has_settings};

#[derive(Debug, Default)]
pub(super) struct Syncs {
    /// Whether the store is configured to sync each write; `None` until its settings have been
    /// read.
    is_set: Option<bool>,
    has_no_file: bool,
    /// Whether the append-only file is valid. After a full resync, it is not valid until the store
    /// has rewritten it. `INFO` cannot distinguish that rewrite from a later, harmless rewrite. So
    /// this becomes true the first time that no rewrite is pending.
    is_rewritten: bool,
}

impl Syncs {
    /// Records whether the store is configured to sync each write. A "no" is remembered only if the
    /// ring requires synced writes (`must_sync`). The settings change when a ring starts to require
    /// them, so an earlier "no" would be stale.
    pub(super) fn note_settings(&mut self, answer: &Bytes, must_sync: bool) {
        let wanted = StoreKind::Redis.sync_settings();
        self.is_set = has_settings(answer, wanted)
            .or(self.is_set)
            .filter(|is_set| *is_set || must_sync);
    }

    pub(super) fn note_info(&mut self, info: &Info<'_>) {
        self.has_no_file = !info.flag("aof_enabled");
        self.is_rewritten = !self.has_no_file && (self.is_rewritten || !info.awaits_rewrite());
    }

    pub(super) fn state(&self) -> Syncing {
        match self.is_set {
            _ if self.has_no_file => Syncing::Off,
            Some(true) if !self.is_rewritten => Syncing::Soon,
            is_set => Syncing::of(is_set),
        }
    }
}

impl Redis {
    pub(super) fn ask_for_syncs(&mut self, links: &mut StoreLinks) {
        if links.must_sync() || !self.syncs.has_no_file {
            self.ask(links, &["CONFIG", "GET", "*appendfsync*"], Expected::Syncs);
        } else {
            self.syncs.is_set = None;
        }
    }
}
