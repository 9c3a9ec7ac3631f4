//! Builds the ring's Services. Clients use one Service with all ready nodes, or one for each rack
//! with that rack's ready nodes. Peers and other datacenters use Services that include unready
//! nodes too.

use dynomite_api::annotations::LABEL_RACK;
use dynomite_api::contract::{PORT_CLIENT, PORT_PEER, PORT_PLAIN, PORT_SECURE, env};
use dynomite_api::crd::{IpFamilyPolicy, ServiceType};
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::Serialize;

use super::metadata::{owned, selector};
use super::seal;
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::Notice;

pub(crate) fn services(cluster: &Cluster) -> Vec<Service> {
    let mut list = vec![everyone(cluster), peers(cluster)];
    list.extend(
        cluster
            .racks
            .iter()
            .map(|rack| of_rack(cluster, &rack.name)),
    );
    list.extend(cluster.has_gateway().then(|| gateway(cluster)));
    list
}

/// The Service `<cluster>`, for clients that may use any rack. Kubernetes prefers nodes in the
/// client's zone.
pub(super) fn everyone(cluster: &Cluster) -> Service {
    let declared = cluster.spec.service.clone().unwrap_or_default();
    let ranges = declared.load_balancer_source_ranges;
    let mut ports = client_ports(cluster);
    if hides_rest_port(cluster) {
        ports.retain(|it| it.port != i32::from(PORT_PLAIN));
    }
    let spec = ServiceSpec {
        ports: Some(ports),
        type_: declared.type_.and_then(name_of),
        external_traffic_policy: declared.external_traffic_policy.and_then(name_of),
        load_balancer_class: declared.load_balancer_class,
        load_balancer_source_ranges: (!ranges.is_empty()).then_some(ranges),
        traffic_distribution: Some(near(cluster).to_owned()),
        ..for_clients(cluster, None)
    };
    let mut metadata = owned(cluster, cluster.client_service(), None);
    // Let the operator's labels override the labels from the spec, because the operator finds its
    // objects by them.
    let mut labels = declared.labels;
    labels.remove(LABEL_RACK);
    labels.extend(metadata.labels.take().unwrap_or_default());
    metadata.labels = Some(labels);
    metadata.annotations = Some(declared.annotations).filter(|map| !map.is_empty());
    service(metadata, spec)
}

/// Whether the Service `<cluster>` leaves out the port with the topology and the metrics. It does if
/// it leads into a closed ring from outside of Kubernetes.
pub(crate) fn hides_rest_port(cluster: &Cluster) -> bool {
    let type_ = cluster.spec.service.as_ref().and_then(|it| it.type_);
    type_.is_some_and(|it| it != ServiceType::ClusterIp)
        && cluster.access.needs_login()
        && !cluster.facts.awaits_upgrade
}

/// Warns if the Services ask for both IP families while pods of an older release run. The engines
/// of those pods know only their pod's first IP address.
pub(crate) fn single_stack_notice(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    if cluster.spec.service.as_ref()?.ip_family_policy? == IpFamilyPolicy::SingleStack {
        return None;
    }
    let mut pods = ring.nodes.iter().filter_map(Node::pod_spec);
    let outdated = pods.any(|pod| {
        let mut variables = pod.containers.iter().flat_map(|c| c.env.iter().flatten());
        !variables.any(|variable| variable.name == env::POD_IPS)
    });
    outdated.then(|| {
        let message = "spec.service.ipFamilyPolicy asks for both address families, but pods of an older release may accept clients by IPv4 only: approve their upgrade with the command of UpgradeAwaitsApproval";
        Notice::informs(reason::SINGLE_STACK_PODS, message)
    })
}

fn for_clients(cluster: &Cluster, rack: Option<&str>) -> ServiceSpec {
    let declared = cluster.spec.service.as_ref();
    ServiceSpec {
        selector: Some(selector(cluster, rack)),
        ports: Some(client_ports(cluster)),
        ip_family_policy: declared.and_then(|declared| name_of(declared.ip_family_policy?)),
        ..ServiceSpec::default()
    }
}

/// An enum's value as it is written in a manifest.
fn name_of(value: impl Serialize) -> Option<String> {
    Some(serde_json::to_value(value).ok()?.as_str()?.to_owned())
}

