//! Writes the final status message of a restore. It mentions expired keys and skipped backups, and
//! suggests another backup if the chosen one is damaged.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};

use super::{Phases, RestoreView, undo};
use crate::capabilities::backup::damaged_backups::{damaged_token, may_be_wrong_key};

/// Extends the status message of a restore that has ended in this reconcile.
pub(super) fn explain(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
) {
    let Some(phase) = status.phase.filter(|phase| phase.is_final()) else {
        return;
    };
    let mut sentences = vec![status.message.clone()];
    if phase == RestorePhase::Completed {
        status.expired_keys = status.tokens.iter().map(|token| token.expired_keys).sum();
        if let (Some(expired @ 1..), Some(keys)) = (status.expired_keys, status.keys) {
            sentences.push(format!(
                "Keys: {expired} of {keys} had expired, and clients do not see them; to get them \
                 back, create a DynomiteRestore with removeExpiry: true"
            ));
        }
        sentences.extend(undo::retract(view, status).or_else(|| undo::advice(restore, status)));
    } else if let Some(token) = damaged_token(status) {
        sentences.push(advice(view, restore, status, token));
    } else if !status.backup.is_empty() {
        sentences.push(format!("Not restored: {}", status.backup));
    }
    if !status.skipped_backups.is_empty() {
        let skipped = status.skipped_backups.join(", ");
        sentences.push(format!(
            "Newer backups were skipped as damaged or incomplete: {skipped}"
        ));
    }
    let reason = status.reason.clone();
    status.set_phase(phase, &reason, &sentences.join(". "), view.now);
}

fn advice(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
    token: &RestoreTokenStatus,
) -> String {
    let or_key = if may_be_wrong_key(token) {
        ", or the encryption key is wrong"
    } else {
        ""
    };
    let damaged = format!("Backup {} is damaged{or_key}", status.backup);
    let older = &status.older_backup;
    if older.is_empty() {
        return format!("{damaged}: restore another backup (kubectl get dynb lists them)");
    }
    let how = if restore.metadata.name == view.cluster.bootstrap_restore() {
        format!(
            "set spec.bootstrap.restoreFrom.from to {{id: {older}}} and delete this DynomiteRestore"
        )
    } else {
        format!("create a DynomiteRestore with from: {{id: {older}}}")
    };
    format!("{damaged}. To restore the newest backup with no known damage, {how}")
}
