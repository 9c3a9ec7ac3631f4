//! Reconciles two network policies: one for a ring's nodes, and one for the temporary pod that
//! works on backups (the scratch pod).

use std::collections::BTreeSet;

use dynomite_api::annotations::{APP_SCRATCH, LABEL_INSTANCE, LABEL_NAME};
use dynomite_api::contract::{PORT_CLIENT, PORT_PEER, PORT_PLAIN, PORT_SECURE};
use dynomite_api::crd::NetworkPolicySettings;
use serde_json::{Value, json};

use super::writes::write;
use crate::objects::mesh::{Mesh, ambient_advice};
use crate::observed::{AccessSources, name_taken};
use crate::plan::{Content, Pass, Step};
use crate::spec::{Cluster, SourceName};
use crate::wait::{Notice, Weight};
use crate::{objects, reason};

const PORT_DNS: u16 = 53;
/// The port of the DNS pods on `OpenShift`. A policy must allow it instead of 53, because policies
/// apply to the port of the pod behind a Service.
const PORT_DNS_OPENSHIFT: u16 = 5353;

/// Writes the policies, or deletes those that the spec no longer wants.
pub(super) fn keep(pass: &Pass<'_>, sources: &AccessSources, step: &mut Step) {
    let (cluster, operator) = (pass.cluster, &sources.operator_namespace);
    let settings = cluster.spec.network_policy.as_ref().filter(|it| it.enabled);
    if settings.is_some() || cluster.spec.mesh.is_some() {
        let advice = pass.ring.nodes.iter().find_map(ambient_advice);
        step.wait_all(advice.map(|it| Notice::informs(reason::AMBIENT_MESH, it)));
    }
    let nodes = settings.map(|it| spec(pass, it, operator));
    keep_one(cluster, sources, &cluster.policy_source(), nodes, step);
    if let Some(name) = cluster.scratch_policy_source() {
        let settings = settings.filter(|_| cluster.spec.backup.is_some());
        let scratch = settings.map(|it| scratch_spec(cluster, it, operator));
        keep_one(cluster, sources, &name, scratch, step);
    }
}

fn keep_one(
    cluster: &Cluster,
    sources: &AccessSources,
    name: &SourceName,
    spec: Option<Value>,
    step: &mut Step,
) {
    match (spec, sources.get(name)) {
        (Some(_), Ok(Some(seen))) if !seen.is_ours(cluster) => {
            step.wait(name_taken(cluster, name, seen, Weight::AsksPerson));
        }
        (Some(spec), Ok(seen)) => {
            let why = "it differs from the spec";
            write(cluster, step, (name, seen), Content::Spec(spec), why);
        }
        (Some(_), Err(why)) => {
            let message = format!("spec.networkPolicy: {why}");
            step.wait(Notice::asks_person(reason::ACCESS_INVALID, message));
        }
        (None, seen) => {
            let seen = seen.ok().flatten().filter(|seen| seen.is_ours(cluster));
            let why = "the spec asks for no network policy";
            write(cluster, step, (name, seen), Content::Nothing, why);
        }
    }
}

/// An ingress or egress rule. Returns `None` if `parties` is empty, because Kubernetes reads an
/// empty list as "allow all".
fn rule(direction: &str, parties: &Value, ports: &[u16]) -> Option<Value> {
    let ports: Vec<Value> = ports.iter().map(|port| port_of(*port, "TCP")).collect();
    let has_party = parties.as_array().is_some_and(|list| !list.is_empty());
    has_party.then(|| json!({direction: parties, "ports": ports}))
}

/// The rule for traffic between datacenters. Without `peersFrom` it allows every address: load
/// balancers hide the real addresses, and mutual TLS guards the port.
fn gateway_rule(direction: &str, settings: &NetworkPolicySettings, port: u16) -> Value {
    rule(direction, &json!(settings.peers_from), &[port])
        .unwrap_or_else(|| json!({"ports": [port_of(port, "TCP")]}))
}

fn namespace(name: &str) -> Value {
    json!([{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}}}])
}

fn port_of(port: u16, protocol: &str) -> Value {
    json!({"port": port, "protocol": protocol})
}

