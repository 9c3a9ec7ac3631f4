//! Describes the Kubernetes objects that hold a ring's passwords, users and certificates. The
//! operator reads these objects by name and does not watch them.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::Hidden;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::ownership::is_ours;
use super::{Observed, Seen};
use crate::spec::{Cluster, ObjectKind, SourceName};

/// The maximum size of one value, such as a password or a certificate, in bytes. All values
/// together must fit into a Secret, and into the configuration that the operator sends to a node.
const MAX_FIELD: usize = 64 * 1024;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceObject {
    /// The object's metadata. Annotations that the operator did not set are left out, because
    /// `kubectl apply` copies a Secret's content into an annotation.
    pub metadata: ObjectMeta,
    /// The entries of a Secret or a `ConfigMap` that are text.
    pub entries: BTreeMap<String, Hidden>,
    /// The facts about `tls.crt` and `tls.key`, or why they are unusable; `None` if there is no
    /// `tls.crt`.
    pub certificate: Option<Result<CertificateFacts, String>>,
    /// The valid certificates in `ca.crt`, each PEM.
    pub authorities: Vec<String>,
    /// The `spec` of an object that is neither a Secret nor a `ConfigMap`.
    pub spec: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// The host names and IP addresses in the certificate.
    pub names: BTreeSet<String>,
    /// A digest of the first certificate in `ca.crt`, as in
    /// [`SecretFacts::ca_digest`](crate::SecretFacts::ca_digest).
    pub ca_digest: String,
}

/// The objects with passwords, users and certificates that the operator has read.
/// [`Cluster::access_sources`] lists their names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessSources {
    /// The objects by name. An object that does not exist is `Known(None)`.
    pub objects: BTreeMap<SourceName, Seen<Option<SourceObject>>>,
    /// Two strings of random letters and digits, for generating a password or a salt. They are new
    /// in each reconcile.
    pub random: [Hidden; 2],
    pub operator_namespace: String,
}

impl AccessSources {
    /// Returns an object, or `None` if it does not exist. Fails if the object could not be read.
    pub(crate) fn get(&self, name: &SourceName) -> Result<Option<&SourceObject>, String> {
        match self.objects.get(name) {
            Some(Seen::Known(object)) => Ok(object.as_ref()),
            Some(Seen::Unknown(why)) => Err(format!("{name} cannot be read: {why}")),
            None => Err(format!("{name} has not been read yet")),
        }
    }

    /// Returns an object that the spec refers to. Fails with a message for users if it is missing
    /// or unreadable.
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
    /// The facts about the object's certificate, if the certificate is usable.
    pub(crate) fn facts(&self) -> Option<&CertificateFacts> {
        self.certificate.as_ref()?.as_ref().ok()
    }

    /// Whether this object belongs to the cluster, so that the operator may write it.
    pub(crate) fn is_ours(&self, cluster: &Cluster) -> bool {
        is_ours(cluster, ObjectKind::Secret, &self.metadata)
    }
}

pub(crate) fn link_entry<'a>(copy: &'a SourceObject, key: &str) -> &'a str {
    copy.entries.get(key).map_or("", |text| text.reveal())
}

/// The hash tag setting of a linked ring in another datacenter, read from the first existing Secret
/// that describes such a link. It is empty if that ring uses no hash tag.
pub(crate) fn offered_hash_tag<'a>(cluster: &Cluster, observed: &'a Observed) -> Option<&'a str> {
    let sources = observed.access.as_ref()?;
    cluster.link_sources().find_map(|(datacenter, name)| {
        let copy = sources.get(&name).ok()??;
        let tag = link_entry(copy, "hashTag");
        (link_entry(copy, "datacenter") == datacenter && matches!(tag.len(), 0 | 2)).then_some(tag)
    })
}
