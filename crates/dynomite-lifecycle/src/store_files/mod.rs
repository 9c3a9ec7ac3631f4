//! Quarantine: the two cases in which the store's files are moved aside before a copy replaces them.

mod kept;
mod unloadable;

use kept::KeepAside;
use unloadable::UnloadableFiles;

#[derive(Clone, Debug, Default)]
pub(crate) struct StoreFiles {
    /// Present while the store cannot load its files.
    unloadable: Option<UnloadableFiles>,
    keep_aside: KeepAside,
    /// Why the files could not be kept aside, and when the store starts again.
    failed_move: Option<(String, jiff::Timestamp)>,
}
