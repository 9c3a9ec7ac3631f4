//! Decides when the store's files are rewritten, and when they are moved aside before a copy. They
//! are moved aside if the store cannot load them, or if they may hold writes that the donor does
//! not have.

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
    /// Why the sidecar could not repair the files before the store's last start.
    unmended: Option<Unmended>,
    rewrites: Rewrites,
    growth: Growth,
    modules: LeavingModules,
    keep_aside: KeepAside,
    /// Why the files could not be moved aside, and when the store may start again.
    failed_move: Option<(String, jiff::Timestamp)>,
}

impl StoreFiles {
    pub(crate) fn modules(&mut self) -> &mut LeavingModules {
        &mut self.modules
    }

    pub(crate) fn module_use(&self) -> ModuleUse {
        self.modules.report()
    }

    /// Forgets which removed Redis modules have no keys, when the set of removed modules changes. A
    /// module may have been added back and used in between.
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
