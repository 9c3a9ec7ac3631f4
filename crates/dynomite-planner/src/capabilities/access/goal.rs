//! Loads the passwords, users and certificates that the spec asks for from their Secrets. The
//! result is called the *goal*. A field whose Secret is unusable keeps its previous value.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{Hidden, NetflixEncryption};
use dynomite_api::crd::{ClientTlsMode, PeerTlsMode, ResolvedAccess};
use dynomite_protocol::acl::password_hash;
use jiff::Timestamp;

use super::users;
use crate::observed::sources::{entry, fits};
use crate::observed::{AccessSources, SourceObject};
use crate::plan::{Pass, Step};
use crate::reason;
use crate::ring::Ring;
use crate::ring::access::{Goal, ServerCertificate};
use crate::spec::{Cluster, SourceName};
use crate::wait::Notice;

/// The longest password or bearer token, in bytes.
const MAX_PASSWORD: usize = 512;

/// The access settings that the spec asks for, as far as its Secrets can be read.
#[derive(Default)]
pub(super) struct Reading {
    pub(crate) goal: Goal,
    /// A message for each problem. It names the field and how to fix it, and never quotes the
    /// Secret's content.
    problems: Vec<String>,
    /// The fields that keep their earlier values because of a problem.
    pub(super) kept_fields: Vec<String>,
    /// The users that keep their previous permissions because of a problem.
    pub(super) kept_users: BTreeSet<String>,
}

/// Reads the access settings that the spec asks for. A field keeps its value from `earlier` if its
/// Secret is unusable, or is still being generated (listed in `coming`).
pub(super) fn read(
    cluster: &Cluster,
    ring: &Ring<'_>,
    sources: &AccessSources,
    coming: &BTreeSet<SourceName>,
    earlier: &Goal,
    now: Timestamp,
) -> Reading {
    let mut reader = Reader {
        sources,
        coming,
        found: Reading::default(),
    };
    let mut goal = Goal::default();
    let ResolvedAccess { access, tls } = &cluster.access;
    goal.password = cluster.password_source().and_then(|name| {
        let read = reader.field("spec.access.passwordSecret", &name, |secret| {
            one_line(secret, "password")
        });
        read.or_else(|| earlier.password.clone())
    });
    let joined = users::read(cluster, ring, sources, &earlier.users);
    reader.found.problems.extend(joined.problems);
    (goal.users, reader.found.kept_users) = (joined.users, joined.kept);
    let mut token = |field: &str, name: Option<&String>, earlier: &Option<Hidden>| {
        let read = reader.field(field, &SourceName::secret(name?), |secret| {
            let token = one_line(secret, "token")?;
            Ok(password_hash(token.reveal().as_bytes()).into())
        });
        read.or_else(|| earlier.clone())
    };
    goal.metrics_token = token(
        "spec.access.metricsTokenSecret",
        access.metrics_token_secret.as_ref(),
        &earlier.metrics_token,
    );
    goal.description_token = token(
        "spec.access.descriptionTokenSecret",
        access.description_token_secret.as_ref(),
        &earlier.description_token,
    );
    goal.certificate = cluster.certificate_source().and_then(|name| {
        let field = match tls.issuer_ref {
            Some(_) => "spec.tls.issuerRef",
            None => "spec.tls.certificateSecret",
        };
        let read = reader.field(field, &name, |secret| certificate(secret, now));
        read.or_else(|| earlier.certificate.clone())
    });
    goal.client_tls_required = cluster.access.clients() == ClientTlsMode::Required;
    if let Some(asked) = &tls.client_certificates {
        let name = SourceName::secret(&asked.ca_secret);
        let read = reader.field("spec.tls.clientCertificates.caSecret", &name, authorities);
        goal.client_authorities = read.unwrap_or_else(|| earlier.client_authorities.clone());
        let is_required = cluster.access.needs_certificate();
        goal.client_certificate_required = is_required && !goal.client_authorities.is_empty();
        // The client certificates may be meant to replace the passwords. Keep the passwords
        // until the certificates' CA can be read, or the ring would be left open.
        if is_required && !goal.client_certificate_required && !cluster.access.has_password() {
            goal.keep_logins_of(earlier);
            let active = goal.users.iter().filter(|(_, user)| user.is_on());
            reader.found.kept_users = active.map(|(name, _)| name.clone()).collect();
        }
    }
    let peers = reader.peer_authorities(&tls.peer_ca_secrets, &earlier.peer_secrets);
    (goal.peer_authorities, goal.peer_secrets) = peers.unwrap_or_else(|| {
        (
            earlier.peer_authorities.clone(),
            earlier.peer_secrets.clone(),
        )
    });
    goal.peer_tls_required = cluster.access.peers() == PeerTlsMode::Required;
    goal.netflix = tls.netflix.as_ref().and_then(|netflix| {
        let name = SourceName::secret(&netflix.key_secret);
        let key = reader.field("spec.tls.netflix.keySecret", &name, netflix_key);
        let scope = netflix.scope;
        let read = key.map(|key| NetflixEncryption { scope, key });
        read.or_else(|| earlier.netflix.clone())
    });
    Reading {
        goal,
        ..reader.found
    }
}

