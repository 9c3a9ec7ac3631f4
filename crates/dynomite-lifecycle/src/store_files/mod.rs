//! The store's files: the two cases in which they are moved aside before a copy, and when they are written anew.

mod kept;
mod rewrite;
mod unloadable;

use kept::KeepAside;
use rewrite::Rewrites;
use unloadable::UnloadableFiles;

use crate::event::Unmended;

#[derive(Clone, Debug, Default)]
pub(crate) struct StoreFiles {
    /// Present while the store cannot load its files.
    unloadable: Option<UnloadableFiles>,
    /// What the check before the last start has found.
    unmended: Option<Unmended>,
    rewrites: Rewrites,
    keep_aside: KeepAside,
    /// Why the files could not be kept aside, and when the store starts again.
    failed_move: Option<(String, jiff::Timestamp)>,
}
