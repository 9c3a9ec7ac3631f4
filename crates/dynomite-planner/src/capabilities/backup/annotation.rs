//! Creates the backup that the cluster's annotation requests, and validates the backup names that
//! users choose.

use dynomite_api::annotations::ANNOTATION_BACKUP;
use dynomite_api::contract::without_url_secrets;
use dynomite_api::crd::DynomiteBackup;

use super::{BackupView, new_backup};
use crate::plan::{Action, Step};
use crate::reason;
use crate::turns::backups::is_taken;

/// The longest backup name that an annotation may give. The name becomes part of a directory name.
const NAME_MAX: usize = 200;
pub(crate) const NAME_RULE: &str = "lower-case letters, digits, '-' and '.', with a letter or digit at both \
                         ends and on both sides of each '.'";

/// Handles the backup annotation. Its value becomes the name of the `DynomiteBackup`, so a repeated
/// request creates only one backup. The backup begins after the annotation is removed.
pub(super) fn on_annotation(view: &BackupView<'_>, name: &str, step: &mut Step) {
    let event = if !is_name(name) {
        let message = format!(
            "annotation {ANNOTATION_BACKUP} is {:?}: give the new backup a name of {NAME_RULE}",
            without_url_secrets(name)
        );
        Action::warning(reason::BACKUP_REFUSED, message)
    } else if let Some(there) = view.observed.backups.get(name) {
        if is_taken(there) {
            let message = format!("DynomiteBackup {name} exists, as the annotation requests");
            Action::normal(reason::BACKUP_REQUESTED, message)
        } else {
            Action::warning(reason::BACKUP_REFUSED, name_taken(name, there))
        }
    } else {
        let backup = new_backup(view.cluster, name);
        step.act(
            Action::MakeBackup(Box::new(backup)),
            "the annotation asks for it",
        );
        return;
    };
    step.answer(ANNOTATION_BACKUP, name, event);
}

/// The message for a backup request whose name is already used by a finished backup. The old backup
/// cannot satisfy the request, because it lacks the later writes.
pub(crate) fn name_taken(name: &str, there: &DynomiteBackup) -> String {
    let made = there.metadata.creation_timestamp.as_ref();
    let made = made.map_or_else(String::new, |at| format!(" of {}", at.0));
    format!(
        "DynomiteBackup {name}{made} already exists, and does not contain later writes: choose \
         another name"
    )
}

/// Whether `text` is a valid backup name. As in Kubernetes, each part between dots must begin and
/// end with a letter or a digit.
pub(crate) fn is_name(text: &str) -> bool {
    let fine = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_part = |part: &str| {
        part.starts_with(fine) && part.ends_with(fine) && part.chars().all(|c| fine(c) || c == '-')
    };
    text.len() <= NAME_MAX && text.split('.').all(is_part)
}
