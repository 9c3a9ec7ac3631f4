//! Manages the files of a restore: the downloaded (staged) backup, and the previous data that is
//! saved for a rollback. Finds these files, offers them to the store, and removes them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dynomite_api::contract::StoreKind;
use dynomite_lifecycle::WhichData;
use dynomite_snapshot::contents::SnapshotFormat;

use super::{SnapshotService, backups_of};
use crate::copy_stream::Primary;
use crate::volume::remove_data;

/// The path of a restore's data in the given snapshot format. A tar stream (Kvrocks) is stored on
/// the volume as a directory, instead of an RDB file.
pub(super) fn in_format(rdb: PathBuf, format: SnapshotFormat) -> PathBuf {
    match format {
        SnapshotFormat::Rdb => rdb,
        SnapshotFormat::Tar => rdb.with_extension("files"),
    }
}

impl SnapshotService {
    /// Returns a simulated primary from which the store can load the data of a restore, and the
    /// size of that data.
    pub fn primary(
        self: &Arc<Self>,
        kind: StoreKind,
        restore: &str,
        which: WhichData,
        history: String,
    ) -> io::Result<(Arc<dyn Primary>, u64)> {
        let path = match (which, self.direct(restore)) {
            (WhichData::Staged, Some(direct)) => return Ok(direct.into_primary(history)),
            (WhichData::Staged, None) => self.site.staged(restore),
            (WhichData::Previous, _) => self.site.previous(restore),
        };
        let store = backups_of(kind).map_err(|failure| io::Error::other(failure.message))?;
        let path = in_format(path, store.format());
        let primary = store.primary(&self.site, path.clone(), history);
        primary
            .map_err(|error| io::Error::other(format!("cannot read {}: {error}", path.display())))
    }
}

/// Removes the files of all restores except `restore` from the directory. An empty `restore`
/// removes all files.
pub fn tidy(directory: &Path, restore: &str) {
    let Ok(files) = std::fs::read_dir(directory) else {
        return;
    };
    for file in files.flatten() {
        let name = file.file_name();
        let of = name.to_str().and_then(|name| name.split('.').next());
        if !restore.is_empty() && of == Some(restore) {
            continue;
        }
        match remove_data(&file.path()) {
            Ok(()) => tracing::info!(file = %file.path().display(), "a restore's file is removed"),
            Err(error) => {
                tracing::warn!(file = %file.path().display(), %error, "cannot remove a restore's file");
            }
        }
    }
}
