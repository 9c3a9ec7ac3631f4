//! Access to a ring: passwords, users, TLS and network policies.

use k8s_openapi::api::networking::v1::{NetworkPolicyEgressRule, NetworkPolicyPeer};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::contract::NetflixScope;

/// The default of `spec.access.overlapSeconds`.
pub const DEFAULT_OVERLAP_SECONDS: u32 = 300;

/// Passwords and users. All Secrets are in the cluster's namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.passwordRequired) || self.passwordRequired || !has(self.passwordSecret) && (!has(self.users) || size(self.users) == 0)").message("access.passwordRequired false gives everybody all permissions: remove it, or remove passwordSecret and users"),
    validation = Rule::new("has(self.passwordRequired) || !has(oldSelf.passwordRequired) || oldSelf.passwordRequired").message("access without passwordRequired asks for a password, and would lock this ring's clients out: set passwordRequired to true or false, or remove all of access")
)]
pub struct AccessSpec {
    /// `false` lets clients in without a password. Absent from `access`: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_required: Option<bool>,
    /// The Secret with the default user's password in the entry `password`. Absent: the operator
    /// generates a password, and keeps it in the Secret `<cluster>-password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub password_secret: Option<String>,
    /// Files with further users, in the ACL language of Redis.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub users: Vec<UsersSource>,
    /// The grace period after a change, in seconds. Meanwhile the ring still accepts the old
    /// password or CA, or clients without a password or TLS. Applications must reread the Secret
    /// `<cluster>-app` in this time.
    #[serde(default = "default_overlap")]
    #[schemars(range(min = 0, max = 2_592_000))]
    pub overlap_seconds: u32,
    /// The Secret with the bearer token for `/metrics` in the entry `token`. Absent: no token is
    /// needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub metrics_token_secret: Option<String>,
    /// The Secret with the bearer token for the REST routes that describe the ring, in the entry
    /// `token`. Absent: no token is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub description_token_secret: Option<String>,
}

impl Default for AccessSpec {
    fn default() -> Self {
        Self {
            password_required: None,
            password_secret: None,
            users: Vec::new(),
            overlap_seconds: DEFAULT_OVERLAP_SECONDS,
            metrics_token_secret: None,
            description_token_secret: None,
        }
    }
}

/// A file of users: lines such as `user shop on >password ~shop:* +@all -@dangerous`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.secret) != has(self.configMap)").message("a file of users is in a Secret or in a ConfigMap: give either secret or configMap")
)]
pub struct UsersSource {
    /// The Secret with the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret: Option<String>,
    /// The ConfigMap with the file. Write only hashes of passwords there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub config_map: Option<String>,
    /// The key of the file in the Secret or ConfigMap.
    #[serde(default = "default_users_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// TLS for clients and between nodes. All Secrets are in the cluster's namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.certificateSecret) || !has(self.issuerRef)").message("tls.certificateSecret and tls.issuerRef are two sources of the same certificate: give one of them, or none to have the operator issue it"),
    validation = Rule::new("!has(self.certificateSecret) || !has(self.hostNames) || size(self.hostNames) == 0").message("tls.hostNames are added to a certificate that is issued for the ring: with tls.certificateSecret, put them into that certificate"),
    validation = Rule::new("!has(self.clients) || self.clients != 'disabled' || !has(self.clientCertificates)").message("tls.clientCertificates needs TLS: set tls.clients to required or optional"),
    validation = Rule::new("!has(self.clientCertificates) || !has(self.clientCertificates.required) || !self.clientCertificates.required || !has(self.clients) || self.clients == 'required'").message("tls.clientCertificates.required would not stop a client without TLS: set tls.clients to required")
)]
pub struct TlsSpec {
    /// TLS at port 8102. `optional` serves clients with and without it. Absent: `required` in a new
    /// ring, and a ring that has served keeps what it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ClientTlsMode")]
    pub clients: Option<ClientTlsMode>,
    /// TLS at port 8101. Engines always use TLS with peers that support it; `required` refuses
    /// other peers. Absent: `required`, once all links use TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "PeerTlsMode")]
    pub peers: Option<PeerTlsMode>,
    /// The Secret with the certificate that clients see: `tls.crt`, `tls.key`, and `ca.crt` unless
    /// the CA is public. Absent: the ring's own CA or `issuerRef` issues it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub certificate_secret: Option<String>,
    /// The issuer of cert-manager that issues the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Further host names or addresses for an issued certificate, such as a load balancer's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    pub host_names: Vec<String>,
    /// Client certificates (mutual TLS). Absent: not requested, unless the ring requires them already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificates: Option<ClientCertificatesSpec>,
    /// Secrets with the CA of another datacenter in the entry `ca.crt`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 1, max = 253)))]
    pub peer_ca_secrets: Vec<String>,
    /// The peer encryption of Netflix's engine, for peers that run it. A change restarts the nodes
    /// one by one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub netflix: Option<NetflixSpec>,
}

