//! Imitates how the API server stores `DynomiteBackup` and `DynomiteRestore` objects, including
//! their finalizers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use dynomite_api::annotations::{ANNOTATION_BEGUN, BACKUP_FINALIZER};
use dynomite_api::crd::RESTORE_FINALIZER;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{CallRefused, Kubernetes};
use crate::plan::{Action, AsSeen};

/// Round-trips a value through JSON, which truncates times to seconds as the API server does.
fn stored<T: Serialize + DeserializeOwned>(value: &T) -> Result<T, CallRefused> {
    let json = serde_json::to_value(value).and_then(serde_json::from_value);
    json.map_err(|_| CallRefused::Invalid)
}

fn create<T: Resource + Serialize + DeserializeOwned>(
    all: &mut BTreeMap<String, T>,
    new: &T,
    fresh: ObjectMeta,
) -> Result<(), CallRefused> {
    let Entry::Vacant(place) = all.entry(new.name_any()) else {
        return Err(CallRefused::Conflict);
    };
    let metadata = place.insert(stored(new)?).meta_mut();
    (metadata.uid, metadata.namespace) = (fresh.uid, fresh.namespace);
    metadata.resource_version = fresh.resource_version;
    metadata.creation_timestamp = fresh.creation_timestamp;
    Ok(())
}

/// Returns an object for modification. The UID must match, and so must `version` if it is given.
fn changed<'a, T: Resource>(
    all: &'a mut BTreeMap<String, T>,
    (name, uid, version): (&str, &str, Option<&str>),
    fresh: ObjectMeta,
) -> Result<&'a mut T, CallRefused> {
    let object = all.get_mut(name).ok_or(CallRefused::NotFound)?;
    let present = AsSeen::of(object.meta());
    if present.uid != uid || version.is_some_and(|it| it != present.version) {
        return Err(CallRefused::Conflict);
    }
    object.meta_mut().resource_version = fresh.resource_version;
    Ok(object)
}

fn exactly(seen: &AsSeen) -> (&str, &str, Option<&str>) {
    (&seen.name, &seen.uid, Some(&seen.version))
}

impl Kubernetes<'_> {
    pub(super) fn change_resource(&mut self, action: &Action) -> Result<(), CallRefused> {
        let mut fresh = ObjectMeta::default();
        self.admit("uid", &mut fresh);
        let (backups, restores) = (&mut self.objects.backups, &mut self.objects.restores);
        match action {
            Action::MakeBackup(new) => create(backups, new, fresh)?,
            Action::MakeRestore(new) => create(restores, new, fresh)?,
            Action::WriteBackup { seen, status } => {
                changed(backups, exactly(seen), fresh)?.status = Some(stored(&**status)?);
            }
            Action::WriteRestore { seen, status } => {
                changed(restores, exactly(seen), fresh)?.status = Some(stored(&**status)?);
            }
            Action::AnnotateBackup {
                name,
                uid,
                annotations,
            } => {
                changed(backups, (name, uid, None), fresh)?
                    .annotations_mut()
                    .extend(annotations.clone());
            }
            Action::SetBackupFinalizer { name, uid, present } => {
                let backup = changed(backups, (name, uid, None), fresh)?;
                backup.metadata.finalizers = present.then(|| vec![BACKUP_FINALIZER.to_owned()]);
            }
            Action::SetRestoreFinalizer {
                name,
                uid,
                present,
                mark,
            } => {
                let restore = changed(restores, (name, uid, None), fresh)?;
                restore.metadata.finalizers = present.then(|| vec![RESTORE_FINALIZER.to_owned()]);
                let marks = mark
                    .iter()
                    .map(|it| (ANNOTATION_BEGUN.to_owned(), it.clone()));
                restore.annotations_mut().extend(marks);
            }
            _ => {}
        }
        self.forget_finalized();
        Ok(())
    }

    /// Removes the deleted backups and restores that have no finalizer left.
    pub(super) fn forget_finalized(&mut self) {
        let stays = |it: &ObjectMeta| it.deletion_timestamp.is_none() || it.finalizers.is_some();
        self.objects.backups.retain(|_, it| stays(&it.metadata));
        self.objects.restores.retain(|_, it| stays(&it.metadata));
    }
}
