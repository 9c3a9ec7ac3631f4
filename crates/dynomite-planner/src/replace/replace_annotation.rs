//! The annotation `dynomite.io/replace`: for which pod it counts, and whether it forces.

use dynomite_api::annotations::ANNOTATION_REPLACE;

use crate::kubectl;
use crate::ring::Node;
use crate::step::Pass;

/// The suffix of the annotation's value that accepts any loss.
const FORCE: &str = ",force";

/// Whether a person has asked for a fresh volume for the node.
pub(crate) fn is_requested(node: &Node<'_>) -> bool {
    request(node).is_some()
}

/// Whether the annotation that names this pod forces the replacement; `None` without such an
/// annotation.
pub(super) fn request(node: &Node<'_>) -> Option<bool> {
    let (text, uid) = (node.pod_annotation(ANNOTATION_REPLACE)?, node.pod_uid());
    let (named, forced) = match text.strip_suffix(FORCE) {
        Some(named) => (named, true),
        None => (text.as_str(), false),
    };
    (!uid.is_empty() && named == uid).then_some(forced)
}

/// The command by which a person has a node replaced.
pub(super) fn command(pass: &Pass<'_>, node: &Node<'_>, forced: bool) -> String {
    let value = format!("{}{}", node.pod_uid(), if forced { FORCE } else { "" });
    let namespace = &pass.cluster.id.namespace;
    kubectl::annotate("pod", &node.name, namespace, ANNOTATION_REPLACE, &value)
}
