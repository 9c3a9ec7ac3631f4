//! Tests of how a ring works with other tools, and with the quirks of Kubernetes versions.

use dynomite_api::annotations::{
    ANNOTATION_TEMPLATE, ANNOTATION_TOKEN, ANNOTATION_UPDATE_IMAGES, LABEL_INSTANCE, LABEL_RACK,
};
use dynomite_api::contract::Persistence;
use dynomite_api::crd::{DynomiteBackup, StorageMedium};
use jiff::SignedDuration;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::fake_cluster::{FakeCluster, resource, targets};
use crate::objects::{Images, Template, scratch, stateful_set};
use crate::observed::Seen;
use crate::plan::{Action, StepName};
use crate::ring::tokens;
use crate::spec::{SourceKind, SourceName};

pub(super) const POD: &str = "ring-a-0";

pub(super) fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("the fields of the type")
}

pub(super) fn pod(world: &mut FakeCluster) -> &mut Pod {
    world.observed.pods.get_mut(POD).expect("the pod")
}

/// The message of the first thing that the operator waits for with this reason.
pub(super) fn message(world: &FakeCluster, reason: &str) -> String {
    let wait = world
        .waits()
        .into_iter()
        .find(|wait| wait.reason() == reason);
    wait.expect(reason).message()
}

fn in_memory(racks: usize) -> FakeCluster {
    let mut world = FakeCluster::new(resource(racks, 1));
    world.edit(|spec| spec.storage.medium = StorageMedium::None);
    world.settle();
    world
}

#[test]
fn argo_cd_may_prune_nothing_that_has_no_owner() {
    let mut world = FakeCluster::settled(4, 1);
    world.edit(|spec| spec.racks.truncate(3));
    world.settle();
    // Simulate volume claims of an older release, which wrote only the token annotation.
    for claim in world.observed.claims.values_mut() {
        let annotations = claim.metadata.annotations.as_mut().expect("annotations");
        annotations.retain(|key, _| key == ANNOTATION_TOKEN);
    }
    world.settle();
    let seen = &world.observed;
    assert_eq!(seen.claims.len(), 4);
    let claims = seen.claims.values().map(|claim| json!(claim.metadata));
    let others = [
        json!(seen.config_maps["ring-tokens"].metadata),
        json!(seen.pods[POD].metadata),
    ];
    for metadata in claims.chain(others) {
        let has = &metadata["annotations"];
        assert_eq!(
            has["argocd.argoproj.io/sync-options"], "Prune=false,Delete=false",
            "{metadata}"
        );
        assert_eq!(
            has["argocd.argoproj.io/compare-options"],
            "IgnoreExtraneous"
        );
    }
    let spare = json!(seen.claims["data-ring-d-0"]);
    assert!(spare["metadata"]["annotations"][ANNOTATION_TOKEN].is_string());
    assert_eq!(spare["spec"]["resources"]["requests"]["storage"], "10Gi");
}

#[test]
fn the_service_follows_the_spec_and_keeps_the_operators_labels() {
    let mut world = FakeCluster::settled(3, 1);
    let pods = world.uids();
    assert!(
        json!(world.observed.services["ring"])["spec"]["type"].is_null(),
        "a patched type stays"
    );
    let declared = json!({
        "type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack",
        "annotations": {"internal": "true"},
        "labels": {"team": "blue", LABEL_INSTANCE: "other", LABEL_RACK: "gone"},
    });
    world.edit(|spec| spec.service = typed(declared));
    world.settle();
    let [all, rack, peers] =
        ["ring", "ring-a", "ring-nodes"].map(|name| json!(world.observed.services[name]));
    assert_eq!(all["spec"]["type"], "LoadBalancer");
    assert_eq!(all["metadata"]["annotations"]["internal"], "true");
    assert_eq!(all["metadata"]["labels"]["team"], "blue");
    assert_eq!(all["metadata"]["labels"][LABEL_INSTANCE], "ring");
    assert_eq!(rack["spec"]["ipFamilyPolicy"], "PreferDualStack");
    assert!(rack["spec"]["type"].is_null() && peers["spec"]["type"].is_null());
    assert_eq!(world.uids(), pods);
    assert_eq!(world.reasons(), ["MetadataIgnored"]);
}