struct Reader<'a> {
    sources: &'a AccessSources,
    coming: &'a BTreeSet<SourceName>,
    found: Reading,
}

impl Reader<'_> {
    /// Reads one field from its Secret. On a problem, records it and returns `None`.
    fn field<T>(
        &mut self,
        field: &str,
        name: &SourceName,
        read: impl FnOnce(&SourceObject) -> Result<T, String>,
    ) -> Option<T> {
        if self.coming.contains(name) {
            return None;
        }
        let object = self.sources.existing(name);
        let outcome = object.and_then(|it| read(it).map_err(|why| format!("{name}: {why}")));
        let note = |why| {
            self.found.problems.push(format!("{field}: {why}"));
            self.found.kept_fields.push(field.to_owned());
        };
        outcome.map_err(note).ok()
    }

    /// Returns the CAs from all Secrets in `spec.tls.peerCaSecrets`, both concatenated and by
    /// Secret. For an unusable Secret, its `earlier` CAs are used.
    ///
    /// Returns `None` if such a Secret has no earlier CAs. The caller then keeps the whole previous
    /// list, because the Secret may be meant to replace one that was just removed from the spec.
    fn peer_authorities(
        &mut self,
        secrets: &[String],
        earlier: &BTreeMap<String, String>,
    ) -> Option<(String, BTreeMap<String, String>)> {
        let (mut all, mut by_secret) = (String::new(), BTreeMap::new());
        let mut is_whole = true;
        for (index, name) in secrets.iter().enumerate() {
            let field = format!("spec.tls.peerCaSecrets[{index}]");
            let read = self.field(&field, &SourceName::secret(name), |secret| {
                let own = authorities(secret)?;
                fits(all.len() + own.len(), "the CAs of all other datacenters")?;
                Ok(own)
            });
            match read.or_else(|| earlier.get(name).cloned()) {
                Some(own) => {
                    all += &own;
                    by_secret.insert(name.clone(), own);
                }
                None => is_whole = false,
            }
        }
        // Check the size limit again, because the CAs that were kept from before were not checked
        // above.
        (is_whole && fits(all.len(), "").is_ok()).then_some((all, by_secret))
    }
}

/// Reads a password or a bearer token. Trailing newlines are dropped, because `echo` and editors
/// add them unintentionally.
fn one_line(secret: &SourceObject, key: &str) -> Result<Hidden, String> {
    let text = entry(secret, key)?.trim_end_matches(['\r', '\n']);
    if text.is_empty() || text.len() > MAX_PASSWORD || text.contains(char::is_control) {
        return Err(format!(
            "the entry {key} must be one line of 1 to {MAX_PASSWORD} bytes"
        ));
    }
    Ok(text.into())
}

fn certificate(secret: &SourceObject, now: Timestamp) -> Result<ServerCertificate, String> {
    let (chain, key) = (entry(secret, "tls.crt")?, entry(secret, "tls.key")?);
    let facts = secret.certificate.clone();
    let facts = facts.unwrap_or_else(|| Err("tls.crt cannot be read".to_owned()))?;
    if facts.not_after <= now {
        return Err(format!("tls.crt expired at {}: renew it", facts.not_after));
    }
    if now < facts.not_before {
        return Err(format!("tls.crt is not valid before {}", facts.not_before));
    }
    // Accept an empty `ca.crt`, because cert-manager leaves it empty for a public CA.
    if entry(secret, "ca.crt").is_ok_and(|text| !text.trim().is_empty())
        || !secret.authorities.is_empty()
    {
        authorities(secret)?;
    }
    Ok(ServerCertificate {
        chain: chain.to_owned(),
        key: key.into(),
        authorities: secret.authorities.clone(),
        not_after: facts.not_after,
    })
}

fn authorities(secret: &SourceObject) -> Result<String, String> {
    entry(secret, "ca.crt")?;
    if secret.authorities.is_empty() {
        return Err("ca.crt holds no certificate in PEM".to_owned());
    }
    Ok(secret.authorities.concat())
}

fn netflix_key(secret: &SourceObject) -> Result<Hidden, String> {
    let key = entry(secret, "dynomite.pem")?;
    if !key.contains("PRIVATE KEY-----") || key.contains("ENCRYPTED") {
        return Err("dynomite.pem holds no private key in PEM without a passphrase".to_owned());
    }
    Ok(key.into())
}

/// Reads the access settings that the spec asks for, and reports unusable Secrets. Also returns
/// whether every field could be read.
pub(super) fn read_goal(
    pass: &Pass<'_>,
    sources: &AccessSources,
    earlier: &Goal,
    coming: &BTreeSet<SourceName>,
    step: &mut Step,
) -> (Goal, bool) {
    let Reading { goal, problems, .. } =
        read(pass.cluster, pass.ring, sources, coming, earlier, pass.now);
    let is_whole = problems.is_empty() && coming.is_empty();
    for problem in problems {
        step.wait(Notice::asks_person(reason::ACCESS_INVALID, problem));
    }
    (goal, is_whole)
}
