//! The objects that access is made from, and a stand-in for certificates.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use super::FakeCluster;
use crate::observed::{AccessSources, CertificateFacts, Seen, SourceObject};
use crate::plan::{AccessWrite, AsSeen, Content};
use crate::spec::{Cluster, SourceName};

impl FakeCluster {
    /// From now on the operator reads the objects of access.
    pub(crate) fn with_access(mut self) -> Self {
        self.observed.access = Some(AccessSources {
            operator_namespace: "operators".to_owned(),
            ..AccessSources::default()
        });
        self
    }

    fn sources(&mut self) -> &mut AccessSources {
        self.observed.access.as_mut().expect("a world with access")
    }

    pub(super) fn read_access_sources(&mut self) {
        let cluster = Cluster::new(&self.resource, &self.defaults);
        let (Some(_), Ok(cluster)) = (&self.observed.access, cluster) else {
            return;
        };
        self.sources().random = [self.fresh("password").into(), self.fresh("salt").into()];
        for name in cluster.access_sources() {
            self.sources()
                .objects
                .entry(name)
                .or_insert(Seen::Known(None));
        }
    }

    pub(crate) fn source(&self, name: &SourceName) -> Option<&SourceObject> {
        self.observed
            .access
            .as_ref()?
            .objects
            .get(name)?
            .known()?
            .as_ref()
    }

    /// Somebody writes an object, or deletes it.
    pub(crate) fn put_source(&mut self, name: &SourceName, mut object: Option<SourceObject>) {
        if let Some(object) = &mut object {
            object.metadata.name = Some(name.name.clone());
            object.metadata.resource_version = Some(self.fresh("version"));
        }
        self.sources()
            .objects
            .insert(name.clone(), Seen::Known(object));
    }

    /// A Secret with a certificate by the CA of this name. A certificate's text begins with that name.
    pub(crate) fn certificate(&mut self, ca: &str, names: BTreeSet<String>) -> SourceObject {
        let (chain, key) = (self.fresh(&format!("{ca} signed")), self.fresh("key"));
        let entries = [
            ("tls.crt", chain.as_str()),
            ("tls.key", &key),
            ("ca.crt", ca),
        ];
        SourceObject {
            entries: entries
                .map(|(key, text)| (key.to_owned(), text.into()))
                .into(),
            certificate: Some(Ok(CertificateFacts {
                not_before: self.now,
                not_after: self.now + SignedDuration::from_hours(24 * 365),
                names,
                ca_digest: ca.to_owned(),
            })),
            authorities: vec![ca.to_owned()],
            ..SourceObject::default()
        }
    }

    pub(super) fn set_owners(&mut self, seen: &AsSeen, owners: &[OwnerReference]) {
        let name = SourceName::secret(&seen.name);
        let mut secret = self.source(&name).expect("it was seen").clone();
        secret.metadata.owner_references = Some(owners.to_vec());
        self.put_source(&name, Some(secret));
    }

    pub(super) fn write_access(&mut self, write: &AccessWrite) {
        let seen = self.source(&write.name).map(|it| AsSeen::of(&it.metadata));
        assert_eq!(seen, write.seen, "{} is written twice", write.name);
        let mut object = SourceObject::default();
        match &write.content {
            Content::Entries { entries, .. } => object.entries.clone_from(entries),
            Content::Certificate(names) => {
                let ca = self.observed.ca_secret.known().cloned().flatten();
                let ca = ca.expect("a CA").ca_digest;
                object = self.certificate(&ca, names.iter().cloned().collect());
            }
            Content::Spec(spec) => object.spec.clone_from(spec),
            Content::Nothing => return self.put_source(&write.name, None),
        }
        object.metadata.clone_from(&write.metadata);
        self.put_source(&write.name, Some(object));
    }
}
