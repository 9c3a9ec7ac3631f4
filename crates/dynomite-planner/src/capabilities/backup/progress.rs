//! Sets the phase, the progress and the size in the status of a `DynomiteBackup`.

use dynomite_api::crd::{
    BackupPhase, BackupTokenPhase, BackupTokenStatus, DynomiteBackupStatus, set_outcome,
};
use dynomite_snapshot::manifest::Manifest;
use jiff::Timestamp;

pub(crate) fn set_phase(
    status: &mut DynomiteBackupStatus,
    phase: BackupPhase,
    reason: &str,
    message: &str,
    now: Timestamp,
) {
    status.phase = Some(phase);
    reason.clone_into(&mut status.reason);
    message.clone_into(&mut status.message);
    let completed = phase == BackupPhase::Completed;
    let failed = phase == BackupPhase::Failed;
    let conditions = &mut status.conditions;
    set_outcome(conditions, completed, failed, (reason, message), now);
}

/// Fails a backup. Its stored objects are removed afterwards.
pub(crate) fn fail(status: &mut DynomiteBackupStatus, reason: &str, message: &str, now: Timestamp) {
    set_phase(status, BackupPhase::Failed, reason, message, now);
    status.cleaning = !status.directory.is_empty();
    status.waiting_since = None;
    for token in &mut status.tokens {
        if token.phase != BackupTokenPhase::Done {
            token.phase = BackupTokenPhase::Failed;
        }
    }
}

pub(super) fn count(status: &mut DynomiteBackupStatus) {
    let tokens = &status.tokens;
    let done = tokens
        .iter()
        .filter(|token| token.phase == BackupTokenPhase::Done);
    status.progress = format!("{}/{}", done.count(), tokens.len());
    let sum = |of: fn(&BackupTokenStatus) -> u64| {
        let all = tokens.iter().map(of);
        all.fold(0_u64, u64::saturating_add)
    };
    status.bytes = Some(sum(|token| token.bytes));
    let stored = sum(|token| token.stored_bytes);
    status.stored_bytes = Some(stored);
    status.size = size(stored);
}

/// The first part of a completed backup's status message, with its number of tokens and its size.
pub(super) fn summary(status: &DynomiteBackupStatus, manifest: &Manifest) -> String {
    let has_unit = status.size.ends_with('i');
    let unit = if has_unit { "" } else { " bytes" };
    let stored = format!(
        "{} tokens, {}{unit} stored",
        manifest.snapshots.len(),
        status.size
    );
    match manifest.backup.time {
        Some(time) => format!("{stored}; derived from the log, with the data of {time}"),
        None => stored,
    }
}

/// Formats a size in human-readable form, such as `1.5Gi`.
pub(super) fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["Ki", "Mi", "Gi", "Ti", "Pi"];
    let (mut tenths, mut unit) = (u128::from(bytes) * 10, "");
    for next in UNITS {
        if tenths < 10 * 1024 {
            break;
        }
        tenths /= 1024;
        unit = next;
    }
    if unit.is_empty() || tenths >= 1000 {
        format!("{}{unit}", tenths / 10)
    } else {
        format!("{}.{}{unit}", tenths / 10, tenths % 10)
    }
}

/// Keeps a backup `Pending`, and records why it has not begun.
pub(crate) fn postpone(status: &mut DynomiteBackupStatus, reason: &str, why: &str, now: Timestamp) {
    set_phase(status, BackupPhase::Pending, reason, why, now);
}
