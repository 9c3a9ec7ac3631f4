//! Decides whether a pod stays as it is, is resized in place, or must be replaced.

use dynomite_api::annotations::ANNOTATION_RESOURCES;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PodSpec;
use kube::ResourceExt;

use super::{
    Fit, REVISION, annotation, kubelet_progress, lacks_memory, names_all, namespace_defaults,
    revision,
};
use crate::plan_types::Resources;
use crate::ring::Node;
use crate::roll::outdated_pod::{restart_is_asked, same_shape};
use crate::roll::successor_check::{self, Successor};
use crate::step::Pass;

/// How a node's pod fits its rack's template. A pod stays as it is while the controller lags, or
/// while its store needs its present memory.
pub(crate) fn fit(pass: &Pass<'_>, node: &Node<'_>) -> Fit {
    let Some((set, pod)) = node.set.zip(node.pod).filter(|_| !node.terminating()) else {
        return Fit::Same;
    };
    if lacks_memory(pass.cluster, pass.ring, node).is_some() {
        return Fit::Same;
    }
    let (Some(revision), Some(label)) = (revision(set), pod.labels().get(REVISION)) else {
        return Fit::Same;
    };
    let older = label != revision;
    if older && restart_is_asked(set, pod) {
        let name = set.metadata.name.as_deref().unwrap_or_default();
        return Fit::Replace(format!("somebody restarts StatefulSet {name}"));
    }
    let is_shaped = same_shape(set, pod);
    let wanted = Resources::of(template(set));
    let digest = wanted.digest();
    let last = annotation(Some(&pod.metadata), ANNOTATION_RESOURCES);
    let was_said = match last {
        Some(last) => *last == digest,
        // The pod comes from this template, so any difference comes from others.
        None => !older,
    };
    if was_said && (is_shaped || !older) {
        // Wait only for the operator's own resizes.
        return last.map_or(Fit::Same, |_| kubelet_progress::of(node, pod, pass.now));
    }
    if !is_shaped || node.blocker.is_some() || node.address().is_none() {
        return Fit::Replace("it is of an older revision".to_owned());
    }
    let has = Resources::of(pod.spec.as_ref()).only(&wanted);
    let goal = match successor_check::last_result(pass, node) {
        Successor::Comes(Some(admitted)) => admitted.only(&wanted),
        Successor::Comes(None) => namespace_defaults::added_to(&wanted, pod),
        // The step tries it, and waits with its reason.
        Successor::Untried | Successor::Refused => return Fit::Resize(wanted, digest),
    };
    if !names_all(&goal, &has) {
        return Fit::Replace("it has resources that cannot be taken away in place".to_owned());
    }
    let refused = pass.observed.resizes_refused.get(&node.name);
    let same = refused.filter(|r| r.pod_uid == node.pod_uid() && r.resources == goal.digest());
    match same {
        Some(refused) => Fit::Replace(format!(
            "it cannot be given other resources in place: {}",
            refused.why
        )),
        None => Fit::Resize(goal, digest),
    }
}

pub(super) fn template(set: &StatefulSet) -> Option<&PodSpec> {
    set.spec.as_ref()?.template.spec.as_ref()
}
