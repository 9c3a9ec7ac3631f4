//! Builds the pod that test-runs changed container images once, before any node gets them.

use dynomite_api::annotations::{APP_SCRATCH, LABEL_COMPONENT, LABEL_NAME};
use dynomite_protocol::store::ModuleFile;
use k8s_openapi::api::core::v1::{Container, Pod, PodSpec, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::metadata::owned;
use super::{pairs, pod, scratch_pod};
use crate::helpers::digest;
use crate::spec::Cluster;

/// Builds the image check pod. Its name includes a digest of its spec, so the result for one image
/// is never used for another.
pub(crate) fn image_check(cluster: &Cluster, modules: &[ModuleFile]) -> Pod {
    let kind = cluster.store.kind;
    let store = container("store", &cluster.spec.store.image, kind.program().trial);
    let engine = cluster.spec.dynomite.image.as_deref();
    let command: &[&str] = match kind.feature() {
        Some(_) => &["dynomite", "--test-store", kind.name()],
        None => &["dynomite", "--version"],
    };
    let engine = engine.map(|image| container("dynomite", image, command));
    // Give each possible path of a Redis module its own container, because the path depends on the
    // image's vendor, which is not known yet. The second `--loadmodule` names a file that cannot
    // exist, so that the store exits after it has tried the real module.
    let trials =
        modules
            .iter()
            .flat_map(module_trials)
            .zip(7001..)
            .map(|((name, path), port): (_, u16)| {
                let listens = ["--bind", "127.0.0.1", "--port", &port.to_string()];
                let loads = ["--loadmodule", path, "--loadmodule", "/dev/null/end"];
                container(
                    &name,
                    &cluster.spec.store.image,
                    &[kind.program().command, &listens, &loads].concat(),
                )
            });
    let mut spec = PodSpec {
        containers: [store].into_iter().chain(engine).chain(trials).collect(),
        restart_policy: Some("Never".to_owned()),
        ..scratch_pod::placement(cluster)
    };
    cluster.extension.secure(&mut spec);
    let name = cluster.image_check_pod(&digest(&spec));
    let mut metadata = owned(cluster, name, None);
    let labels = pairs([(LABEL_NAME, APP_SCRATCH), (LABEL_COMPONENT, "image-check")]);
    metadata.labels.get_or_insert_default().extend(labels);
    Pod {
        metadata,
        spec: Some(spec),
        ..Pod::default()
    }
}

/// The containers that try to load a Redis module, one for each possible path. Returns each
/// container's name and that path.
pub(crate) fn module_trials(file: &ModuleFile) -> impl Iterator<Item = (String, &str)> {
    let name = file.module.name().to_lowercase();
    let paths = file.paths().into_iter().enumerate();
    paths.map(move |(at, path)| (format!("{name}-{at}"), path))
}

fn container(name: &str, image: &str, command: &[&str]) -> Container {
    // Set limits, because a ResourceQuota may require every container to have requests and limits.
    let amounts = [("cpu", "100m"), ("memory", "64Mi")];
    let amounts = amounts.map(|(name, amount)| (name.to_owned(), Quantity(amount.to_owned())));
    Container {
        name: name.to_owned(),
        image: Some(image.to_owned()),
        command: Some(pod::words(command)),
        // Have the kubelet copy the end of the log into the pod's status, because the operator has
        // no permission to read logs.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        resources: Some(ResourceRequirements {
            limits: Some(amounts.into()),
            ..ResourceRequirements::default()
        }),
        security_context: Some(pod::security()),
        ..Container::default()
    }
}
