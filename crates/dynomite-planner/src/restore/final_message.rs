//! The last message of a restore: expired keys, skipped backups, and the alternative to a damaged
//! backup.

use std::collections::BTreeSet;

use dynomite_api::contract::{
    FAILURE_DAMAGED, FAILURE_DIGEST_DIFFERS, FAILURE_NO_SUCH_OBJECT, FAILURE_NOT_WHOLE,
};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus};

use super::RestoreView;
use super::parts_to_load::Pinned;
use crate::backup::is_refuted;
use crate::observed::Observed;
use crate::restore::Phases;

/// The reasons with which a node rejects the objects of a backup.
const DAMAGE: [&str; 4] = [
    FAILURE_DAMAGED,
    FAILURE_DIGEST_DIFFERS,
    FAILURE_NO_SUCH_OBJECT,
    FAILURE_NOT_WHOLE,
];

/// Completes the status of a restore that has ended in this pass.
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
                 back, restore with removeExpiry: true"
            ));
        }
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

/// The directories of the backups that a verification or an earlier restore has found damaged.
pub(super) fn known_damage(observed: &Observed) -> BTreeSet<&str> {
    let refuted = observed
        .backups
        .values()
        .filter(|backup| is_refuted(backup));
    let refuted = refuted.filter_map(|backup| Some(backup.status.as_ref()?.directory.as_str()));
    let restores = observed
        .restores
        .values()
        .filter_map(|restore| restore.status.as_ref());
    let failed = restores
        .filter(|status| damaged_token(status).is_some_and(|token| !may_be_wrong_key(token)));
    refuted
        .chain(failed.map(|status| status.directory.as_str()))
        .collect()
}

fn damaged_token(status: &DynomiteRestoreStatus) -> Option<&RestoreTokenStatus> {
    let failed = matches!(
        status.phase?,
        RestorePhase::Failed | RestorePhase::RolledBack
    );
    let token = status
        .tokens
        .iter()
        .find(|token| DAMAGE.contains(&token.reason.as_str()));
    token.filter(|_| failed && !status.directory.is_empty())
}

/// Decryption fails in the same way for a changed object and for a wrong key.
fn may_be_wrong_key(token: &RestoreTokenStatus) -> bool {
    let parts = serde_json::from_str::<Pinned>(&token.load).map(|pinned| pinned.parts);
    let mut entries = parts.into_iter().flatten().filter_map(|part| part.entry);
    token.reason == FAILURE_DAMAGED && entries.any(|entry| entry["encryption"].is_object())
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
