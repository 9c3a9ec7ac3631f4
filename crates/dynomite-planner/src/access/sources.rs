//! The objects that access is made from, and the writes to them. The operator reads them by name
//! and watches none of them.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::annotations::ANNOTATION_APPLIED_HASH;
use dynomite_api::contract::Hidden;
use dynomite_api::crd::{ClientTlsMode, TlsSpec};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::observed::Seen;
use crate::ownership::is_ours;
use crate::plan::{Action, AsSeen, ObjectKind};
use crate::step::Step;
use crate::{digest, objects};

/// The most text of one field, bytes. All fields together must fit a Secret and a desired document.
const MAX_FIELD: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceKind {
    Secret,
    ConfigMap,
    NetworkPolicy,
    Certificate,
}

/// An object in the cluster's namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceName {
    pub kind: SourceKind,
    pub name: String,
}

impl SourceName {
    pub fn secret(name: impl Into<String>) -> Self {
        Self::new(SourceKind::Secret, name)
    }

    pub(super) fn new(kind: SourceKind, name: impl Into<String>) -> Self {
        let name = name.into();
        Self { kind, name }
    }
}

impl std::fmt::Display for SourceName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} {}", self.kind, self.name)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceObject {
    /// Its metadata, without annotations of others: `kubectl apply` copies the content there.
    pub metadata: ObjectMeta,
    /// The entries of a Secret or a `ConfigMap` that are text.
    pub entries: BTreeMap<String, Hidden>,
    /// The facts of `tls.crt` and `tls.key`, or why they cannot serve; `None` without `tls.crt`.
    pub certificate: Option<Result<CertificateFacts, String>>,
    /// The valid certificates in `ca.crt`, each PEM.
    pub authorities: Vec<String>,
    /// The `spec` of the other kinds.
    pub spec: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// Its host names and addresses.
    pub names: BTreeSet<String>,
    /// A digest of the first certificate in `ca.crt`, as in
    /// [`SecretFacts::ca_digest`](crate::SecretFacts::ca_digest).
    pub ca_digest: String,
}

/// The objects that [`Cluster::access_sources`] names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessSources {
    /// By name; `Known(None)` for an object that does not exist.
    pub objects: BTreeMap<SourceName, Seen<Option<SourceObject>>>,
    /// Random letters and digits, new in each pass, for a generated password or a salt.
    pub random: [Hidden; 2],
    pub operator_namespace: String,
}

impl AccessSources {
    /// An object, if it exists. The error says why that is unknown.
    pub(super) fn get(&self, name: &SourceName) -> Result<Option<&SourceObject>, String> {
        match self.objects.get(name) {
            Some(Seen::Known(object)) => Ok(object.as_ref()),
            Some(Seen::Unknown(why)) => Err(format!("{name} cannot be read: {why}")),
            None => Err(format!("{name} has not been read yet")),
        }
    }

    /// An object that the spec names. The error says what is wrong.
    pub(super) fn existing(&self, name: &SourceName) -> Result<&SourceObject, String> {
        let object = self.get(name)?;
        object.ok_or_else(|| format!("{name} does not exist: create it"))
    }
}

pub(super) fn fits(bytes: usize, what: &str) -> Result<(), String> {
    if bytes > MAX_FIELD {
        return Err(format!("{what} may have at most {} KiB", MAX_FIELD / 1024));
    }
    Ok(())
}

pub(super) fn entry<'a>(object: &'a SourceObject, key: &str) -> Result<&'a str, String> {
    let Some(text) = object.entries.get(key) else {
        return Err(format!("it has no entry {key} with text: add one"));
    };
    fits(text.reveal().len(), &format!("the entry {key}"))?;
    Ok(text.reveal())
}

impl Cluster {
    pub fn has_access(&self) -> bool {
        self.spec.access.is_some() || self.spec.tls.is_some()
    }

    pub fn has_gateway(&self) -> bool {
        self.spec.home.is_some() || self.spec.gateway.is_some()
    }

    /// The linked datacenters, each with the copy of its link Secret.
    pub(super) fn link_sources(&self) -> impl Iterator<Item = (&str, SourceName)> {
        let remotes = self.spec.remote_datacenters.iter();
        remotes.filter_map(|it| {
            Some((
                it.name.as_str(),
                SourceName::secret(it.link_secret.as_ref()?),
            ))
        })
    }

    /// `spec.tls`, if clients may speak TLS.
    pub(super) fn client_tls(&self) -> Option<&TlsSpec> {
        let tls = self.spec.tls.as_ref();
        tls.filter(|tls| tls.clients != ClientTlsMode::Disabled)
    }

    /// The Secret with the default user's password, if there is to be one.
    pub(super) fn password_source(&self) -> Option<SourceName> {
        let given = self.spec.access.as_ref()?.password_secret.clone();
        let name = given.unwrap_or_else(|| self.password_secret());
        self.store
            .kind
            .has(Ability::Passwords)
            .then(|| SourceName::secret(name))
    }

    /// The Secret with the certificate that clients see, if there is to be one.
    pub(super) fn certificate_source(&self) -> Option<SourceName> {
        let tls = self.client_tls()?;
        Some(SourceName::secret(match &tls.certificate_secret {
            Some(name) => name.clone(),
            None if tls.issuer_ref.is_some() => self.issued_secret(),
            None => self.server_secret(),
        }))
    }

