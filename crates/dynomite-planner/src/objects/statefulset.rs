//! Builds a rack's StatefulSet. Its update strategy is `OnDelete`, so the operator decides when a
//! pod is deleted, and Kubernetes recreates the pod.

use std::collections::BTreeMap;

use dynomite_api::annotations::{
    ANNOTATION_IMAGES, ANNOTATION_TEMPLATE, ANNOTATION_TRY_AGAIN, COMPONENT_NODE, LABEL_COMPONENT,
};
use dynomite_protocol::store::ModuleFile;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, PodTemplateSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::metadata::{owned, selector};
use super::template_origin::{self, TemplateOrigin};
use super::{Images, pod, seal};
use crate::observed::pod_blockers::try_again;
use crate::observed::{Observed, pod_status};
use crate::ring::rescale::Groups;
use crate::ring::tokens::Tokens;
use crate::spec::{CLAIM, Cluster, DeclaredRack};

/// How many old revisions a `StatefulSet` keeps: enough to see the template from before a rolling
/// restart.
const REVISIONS: i32 = 3;

/// The `StatefulSet` of a rack.
///
/// Three things are taken from the existing `StatefulSet`: the immutable size in the claim
/// template, the default images, and the whole pod template if the operator was upgraded but the
/// spec is unchanged.
pub(crate) fn stateful_set(
    cluster: &Cluster,
    observed: &Observed,
    tokens: &Tokens,
    rack: &DeclaredRack,
    template: Template,
    now: Timestamp,
) -> StatefulSet {
    let name = cluster.rack_name(&rack.name);
    let existing = observed.stateful_sets.get(&name);
    let try_again = try_again(observed, &name, now);
    let mut metadata = owned(cluster, name, Some(&rack.name));
    // Ignoring the error is safe, because a struct of strings always serialises.
    let text = serde_json::to_string(&template.images).unwrap_or_default();
    let mut annotations = super::pairs([
        (ANNOTATION_IMAGES, &text),
        (ANNOTATION_TEMPLATE, &template.origin.text()),
    ]);
    annotations.extend(try_again.map(|at| (ANNOTATION_TRY_AGAIN.to_owned(), at)));
    annotations.extend(tokens.groups.as_ref().map(Groups::annotation));
    metadata.annotations = Some(annotations);
    if let Some(labels) = &mut metadata.labels {
        labels.insert(LABEL_COMPONENT.to_owned(), COMPONENT_NODE.to_owned());
    }
    let set = StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: i32::try_from(tokens.by_ordinal.len()).ok(),
            service_name: Some(cluster.nodes_service()),
            selector: super::matching(selector(cluster, Some(&rack.name))),
            // Start all pods at once, because the nodes of a ring wait for each other.
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                ..StatefulSetUpdateStrategy::default()
            }),
            persistent_volume_claim_retention_policy: Some(
                StatefulSetPersistentVolumeClaimRetentionPolicy {
                    when_deleted: Some("Retain".to_owned()),
                    when_scaled: Some("Retain".to_owned()),
                },
            ),
            min_ready_seconds: Some(0),
            revision_history_limit: Some(REVISIONS),
            template: template.pods,
            volume_claim_templates: cluster
                .has_volumes()
                .then(|| vec![claim_template(cluster, &rack.name, existing)]),
            ..StatefulSetSpec::default()
        }),
        ..StatefulSet::default()
    };
    seal(set)
}

/// A rack's pod template, together with its images and the digests of the inputs from which it was
/// built.
pub(crate) struct Template {
    pods: PodTemplateSpec,
    origin: TemplateOrigin,
    images: Images,
    /// Whether the template is that of an older release, kept until an administrator approves the
    /// upgrade.
    held: bool,
}

