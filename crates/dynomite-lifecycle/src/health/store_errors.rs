//! Turns a store's errors into problems to report: full memory, a failed save, or a broken store.

use std::time::Duration;

use dynomite_api::contract::StoreFacts;

use super::findings::Symptom;
use crate::reason;

/// How long a store may load its files before the node reports that as a problem.
const SLOW_LOADING_THRESHOLD: Duration = Duration::from_mins(10);

const MORE_MEMORY: &str =
    "give it more memory, let keys expire, or set maxmemory-policy to evict keys";

/// The problem to report when the store has recently refused writes. A store refuses large writes
/// even before its memory is completely full. `None` if the memory limit has since been removed.
pub(super) fn refusal(facts: &StoreFacts) -> Option<Symptom> {
    let used = facts.used_memory_bytes.saturating_mul(100);
    let used = used.checked_div(facts.max_memory_bytes)?;
    let message = format!(
        "the store has refused writes in the last minute, and uses {used} % of its maxmemory: {MORE_MEMORY}"
    );
    Some(Symptom::new(reason::MEMORY_NEARLY_FULL, message))
}

/// The problem that the store itself reports. `percent` is the used share of its volume.
pub(super) fn complaint(facts: &StoreFacts, percent: Option<u64>) -> Option<Symptom> {
    if facts.loading {
        let message = "the store is still reading its files; a large volume or a slow disk takes \
                       time: wait, and check the disk"
            .to_owned();
        return Some(
            Symptom::new(reason::STORE_LOADING_LONG, message).after(SLOW_LOADING_THRESHOLD),
        );
    }
    let text = facts.complaint.as_deref().filter(|text| !text.is_empty())?;
    let (reason, remedy) = if text.starts_with("OOM No space left") {
        (reason::STORE_FULL, "raise spec.storage.size")
    } else if text.starts_with("OOM") {
        (reason::STORE_FULL, MORE_MEMORY)
    } else if text.starts_with("MISCONF") {
        let used = percent.map_or_default(|it| format!(", which is at {it} %,"));
        let message = format!(
            "the store refuses writes, because it cannot save ({text}): check that the data volume{used} has space (spec.storage.size) and can be written"
        );
        return Some(Symptom::new(reason::STORE_CANNOT_SAVE, message));
    } else if text.starts_with("LOADING") {
        return None;
    } else {
        (reason::STORE_COMPLAINS, "look at the store's log")
    };
    Some(Symptom::new(reason, format!("{text}; {remedy}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_without_a_limit_is_not_nearly_full() {
        let facts = |max_memory_bytes| StoreFacts {
            used_memory_bytes: 900,
            max_memory_bytes,
            ..StoreFacts::default()
        };
        assert!(refusal(&facts(1000)).is_some());
        assert!(refusal(&facts(0)).is_none());
    }
}
