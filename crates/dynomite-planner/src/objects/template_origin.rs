//! Records the inputs of a pod template, to distinguish an upgrade of the operator from a change of the spec.
//!
//! ```text
//! same operator code, new template -> the spec has changed: pods are replaced
//! new operator code                -> the old template stays until an administrator approves,
//!                                     unless the spec has changed too
//! ```

use std::collections::BTreeMap;
use std::sync::LazyLock;

use dynomite_api::annotations::ANNOTATION_TEMPLATE;
use dynomite_api::crd::{EngineSpec, PodSpec, StorageMedium, StoreSpec};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PodTemplateSpec, ResourceRequirements, Toleration, Volume};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::{Images, pod};
use crate::helpers::digest;
use crate::observed::pod_status::module_files;
use crate::observed::{Observed, owned_by};
use crate::spec::pod_names::{BACKUPS, IDENTITY};
use crate::spec::{Cluster, DeclaredRack, Defaults, PodExtension, settings};

/// Digests of a pod template and of its inputs. They are stored on the `StatefulSet`, so that the
/// operator can later tell why the template has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TemplateOrigin {
    inputs: String,
    template: String,
    /// Identifies the operator code that built the template. It is a digest of the templates that
    /// this code builds from the fixed spec [`REFERENCE`]. The first release did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    program: Option<String>,
}

/// A fixed `DynomiteCluster` that sets every field of the spec that affects pods. Its pod templates
/// change only when the operator's code changes.
const REFERENCE: &str = include_str!("reference.json");

/// A digest that changes whenever a change to the operator's code changes the pod templates.
fn program() -> &'static str {
    static PROGRAM: LazyLock<String> = LazyLock::new(|| digest(&reference_templates()));
    &PROGRAM
}

/// The pod templates of [`REFERENCE`] and of its variants. Every default value must be used by some
/// variant. Otherwise a release that changes a default would look like a change of the spec, and
/// would restart all pods.
fn reference_templates() -> Option<[PodTemplateSpec; 3]> {
    let image = "reference".to_owned();
    let defaults = Defaults {
        sidecar_image: image.clone(),
        engine_image: image,
        image_pull_policy: Some("Always".to_owned()),
        knows_same_zone: true,
    };
    let full = Cluster::new(&serde_json::from_str(REFERENCE).ok()?, &defaults).ok()?;
    let mut memory = full.clone();
    memory.storage.medium = StorageMedium::None;
    let affinity = memory.spec.pod.affinity.as_mut()?;
    (affinity.pod_affinity, affinity.pod_anti_affinity) = (None, None);
    let mut bare = full.clone();
    bare.spec.pod = PodSpec::default();
    bare.extension = PodExtension::default();
    bare.spec.dynomite = EngineSpec::default();
    bare.spec.store = StoreSpec::default();
    bare.spec.backup = None;
    bare.racks[0].zone = None;
    let images = Images::of_installation(&full);
    Some(
        [&full, &memory, &bare]
            .map(|cluster| pod::template(cluster, &cluster.racks[0], &images, &[])),
    )
}

/// The inputs of a template, as the first release recorded them. Never change this struct: its
/// digest would change, and the pods of that release would restart.
#[derive(Serialize)]
struct Inputs<'a> {
    cluster: &'a str,
    datacenter: &'a str,
    rack: &'a DeclaredRack,
    node_selector: Option<&'a BTreeMap<String, String>>,
    tolerations: Option<&'a Vec<Toleration>>,
    pod: &'a PodSpec,
    images: &'a Images,
    engine_image: Option<&'a String>,
    engine_resources: Option<&'a ResourceRequirements>,
    store_image: &'a str,
    store_resources: Option<&'a ResourceRequirements>,
    probe_period_seconds: i32,
    volumes: bool,
    persistence: &'static str,
    settings: String,
    restarted_at: Option<&'a String>,
}

