//! Works out the host names of the server certificate that clients see, and builds the request for
//! that certificate to cert-manager.

use std::collections::BTreeSet;
use std::net::IpAddr;

use dynomite_api::crd::{IssuerKeyType, IssuerRef, TlsSpec};
use serde_json::{Value, json};

use crate::observed::{AccessSources, SourceObject};
use crate::plan::Step;
use crate::reason;
use crate::spec::Cluster;
use crate::wait::Notice;

/// The longest common name that X.509 allows, in bytes.
const COMMON_NAME_LIMIT: usize = 64;

pub(super) fn spec(cluster: &Cluster, tls: &TlsSpec, issuer: &IssuerRef) -> Value {
    let (addresses, names): (Vec<_>, Vec<_>) = host_names(cluster, tls)
        .into_iter()
        .partition(|name| name.parse::<IpAddr>().is_ok());
    // Set a common name, because Vault and Venafi demand a subject, and Java refuses a self-signed
    // certificate without one.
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

/// The names under which clients reach the ring: its Services, its pods, and the extra host names
/// in `spec.tls`.
pub(super) fn host_names(cluster: &Cluster, tls: &TlsSpec) -> BTreeSet<String> {
    let racks = cluster.racks.iter().map(|it| cluster.rack_name(&it.name));
    let services = racks.chain([cluster.client_service()]);
    let (namespace, domain) = (&cluster.id.namespace, &cluster.spec.cluster_domain);
    let pods = format!("*.{}", cluster.nodes_service());
    let mut names = BTreeSet::new();
    for name in services.chain([pods]) {
        names.insert(format!("{name}.{namespace}.svc.{domain}"));
        names.insert(format!("{name}.{namespace}.svc"));
        names.insert(format!("{name}.{namespace}"));
        // Leave out the bare wildcard name, such as `*.ring-nodes`, because clients reject a
        // wildcard that is followed by only one DNS label.
        names.extend(Some(name).filter(|name| !name.starts_with('*')));
    }
    let canonical = |name: &String| match name.parse::<IpAddr>() {
        Ok(address) => address.to_string(),
        Err(_) => name.clone(),
    };
    names.extend(tls.host_names.iter().map(canonical));
    names
}

/// Warns if the server certificate does not cover the host name that applications read from their
/// Secret.
pub(super) fn check_host_name(cluster: &Cluster, sources: &AccessSources, step: &mut Step) {
    let host = cluster.client_host();
    let wildcard = host
        .split_once('.')
        .map(|(_, domain)| format!("*.{domain}"));
    let Some(name) = cluster.certificate_source() else {
        return;
    };
    let secret = sources.get(&name).ok().flatten();
    let facts = secret.and_then(SourceObject::facts);
    let covers = |name: &String| *name == host || Some(name) == wildcard.as_ref();
    if facts.is_some_and(|facts| !facts.names.iter().any(covers)) {
        let message = format!(
            "the certificate in {name} lacks the name {host}: add it, or clients must connect by another host than that in Secret {}",
            cluster.app_secret()
        );
        step.wait(Notice::informs(reason::CERTIFICATE_LACKS_NAME, message));
    }
}
