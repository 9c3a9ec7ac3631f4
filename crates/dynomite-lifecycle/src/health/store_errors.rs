//! The meaning of a store's error: full memory, a failed save, or a broken store.

use std::time::Duration;

use dynomite_api::contract::StoreFacts;

use super::findings::Symptom;
use crate::reason;

/// How long a store may load its files before that is a finding.
const LOADING_LONG: Duration = Duration::from_mins(10);

/// The problem that the store itself reports.
pub(super) fn complaint(facts: &StoreFacts) -> Option<Symptom> {
    if facts.loading {
        let message = "the store is still reading its files; a large volume or a slow disk needs \
                       its time: wait, and check the disk"
            .to_owned();
        return Some(Symptom::new(reason::STORE_LOADING_LONG, message).after(LOADING_LONG));
    }
    let text = facts.complaint.as_deref().filter(|text| !text.is_empty())?;
    let (reason, remedy) = if text.starts_with("OOM No space left") {
        (
            reason::STORE_FULL,
            "raise spec.storage.size, or delete keys",
        )
    } else if text.starts_with("OOM") {
        let remedy = "give it more memory, let keys expire, or set maxmemory-policy to evict keys";
        (reason::STORE_FULL, remedy)
    } else if text.starts_with("MISCONF") {
        let remedy = "it cannot save: check that the data volume has space (spec.storage.size) and can be written";
        (reason::STORE_CANNOT_SAVE, remedy)
    } else if text.starts_with("LOADING") {
        return None;
    } else {
        (reason::STORE_COMPLAINS, "look at the store's log")
    };
    Some(Symptom::new(reason, format!("{text}; {remedy}")))
}
