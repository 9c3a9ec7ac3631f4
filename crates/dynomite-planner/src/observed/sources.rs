//! The objects that access is made from. The operator reads them by name and watches none of them.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::Hidden;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::ownership::is_ours;
use super::{Observed, Seen};
use crate::spec::{Cluster, ObjectKind, SourceName};

/// The most text of one field, bytes. All fields together must fit a Secret and a desired document.
const MAX_FIELD: usize = 64 * 1024;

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
    pub(crate) fn get(&self, name: &SourceName) -> Result<Option<&SourceObject>, String> {
        match self.objects.get(name) {
            Some(Seen::Known(object)) => Ok(object.as_ref()),
            Some(Seen::Unknown(why)) => Err(format!("{name} cannot be read: {why}")),
            None => Err(format!("{name} has not been read yet")),
        }
    }

    /// An object that the spec names. The error says what is wrong.
    pub(crate) fn existing(&self, name: &SourceName) -> Result<&SourceObject, String> {
        let object = self.get(name)?;
        object.ok_or_else(|| format!("{name} does not exist: create it"))
    }
}

pub(crate) fn fits(bytes: usize, what: &str) -> Result<(), String> {
    if bytes > MAX_FIELD {
        return Err(format!("{what} may have at most {} KiB", MAX_FIELD / 1024));
    }
    Ok(())
}

pub(crate) fn entry<'a>(object: &'a SourceObject, key: &str) -> Result<&'a str, String> {
    let Some(text) = object.entries.get(key) else {
        return Err(format!("it has no entry {key} with text: add one"));
    };
    fits(text.reveal().len(), &format!("the entry {key}"))?;
    Ok(text.reveal())
}

impl SourceObject {
    /// The facts of its certificate, if that can serve.
    pub(crate) fn facts(&self) -> Option<&CertificateFacts> {
        self.certificate.as_ref()?.as_ref().ok()
    }

    /// Whether the operator may write it.
    pub(crate) fn is_ours(&self, cluster: &Cluster) -> bool {
        is_ours(cluster, ObjectKind::Secret, &self.metadata)
    }
}

pub(crate) fn link_entry<'a>(copy: &'a SourceObject, key: &str) -> &'a str {
    copy.entries.get(key).map_or("", |text| text.reveal())
}

/// The hash tag in the first link Secret that exists; empty if that ring has no tag.
pub(crate) fn offered_hash_tag<'a>(cluster: &Cluster, observed: &'a Observed) -> Option<&'a str> {
    let sources = observed.access.as_ref()?;
    cluster.link_sources().find_map(|(datacenter, name)| {
        let copy = sources.get(&name).ok()??;
        let tag = link_entry(copy, "hashTag");
        (link_entry(copy, "datacenter") == datacenter && matches!(tag.len(), 0 | 2)).then_some(tag)
    })
}
