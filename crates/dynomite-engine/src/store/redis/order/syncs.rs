//! Whether the store has each write on its disk before it answers, or streams the write's effects.

use bytes::Bytes;
use dynomite_order::Syncing;
use dynomite_protocol::store::{Info, StoreKind};

use super::Redis;
use super::replies::Expected;
use crate::store::own::{StoreLinks, has_settings};

#[derive(Debug, Default)]
pub(super) struct Syncs {
    /// Whether its settings ask for that; `None` while they are not read.
    is_set: Option<bool>,
    has_no_file: bool,
    /// After a copy, a store appends to no valid file until it has rewritten it. `INFO` cannot tell that rewrite
    /// from a later one, which loses nothing. So the first moment without a rewrite counts.
    is_rewritten: bool,
}

impl Syncs {
    /// A ring that becomes durable changes the settings, so an earlier "no" must not count then.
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
