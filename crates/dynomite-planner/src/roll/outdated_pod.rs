//! Decides whether a pod is outdated: by its template, or by the settings that it runs with.

use crate::resize::{self, Fit};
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
