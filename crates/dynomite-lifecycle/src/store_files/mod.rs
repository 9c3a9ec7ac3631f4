//! The store's files: the two cases in which they are moved aside before a copy, and when they are
//! rewritten.

mod kept;
mod leaving_modules;
mod rewrite;
mod unloadable;

use dynomite_api::contract::{ModuleUse, NodeDesired};
use kept::KeepAside;
use leaving_modules::LeavingModules;
use rewrite::{Growth, Rewrites};
use unloadable::UnloadableFiles;

use crate::context::Context;
use crate::event::Unmended;

#[derive(Clone, Debug, Default)]
pub(crate) struct StoreFiles {
    /// Present while the store cannot load its files.
    unloadable: Option<UnloadableFiles>,
    /// Why the check before the store's last start could not repair the files.
    unmended: Option<Unmended>,
    rewrites: Rewrites,
    growth: Growth,
    modules: LeavingModules,
    keep_aside: KeepAside,
    /// Why the files could not be kept aside, and when the store starts again.
    failed_move: Option<(String, jiff::Timestamp)>,
}

impl StoreFiles {
    pub(crate) fn modules(&mut self) -> &mut LeavingModules {
        &mut self.modules
    }

    pub(crate) fn module_use(&self) -> ModuleUse {
        self.modules.report()
    }

    /// Discards the search results when the set of removed modules changes. A module may have been
    /// added back and used in between.
    pub(crate) fn handle_desired(&mut self, cx: &Context, before: &NodeDesired) {
        if cx
            .desired
            .get()
            .is_some_and(|it| it.leaving_modules != before.leaving_modules)
        {
            self.modules = LeavingModules::default();
        }
    }
}
