//! Finds the backups that the retention policy must not delete, because unfinished restores or
//! point-in-time replays read them.

use std::collections::BTreeSet;

use dynomite_api::crd::{BackupPhase, DynomiteBackup, DynomiteRestore, RestorePhase};
use kube::ResourceExt;

use crate::watch::Watches;

pub fn is_open(restore: &DynomiteRestore) -> bool {
    let phase = restore.status.as_ref().and_then(|status| status.phase);
    !phase.is_some_and(RestorePhase::is_final)
}

/// The directories of all backups that are being restored, into any ring. One ring may
/// read a backup that another ring's retention would delete.
pub fn being_restored(watches: &Watches) -> BTreeSet<String> {
    let restores = watches.restores.all();
    let open: Vec<_> = restores.iter().filter(|restore| is_open(restore)).collect();
    let chosen = open
        .iter()
        .filter_map(|restore| Some(restore.status.as_ref()?.directory.clone()));
    // Also protect the backups that a restore's spec refers to, because a waiting restore has no
    // directory in its status yet.
    let backups = watches.backups.all();
    let named = backups.iter().filter_map(|backup| {
        let directory = &backup.status.as_ref()?.directory;
        let wanted = open.iter().any(|restore| names(restore, backup, directory));
        wanted.then(|| directory.clone())
    });
    let statuses = backups.iter().filter_map(|backup| backup.status.as_ref());
    let bases = statuses
        .filter(|status| !status.phase.is_some_and(BackupPhase::is_final))
        .map(|status| status.base.clone());
    let read = chosen.chain(named).chain(bases);
    read.filter(|directory| !directory.is_empty()).collect()
}

/// An error message if a restore has begun but its resource cannot be decoded. The nodes may then
/// be reading any backup.
pub(crate) fn unreadable_restore(watches: &Watches) -> Option<String> {
    let restore = watches
        .restores
        .unread()
        .into_iter()
        .find(|restore| !restore.has_not_begun)?;
    Some(format!(
        "DynomiteRestore {}/{} cannot be read, and may need any backup: correct or delete that restore",
        restore.metadata.namespace.unwrap_or_default(),
        restore.metadata.name.unwrap_or_default()
    ))
}

/// Whether a restore's spec refers to this backup, which has this directory.
fn names(restore: &DynomiteRestore, backup: &DynomiteBackup, directory: &str) -> bool {
    let from = &restore.spec.from;
    let name = backup.name_any();
    let id = directory.trim_end_matches('/').rsplit('/').next();
    let by_object = from.backup.as_ref() == Some(&name);
    let by_id = from.id.is_some() && (from.id.as_deref() == id || from.id.as_ref() == Some(&name));
    by_object && restore.namespace() == backup.namespace() || by_id
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kube_runtime::watcher::Event;
    use serde_json::json;

    use super::*;
    use crate::metrics::Metrics;
    use crate::watch::decoding::Decoded;

    #[test]
    fn the_backups_that_any_ring_restores_are_seen() {
        let watches = Watches::new(false, Arc::new(Metrics::default()));
        for (namespace, phase, directory) in [
            ("staging", "Staging", "shop/ring/uid/monday/"),
            ("staging-2", "Completed", "shop/ring/uid/sunday/"),
            ("staging-3", "Checking", ""),
        ] {
            let restore = json!({
                "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
                "metadata": {"name": "refresh", "namespace": namespace, "uid": namespace},
                "spec": {"cluster": "test", "from": {"latest": true}},
                "status": {"phase": phase, "directory": directory},
            });
            let restore: DynomiteRestore = serde_json::from_value(restore).expect("a restore");
            watches.restores.handle(&None, Event::Apply(restore));
        }
        let read: Vec<String> = being_restored(&watches).into_iter().collect();
        assert_eq!(read, ["shop/ring/uid/monday/"]);

        // This restore waits for its pods, and has not chosen a backup directory yet.
        let waiting = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
            "metadata": {"name": "clone", "namespace": "staging", "uid": "clone"},
            "spec": {"cluster": "test", "from": {"id": "tuesday"}},
        });
        let waiting = serde_json::from_value(waiting).expect("a restore");
        watches.restores.handle(&None, Event::Apply(waiting));
        for name in ["tuesday", "friday"] {
            let backup = json!({
                "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
                "metadata": {"name": format!("of-{name}"), "namespace": "shop", "uid": name},
                "spec": {"cluster": "ring"},
                "status": {"directory": format!("shop/ring/uid/{name}/")},
            });
            let backup = serde_json::from_value(backup).expect("a backup");
            watches.backups.handle(&None, Event::Apply(backup));
        }
        let read: Vec<String> = being_restored(&watches).into_iter().collect();
        assert_eq!(read, ["shop/ring/uid/monday/", "shop/ring/uid/tuesday/"]);
    }

    #[test]
    fn the_base_of_a_derived_backup_is_in_use_until_that_backup_ends() {
        let watches = Watches::new(false, Arc::new(Metrics::default()));
        for phase in ["Running", "Completed"] {
            let backup = json!({
                "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
                "metadata": {"name": phase, "namespace": "staging", "uid": phase},
                "spec": {"cluster": "test", "time": "latest"},
                "status": {"phase": phase, "base": phase},
            });
            let backup = serde_json::from_value(backup).expect("a backup");
            watches.backups.handle(&None, Event::Apply(backup));
        }
        assert_eq!(being_restored(&watches), ["Running".to_owned()].into());
    }

    #[test]
    fn a_restore_that_has_begun_and_cannot_be_decoded_may_read_any_backup() {
        let watches = Watches::new(false, Arc::new(Metrics::default()));
        for status in [json!(null), json!({"phase": "Staging"})] {
            let restore = json!({
                "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
                "metadata": {"name": "clone", "namespace": "staging", "uid": "clone"},
                "spec": {"cluster": "test", "from": {"asOf": "9999-12-31T23:59:59Z"}},
                "status": status,
            });
            let decoded: Decoded<DynomiteRestore> =
                serde_json::from_value(restore).expect("an object");
            let unread = decoded.0.expect_err("there is no such time");
            watches.restores.handle_unread(&None, Event::Apply(unread));
            assert_eq!(watches.being_restored().known().is_some(), status.is_null());
        }
    }
}
