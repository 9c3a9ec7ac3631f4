//! Imports backups that already exist in a backup store. A `DynomiteBackup` with `spec.directory`
//! imports one backup, and an annotation creates such an object for every stored backup.
//!
//! ```text
//!  dynomite.io/catalog ──listing──▶ DynomiteBackup with spec.directory ──manifest──▶ Completed
//!                                                                          └─ none, or unreadable ──▶ Failed
//! ```
//!
//! Each backup's manifest file in the bucket is the source of truth. Nothing here writes to a
//! backup store or deletes from it.

use std::collections::BTreeSet;

use dynomite_api::annotations::{
    ANNOTATION_CATALOG, ANNOTATION_DIRECTORY, ANNOTATION_ENDED, LABEL_FOUND,
};
use dynomite_api::contract::{BackupPlace, BucketAnswer, without_url_secrets};
use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteBackupStatus};
use dynomite_snapshot::layout::{BackupObject, Directory, Found, find};
use dynomite_snapshot::manifest::Manifest;
use dynomite_snapshot::sha256::Sha256;
use dynomite_snapshot::task::{BucketTask, TaskOutput};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::limits::SHORT_WAIT_TIMEOUT;
use super::progress::{set_phase, size, summary};
use super::{BackupView, new_backup, status_of};
use crate::objects::{Pairs, pairs};
use crate::plan::bucket_tasks::{TaskProgress, read_manifest};
use crate::plan::{Action, Step};
use crate::reason;
use crate::ring::backup_store::{NoPlace, named_or_first, place, rings_prefix, url};
use crate::turns::backups::{imported_directory, is_active};

/// The annotation value that imports this ring's own backups, as opposed to those of another ring.
const OWN: &str = "rebuild";
/// The most backups that are imported from one backup store, newest first.
const OBJECTS: usize = 500;
/// The most `DynomiteBackup` objects that one reconcile creates.
const AT_ONCE: usize = 50;
const NAME_MAX: usize = 253;

pub(crate) fn import(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    step: &mut Step,
) -> DynomiteBackupStatus {
    let mut status = status_of(backup);
    if !is_active(backup) {
        return status;
    }
    let (phase, reason, message) = match read_into_status(view, backup, &mut status, step) {
        Ok(message) => (BackupPhase::Completed, reason::FOUND, message),
        Err(NotImported::Yet(reason, why)) => (BackupPhase::Pending, reason, why),
        Err(NotImported::Never(reason, why)) => (BackupPhase::Failed, reason, why),
    };
    set_phase(&mut status, phase, reason, &message, view.now);
    status
}

