//! Warns of a certificate that lacks the ring's host name.

use super::{AccessSources, SourceObject};
use crate::spec_validation::Cluster;
use crate::step::Step;
use crate::wait_notice::Notice;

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