#[test]
fn only_the_replicas_of_a_token_repel_each_other() {
    for (declared, repel) in [
        (json!(null), true),
        (json!({"nodeAffinity": {}}), true),
        (json!({"nodeAffinity": {}, "podAntiAffinity": {}}), false),
        (json!({}), false),
    ] {
        let mut world = FakeCluster::new(resource(3, 2));
        world.edit(|spec| spec.pod.affinity = typed(declared.clone()));
        world.settle();
        let affinity = &json!(pod(&mut world))["spec"]["affinity"];
        if !repel {
            assert_eq!(*affinity, declared);
            continue;
        }
        assert_eq!(affinity["nodeAffinity"], declared["nodeAffinity"]);
        let terms = &affinity["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
        assert_eq!(
            terms[0]["podAffinityTerm"]["matchLabelKeys"],
            json!(["apps.kubernetes.io/pod-index"])
        );
        assert_eq!(terms[1], Value::Null);
    }
}

#[test]
fn pods_of_the_released_operator_stay_until_a_person_approves() {
    let first = include_str!("../objects/statefulset.released.json");
    stay_until_approval(first, &["SingleStackPods"]);
    stay_until_approval(include_str!("../objects/statefulset.0.5.json"), &[]);
}

fn stay_until_approval(released: &str, further_notices: &[&str]) {
    let released: StatefulSet = serde_json::from_str(released).expect("a StatefulSet");
    let mut world = FakeCluster::new(resource(3, 2));
    world.resource.spec.store = typed(json!({"image": "docker.io/valkey/valkey:8"}));
    world.settle();
    let set = world
        .observed
        .stateful_sets
        .get_mut("ring-a")
        .expect("the set");
    let made = released.metadata.annotations.expect("annotations")[ANNOTATION_TEMPLATE].clone();
    set.metadata
        .annotations
        .get_or_insert_default()
        .insert(ANNOTATION_TEMPLATE.to_owned(), made);
    set.metadata.generation = Some(2);
    set.spec.clone_from(&released.spec);
    world.kill(POD);
    world.kill("ring-a-1");
    world.tick();
    let pods = world.uids();
    world.edit(|spec| spec.service = typed(json!({"ipFamilyPolicy": "PreferDualStack"})));
    world.settle();
    assert_eq!(world.observed.stateful_sets["ring-a"].spec, released.spec);
    assert_eq!(world.uids(), pods);
    assert_eq!(
        world.reasons(),
        [further_notices, &["UpgradeAwaitsApproval", "FloatingTag"]].concat()
    );
    world.resource.metadata.annotations =
        typed(json!({ANNOTATION_UPDATE_IMAGES: world.defaults.sidecar_image}));
    world.settle();
    assert!(!pods.contains(&world.pod_uid(POD)));
    assert_eq!(world.reasons(), ["FloatingTag"]);
}

fn budget(world: &FakeCluster) -> Value {
    json!(world.observed.pod_disruption_budgets.get("ring-token-0"))["spec"].take()
}

#[test]
fn a_drain_spares_unready_pods_of_a_cache() {
    let policy = |world: &FakeCluster| budget(world)["unhealthyPodEvictionPolicy"].take();
    assert_eq!(policy(&in_memory(3)), "IfHealthyBudget");
    let mut world = FakeCluster::settled(3, 1);
    assert_eq!(policy(&world), "AlwaysAllow");
    world.edit(|spec| spec.store.persistence = Some(Persistence::None));
    world.pass();
    assert_eq!(policy(&world), "IfHealthyBudget");
}

#[test]
fn a_budget_counts_a_removed_rack_until_it_is_gone() {
    for (stay, afterwards) in [(3, json!(2)), (1, json!(null))] {
        let mut world = FakeCluster::settled(4, 1);
        world.mute.push(POD.to_owned());
        world.tick();
        world.edit(|spec| {
            spec.racks.truncate(stay);
            spec.consistency = crate::fake_cluster::at_one();
        });
        world.pass();
        assert_eq!(budget(&world)["minAvailable"], 3, "four pods match");
        world.mute.clear();
        world.tick();
        world.settle();
        assert_eq!(budget(&world)["minAvailable"], afterwards);
    }
}

#[test]
fn a_pod_that_the_namespace_refuses_names_the_fields_to_change() {
    for (warning, remedy) in [
        (
            "failed quota: q: must specify limits.cpu for: dynomite,sidecar,store",
            "Set limits.cpu in spec.dynomite.resources, spec.pod.sidecarResources, spec.store.resources,",
        ),
        (
            "failed quota: q: must specify cpu for: store; limits.memory for: sidecar",
            "Set requests.cpu in spec.store.resources and limits.memory in spec.pod.sidecarResources,",
        ),
        (
            "spec.containers[1].resources.requests: Invalid value: \"64Mi\": must be less than or equal to memory limit of 50Mi",
            "Set spec.dynomite.resources.limits",
        ),
        (
            "minimum cpu usage per Container is 60m, but request is 50m",
            "spec.pod.sidecarResources.requests.cpu",
        ),
        (
            "maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 10Gi",
            "spec.storage.size",
        ),
        (
            "no PriorityClass with name x was found",
            "spec.pod.priorityClassName",
        ),
        (
            "unable to validate against any security context constraint: not usable by user or serviceaccount",
            "spec.pod.runAsUser",
        ),
        (
            "violates PodSecurity: container \"istio-init\" must not include NET_ADMIN",
            "CNI plugin",
        ),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        world.observed.pods.remove(POD);
        world
            .observed
            .warnings
            .insert("ring-a".to_owned(), warning.to_owned());
        let told = message(&world, "PodNotCreated");
        assert!(told.contains(remedy), "{told}");
    }
}

#[test]
fn a_node_that_does_not_answer_names_the_mesh_and_its_annotations() {
    let page = include_str!("../../../../docs/guides/platforms.md");
    for (proxy, mesh, annotation) in [
        (
            "istio-proxy",
            "Istio",
            "traffic.sidecar.istio.io/excludeInboundPorts",
        ),
        (
            "linkerd-proxy",
            "Linkerd",
            "config.linkerd.io/skip-inbound-ports",
        ),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        world.mute.push(POD.to_owned());
        world.tick();
        assert!(!message(&world, "NodeUnknown").contains("mesh"));
        let spec = pod(&mut world).spec.as_mut().expect("a spec");
        spec.init_containers
            .get_or_insert_default()
            .push(typed(json!({"name": proxy})));
        let told = message(&world, "NodeUnknown");
        assert!(told.contains(&format!("set spec.mesh to {mesh}")), "{told}");
        assert!(page.contains(annotation));
        let mut meshed = world.clone();
        meshed.edit(|spec| {
            spec.mesh = typed(json!(mesh));
            spec.pod.annotations = typed(json!({annotation: "9000, 8443"}));
        });
        let cluster = meshed.cluster();
        let template = Template::of(&cluster, &meshed.observed, &cluster.racks[0], &[]);
        let set = stateful_set(
            &cluster,
            &meshed.observed,
            &tokens::resolve(&cluster, &meshed.observed),
            &cluster.racks[0],
            template,
            meshed.now,
        );
        let annotations = set
            .spec
            .and_then(|spec| spec.template.metadata?.annotations);
        assert_eq!(
            annotations.as_ref().expect("some")[annotation],
            "8101,8443,9000"
        );
        pod(&mut world).metadata.annotations = annotations;
        assert!(!message(&world, "NodeUnknown").contains("mesh"));
        world.mute = world.observed.pods.keys().cloned().collect();
        world.tick();
        assert!(message(&world, "NodeUnknown").contains("no NetworkPolicy and no service mesh"));
    }
}

/// Makes the pod's status report that a container has just terminated.
fn end_container(world: &mut FakeCluster, name: &str, restarts: u32) {
    let state = json!({"terminated": {"exitCode": 137, "finishedAt": world.now}});
    let statuses = json!([{"name": name, "restartCount": restarts, "state": state}]);
    pod(world).status.get_or_insert_default().container_statuses = typed(statuses);
}

/// Makes the sidecar report that this container's process is dead, and that all others run.
fn report_dead(world: &mut FakeCluster, name: &str) {
    let Some(Seen::Known(report)) = world.observed.reports.get_mut(POD) else {
        panic!("the node has answered");
    };
    report.store_process.running = name != "store";
    report.engine_process.running = name != "dynomite";
}

fn replaced(world: &FakeCluster) -> bool {
    let mut actions = world.plan().actions.into_iter();
    actions
        .any(|planned| planned.action.disrupts() && planned.action.target() == format!("Pod {POD}"))
}

#[test]
fn a_vertical_autoscaler_sees_all_racks_and_a_horizontal_autoscaler_one() {
    let all = "app.kubernetes.io/instance=ring,app.kubernetes.io/name=dynomite";
    let first = format!("{all},dynomite.io/rack=a");
    for (value, expected) in [
        (None, first.as_str()),
        (Some("vertical"), all),
        (Some("VPA"), &first),
    ] {
        let mut world = FakeCluster::new(resource(3, 1));
        world.resource.metadata.annotations =
            value.map(|it| [("dynomite.io/autoscaler".to_owned(), it.to_owned())].into());
        world.pass();
        assert_eq!(
            world.reasons().contains(&"AnnotationIgnored"),
            value == Some("VPA")
        );
        let selector = world.resource.status.and_then(|status| status.selector);
        assert_eq!(selector.as_deref(), Some(expected));
    }
}

#[test]
fn a_container_that_the_kubelet_leaves_dead_gets_a_new_pod() {
    for (dead, restarts, seconds, expected) in [
        ("store", 0, 69, false),
        ("store", 0, 71, true),
        ("store", 40, 359, false),
        ("store", 40, 361, true),
        ("none: the status is stale", 0, 600, false),
    ] {
        let mut world = FakeCluster::settled(3, 1);
        end_container(&mut world, "store", restarts);
        report_dead(&mut world, dead);
        world.now += SignedDuration::from_secs(seconds);
        assert_eq!(replaced(&world), expected, "{dead} {restarts} {seconds}");
    }
}

#[test]
fn a_dead_engine_does_not_cost_the_last_copy_in_memory() {
    for (racks, dead, expected) in [
        (3, "dynomite", true),
        (1, "store", true),
        (1, "dynomite", false),
    ] {
        let mut world = in_memory(racks);
        end_container(&mut world, dead, 0);
        report_dead(&mut world, dead);
        world.now += SignedDuration::from_mins(2);
        assert_eq!(replaced(&world), expected, "{racks} {dead}");
        assert_eq!(
            world.reasons().contains(&"ContainerNotRestarted"),
            !expected
        );
    }
}

fn memory(amount: &str) -> Value {
    json!({"limits": {"memory": amount}, "requests": {"cpu": "50m", "memory": amount}})
}

/// A ring in which the first pod's store memory is being resized from 1 GiB to `amount`.
fn resizing(racks: usize, amount: &str) -> FakeCluster {
    let mut world = FakeCluster::new(resource(racks, 1));
    world.edit(|spec| spec.store.resources = typed(memory("1Gi")));
    world.settle();
    world.edit(|spec| spec.store.resources = typed(memory(amount)));
    let resizes = |_| {
        world
            .pass()
            .actions
            .iter()
            .any(|p| matches!(p.action, Action::Resize { .. }))
    };
    assert!((0..10).any(resizes));
    world
}

#[test]
fn pods_are_resized_one_by_one_where_the_kubelet_reports_no_generation() {
    for (enforced, waits) in [("1Gi", true), ("2Gi", false), ("2147479552", false)] {
        let mut world = resizing(3, "2Gi");
        let statuses = json!([{"name": "store", "resources": memory(enforced)}]);
        pod(&mut world)
            .status
            .get_or_insert_default()
            .container_statuses = typed(statuses);
        assert_eq!(
            targets(&world.plan(), StepName::Resize).is_empty(),
            waits,
            "{enforced}"
        );
        assert_eq!(world.reasons().contains(&"Resizing"), waits);
    }
}

#[test]
fn a_memory_limit_below_the_file_cache_is_not_waited_for() {
    let mut world = resizing(1, "512Mi");
    let condition = typed(json!({
        "type": "PodResizeInProgress", "status": "True", "reason": "Error",
        "message": "memory limit (536870912) below current usage (900000000)",
        "lastTransitionTime": world.now,
    }));
    let status = pod(&mut world).status.get_or_insert_default();
    status.conditions.get_or_insert_default().push(condition);
    assert!(message(&world, "Resizing").contains("file cache"));
    assert!(!replaced(&world));
    world.now += SignedDuration::from_secs(16);
    assert!(replaced(&world));
}

/// A new ring with `fields` added to its spec, after the operator has written its objects.
fn ring_with(fields: &Value) -> FakeCluster {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    let mut spec = json!(world.resource.spec);
    for (name, value) in fields.as_object().expect("fields") {
        spec[name] = value.clone();
    }
    world.edit(|old| *old = typed(spec));
    for _ in 0..12 {
        world.pass();
    }
    world
}

#[test]
fn the_request_to_cert_manager_has_a_subject_that_fits_and_the_key_that_the_issuer_demands() {
    for (domain, key_type, subject, algorithm, size) in [
        (
            "cluster.local",
            None,
            "ring.data.svc.cluster.local",
            "ECDSA",
            256,
        ),
        (
            &"d".repeat(51),
            Some("RSA3072"),
            "ring.data.svc",
            "RSA",
            3072,
        ),
    ] {
        let issuer = json!({"name": "vault", "keyType": key_type});
        let world = ring_with(&json!({"clusterDomain": domain, "tls": {"issuerRef": issuer}}));
        let name = SourceName {
            kind: SourceKind::Certificate,
            name: "ring-issued-tls".to_owned(),
        };
        let spec = &world.source(&name).expect("a Certificate").spec;
        assert_eq!(spec["commonName"], subject);
        assert!(
            spec["dnsNames"]
                .as_array()
                .expect("names")
                .contains(&json!(subject))
        );
        assert_eq!(spec["privateKey"]["algorithm"], algorithm);
        assert_eq!(spec["privateKey"]["size"], size);
        assert_eq!(spec["issuerRef"].get("keyType"), None);
    }
}

#[test]
fn a_service_binding_finds_the_ca_under_its_well_known_name() {
    let world = ring_with(&json!({"tls": {}}));
    let entries = &world
        .source(&SourceName::secret("ring-app"))
        .expect("a Secret")
        .entries;
    assert_eq!(entries.get("certificates"), Some(&entries["ca.crt"]));
}

#[test]
fn the_policy_opens_the_ports_of_openshift_and_of_the_mesh() {
    for (mesh, direction, party, expected) in [
        (None, "egress", "openshift-dns", &[5353, 5353][..]),
        (None, "ingress", "shop", &[8102, 8080]),
        (Some("Linkerd"), "ingress", "shop", &[8102, 8080, 4143]),
        (Some("Linkerd"), "ingress", "prometheus", &[8080]),
        (Some("Linkerd"), "egress", "linkerd", &[8080, 8086, 8090]),
        (Some("Istio"), "egress", "istio-system", &[15012]),
    ] {
        let app = |name: &str| json!([{"podSelector": {"matchLabels": {"app": name}}}]);
        let policy =
            json!({"clientsFrom": app("shop"), "monitoringFrom": app("prometheus"), "egress": []});
        let world = ring_with(&json!({"mesh": mesh, "networkPolicy": policy}));
        let name = SourceName {
            kind: SourceKind::NetworkPolicy,
            name: "ring-nodes".to_owned(),
        };
        let policy = world.source(&name).expect("a policy");
        let mut rules = policy.spec[direction].as_array().into_iter().flatten();
        let rule = rules
            .find(|rule| rule.to_string().contains(party))
            .expect(party);
        let ports = rule["ports"].as_array().into_iter().flatten();
        let ports: Vec<u64> = ports.filter_map(|it| it["port"].as_u64()).collect();
        assert_eq!(ports, expected, "{mesh:?} {party}");
    }
}

#[test]
fn the_operator_reaches_the_verification_pod_in_a_mesh() {
    for (mesh, annotation) in [
        ("Istio", "traffic.sidecar.istio.io/excludeInboundPorts"),
        ("Linkerd", "config.linkerd.io/skip-inbound-ports"),
    ] {
        let cluster = ring_with(&json!({"mesh": mesh})).cluster();
        let mut backup = DynomiteBackup::default();
        backup.metadata.name = Some("nightly".to_owned());
        let pod = scratch(
            &cluster,
            &Images::of_installation(&cluster),
            &[],
            &backup,
            0,
        );
        assert_eq!(json!(pod.metadata.annotations)[annotation], "8101,8443");
    }
}

#[test]
fn a_floating_tag_of_the_store_is_named_and_the_ring_is_ready() {
    for (image, floats) in [
        ("docker.io/valkey/valkey:8", true),
        ("redis:8-alpine3.22", true),
        ("redis:latest", true),
        ("redis:alpine", true),
        ("registry.example.com:5000/redis", true),
        ("redis:8.8-alpine", false),
        ("redis:20260101", false),
        ("redis:8@sha256:0123456789abcdef0123456789abcdef", false),
    ] {
        let mut world = ring_with(&json!({"store": {"image": image}}));
        world.settle();
        assert_eq!(world.reasons().contains(&"FloatingTag"), floats, "{image}");
        assert_eq!(json!(world.resource.status)["phase"], "Ready");
    }
}

#[test]
fn a_pod_in_the_ambient_mesh_is_told_the_label_that_opts_out() {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    world.edit(|spec| spec.network_policy = typed(json!({"enabled": true})));
    world.settle();
    let annotations = pod(&mut world).metadata.annotations.get_or_insert_default();
    annotations.insert("ambient.istio.io/redirection".into(), "enabled".into());
    let label = "`istio.io/dataplane-mode: none`";
    assert!(message(&world, "AmbientMesh").contains(label));
    world.mute.push(POD.to_owned());
    world.tick();
    assert!(message(&world, "NodeUnknown").contains(label));
}