impl TemplateOrigin {
    pub(crate) fn of(
        cluster: &Cluster,
        rack: &DeclaredRack,
        images: &Images,
        template: &PodTemplateSpec,
    ) -> Self {
        let spec = &cluster.spec;
        let declared = cluster.rack_spec(&rack.name);
        let inputs = Inputs {
            cluster: &cluster.id.name,
            datacenter: &spec.datacenter,
            rack,
            node_selector: declared.map(|rack| &rack.node_selector),
            tolerations: declared.map(|rack| &rack.tolerations),
            pod: &spec.pod,
            // Digest these flags as `false`, because the first release had no such flags and its
            // digest must stay the same.
            images: &Images {
                patient_probes: false,
                repels_replicas_only: false,
                safe_defaults: false,
                ..images.clone()
            },
            engine_image: spec.dynomite.image.as_ref(),
            engine_resources: spec.dynomite.resources.as_ref(),
            store_image: &spec.store.image,
            store_resources: spec.store.resources.as_ref(),
            probe_period_seconds: spec.health.probe_period_seconds,
            volumes: cluster.has_volumes(),
            persistence: cluster.store.persistence.name(),
            settings: settings::restart_digest(cluster),
            restarted_at: cluster.restarted_at.as_ref(),
        };
        Self {
            inputs: digest(&inputs),
            template: digest(template),
            program: Some(program().to_owned()),
        }
    }

    pub(crate) fn text(&self) -> String {
        // Ignoring the error is safe, because a struct of strings always serialises.
        serde_json::to_string(self).unwrap_or_default()
    }

    fn recorded(set: &StatefulSet) -> Option<Self> {
        let text = set.annotations().get(ANNOTATION_TEMPLATE)?;
        serde_json::from_str(text).ok()
    }
}

/// Whether applying `wanted` would change the pod template of `existing`.
pub(crate) fn changes_template(existing: &StatefulSet, wanted: &StatefulSet) -> bool {
    let digests = TemplateOrigin::recorded(existing).zip(TemplateOrigin::recorded(wanted));
    digests.is_some_and(|(existing, wanted)| existing.template != wanted.template)
}

/// Returns the existing template of an older release, if the spec is unchanged but this release
/// would build a different template. The old template is kept until an administrator approves the
/// upgrade.
pub(crate) fn held(
    cluster: &Cluster,
    observed: &Observed,
    rack: &DeclaredRack,
    (fresh, template): (&TemplateOrigin, &PodTemplateSpec),
) -> Option<(PodTemplateSpec, TemplateOrigin)> {
    if cluster.approves_upgrade() {
        return None;
    }
    let existing = observed.rack_set(cluster, &rack.name)?;
    let origin = TemplateOrigin::recorded(existing)
        .filter(|_| owned_by(&existing.metadata, &cluster.id.uid))?;
    let present = &existing.spec.as_ref()?.template;
    let upgraded = origin.template != fresh.template
        && origin.program != fresh.program
        && origin.inputs == fresh.inputs
        && for_backups(present) == for_backups(template)
        && present
            .spec
            .iter()
            .flat_map(module_files)
            .eq(template.spec.iter().flat_map(module_files));
    upgraded.then(|| (present.clone(), origin))
}

/// The parts of a pod template that serve backups: the service account and some volumes. They are
/// compared separately, because the digest of the template's inputs does not cover them.
fn for_backups(template: &PodTemplateSpec) -> (Option<&str>, Vec<&Volume>) {
    let spec = template.spec.as_ref();
    let account = spec.and_then(|spec| spec.service_account_name.as_deref());
    let volumes = spec.and_then(|spec| spec.volumes.as_ref());
    let is_for_backups =
        |volume: &&Volume| volume.name == IDENTITY || volume.name.starts_with(BACKUPS);
    (
        account,
        volumes
            .into_iter()
            .flatten()
            .filter(is_for_backups)
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_cluster;

    #[test]
    fn the_reference_is_a_ring_and_pods_are_made_from_it() {
        let resource = serde_json::from_str(REFERENCE).expect("a resource");
        let defaults = fake_cluster::defaults();
        Cluster::new(&resource, &defaults).expect("a valid one");
        let templates = reference_templates().expect("templates");
        let text = serde_json::to_string(&templates).expect("JSON");
        for default in ["apps.kubernetes.io/pod-index", "\"96Mi\"", "65532"] {
            assert!(
                text.contains(default),
                "no variant has the default {default}"
            );
        }
    }
}
