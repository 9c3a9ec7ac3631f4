//! Decides whether a pod is outdated: by its template, a requested restart, or its settings.

use dynomite_api::annotations::{ANNOTATION_RESTARTED_AT, ANNOTATION_SHAPE};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;

use crate::resize::{self, Fit, annotation};
use crate::ring::Node;
use crate::settings;
use crate::step::Pass;

/// Why a pod must be replaced, if it must.
pub(super) fn is_outdated(pass: &Pass<'_>, node: &Node<'_>) -> Option<String> {
    node.pod.filter(|_| !node.terminating())?;
    match resize::fit(pass, node) {
        Fit::Replace(why) => Some(why),
        _ if runs_older_settings(node) => Some("it runs with older settings".to_owned()),
        Fit::Same | Fit::Resize(..) | Fit::Underway(..) => None,
    }
}

/// Whether a pod of the newest revision runs with older settings, because it started with the
/// document on its volume.
fn runs_older_settings(node: &Node<'_>) -> bool {
    node.report.as_ref().is_ok_and(|report| {
        // For a stopped process, the report describes its run in an earlier pod.
        let runs = report.store_process.running && report.engine_process.running;
        let mut names = report.restart_required.iter();
        runs && names.any(|name| settings::restart_is_decided(name))
    })
}

/// Whether somebody has asked for a restart with `kubectl rollout restart`, since the pod was made.
pub(crate) fn restart_is_asked(set: &StatefulSet, pod: &Pod) -> bool {
    let of_template = set.spec.as_ref().and_then(|s| s.template.metadata.as_ref());
    let at = |metadata| annotation(metadata, ANNOTATION_RESTARTED_AT);
    match (at(of_template), at(Some(&pod.metadata))) {
        (Some(asked), Some(made)) => {
            let times = (asked.parse::<Timestamp>(), made.parse::<Timestamp>());
            matches!(times, (Ok(asked), Ok(made)) if asked > made)
        }
        (asked, _) => asked.is_some() && same_shape(set, pod),
    }
}

/// Whether a pod was made from the template but for resources.
pub(crate) fn same_shape(set: &StatefulSet, pod: &Pod) -> bool {
    let shape = |metadata| annotation(metadata, ANNOTATION_SHAPE);
    let of_template = set.spec.as_ref().and_then(|s| s.template.metadata.as_ref());
    let wanted = shape(of_template);
    wanted.is_some() && shape(Some(&pod.metadata)) == wanted
}
