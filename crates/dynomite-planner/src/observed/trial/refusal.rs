//! Interprets the API server's refusal of a pod, and names the field of the spec to change.

use k8s_openapi::api::core::v1::{Container, Pod, PodSpec};

use super::quota::{self, QuotaSeen};
use super::{Obstacle, field_of};
use crate::helpers::quantity;
use crate::observed::pod_status;

/// The meaning of a failed dry run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// The pod could be created once the old pod is deleted.
    Comes,
    /// The pod could not be created even then.
    Refused(Obstacle),
    /// The operator cannot do dry runs, for example because it has no permission. Holds the API
    /// server's message.
    NotPossible(String),
    /// The error is not about the pod, so the dry run is retried.
    Again,
}

/// Classifies the error of a dry run by its HTTP status and its message. The pod `comes` would
/// replace the pod `goes`.
pub fn judge(
    (code, message): (u16, &str),
    goes: &PodSpec,
    comes: &Pod,
    quotas: &[QuotaSeen],
) -> Judgement {
    // Retry, because Kubernetes has not yet computed the usage of a newly created quota.
    if message.contains("status unknown for quota") {
        return Judgement::Again;
    }
    let none = PodSpec::default();
    let spec = comes.spec.as_ref().unwrap_or(&none);
    if message.contains("exceeded quota: ") || message.contains("failed quota: ") {
        return match quota::refuses(plain(message, comes), goes, spec, quotas) {
            Some(obstacle) => Judgement::Refused(obstacle),
            None => Judgement::Comes,
        };
    }
    let mentions = |words: &[&str]| words.iter().any(|word| message.contains(word));
    if mentions(&["cannot create resource", "does not support dry run"]) || code == 409 {
        return Judgement::NotPossible(short(message));
    }
    // Count an unreachable admission webhook as a refusal too, because it blocks every pod of the
    // namespace.
    let judged = mentions(&[
        "denied the request",
        "denied request",
        "failed calling webhook",
    ]);
    if !judged && (!matches!(code, 400 | 403 | 422) || message.contains("being terminated")) {
        return Judgement::Again;
    }
    let why = named(&short(plain(message, comes)), spec);
    let remedy =
        remedy(&why, spec).unwrap_or_else(|| "Change it in the DynomiteCluster".to_owned());
    Judgement::Refused(Obstacle::new(why, remedy))
}

/// Classifies the error of a dry run for a pod that is added to the ring. No old pod is deleted, so
/// an exceeded quota is always a refusal.
pub fn judge_addition((code, message): (u16, &str), comes: &Pod) -> Judgement {
    if message.contains("exceeded quota: ") {
        return Judgement::Refused(Obstacle::new(
            plain(message, comes),
            quota::quota_remedy(message),
        ));
    }
    judge((code, message), &PodSpec::default(), comes, &[])
}

/// Removes the name of the dry-run pod from a message, because users would look for that pod in
/// vain.
fn plain<'a>(message: &'a str, pod: &Pod) -> &'a str {
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    let about = message
        .find(name)
        .filter(|_| !name.is_empty())
        .map(|at| &message[at..]);
    let rest = about.and_then(|rest| {
        let ends = ["is forbidden: ", "is invalid: "];
        ends.iter().find_map(|end| rest.split_once(end))
    });
    rest.map_or(message, |(_, rest)| rest)
}

fn short(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    line.chars().take(400).collect()
}

/// Replaces container indexes in a message with container names.
fn named(message: &str, spec: &PodSpec) -> String {
    let mut text = message.to_owned();
    let lists = [
        (
            "initContainers",
            spec.init_containers.as_deref().unwrap_or_default(),
        ),
        ("containers", spec.containers.as_slice()),
    ];
    for (list, containers) in lists {
        for (index, container) in containers.iter().enumerate() {
            let numbered = format!("spec.{list}[{index}]");
            text = text.replace(&numbered, &format!("container {}", container.name));
        }
    }
    text
}

/// Advice on how to fix the problem, given the warning Event of a `StatefulSet` that cannot create
/// a pod with this spec.
pub(crate) fn remedy_for_warning(warning: &str, spec: &PodSpec) -> Option<String> {
    remedy(&named(warning, spec), spec)
}

fn remedy(message: &str, spec: &PodSpec) -> Option<String> {
    let is = |words: &str| message.contains(words);
    Some(if is("exceeded quota") || is("failed quota") {
        quota::quota_remedy(message)
    } else if is("PriorityClass") {
        "Correct spec.pod.priorityClassName (kubectl get priorityclass)".to_owned()
    } else if is("security context constraint") {
        // Before the next case, because OpenShift's message mentions the service account too.
        "Set spec.pod.runAsUser to 0, which lets OpenShift choose the user".to_owned()
    } else if is("service account") || is("serviceaccount") {
        "Create the ServiceAccount, or correct spec.backup.serviceAccountName".to_owned()
    } else if is("usage per PersistentVolumeClaim") {
        "Change spec.storage.size, or the namespace's LimitRange".to_owned()
    } else if is("usage per Container") || is("usage per Pod") || is("limit to request ratio") {
        let fields = fields_of(message, spec);
        format!("Change {fields}, or the namespace's LimitRange")
    } else if is("must be less than or equal to") && is("limit") {
        let which = pod_status::all_containers(spec)
            .find(|c| message.contains(&format!("container {}.", c.name)));
        let field = field_of(which.map_or("store", |container| &container.name));
        format!(
            "Set {field}.limits too: where the spec has none, the namespace's LimitRange gives a smaller one"
        )
    } else if is("violates PodSecurity") && (is("istio-init") || is("linkerd-init")) {
        "The service mesh adds a privileged container: use the mesh's CNI plugin, or keep the ring out of the mesh".to_owned()
    } else if is("violates PodSecurity") {
        "Change spec.pod, or the Pod Security level of the namespace".to_owned()
    } else if is("failed calling webhook") {
        "Repair that webhook: until then no pod can be created in this namespace".to_owned()
    } else if is("denied") {
        "Change the DynomiteCluster to satisfy the policy, or change the policy".to_owned()
    } else {
        return None;
    })
}

