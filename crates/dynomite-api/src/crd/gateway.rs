//! How other datacenters reach a ring: the settings of its gateway Service.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::service::{ExternalTrafficPolicy, ServiceType};

/// The Service `<cluster>-gateway`, through which linked datacenters reach every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 || has(self.type) && self.type == 'LoadBalancer'").message("gateway.loadBalancerSourceRanges needs a load balancer: set gateway.type to LoadBalancer, or leave it out"),
    validation = Rule::new("!has(self.externalTrafficPolicy) || has(self.type) && self.type != 'ClusterIP'").message("gateway.externalTrafficPolicy needs an exposed gateway: set gateway.type to LoadBalancer or NodePort, or leave it out")
)]
pub struct GatewaySpec {
    /// ClusterIP, NodePort or LoadBalancer. Absent: ClusterIP.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_: Option<ServiceType>,
    /// The host or host:port at which other datacenters reach the Service. NodePort needs it. Absent:
    /// the load balancer's address, or else the Service's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 259))]
    pub address: Option<String>,
    /// Further annotations of the Service, such as the one that makes a cloud's
    /// load balancer internal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Cluster or Local. Local keeps the caller's address, which networkPolicy.peersFrom needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<ExternalTrafficPolicy>,
    /// The networks of the other datacenters, such as 10.0.0.0/8. Absent: the load balancer accepts
    /// all networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), inner(length(max = 64)))]
    #[x_kube(validation = Rule::new("self.all(r, isCIDR(r))").message("gateway.loadBalancerSourceRanges holds networks with a prefix length and without blanks, such as 10.0.0.0/8; write a single address as 192.0.2.7/32"))]
    pub load_balancer_source_ranges: Vec<String>,
}