impl Template {
    /// Builds the pod template of a rack. Call this only once per reconcile, because computing its
    /// digests takes most of a reconcile's CPU time.
    pub(crate) fn of(
        cluster: &Cluster,
        observed: &Observed,
        rack: &DeclaredRack,
        modules: &[ModuleFile],
    ) -> Self {
        let images = Images::of_rack(cluster, observed, &rack.name);
        let pods = pod::template(cluster, rack, &images, modules);
        let origin = TemplateOrigin::of(cluster, rack, &images, &pods);
        let held = template_origin::held(cluster, observed, rack, (&origin, &pods));
        let is_held = held.is_some();
        let (pods, origin) = held.unwrap_or((pods, origin));
        Self {
            pods,
            origin,
            images,
            held: is_held,
        }
    }

    /// If the rack still has the images or the pod template of an older release, and so waits for
    /// an administrator to approve the upgrade, returns its current sidecar image.
    pub(crate) fn upgrade_awaits(&self, cluster: &Cluster) -> Option<String> {
        let fresh = Images::of_installation(cluster);
        let engine = cluster.spec.dynomite.image.is_none() && self.images.engine != fresh.engine;
        let is_old = self.images.sidecar != fresh.sidecar || !self.images.safe_defaults;
        let awaits = engine || is_old || self.held;
        awaits.then(|| self.images.sidecar.clone())
    }
}

fn claim_template(
    cluster: &Cluster,
    rack: &str,
    existing: Option<&StatefulSet>,
) -> PersistentVolumeClaim {
    let size = existing
        .and_then(template_size)
        .unwrap_or_else(|| cluster.storage.size.clone());
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(CLAIM.to_owned()),
            labels: Some(selector(cluster, Some(rack))),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: cluster.storage.class_name.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([("storage".to_owned(), size)])),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}

/// The size that a `StatefulSet` requests for each new volume.
pub(crate) fn template_size(set: &StatefulSet) -> Option<Quantity> {
    pod_status::claim_request(claim_of(set)?).cloned()
}

/// The `StorageClass` that a `StatefulSet` requests for each new volume.
pub(crate) fn template_class(set: &StatefulSet) -> Option<&str> {
    claim_of(set)?.spec.as_ref()?.storage_class_name.as_deref()
}

fn claim_of(set: &StatefulSet) -> Option<&PersistentVolumeClaim> {
    set.spec.as_ref()?.volume_claim_templates.as_ref()?.first()
}

#[cfg(test)]
mod tests {
    use dynomite_api::crd::StorageMedium;
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::ring::{backup_store, tokens};

    fn rendered(world: &FakeCluster) -> Value {
        let cluster = world.cluster();
        let rack = &cluster.racks[0];
        let template = Template::of(&cluster, &world.observed, rack, &[]);
        let tokens = tokens::resolve(&cluster, &world.observed);
        let set = stateful_set(
            &cluster,
            &world.observed,
            &tokens,
            rack,
            template,
            world.now,
        );
        serde_json::to_value(set).expect("it serialises")
    }

    #[test]
    fn local_stores_with_long_similar_names_get_a_volume_each() {
        let stem = "a".repeat(48);
        let store = |end| json!({"name": format!("{stem}-{end}"), "local": {"claimName": end}});
        let stores = json!({"stores": [store("one"), store("two")]});
        let mut world = FakeCluster::new(resource(3, 2));
        world.edit(|spec| spec.backup = serde_json::from_value(stores).expect("a spec"));
        let pod = &rendered(&world)["spec"]["template"]["spec"];
        let name_of = |claim: &str| {
            let mut volumes = pod["volumes"].as_array().expect("volumes").iter();
            let found = volumes.find(|it| it["persistentVolumeClaim"]["claimName"] == claim);
            found.and_then(|it| it["name"].as_str()).expect("a volume")
        };
        // Existing rings have this volume name, so it must not change.
        assert_eq!(name_of("one"), format!("backups-{stem}"));
        assert_ne!(name_of("two"), name_of("one"));
        assert!(name_of("two").len() <= 63);
    }

