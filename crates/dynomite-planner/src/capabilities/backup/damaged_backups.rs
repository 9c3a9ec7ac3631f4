//! Decides which failed verifications and restores mark a backup as damaged, so that a restore of
//! the `latest` backup skips it.

use std::collections::BTreeSet;

use dynomite_api::contract::{
    FAILURE_DAMAGED, FAILURE_DIGEST_DIFFERS, FAILURE_NO_SUCH_OBJECT, FAILURE_NOT_WHOLE,
};
use dynomite_api::crd::{
    DynomiteBackup, DynomiteRestoreStatus, RestorePhase, RestoreTokenStatus, VerificationPhase,
};

use super::verification_of;
use crate::observed::Observed;
use crate::reason;
use crate::ring::backup_store::Pinned;

/// The failure reasons with which a node reports that the objects of a backup are corrupt or
/// missing.
pub(super) const DAMAGE: [&str; 4] = [
    FAILURE_DAMAGED,
    FAILURE_DIGEST_DIFFERS,
    FAILURE_NO_SUCH_OBJECT,
    FAILURE_NOT_WHOLE,
];

/// The failure reasons of a verification that prove the backup damaged. Any other reason leaves the
/// verification inconclusive.
const REFUTES: [&str; 9] = [
    FAILURE_DAMAGED,
    FAILURE_DIGEST_DIFFERS,
    "FunctionsDiffer",
    "KeysDiffer",
    reason::MANIFEST_CHANGED,
    reason::MANIFEST_UNREADABLE,
    FAILURE_NO_SUCH_OBJECT,
    reason::NOT_LOADED,
    FAILURE_NOT_WHOLE,
];

/// Whether a verification has found that a backup cannot be restored.
pub(crate) fn is_refuted(backup: &DynomiteBackup) -> bool {
    verification_of(backup).is_some_and(|verification| {
        verification.phase == VerificationPhase::Failed
            && REFUTES.contains(&verification.reason.as_str())
    })
}

/// Whether a verification has found that a backup is damaged, or may be.
pub(crate) fn is_doubtful(backup: &DynomiteBackup) -> bool {
    is_refuted(backup)
        || verification_of(backup).is_some_and(|it| it.reason == reason::NOT_DECRYPTED)
}

/// The directories of the backups that a verification or an earlier restore has found damaged.
pub(crate) fn known_damage(observed: &Observed) -> BTreeSet<String> {
    let refuted = observed
        .backups
        .values()
        .filter(|backup| is_refuted(backup));
    let refuted = refuted.filter_map(|backup| Some(backup.status.as_ref()?.directory.clone()));
    let restores = observed
        .restores
        .values()
        .filter_map(|restore| restore.status.as_ref());
    let failed = restores
        .filter(|status| damaged_token(status).is_some_and(|token| !may_be_wrong_key(token)));
    refuted
        .chain(failed.map(|status| status.directory.clone()))
        .collect()
}

pub(crate) fn damaged_token(status: &DynomiteRestoreStatus) -> Option<&RestoreTokenStatus> {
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

/// Whether a token's report of a damaged backup may instead be due to a wrong encryption key.
/// Decryption fails in the same way in both cases.
pub(crate) fn may_be_wrong_key(token: &RestoreTokenStatus) -> bool {
    let parts = serde_json::from_str::<Pinned>(&token.load).map(|pinned| pinned.parts);
    let mut entries = parts.into_iter().flatten().filter_map(|part| part.entry);
    token.reason == FAILURE_DAMAGED && entries.any(|entry| entry["encryption"].is_object())
}
