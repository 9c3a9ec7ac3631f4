//! Detects volumes that are permanently lost.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;

use super::{KubernetesNode, Observed, pod_status};

/// If the volume of a claim is permanently lost, returns a phrase that says how.
pub(crate) fn volume_loss(observed: &Observed, claim: &PersistentVolumeClaim) -> Option<String> {
    if claim.metadata.deletion_timestamp.is_some() {
        return None;
    }
    if pod_status::claim_phase(claim) == Some("Lost") {
        return Some("its persistent volume is gone".to_owned());
    }
    let name = claim.metadata.name.as_ref()?;
    let volume = observed.volumes.get(name)?.known()?;
    let nodes = observed.kubernetes_nodes.known()?;
    let reaches = |seen: &KubernetesNode| {
        let mut hosts = volume.hosts.iter();
        !seen.out_of_service
            && hosts.any(|(label, value)| seen.host_labels.get(label) == Some(value))
    };
    let (_, host) = volume.hosts.first()?;
    let lost = !nodes.is_empty() && !nodes.values().any(reaches);
    lost.then(|| format!("its volume is on Kubernetes node {host}, which is gone"))
}
