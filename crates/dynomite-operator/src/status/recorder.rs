//! Writes one Event about an object.

use dynomite_planner::event_digest;
use k8s_openapi::api::core::v1::ObjectReference;
use kube_runtime::events::{Event, EventType};

use crate::context::Context;

/// The longest `note` of an Event that the API server accepts, in bytes.
const NOTE_BYTES: usize = 1024;

/// The message, truncated at a character boundary so that the API server accepts it.
fn note(message: &str) -> String {
    const CUT: &str = "...";
    if message.len() <= NOTE_BYTES {
        return message.to_owned();
    }
    let end = message.floor_char_boundary(NOTE_BYTES - CUT.len());
    format!("{}{CUT}", &message[..end])
}

/// Writes an Event. A failure is logged and not retried, because an Event must never
/// delay the work on a ring.
pub async fn write_event(
    ctx: &Context,
    about: &ObjectReference,
    type_: EventType,
    reason: &str,
    message: &str,
) {
    let event = Event {
        type_,
        reason: reason.to_owned(),
        note: Some(note(message)),
        action: "Reconcile".to_owned(),
        // The recorder merges Events of the same reason and keeps only the first message, unless
        // their secondary objects differ. So put a digest of the message into the secondary object.
        secondary: Some(ObjectReference {
            field_path: Some(event_digest(reason, message)),
            ..about.clone()
        }),
    };
    if let Err(error) = ctx.recorder.publish(&event, about).await {
        let described = ctx.failed("event", &error);
        tracing::warn!(reason, message = %described.message, "could not write an Event");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_cut_by_bytes_in_every_alphabet() {
        for letter in ["a", "я", "鍵", "🔑"] {
            let fits = letter.repeat(1024 / letter.len());
            assert_eq!(note(&fits), fits);
            let cut = note(&format!("{fits}{letter}"));
            assert!(
                (1020..=1024).contains(&cut.len()),
                "{letter}: {}",
                cut.len()
            );
            assert!(cut.ends_with(&format!("{letter}...")));
        }
    }
}
