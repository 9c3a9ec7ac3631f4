//! Finds the nodes that an administrator has asked to replace, with the annotation
//! `dynomite.io/replace`.

use dynomite_api::annotations::ANNOTATION_REPLACE;

use crate::ring::Node;

/// The suffix of the annotation's value that forces the replacement, even if data is lost.
pub(crate) const FORCE: &str = ",force";

/// Whether an administrator has asked for a fresh volume for the node.
pub(crate) fn is_requested(node: &Node<'_>) -> bool {
    request(node).is_some()
}

/// Whether the requested replacement is forced. `None` unless the annotation is present and has
/// this pod's UID.
pub(crate) fn request(node: &Node<'_>) -> Option<bool> {
    let (text, uid) = (node.pod_annotation(ANNOTATION_REPLACE)?, node.pod_uid());
    let (named, forced) = match text.strip_suffix(FORCE) {
        Some(named) => (named, true),
        None => (text.as_str(), false),
    };
    (!uid.is_empty() && named == uid).then_some(forced)
}