    /// The files of users, each with its entry.
    pub(super) fn user_sources(&self) -> impl Iterator<Item = (SourceName, &str)> {
        let files = self.spec.access.iter().flat_map(|access| &access.users);
        files.map(|file| {
            let name = match (&file.secret, &file.config_map) {
                (Some(name), _) => SourceName::secret(name),
                (None, name) => {
                    SourceName::new(SourceKind::ConfigMap, name.clone().unwrap_or_default())
                }
            };
            (name, file.key.as_str())
        })
    }

    pub(super) fn policy_source(&self) -> SourceName {
        SourceName::new(SourceKind::NetworkPolicy, self.policy_name())
    }

    pub(super) fn request_source(&self) -> SourceName {
        SourceName::new(SourceKind::Certificate, self.issued_secret())
    }

    /// The objects that the operator must read for access. The policy and the record are always among
    /// them, because an earlier spec may have needed them.
    pub fn access_sources(&self) -> BTreeSet<SourceName> {
        let mut names = BTreeSet::from([
            SourceName::secret(self.app_secret()),
            SourceName::secret(self.access_record()),
            self.policy_source(),
        ]);
        let issuer = self.client_tls().and_then(|tls| tls.issuer_ref.as_ref());
        names.extend(issuer.map(|_| self.request_source()));
        if self.has_gateway() {
            names.extend([self.link_secret(), self.link_record()].map(SourceName::secret));
            names.extend(self.link_sources().map(|(_, name)| name));
        }
        names.extend(self.credential_sources());
        names
    }

    /// The objects with passwords, users, tokens and certificates. The record has their last good content.
    pub fn credential_sources(&self) -> BTreeSet<SourceName> {
        let mut names: BTreeSet<_> = self.user_sources().map(|(name, _)| name).collect();
        names.extend(self.password_source());
        names.extend(self.certificate_source());
        if let Some(access) = &self.spec.access {
            let tokens = [
                &access.metrics_token_secret,
                &access.description_token_secret,
            ];
            names.extend(tokens.into_iter().flatten().map(SourceName::secret));
        }
        if let Some(tls) = &self.spec.tls {
            let of_clients = tls.client_certificates.iter().map(|it| &it.ca_secret);
            let netflix = tls.netflix.iter().map(|it| &it.key_secret);
            let all = of_clients.chain(netflix).chain(&tls.peer_ca_secrets);
            names.extend(all.map(SourceName::secret));
        }
        names
    }
}

/// A write to one object. It fails if the object is not as it was seen.
#[derive(Clone, Debug, PartialEq)]
pub struct AccessWrite {
    pub name: SourceName,
    /// Its version; `None` if it did not exist.
    pub seen: Option<AsSeen>,
    pub metadata: ObjectMeta,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// A Secret with exactly these entries.
    Entries {
        kind: &'static str,
        entries: BTreeMap<String, Hidden>,
    },
    /// A Secret with a new certificate by the ring's CA, for these host names and addresses.
    Certificate(Vec<String>),
    Spec(Value),
    Nothing,
}

impl SourceObject {
    /// The facts of its certificate, if that can serve.
    pub(super) fn facts(&self) -> Option<&CertificateFacts> {
        self.certificate.as_ref()?.as_ref().ok()
    }

    /// Whether the operator may write it.
    pub(super) fn is_ours(&self, cluster: &Cluster) -> bool {
        is_ours(cluster, ObjectKind::Secret, &self.metadata)
    }
}

/// Plans a write, unless the object has that content already.
pub(super) fn write(
    cluster: &Cluster,
    step: &mut Step,
    (name, seen): (&SourceName, Option<&SourceObject>),
    content: Content,
    why: &str,
) {
    let mut metadata = objects::owned(cluster, name.name.clone(), None);
    let is_there = match (&content, seen) {
        (Content::Entries { entries, .. }, Some(seen)) => seen.entries == *entries,
        (Content::Spec(spec), _) => {
            // Only the digest shows a field that the spec has lost.
            let hash = objects::pairs([(ANNOTATION_APPLIED_HASH, &digest(spec))]);
            metadata.annotations = Some(hash);
            seen.is_some_and(|seen| {
                seen.metadata.annotations == metadata.annotations && holds(spec, &seen.spec)
            })
        }
        (Content::Nothing, None) => true,
        _ => false,
    };
    if !is_there {
        let write = AccessWrite {
            name: name.clone(),
            seen: seen.map(|seen| AsSeen::of(&seen.metadata)),
            metadata,
            content,
        };
        step.act(Action::WriteAccess(Box::new(write)), why);
    }
}

/// Whether `seen` says all that `wanted` says. The API server adds defaults and drops what is empty.
/// Unlike in the objects of `provision`, no list is shared: one more rule is one more open door.
fn holds(wanted: &Value, seen: &Value) -> bool {
    match wanted {
        Value::Object(fields) => fields.iter().all(|(key, field)| holds(field, &seen[key])),
        Value::Array(items) => {
            let seen = seen.as_array().map_or(&[][..], Vec::as_slice);
            items.len() == seen.len() && items.iter().zip(seen).all(|(a, b)| holds(a, b))
        }
        _ => wanted == seen,
    }
}
