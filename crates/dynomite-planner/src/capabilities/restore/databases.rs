//! Decides whether a restore loads all keys of databases 1 to 15 into one shard (the *first
//! group*), instead of spreading them by token.
//!
//! The phase Checking decides this once for all tokens. One node of each token loads the backup and
//! its replicas copy that node, so replicas never differ. A node with the sidecar of an older
//! release would ignore the decision, so it must not load the backup.

use dynomite_api::contract::DesiredLog;
use dynomite_api::crd::RestoreTokenStatus;
use dynomite_protocol::token::Token;
use dynomite_snapshot::fit::FirstGroup;

use super::RestoreView;
use crate::ring::backup_store::Pinned;
use crate::ring::{Node, Ring};

/// The shard that gets databases 1 to 15. `None` if the keys of all databases are placed by token,
/// as in older releases.
pub(super) fn first_group(ring: &Ring<'_>) -> Option<FirstGroup> {
    let id = ring.databases.chosen_group()?;
    if ring.all().any(has_earlier_sidecar) {
        return None;
    }
    Some(match ring.rescale.token_of(id) {
        Some(end) => FirstGroup::At(Token(end.0)),
        None => FirstGroup::WithoutRange(Token(id.0)),
    })
}

fn has_earlier_sidecar(node: &Node<'_>) -> bool {
    node.heard()
        .is_some_and(|it| !it.has_feature(DesiredLog::FEATURE_DATABASES))
}

fn are_ordered(token: &RestoreTokenStatus) -> bool {
    serde_json::from_str::<Pinned>(&token.load).is_ok_and(|it| it.databases.is_some())
}

/// Whether the node that is to load the backup would ignore where databases 1 to 15 belong. An old
/// sidecar places the keys of all databases by token.
pub(super) fn are_ignored(view: &RestoreView<'_>, token: &RestoreTokenStatus) -> bool {
    view.chosen_node(token).is_some_and(has_earlier_sidecar) && are_ordered(token)
}

/// A note about restored keys in databases that clients cannot reach. Empty if there are no such
/// keys.
pub(super) fn unreachable_note(token: &RestoreTokenStatus, keys: u64) -> String {
    if keys == 0 {
        return String::new();
    }
    let (reachable, advice) = if are_ordered(token) {
        ("databases 0 to 15", "")
    } else {
        (
            "database 0",
            ": to get them, restore again when the condition Databases is True",
        )
    };
    format!("{keys} keys are outside of {reachable}, where clients cannot reach them{advice}")
}
