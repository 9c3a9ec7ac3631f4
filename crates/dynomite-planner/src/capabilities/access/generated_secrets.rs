//! Generates a ring's password and server certificate, if its spec refers to no Secret for them.

use std::collections::BTreeSet;

use dynomite_api::contract::Hidden;
use dynomite_api::crd::{IssuerRef, TlsSpec};
use dynomite_snapshot::future_times::is_ahead;

use super::certificate::{self, host_names};
use super::writes::write;
use crate::capabilities::provisioning::certificates::{
    is_of_earlier_ring, renewal_time, tell_repair,
};
use crate::capabilities::provisioning::credential_owners::is_left_over;
use crate::observed::{AccessSources, SecretFacts, SourceObject, is_of_predecessor, name_taken};
use crate::plan::{Content, Pass, Step};
use crate::reason;
use crate::spec::{Cluster, ObjectKind, SourceName};
use crate::wait::{Notice, Wait, Weight};

/// Generates the Secrets that are missing or due for renewal. Returns the Secrets that are not
/// usable yet.
pub(super) fn generate(
    pass: &Pass<'_>,
    sources: &AccessSources,
    step: &mut Step,
) -> BTreeSet<SourceName> {
    let cluster = pass.cluster;
    let mut coming = BTreeSet::new();
    if cluster.access.access.password_secret.is_none()
        && let Some(name) = cluster.password_source()
    {
        match sources.get(&name) {
            Ok(None) => {
                let content = Content::Entries {
                    kind: "Opaque",
                    entries: [("password".to_owned(), sources.random[0].clone())].into(),
                };
                let why = "there is no password";
                write(cluster, step, (&name, None), content, why);
                coming.insert(name);
            }
            Ok(Some(seen))
                if is_of_predecessor(cluster, &seen.metadata)
                    || is_left_over(pass, &seen.metadata) =>
            {
                step.wait(Wait::PreviousOwner {
                    kind: ObjectKind::Secret,
                    name: name.name.clone(),
                });
                coming.insert(name);
            }
            // If an administrator has created a Secret of that name, it is used unchanged.
            _ => {}
        }
    }
    let tls = cluster.client_tls();
    let tls = tls.filter(|tls| tls.certificate_secret.is_none());
    let issuer = tls.and_then(|tls| Some((tls, tls.issuer_ref.as_ref()?)));
    coming.extend(ask_cert_manager(cluster, sources, issuer, step));
    if let Some(tls) = tls.filter(|_| issuer.is_none()) {
        coming.extend(issue(pass, sources, tls, step));
    }
    coming
}

/// Issues the server certificate from the ring's own CA. Returns the name of its Secret until that
/// Secret is usable.
fn issue(
    pass: &Pass<'_>,
    sources: &AccessSources,
    tls: &TlsSpec,
    step: &mut Step,
) -> Option<SourceName> {
    let cluster = pass.cluster;
    let name = SourceName::secret(cluster.server_secret());
    let seen = sources.get(&name).ok()?;
    if let Some(seen) = seen.filter(|seen| !seen.is_ours(cluster)) {
        step.wait(name_taken(cluster, &name, seen, Weight::AsksPerson));
        return Some(name);
    }
    let ca = pass.observed.ca_secret.known().and_then(Option::as_ref);
    let is_own = |ca: &&SecretFacts| !is_of_earlier_ring(pass, &cluster.ca_secret(), ca);
    let Some(ca) = ca.filter(|ca| ca.ca_renewal.is_some()).filter(is_own) else {
        return Some(name);
    };
    let mut names = host_names(cluster, tls);
    // Add these names so that the certificate also works through `kubectl port-forward`.
    names.extend(["localhost", "127.0.0.1"].map(str::to_owned));
    let facts = seen.and_then(SourceObject::facts);
    let facts = facts.filter(|facts| !is_ahead(facts.not_before, pass.now));
    let is_damaged = seen.is_some() && facts.is_none_or(|facts| facts.ca_digest.is_empty());
    let facts = facts.filter(|facts| facts.names == names && facts.ca_digest == ca.ca_digest);
    let renewal = facts.and_then(|facts| renewal_time(facts.not_before, facts.not_after));
    if let Some(at) = renewal.filter(|at| pass.now < *at) {
        step.wake(at);
        return None;
    }
    let content = Content::Certificate(names.into_iter().collect());
    let why = "the certificate for clients is missing, outdated or about to expire";
    write(cluster, step, (&name, seen), content, why);
    if is_damaged {
        tell_repair(&name.name, step);
    }
    Some(name)
}

/// Reconciles cert-manager's Certificate with the spec. Returns the name of the certificate's
/// Secret while cert-manager has not written that Secret yet.
fn ask_cert_manager(
    cluster: &Cluster,
    sources: &AccessSources,
    issuer: Option<(&TlsSpec, &IssuerRef)>,
    step: &mut Step,
) -> Option<SourceName> {
    let name = cluster.request_source();
    let seen = sources.get(&name);
    let Some((tls, issuer)) = issuer else {
        let seen = seen.ok()?.filter(|seen| seen.is_ours(cluster));
        let why = "the spec names no issuer";
        write(cluster, step, (&name, seen), Content::Nothing, why);
        return None;
    };
    let spec = certificate::spec(cluster, tls, issuer);
    let why = "the spec names an issuer";
    match seen {
        Ok(Some(seen)) if !seen.is_ours(cluster) => {
            step.wait(name_taken(cluster, &name, seen, Weight::AsksPerson));
        }
        Ok(seen) => write(cluster, step, (&name, seen), Content::Spec(spec), why),
        Err(why) => {
            let message = format!("spec.tls.issuerRef: {why}");
            step.wait(Notice::asks_person(reason::ACCESS_INVALID, message));
        }
    }
    let secret = SourceName::secret(cluster.issued_secret());
    (sources.get(&secret) == Ok(None)).then(|| {
        let message = format!(
            "spec.tls.issuerRef: cert-manager has not written {secret} yet; if this lasts, check that it is installed, and see: kubectl describe certificate {} --namespace {}",
            name.name, cluster.id.namespace
        );
        step.wait(Notice::waits(reason::CERTIFICATE_PENDING, message));
        secret
    })
}

/// Turns random bytes into a password of 160 bits. It has 32 lower-case letters and digits, which
/// need no quoting anywhere.
pub fn password_of(random: &[u8; 32]) -> Hidden {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let letter = |byte: &u8| char::from(ALPHABET[usize::from(byte % 32)]);
    random.iter().map(letter).collect::<String>().into()
}
