//! Tests that a node's configuration (its desired document) keeps the JSON and the digest that the
//! older sidecars of commit d68b99e compute.
//!
//! The operator resends the document until the sidecar reports the same digest. So if the digests
//! differed, it would resend the document for ever.

use dynomite_api::contract::{DesiredMark, DesiredWriteOrder, LastRun, NodeDesired, RunStatus};

/// A document with every top-level field that those sidecars know, in the order in which they write
/// the fields.
const DOCUMENT: &str = include_str!("desired-document.json");
const DIGEST: &str = "ec490f77a75a1f57d8590915f0bbaa57";

fn document(change: impl FnOnce(&mut NodeDesired)) -> NodeDesired {
    let mut desired = serde_json::from_str(DOCUMENT).expect("a desired document");
    change(&mut desired);
    desired
}

#[test]
fn the_json_is_written_as_it_was_read() {
    let written = serde_json::to_string_pretty(&document(|_| ())).expect("serialises");
    assert_eq!(written, DOCUMENT.trim_end());
}

#[test]
fn digests_have_their_released_values() {
    assert_eq!(document(|_| ()).digest(), DIGEST);
    let without_orders = document(|it| {
        (it.copy_not_before, it.grant, it.distrust) = (None, None, None);
        (it.hold, it.snapshot, it.restore) = (None, None, None);
    });
    assert_eq!(without_orders.digest(), "fcb74d2202d928bdda5687f89088d91f");
}

#[test]
fn fields_outside_the_digest_do_not_change_it() {
    let changed = document(|it| {
        it.generation += 1;
        it.compare = None;
        it.quorum_racks = vec!["a".to_owned()];
        it.order = DesiredWriteOrder::One { wait_seconds: None };
        it.cluster.created = None;
        it.history.backup = Some(LastRun {
            status: RunStatus::Pending,
            time: jiff::Timestamp::UNIX_EPOCH,
        });
        let restore = it.restore.as_mut().expect("a restore order");
        (restore.direct, restore.remove_expiry) = (false, true);
    });
    assert_eq!(changed.digest(), DIGEST);
}

#[test]
fn the_order_of_donors_changes_the_digest() {
    assert_ne!(document(|it| it.donors.reverse()).digest(), DIGEST);
}

#[test]
fn the_mark_repeats_the_order_even_if_it_is_classical() {
    let repeated = |order| {
        let mark = DesiredMark::of(&document(|it| it.order = order));
        serde_json::to_value(mark).expect("serialises")["order"].to_string()
    };
    assert_eq!(
        repeated(DesiredWriteOrder::Classical),
        r#"{"kind":"classical"}"#
    );
    let wait_seconds = Some(7);
    let one = repeated(DesiredWriteOrder::One { wait_seconds });
    assert_eq!(one, r#"{"kind":"one","waitSeconds":7}"#);
}
