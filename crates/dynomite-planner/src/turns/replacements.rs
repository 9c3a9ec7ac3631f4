//! Which nodes a person has asked to replace.

use dynomite_api::annotations::ANNOTATION_REPLACE;

use crate::ring::Node;

/// The suffix of the annotation's value that accepts any loss.
pub(crate) const FORCE: &str = ",force";

/// Whether a person has asked for a fresh volume for the node.
pub(crate) fn is_requested(node: &Node<'_>) -> bool {
    request(node).is_some()
}

/// Whether the annotation that names this pod forces the replacement; `None` without such an
/// annotation.
pub(crate) fn request(node: &Node<'_>) -> Option<bool> {
    let (text, uid) = (node.pod_annotation(ANNOTATION_REPLACE)?, node.pod_uid());
    let (named, forced) = match text.strip_suffix(FORCE) {
        Some(named) => (named, true),
        None => (text.as_str(), false),
    };
    (!uid.is_empty() && named == uid).then_some(forced)
}
