//! A `DynomiteBackup` is restored only if it is complete and its manifest is unchanged.

use dynomite_api::contract::{BackupPlace, BucketAnswer};
use dynomite_api::crd::BackupPhase;
use dynomite_snapshot::errand::{Choice, ErrandOutput};
use dynomite_snapshot::manifest::Manifest;
use dynomite_snapshot::sha256::Sha256;

use super::RestoreView;
use super::parts_to_load::{NoSource, run};
use crate::errands::read_manifest;
use crate::step::Step;

/// The backup of a `DynomiteBackup`.
pub(super) fn named(
    view: &RestoreView<'_>,
    place: &BackupPlace,
    name: &str,
    step: &mut Step,
) -> Result<Choice, NoSource> {
    let Some(backup) = view.observed.backups.get(name) else {
        let why = format!("there is no DynomiteBackup {name} of this cluster: name one, or use id");
        return Err(NoSource::never("NoSuchBackup", why));
    };
    let status = backup.status.clone().unwrap_or_default();
    if status.phase != Some(BackupPhase::Completed) {
        let why = format!("DynomiteBackup {name} is not Completed: it cannot be restored");
        return Err(NoSource::never("BackupIncomplete", why));
    }
    let text = match run(view, place, read_manifest(&status.directory), step)? {
        ErrandOutput::Answer(BucketAnswer::Text { text }) => text.as_bytes(),
        ErrandOutput::Answer(BucketAnswer::Missing) => {
            let why = format!("the manifest of DynomiteBackup {name} is gone from the store");
            return Err(NoSource::never("BackupGone", why));
        }
        other => return Err(NoSource::unexpected(other)),
    };
    let manifest = Manifest::read(text)
        .map_err(|why| NoSource::never("ManifestUnreadable", why.to_string()))?;
    let (digest, recorded) = (Sha256::of(text).to_string(), &status.manifest_digest);
    if !recorded.is_empty() && *recorded != digest {
        let why = format!(
            "the manifest of DynomiteBackup {name} was changed: its SHA-256 is {digest}, and \
             {recorded} is recorded. To restore it anyway, name its directory in from.id"
        );
        return Err(NoSource::never("ManifestDiffers", why));
    }
    Ok(Choice {
        directory: status.directory,
        manifest,
        skipped: Vec::new(),
        older: String::new(),
    })
}