/// Whether clients speak TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClientTlsMode {
    /// No client uses TLS.
    Disabled,
    /// Each client chooses.
    Optional,
    /// Every client must use TLS.
    Required,
}

/// Whether peers speak TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PeerTlsMode {
    /// Peers use TLS if they can.
    Optional,
    /// Every peer must use TLS.
    Required,
}

/// An issuer of cert-manager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Its name.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// `Issuer`, `ClusterIssuer`, or the kind of an external issuer.
    #[serde(default = "default_issuer_kind")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// Its API group.
    #[serde(default = "default_issuer_group")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
    /// The key that the issuer demands, such as `RSA2048` for the default role of Vault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_type: Option<IssuerKeyType>,
}

/// The algorithm and size of an issued certificate's key. The default is `ECDSA256`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum IssuerKeyType {
    /// ECDSA on the curve P-256.
    Ecdsa256,
    /// ECDSA on the curve P-384.
    Ecdsa384,
    /// RSA with 2048 bits.
    Rsa2048,
    /// RSA with 3072 bits.
    Rsa3072,
    /// RSA with 4096 bits.
    Rsa4096,
}

/// Client certificates. The certificate's common name is the client's user name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClientCertificatesSpec {
    /// The Secret with the CAs of the clients' certificates in the entry `ca.crt`.
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret: String,
    /// Whether clients without a certificate are refused. Absent: true, unless the ring has a
    /// password or already serves such clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required: Option<bool>,
}

/// The encryption of Netflix's engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetflixSpec {
    /// The Secret with the RSA key that all nodes share, in the entry `dynomite.pem`.
    #[schemars(length(min = 1, max = 253))]
    pub key_secret: String,
    /// The value of `secure_server_option`.
    #[serde(default)]
    pub scope: NetflixScope,
}

/// The NetworkPolicy of the ring's pods. It always lets in the ring's own nodes and the operator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySettings {
    /// Whether the operator writes the policy.
    #[serde(default = "super::dynomite_cluster::yes")]
    pub enabled: bool,
    /// The clients that may reach ports 8102 and 8080. Absent: the pods of the cluster's namespace.
    /// An empty list lets in nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub clients_from: Option<Vec<NetworkPolicyPeer>>,
    /// The nodes and operators of other datacenters. They may reach ports 8101 and 8080,
    /// and the gateway's port 8443.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub peers_from: Vec<NetworkPolicyPeer>,
    /// Further sources that may reach port 8080, such as Prometheus.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub monitoring_from: Vec<NetworkPolicyPeer>,
    /// Where the pods may connect besides their own ring, `peersFrom` and DNS: the storage of
    /// backups. Absent: anywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub egress: Option<Vec<NetworkPolicyEgressRule>>,
}

/// A service mesh that adds its proxy to the ring's pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceMesh {
    /// Istio, with sidecars.
    Istio,
    /// Linkerd.
    Linkerd,
}

/// The Secret for applications, as the Service Binding specification names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BindingStatus {
    /// The Secret's name.
    pub name: String,
}

/// The password and TLS requirements that the nodes were sent. The condition `Closed` says whether
/// all nodes enforce them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccessStatus {
    /// Whether clients must authenticate.
    pub password_required: bool,
    /// TLS for clients.
    pub client_tls: ClientTlsMode,
    /// TLS between nodes.
    pub peer_tls: PeerTlsMode,
    /// When the certificate that clients see expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<Time>,
    /// Until when the ring still accepts applications' previous credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlap_until: Option<Time>,
}

fn default_overlap() -> u32 {
    DEFAULT_OVERLAP_SECONDS
}

fn default_users_key() -> String {
    "users.acl".into()
}

fn default_issuer_kind() -> String {
    "Issuer".into()
}

fn default_issuer_group() -> String {
    "cert-manager.io".into()
}