/// The `trafficDistribution` that prefers the client's zone. The newer name is used where possible,
/// because kubectl warns that `PreferClose` is deprecated.
fn near(cluster: &Cluster) -> &'static str {
    if cluster.defaults.knows_same_zone {
        "PreferSameZone"
    } else {
        "PreferClose"
    }
}

/// The Service `<cluster>-<rack>`, for clients that use only one rack.
fn of_rack(cluster: &Cluster, rack: &str) -> Service {
    let metadata = owned(cluster, cluster.rack_name(rack), Some(rack));
    service(metadata, for_clients(cluster, Some(rack)))
}

/// The headless Service `<cluster>-nodes`. It provides the host names by which nodes find each
/// other, even before they are ready.
fn peers(cluster: &Cluster) -> Service {
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        selector: Some(selector(cluster, None)),
        ports: Some(vec![port("peer", PORT_PEER), port("sidecar", PORT_SECURE)]),
        ..ServiceSpec::default()
    };
    service(owned(cluster, cluster.nodes_service(), None), spec)
}

/// The Service `<cluster>-gateway`, for other datacenters. It includes unready nodes, because a
/// node that replicates another datacenter becomes ready only after it has had contact with that
/// datacenter.
fn gateway(cluster: &Cluster) -> Service {
    let declared = cluster.spec.gateway.clone().unwrap_or_default();
    let ranges = declared.load_balancer_source_ranges;
    let spec = ServiceSpec {
        type_: declared.type_.and_then(name_of),
        external_traffic_policy: declared.external_traffic_policy.and_then(name_of),
        load_balancer_source_ranges: (!ranges.is_empty()).then_some(ranges),
        publish_not_ready_addresses: Some(true),
        selector: Some(selector(cluster, None)),
        ports: Some(vec![port("sidecar", PORT_SECURE)]),
        ..ServiceSpec::default()
    };
    let mut metadata = owned(cluster, cluster.gateway_service(), None);
    metadata.annotations = Some(declared.annotations).filter(|map| !map.is_empty());
    service(metadata, spec)
}

fn service(metadata: ObjectMeta, spec: ServiceSpec) -> Service {
    seal(Service {
        metadata,
        spec: Some(spec),
        ..Service::default()
    })
}

/// The ports for clients: the store's protocol, and the REST paths that Netflix's Dyno client reads.
fn client_ports(cluster: &Cluster) -> Vec<ServicePort> {
    vec![
        port(cluster.store.kind.client_protocol().name, PORT_CLIENT),
        port("rest", PORT_PLAIN),
    ]
}

/// Builds a port of a Service. The target port is a number and not a name, because some ports
/// belong to the sidecar, which is an init container. AWS's load balancer controller resolves the
/// named ports of init containers only since version 2.13.4.
fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        target_port: Some(IntOrString::Int(number.into())),
        ..ServicePort::default()
    }
}

/// Whether an API server of this version accepts `PreferSameZone`. An older API server rejects the
/// Service.
pub fn knows_same_zone(major: &str, minor: &str) -> bool {
    let number = |text: &str| text.trim_end_matches('+').parse::<u32>().unwrap_or(0);
    (number(major), number(minor)) >= (1, 34)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};

    #[test]
    fn load_balancers_find_the_ports_and_can_keep_the_address_of_a_peer() {
        let mut world = FakeCluster::new(resource(1, 1));
        let declared = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local"});
        world.edit(|spec| spec.gateway = from_value(declared).expect("a gateway"));
        let spec = gateway(&world.cluster()).spec.expect("a spec");
        assert_eq!(spec.external_traffic_policy.as_deref(), Some("Local"));
        for service in services(&world.cluster()) {
            for port in service.spec.and_then(|spec| spec.ports).expect("ports") {
                assert_eq!(port.target_port, Some(IntOrString::Int(port.port)));
            }
        }
    }

    #[test]
    fn a_service_names_its_preference_as_the_api_server_knows_it_and_is_written_once() {
        let mut world = FakeCluster::settled(3, 1);
        for (known, name) in [(true, "PreferSameZone"), (false, "PreferClose")] {
            world.defaults.knows_same_zone = known;
            world.settle();
            let spec = world.observed.services["ring"].spec.as_ref();
            let said = spec.and_then(|spec| spec.traffic_distribution.as_deref());
            assert_eq!(said, Some(name));
            assert!(world.plan().actions.is_empty(), "nothing is rolled");
        }
    }
}
