//! The Certificate by which a ring asks cert-manager for the certificate that clients see.

use std::net::IpAddr;

use dynomite_api::crd::{IssuerKeyType, IssuerRef, TlsSpec};
use serde_json::{Value, json};

use super::certificate_host_names::host_names;
use crate::spec_validation::Cluster;

/// The longest common name that X.509 allows, bytes.
const COMMON_NAME_LIMIT: usize = 64;

pub(super) fn spec(cluster: &Cluster, tls: &TlsSpec, issuer: &IssuerRef) -> Value {
    let (addresses, names): (Vec<_>, Vec<_>) = host_names(cluster, tls)
        .into_iter()
        .partition(|name| name.parse::<IpAddr>().is_ok());
    // Vault and Venafi demand a subject, and Java refuses a self-signed certificate without a subject.
    let host = cluster.client_host();
    let common_name = names
        .iter()
        .filter(|name| host.starts_with(*name) && name.len() <= COMMON_NAME_LIMIT)
        .max_by_key(|name| name.len());
    let (algorithm, size) = match issuer.key_type {
        None | Some(IssuerKeyType::Ecdsa256) => ("ECDSA", 256),
        Some(IssuerKeyType::Ecdsa384) => ("ECDSA", 384),
        Some(IssuerKeyType::Rsa2048) => ("RSA", 2048),
        Some(IssuerKeyType::Rsa3072) => ("RSA", 3072),
        Some(IssuerKeyType::Rsa4096) => ("RSA", 4096),
    };
    json!({
        "secretName": cluster.issued_secret(),
        "issuerRef": {"name": issuer.name, "kind": issuer.kind, "group": issuer.group},
        "commonName": common_name,
        "dnsNames": names,
        "ipAddresses": addresses,
        "usages": ["digital signature", "server auth"],
        "privateKey": {"algorithm": algorithm, "size": size, "rotationPolicy": "Always"},
    })
}