    #[test]
    fn pods_mount_local_stores_and_get_the_account_of_backups() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.edit(|spec| {
            spec.backup = serde_json::from_value(json!({
                "stores": [
                    {"name": "nas", "local": {"claimName": "backups", "path": "dynomite"}},
                    {"name": "s3", "s3": {"bucket": "backups"}},
                ],
                "serviceAccountName": "ring-backups",
            }))
            .expect("a spec");
        });
        let pod = &rendered(&world)["spec"]["template"]["spec"];
        assert_eq!(pod["serviceAccountName"], "ring-backups");
        assert_eq!(pod["automountServiceAccountToken"], false);
        let volumes = pod["volumes"].as_array().expect("volumes");
        let claims = volumes
            .iter()
            .filter(|v| v["persistentVolumeClaim"]["claimName"] == "backups");
        assert_eq!(claims.count(), 1);
        let mounts = &pod["initContainers"][0]["volumeMounts"];
        let mounts = mounts.as_array().expect("mounts");
        assert!(
            mounts
                .iter()
                .any(|mount| mount["mountPath"] == "/backups/nas")
        );
        assert_eq!(
            pod["containers"][0]["volumeMounts"]
                .as_array()
                .expect("mounts")
                .len(),
            2
        );
    }

    #[test]
    fn a_store_that_is_opened_by_a_role_has_a_token_where_its_place_says() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.edit(|spec| {
            spec.backup = serde_json::from_value(json!({
                "stores": [
                    {"name": "main", "s3": {"bucket": "backups"}},
                    {"name": "minio", "s3": {"bucket": "backups", "identity": {"roleArn": "arn:x"}}},
                ],
            }))
            .expect("a spec");
        });
        let pod = &rendered(&world)["spec"]["template"]["spec"];
        assert_eq!(pod["automountServiceAccountToken"], false);
        let volumes = pod["volumes"].as_array().expect("volumes");
        let volume = volumes
            .iter()
            .find(|volume| volume["projected"].is_object());
        let sources = &volume.expect("one with tokens")["projected"]["sources"];
        let token = json!({
            "audience": "sts.amazonaws.com", "expirationSeconds": 3600, "path": "minio",
        });
        assert_eq!(*sources, json!([{"serviceAccountToken": token}]));
        let containers = [&pod["initContainers"], &pod["containers"]];
        let containers = containers.into_iter().filter_map(Value::as_array).flatten();
        let sees = |container: &&Value| {
            let mut mounts = container["volumeMounts"].as_array().into_iter().flatten();
            mounts.any(|mount| mount["name"] == "identity")
        };
        let who: Vec<&Value> = containers.filter(sees).map(|c| &c["name"]).collect();
        assert_eq!(who, ["sidecar"]);
        let place = backup_store::place_with(&world.cluster(), "minio", String::new());
        let place = serde_json::to_value(place.expect("it is known")).expect("it serialises");
        let identity = &place["provider"]["s3"]["identity"];
        assert_eq!(identity["tokenFile"], "/etc/dynomite/identity/minio");
    }

    /// Tests the pod template against a golden file, because after any change of the template every
    /// ring asks for approval to restart its nodes. To accept a change, run this test with
    /// `UPDATE_GOLDEN=1`, and mention the change in the release notes.
    #[test]
    fn the_template_is_what_it_was() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/src/objects/statefulset.golden.json"
        );
        let mut resource = resource(3, 2);
        resource.spec.store = dynomite_api::crd::StoreSpec::default();
        let mut seen = rendered(&FakeCluster::new(resource));
        let annotations = &mut seen["metadata"]["annotations"];
        annotations["dynomite.io/applied-hash"] = Value::Null;
        // Leave out `program`, because that digest covers the templates of a fixed reference spec,
        // and not of the spec in this test.
        let origin = annotations[ANNOTATION_TEMPLATE].as_str();
        let mut origin: Value = serde_json::from_str(origin.expect("text")).expect("JSON");
        origin.as_object_mut().expect("a map").remove("program");
        annotations[ANNOTATION_TEMPLATE] = origin.to_string().into();
        let text = serde_json::to_string_pretty(&seen).expect("it serialises") + "\n";
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(path, &text).expect("the source folder can be written");
        }
        let golden = std::fs::read_to_string(path).expect("the golden file");
        assert!(
            golden == text,
            "the StatefulSet differs from {path}:\n{text}"
        );
    }

    #[test]
    fn each_resource_gets_its_default_by_itself() {
        for (given, requests) in [
            (json!({}), json!({"cpu": "50m", "memory": "128Mi"})),
            (json!({"limits": {"memory": "64Mi"}}), json!({"cpu": "50m"})),
            (
                json!({"limits": {"cpu": "20m"}}),
                json!({"memory": "128Mi"}),
            ),
            (
                json!({"requests": {"cpu": "0"}}),
                json!({"cpu": "0", "memory": "128Mi"}),
            ),
            (
                json!({"limits": {"cpu": "1", "memory": "1Gi"}}),
                Value::Null,
            ),
        ] {
            let mut world = FakeCluster::new(resource(3, 1));
            world.resource.spec.store.resources =
                serde_json::from_value(given.clone()).expect("resources");
            let store = &rendered(&world)["spec"]["template"]["spec"]["containers"][0];
            assert_eq!(store["resources"]["requests"], requests, "{given}");
            assert_eq!(store["resources"]["limits"], given["limits"]);
        }
    }

    #[test]
    fn pods_pass_the_restricted_level() {
        let seen = rendered(&FakeCluster::new(resource(3, 2)));
        let pod = &seen["spec"]["template"]["spec"];
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
        assert_eq!(
            pod["securityContext"]["seccompProfile"]["type"],
            "RuntimeDefault"
        );
        assert_eq!(pod["automountServiceAccountToken"], false);
        let containers = ["initContainers", "containers"].map(|list| pod[list].as_array().cloned());
        let containers: Vec<Value> = containers.into_iter().flatten().flatten().collect();
        assert_eq!(containers.len(), 3);
        for container in containers {
            let security = &container["securityContext"];
            assert_eq!(security["allowPrivilegeEscalation"], false);
            assert_eq!(security["readOnlyRootFilesystem"], true);
            assert_eq!(security["capabilities"]["drop"], json!(["ALL"]));
        }
    }

    #[test]
    fn a_ring_in_memory_has_no_volumes_and_stays_put() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.resource.spec.storage.medium = StorageMedium::None;
        let seen = rendered(&world);
        assert_eq!(seen["spec"]["volumeClaimTemplates"], Value::Null);
        let pod = &seen["spec"]["template"]["spec"];
        let tolerations = pod["tolerations"].as_array().expect("tolerations");
        assert!(
            tolerations
                .iter()
                .all(|t| t["tolerationSeconds"] == Value::Null)
        );
        assert_eq!(tolerations.len(), 2);
    }

    #[test]
    fn the_platform_may_choose_the_user() {
        let mut world = FakeCluster::new(resource(3, 2));
        world.resource.spec.pod.run_as_user = Some(0);
        let security = rendered(&world)["spec"]["template"]["spec"]["securityContext"].clone();
        assert_eq!(
            (&security["runAsUser"], &security["fsGroup"]),
            (&Value::Null, &Value::Null)
        );
        assert_eq!(security["runAsNonRoot"], true);
    }

    #[test]
    fn volumes_grow_and_the_claim_template_after_them_around_pods_that_stay() {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.storage.size = Quantity("20Gi".to_owned()));
        let size = |world: &FakeCluster| {
            let template = &rendered(world)["spec"]["volumeClaimTemplates"][0];
            template["spec"]["resources"]["requests"]["storage"].clone()
        };
        assert_eq!(size(&world), "10Gi");
        let pods = world.uids();
        world.settle();
        assert_eq!(size(&world), "20Gi");
        let claim = &world.observed.claims["data-ring-a-0"];
        let claim = serde_json::to_value(claim).expect("it serialises");
        assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "20Gi");
        assert_eq!(world.uids(), pods);
    }
}
