//! How clients reach a ring: the settings of its Service.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The Service that has the cluster's name and leads to all ready nodes. The
/// operator does not write a field that is absent here, so other tools may set it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.loadBalancerClass) && (!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0) || has(self.type) && self.type == 'LoadBalancer'").message("service.loadBalancerClass and service.loadBalancerSourceRanges need a load balancer: set service.type to LoadBalancer, or leave them out"),
    validation = Rule::new("!has(self.externalTrafficPolicy) || has(self.type) && self.type != 'ClusterIP'").message("service.externalTrafficPolicy applies to clients outside of Kubernetes: set service.type to LoadBalancer or NodePort, or leave it out"),
    validation = Rule::new("!has(self.type) || self.type != 'LoadBalancer' || !has(oldSelf.type) || oldSelf.type != 'LoadBalancer' || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass)").message("service.loadBalancerClass cannot be changed while the load balancer exists: set service.type to ClusterIP first, then to LoadBalancer with the new class")
)]
pub struct ServiceSpec {
    /// ClusterIP, NodePort or LoadBalancer. If clients must authenticate, the last two publish
    /// only the clients' port.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_: Option<ServiceType>,
    /// Further annotations of the Service, such as the one that makes a cloud's
    /// load balancer internal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Further labels of the Service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// SingleStack, PreferDualStack or RequireDualStack. It also applies to the
    /// Services of the racks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// Cluster or Local: whether traffic from outside may be passed on to
    /// another Kubernetes node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<ExternalTrafficPolicy>,
    /// The implementation of the load balancer, where there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,
    /// The networks from which the load balancer accepts clients, such as
    /// 10.0.0.0/8. Absent: all networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(max = 64)))]
    #[x_kube(validation = Rule::new("self.all(r, isCIDR(r))").message("service.loadBalancerSourceRanges holds networks with a prefix length and without blanks, such as 10.0.0.0/8; write a single address as 192.0.2.7/32"))]
    pub load_balancer_source_ranges: Vec<String>,
}

/// From where a Service can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// From within the Kubernetes cluster.
    #[serde(rename = "ClusterIP")]
    ClusterIp,
    /// Also at a port of every Kubernetes node.
    NodePort,
    /// Also through a load balancer of the platform.
    LoadBalancer,
}

/// Whether a Service has both an IPv4 and an IPv6 address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IpFamilyPolicy {
    /// One address.
    SingleStack,
    /// Both addresses where the Kubernetes cluster has both families.
    PreferDualStack,
    /// Both addresses, or the Service is refused.
    RequireDualStack,
}

/// Where traffic from outside goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExternalTrafficPolicy {
    /// To any ready pod.
    Cluster,
    /// To ready pods on the Kubernetes node at which the traffic arrives.
    Local,
}