/// Names the fields of the spec that hold the amount which a `LimitRange` has refused. `message` is
/// the refusal, such as `maximum memory usage per Container is 1Gi, but limit is 2Gi`.
fn fields_of(message: &str, spec: &PodSpec) -> String {
    let resource = ["cpu", "memory"]
        .into_iter()
        .find(|name| message.contains(name));
    let resource = resource.unwrap_or("memory");
    let (list, amount) = match (
        message.split_once("but limit is "),
        message.split_once("but request is "),
    ) {
        (Some((_, rest)), _) => ("limits", rest),
        (_, Some((_, rest))) => ("requests", rest),
        _ => ("limits", ""),
    };
    let end = amount.find([',', ']', ' ']).unwrap_or(amount.len());
    let amount = quantity::parse(amount[..end].trim_end_matches('.'));
    let has = |container: &&Container| {
        let given = container.resources.as_ref();
        let given = given.and_then(|given| match list {
            "limits" => given.limits.as_ref(),
            _ => given.requests.as_ref(),
        });
        let given = given.and_then(|given| quantity::parse(&given.get(resource)?.0));
        given == amount
    };
    let fields: Vec<String> = pod_status::all_containers(spec)
        .filter(has)
        .map(|container| format!("{}.{list}.{resource}", field_of(&container.name)))
        .collect();
    if fields.is_empty() {
        return format!("spec.store.resources.{list}.{resource}");
    }
    fields.join(" and ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tried() -> Pod {
        serde_json::from_value(json!({
            "metadata": {"name": "ring-a-0-trial"},
            "spec": {
                "containers": [
                    {"name": "store", "resources": {"limits": {"memory": "2Gi"}}},
                    {"name": "dynomite", "resources": {"requests": {"memory": "64Mi"}}},
                ],
                "initContainers": [{"name": "sidecar"}],
            },
        }))
        .expect("a pod")
    }

    #[test]
    fn each_refusal_is_told_with_the_field_to_change() {
        let table: &[(u16, &str, &str, &str)] = &[
            (
                403,
                "pods \"ring-a-0-trial\" is forbidden: maximum memory usage per Container is 1Gi, but limit is 2Gi",
                "maximum memory usage per Container is 1Gi, but limit is 2Gi",
                "spec.store.resources.limits.memory",
            ),
            (
                403,
                "pods \"ring-a-0-trial\" is forbidden: no PriorityClass with name no-such was found",
                "no PriorityClass with name no-such was found",
                "spec.pod.priorityClassName",
            ),
            (
                403,
                "pods \"ring-a-0-trial\" is forbidden: error looking up service account db/x: serviceaccount \"x\" not found",
                "error looking up service account",
                "spec.backup.serviceAccountName",
            ),
            (
                422,
                "Pod \"ring-a-0-trial\" is invalid: spec.containers[1].resources.requests: Invalid value: \"64Mi\": must be less than or equal to memory limit of 50Mi",
                "container dynomite.resources.requests: Invalid value",
                "spec.dynomite.resources.limits",
            ),
            (
                403,
                "pods \"ring-a-0-trial\" is forbidden: violates PodSecurity \"restricted:latest\": runAsNonRoot",
                "violates PodSecurity",
                "spec.pod",
            ),
            (
                400,
                "admission webhook \"p.example.com\" denied the request: no latest tags",
                "no latest tags",
                "the policy",
            ),
            (
                500,
                "Internal error occurred: failed calling webhook \"p.example.com\": connection refused",
                "failed calling webhook",
                "that webhook",
            ),
        ];
        for (code, message, why, remedy) in table {
            let judged = judge((*code, message), &PodSpec::default(), &tried(), &[]);
            let Judgement::Refused(obstacle) = judged else {
                panic!("{message}: {judged:?}");
            };
            assert!(obstacle.why.contains(why), "{obstacle:?}");
            assert!(!obstacle.why.contains("-trial"), "{obstacle:?}");
            assert!(obstacle.remedy.contains(remedy), "{obstacle:?}");
        }
    }

    #[test]
    fn an_error_unrelated_to_the_pod_is_no_refusal() {
        let judged = |code, message| judge((code, message), &PodSpec::default(), &tried(), &[]);
        let rights = "pods is forbidden: User \"operator\" cannot create resource \"pods\" in API group \"\"";
        assert!(matches!(judged(403, rights), Judgement::NotPossible(_)));
        let webhook = "admission webhook \"x\" does not support dry run";
        assert!(matches!(judged(400, webhook), Judgement::NotPossible(_)));
        let fresh = "forbidden: status unknown for quota: q, resources: pods";
        assert_eq!(judged(403, fresh), Judgement::Again);
        assert_eq!(judged(500, "boom"), Judgement::Again);
        assert_eq!(judged(429, "too many requests"), Judgement::Again);
        let leaving =
            "forbidden: unable to create new content in namespace x because it is being terminated";
        assert_eq!(judged(403, leaving), Judgement::Again);
    }
}
