//! When a staged file is used again, and when the files of a restore are removed.

use std::path::Path;

use dynomite_api::contract::RestoreOrder;
use dynomite_snapshot::sha256::Sha256;
use tokio::fs;

use super::{StagedFile, Staging};

/// A digest of the fields that determine the staged data. A new attempt with the same digest reuses
/// the file.
pub(crate) fn digest(order: &RestoreOrder) -> String {
    // Only the store's name counts: another endpoint or credential leads to the same objects.
    let content = (&order.place.store, &order.parts, &order.keep, order.direct);
    // Structs and strings always serialise.
    let mut bytes = serde_json::to_vec(&content).unwrap_or_default();
    // Appended, so that files staged by an older sidecar keep their digest.
    if order.remove_expiry {
        bytes.extend_from_slice(b"removeExpiry");
    }
    Sha256::of(&bytes).to_string()
}

/// Removes the files of all other restores. An empty `restore` removes all files.
pub(crate) fn tidy(directory: &Path, restore: &str) {
    let Ok(files) = std::fs::read_dir(directory) else {
        return;
    };
    for file in files.flatten() {
        let name = file.file_name();
        let of = name.to_str().and_then(|name| name.split('.').next());
        if !restore.is_empty() && of == Some(restore) {
            continue;
        }
        match std::fs::remove_file(file.path()) {
            Ok(()) => tracing::info!(file = %file.path().display(), "a restore's file is removed"),
            Err(error) => {
                tracing::warn!(file = %file.path().display(), %error, "cannot remove a restore's file");
            }
        }
    }
}

impl Staging {
    pub(super) async fn staged_before(&self) -> Option<StagedFile> {
        let note = fs::read(self.note_file()).await.ok()?;
        let note: StagedFile = serde_json::from_slice(&note).ok()?;
        let facts = fs::metadata(self.file()).await.ok()?;
        (note.digest == digest(&self.order) && facts.len() == note.bytes).then_some(note)
    }
}