fn spec(pass: &Pass<'_>, settings: &NetworkPolicySettings, operator_namespace: &str) -> Value {
    let cluster = pass.cluster;
    let links = super::links::in_force(pass);
    let pods = json!({"matchLabels": objects::selector(cluster, None)});
    let ring = json!([{"podSelector": pods}]);
    let operator = namespace(operator_namespace);
    let mesh = cluster.spec.mesh.and_then(Mesh::of);
    // Open the service mesh's tunnel port only to the operator and to clients, because it gives
    // access to every port of the pod. It is not opened to `peersFrom` or `monitoringFrom`.
    let with_tunnel = |ports: [u16; 2]| -> Vec<u16> {
        ports
            .into_iter()
            .chain(mesh.and_then(Mesh::tunnel))
            .collect()
    };
    let clients = settings.clients_from.as_ref();
    let clients = clients.map_or_else(|| json!([{"podSelector": {}}]), |list| json!(list));
    let ingress = [
        rule("from", &ring, &[PORT_PEER, PORT_SECURE]),
        // Also let the operator reach the sidecar's port without TLS. It reads that port on behalf
        // of a datacenter that follows this one.
        rule("from", &operator, &with_tunnel([PORT_SECURE, PORT_PLAIN])),
        rule("from", &clients, &with_tunnel([PORT_CLIENT, PORT_PLAIN])),
        rule(
            "from",
            &json!(settings.peers_from),
            &[PORT_PEER, PORT_PLAIN],
        ),
        rule("from", &json!(settings.monitoring_from), &[PORT_PLAIN]),
        (!links.is_empty()).then(|| gateway_rule("from", settings, PORT_SECURE)),
    ];
    let ingress: Vec<Value> = ingress.into_iter().flatten().collect();
    let mut spec = json!({"podSelector": pods, "policyTypes": ["Ingress"], "ingress": ingress});
    if let Some(further) = &settings.egress {
        let own = [
            rule("to", &ring, &[PORT_PEER, PORT_SECURE]),
            rule("to", &json!(settings.peers_from), &[PORT_PEER]),
        ];
        let further = further.iter().map(|rule| json!(rule));
        // Allow the pod's port as well as the gateway's port. If both rings are in one Kubernetes
        // cluster, the policy sees the pod's port.
        let ports: BTreeSet<u16> = links
            .iter()
            .flat_map(|link| [link.port, PORT_SECURE])
            .collect();
        let gateways = ports
            .into_iter()
            .map(|port| gateway_rule("to", settings, port));
        spec["egress"] = own
            .into_iter()
            .flatten()
            .chain(platform_egress(mesh))
            .chain(gateways)
            .chain(further)
            .collect();
        spec["policyTypes"] = json!(["Ingress", "Egress"]);
    }
    spec
}

/// The policy for the temporary pod that works on backups. That pod accepts requests only from the
/// operator. It gets the same extra egress rules as the nodes, so that it can reach the bucket.
fn scratch_spec(
    cluster: &Cluster,
    settings: &NetworkPolicySettings,
    operator_namespace: &str,
) -> Value {
    let mesh = cluster.spec.mesh.and_then(Mesh::of);
    let ports: Vec<u16> = [PORT_SECURE]
        .into_iter()
        .chain(mesh.and_then(Mesh::tunnel))
        .collect();
    let mut spec = json!({
        "podSelector": {"matchLabels": {LABEL_NAME: APP_SCRATCH, LABEL_INSTANCE: cluster.id.name}},
        "policyTypes": ["Ingress"],
        "ingress": [rule("from", &namespace(operator_namespace), &ports)],
    });
    if let Some(further) = &settings.egress {
        let further = further.iter().map(|rule| json!(rule));
        spec["egress"] = platform_egress(mesh).chain(further).collect();
        spec["policyTypes"] = json!(["Ingress", "Egress"]);
    }
    spec
}

/// The egress rules that let a pod reach DNS and the control plane of a service mesh.
fn platform_egress(mesh: Option<&Mesh>) -> impl Iterator<Item = Value> {
    let dns = |port| [port_of(port, "UDP"), port_of(port, "TCP")];
    let rules = [
        Some(json!({"ports": dns(PORT_DNS)})),
        Some(json!({"to": namespace("openshift-dns"), "ports": dns(PORT_DNS_OPENSHIFT)})),
        mesh.map(Mesh::control_plane)
            .and_then(|(name, ports)| rule("to", &namespace(name), ports)),
    ];
    rules.into_iter().flatten()
}
