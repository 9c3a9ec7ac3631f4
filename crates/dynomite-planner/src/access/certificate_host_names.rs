//! The host names that a certificate for clients is issued for, and the warning of a missing name.

use std::collections::BTreeSet;
use std::net::IpAddr;

use dynomite_api::crd::TlsSpec;

use super::{AccessSources, SourceObject};
use crate::spec_validation::Cluster;
use crate::step::Step;
use crate::wait_reasons::Notice;

/// The names under which clients reach the ring: its Services, its pods, and the added names.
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
        // Clients refuse a wildcard for a name of one label.
        names.extend(Some(name).filter(|name| !name.starts_with('*')));
    }
    let canonical = |name: &String| match name.parse::<IpAddr>() {
        Ok(address) => address.to_string(),
        Err(_) => name.clone(),
    };
    names.extend(tls.host_names.iter().map(canonical));
    names
}

/// Warns if clients that use the Secret for applications would refuse the certificate.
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
        step.wait(Notice::informs("CertificateLacksName", message));
    }
}
