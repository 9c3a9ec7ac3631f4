//! Finds out whether the store could start without the Redis modules that were removed from its
//! spec.
//!
//! ```text
//! the sidecar searches all keys ─▶ none has a type of the module ─▶ the files are rewritten ─▶ unused
//! ```
//!
//! The rewrite is needed because the append-only file keeps the commands of deleted keys. The
//! search is repeated until the module is unloaded, because clients may use it meanwhile.

use dynomite_api::contract::ModuleUse;
use dynomite_protocol::store::Modules;

use crate::event::StoreInfo;

#[derive(Clone, Debug, Default)]
pub(crate) struct LeavingModules {
    known: ModuleUse,
    /// The removed modules for which the last scan of all keys found no key.
    absent: Modules,
    /// The removed modules that have had no keys since before the last AOF rewrite began. The
    /// rewritten file has none of their commands.
    rewritten: Modules,
}

impl LeavingModules {
    pub(crate) fn handle_search(&mut self, sought: Modules, found: Modules) {
        self.absent = sought.without(found);
        self.rewritten = self.rewritten.among(self.absent);
        self.known.unused = self.known.unused.among(self.absent);
        self.known.needed = found.among(sought);
    }

    pub(crate) fn handle_rewrite(&mut self) {
        self.rewritten = self.absent;
    }

    pub(super) fn handle_store(&mut self, store: &StoreInfo) {
        match store.append_file {
            // Without an append-only file, no rewrite is needed: the store saves a new snapshot
            // before it stops.
            None => self.known.unused = self.absent,
            Some(file) if file.is_rewriting => {}
            Some(_) if store.log_failed => self.rewritten = self.known.unused,
            Some(_) => self.known.unused = self.rewritten,
        }
    }

    pub(super) fn await_rewrite(&self) -> bool {
        self.rewritten != self.absent
    }

    pub(crate) fn report(&self) -> ModuleUse {
        self.known
    }
}
