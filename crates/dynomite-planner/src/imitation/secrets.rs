//! Fake certificates, and the objects that hold passwords and certificates.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use super::{CallRefused, Kubernetes};
use crate::observed::{CertificateFacts, SecretFacts, Seen, SourceObject};
use crate::plan::{AccessWrite, AsSeen, Certificates, Content};
use crate::spec::SourceName;

impl Kubernetes<'_> {
    pub(super) fn issue(&mut self, what: &Certificates) {
        let now = self.now;
        let kept = match &self.objects.ca_secret {
            Seen::Known(Some(ca)) if !what.new_ca => Some(ca.clone()),
            _ => None,
        };
        let ca = kept.unwrap_or_else(|| SecretFacts {
            uid: self.fresh("secret"),
            owner_uid: self.resource.metadata.uid.clone(),
            complete: true,
            // Backdate the certificate, as the real operator does to allow for clock skew.
            not_before: Some(now - SignedDuration::from_hours(24)),
            not_after: now.checked_add(SignedDuration::from_hours(24 * 365)).ok(),
            ca_renewal: Some(now + SignedDuration::from_hours(24 * 2440)),
            ca_digest: self.fresh("ca"),
            authorities: "a CA".to_owned(),
            dns_names: Vec::new(),
        });
        if what.new_admin {
            self.objects.admin_secret = Seen::Known(Some(SecretFacts {
                uid: self.fresh("secret"),
                ..ca.clone()
            }));
        }
        if what.new_node {
            self.objects.node_secret = Seen::Known(Some(SecretFacts {
                uid: self.fresh("secret"),
                dns_names: what.dns_names.clone(),
                ..ca.clone()
            }));
        }
        self.objects.ca_secret = Seen::Known(Some(ca));
    }

    pub fn source(&self, name: &SourceName) -> Option<&SourceObject> {
        self.objects
            .access
            .as_ref()?
            .objects
            .get(name)?
            .known()?
            .as_ref()
    }

    /// Writes or deletes an object, as an administrator or another controller would.
    pub fn put_source(&mut self, name: &SourceName, mut object: Option<SourceObject>) {
        let version = self.bump();
        if let Some(object) = &mut object {
            object.metadata.name = Some(name.name.clone());
            object.metadata.resource_version = Some(version);
        }
        let sources = self.objects.access.get_or_insert_default();
        sources.objects.insert(name.clone(), Seen::Known(object));
    }

    /// A Secret with a certificate signed by the CA named `ca`. The fake certificate's text begins
    /// with that name.
    pub fn certificate(&mut self, ca: &str, names: BTreeSet<String>) -> SourceObject {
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

    pub(super) fn set_owners(
        &mut self,
        seen: &AsSeen,
        owners: &[OwnerReference],
    ) -> Result<(), CallRefused> {
        let name = SourceName::secret(&seen.name);
        let mut secret = self.source(&name).ok_or(CallRefused::NotFound)?.clone();
        secret.metadata.owner_references = Some(owners.to_vec());
        self.put_source(&name, Some(secret));
        Ok(())
    }

    pub(super) fn write_access(&mut self, write: &AccessWrite) -> Result<(), CallRefused> {
        if self.source(&write.name).map(|it| AsSeen::of(&it.metadata)) != write.seen {
            return Err(CallRefused::Conflict);
        }
        let object = match &write.content {
            Content::Entries { entries, .. } => Some(SourceObject {
                entries: entries.clone(),
                ..SourceObject::default()
            }),
            Content::Certificate(names) => {
                let ca = self.objects.ca_secret.known().cloned().flatten();
                let ca = ca.ok_or(CallRefused::NotFound)?.ca_digest;
                Some(self.certificate(&ca, names.iter().cloned().collect()))
            }
            Content::Spec(spec) => Some(SourceObject {
                spec: spec.clone(),
                ..SourceObject::default()
            }),
            Content::Nothing => None,
        };
        let metadata = write.metadata.clone();
        self.put_source(
            &write.name,
            object.map(|it| SourceObject { metadata, ..it }),
        );
        Ok(())
    }
}