/// Why the import of a stored backup is still pending, or has failed for good. Both variants hold a
/// reason and a message.
enum NotImported {
    Yet(&'static str, String),
    Never(&'static str, String),
}

fn read_into_status(
    view: &BackupView<'_>,
    backup: &DynomiteBackup,
    status: &mut DynomiteBackupStatus,
    step: &mut Step,
) -> Result<String, NotImported> {
    let place = named_or_first(view.cluster, view.observed, backup.spec.store.as_deref())
        .map_err(|why| NotImported::Yet(why.reason(), why.message()))?;
    let given = imported_directory(backup).unwrap_or_default();
    let key = format!("{}/{}", given.trim_matches('/'), BackupObject::Manifest);
    let Found::Ours(directory, BackupObject::Manifest) = find(&place.prefix, &key) else {
        let why = format!(
            "directory {given:?} is not a backup directory of store {}: the form is \
             {}/NAMESPACE/CLUSTER/UID/START-SUFFIX-NAME/",
            place.store, place.prefix
        );
        return Err(NotImported::Never(reason::NO_SUCH_DIRECTORY, why));
    };
    let text = match view.order(&place, read_manifest(&directory.to_string()), step) {
        TaskProgress::Done(TaskOutput::Answer(BucketAnswer::Text { text })) => text,
        TaskProgress::Done(TaskOutput::Answer(BucketAnswer::Missing)) => {
            let why = format!("there is no manifest {key} in store {}", place.store);
            return Err(NotImported::Never(reason::NO_SUCH_BACKUP, why));
        }
        TaskProgress::Done(other) => {
            let why = format!("unexpected answer from the node: {other:?}");
            return Err(NotImported::Yet(reason::UNEXPECTED_ANSWER, why));
        }
        TaskProgress::Failing(error, _) if error.is_transient() => {
            return Err(NotImported::Yet(reason::STORE_UNAVAILABLE, error.message));
        }
        TaskProgress::Failing(error, _) => {
            return Err(NotImported::Yet(reason::STORE_REFUSES, error.message));
        }
        TaskProgress::Running => {
            return Err(NotImported::Yet(reason::STORE_UNAVAILABLE, String::new()));
        }
    };
    let unreadable = |why: String| NotImported::Never(reason::MANIFEST_UNREADABLE, why);
    let manifest = Manifest::read(text.as_bytes()).map_err(|why| unreadable(why.to_string()))?;
    if manifest.backup.id != directory.id.to_string() || manifest.ring.uid != directory.place.uid()
    {
        return Err(unreadable(
            "the manifest belongs to another backup".to_owned(),
        ));
    }
    status.store.clone_from(&place.store);
    fill(status, &place, &directory, &manifest);
    status.manifest_digest = Sha256::of(text.as_bytes()).to_string();
    Ok(format!(
        "{}; it was found in the store",
        summary(status, &manifest)
    ))
}

/// Fills the status of an imported backup from its manifest file.
fn fill(
    status: &mut DynomiteBackupStatus,
    place: &BackupPlace,
    directory: &Directory,
    manifest: &Manifest,
) {
    let snapshots = &manifest.snapshots;
    let raw = snapshots.iter().map(|snapshot| snapshot.raw.bytes);
    let stored = snapshots.iter().map(|snapshot| snapshot.stored.bytes);
    let stored = stored.fold(0, u64::saturating_add);
    status.cluster_uid.clone_from(&manifest.ring.uid);
    status.id.clone_from(&manifest.backup.id);
    status.directory = directory.to_string();
    status.location = url(place, &status.directory);
    status.started_at = Some(Time(manifest.backup.started_at));
    status.completed_at = Some(Time(manifest.backup.finished_at));
    status.progress = format!("{0}/{0}", snapshots.len());
    status.bytes = Some(raw.fold(0, u64::saturating_add));
    status.stored_bytes = Some(stored);
    status.size = size(stored);
    status.keys = manifest.keys();
    status.time = manifest.backup.time.map_or_default(|it| it.to_string());
    // Mark retention as done, because it should run only after a backup that the ring has taken
    // itself.
    status.retention_done = true;
}

/// Handles the annotation that imports stored backups: creates the missing `DynomiteBackup`s, then
/// removes the annotation.
pub(crate) fn rebuild(view: &BackupView<'_>, step: &mut Step) {
    let Some(value) = &view.cluster.catalog_asked else {
        return;
    };
    let event = match missing(view, value, step) {
        Ok((_, objects)) if !objects.is_empty() => {
            for object in objects.into_iter().take(AT_ONCE) {
                let make = Action::MakeBackup(Box::new(object));
                step.act(make, "the annotation asks to import the stored backups");
            }
            return;
        }
        Ok((found, _)) => Action::normal(
            reason::CATALOG_REBUILT,
            format!(
                "{found} backups were found in the backup stores, and each has a DynomiteBackup"
            ),
        ),
        Err(Some(why)) => Action::warning(
            reason::CATALOG_REFUSED,
            format!(
                "annotation {ANNOTATION_CATALOG} is {:?}: {why}",
                without_url_secrets(value)
            ),
        ),
        Err(None) => return step.poll(view.now),
    };
    step.answer(ANNOTATION_CATALOG, value, event);
}

/// Returns the number of stored backups, and the `DynomiteBackup`s to create for them. `Err(None)`
/// means that a backup store is still being listed.
fn missing(
    view: &BackupView<'_>,
    value: &str,
    step: &mut Step,
) -> Result<(usize, Vec<DynomiteBackup>), Option<String>> {
    let id = &view.cluster.id;
    let (namespace, name) = match value.split_once('/') {
        _ if value == OWN => (id.namespace.as_str(), id.name.as_str()),
        Some((namespace, name)) if !name.contains('/') && !namespace.is_empty() => {
            (namespace, name)
        }
        _ => {
            let why = "set it to rebuild for the backups of this ring, or to NAMESPACE/CLUSTER for those \
                       of another";
            return Err(Some(why.to_owned()));
        }
    };
    let Some(spec) = &view.cluster.spec.backup else {
        return Err(Some(NoPlace::NoStores.message()));
    };
    let (mut found, mut objects) = (0, Vec::new());
    for store in &spec.stores {
        let place = place(view.cluster, view.observed, &store.name)
            .map_err(|why| Some(format!("store {}: {}", store.name, why.message())))?;
        let listing = BucketTask::ListBackups {
            prefix: place.prefix.clone(),
            under: rings_prefix(&place, namespace, name),
        };
        let directories = match view.order(&place, listing, step) {
            TaskProgress::Done(TaskOutput::Backups(all)) => &all[..all.len().min(OBJECTS)],
            TaskProgress::Failing(error, lasted)
                if !error.is_transient() || lasted > SHORT_WAIT_TIMEOUT =>
            {
                return Err(Some(error.message));
            }
            _ => return Err(None),
        };
        found += directories.len();
        let known =
            recorded_directories(view, spec.store(None).map(|first| &first.name), &store.name);
        let lacking = directories
            .iter()
            .filter(|directory| !known.contains(&directory.to_string()));
        objects.extend(lacking.map(|directory| object(view, &store.name, directory)));
    }
    // Remove duplicates, because two backup stores may hold copies of the same backup.
    objects.sort_by(|a: &DynomiteBackup, b| a.metadata.name.cmp(&b.metadata.name));
    objects.dedup_by(|a, b| a.metadata.name == b.metadata.name);
    objects.retain(|object| {
        let name = object.metadata.name.as_deref().unwrap_or_default();
        !view.observed.backups.contains_key(name)
    });
    Ok((found, objects))
}

/// The backup directories in one backup store that already have a `DynomiteBackup`.
fn recorded_directories(
    view: &BackupView<'_>,
    first: Option<&String>,
    store: &str,
) -> BTreeSet<String> {
    let backups = view.observed.backups.values();
    let of_store = backups.filter(|backup| {
        let status = backup.status.as_ref().map(|status| &status.store);
        let named = status.filter(|name| !name.is_empty());
        named
            .or(backup.spec.store.as_ref())
            .or(first)
            .is_some_and(|name| name == store)
    });
    of_store
        .flat_map(|backup| {
            let status = backup.status.as_ref();
            [
                status.map(|status| status.directory.as_str()),
                imported_directory(backup),
            ]
        })
        .flatten()
        .map(|directory| format!("{}/", directory.trim_matches('/')))
        .collect()
}

/// Builds the `DynomiteBackup` that imports a backup directory. It is named after the full name of
/// the directory, so it is created only once and does not collide with another backup.
fn object(view: &BackupView<'_>, store: &str, directory: &Directory) -> DynomiteBackup {
    let name: String = directory.id.to_string().chars().take(NAME_MAX).collect();
    let name = name.to_ascii_lowercase().replace('_', "-");
    let name = name.trim_end_matches(['-', '.']);
    let mut backup = new_backup(view.cluster, name);
    backup.spec.store = Some(store.to_owned());
    backup.spec.directory = Some(directory.to_string());
    let labels = backup.labels_mut();
    labels.insert(LABEL_FOUND.to_owned(), "true".to_owned());
    backup
}

/// The annotations that record a finished backup's final phase and its directory. `None` if they
/// need no update.
pub(crate) fn missing_annotations(backup: &DynomiteBackup) -> Option<Pairs> {
    let status = backup.status.as_ref()?;
    let phase = status.phase.filter(|phase| phase.is_final())?;
    if status.directory.is_empty() || imported_directory(backup).is_some() {
        return None;
    }
    let phase = format!("{phase:?}");
    let wanted = pairs([
        (ANNOTATION_ENDED, &phase),
        (ANNOTATION_DIRECTORY, &status.directory),
    ]);
    let held = backup.annotations();
    let stands = wanted.iter().all(|(key, of)| held.get(key) == Some(of));
    (!stands).then_some(wanted)
}
