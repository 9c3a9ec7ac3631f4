//! The store's files: the two cases in which they are moved aside before a copy, and when they are written anew.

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
    /// What the check before the last start has found.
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

    /// An earlier search says nothing about a module that has been wanted again in between.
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
