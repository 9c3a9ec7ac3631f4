//! Lists the Kubernetes objects that a ring needs for access control, such as the Secrets with
//! passwords.

use std::collections::BTreeSet;

use dynomite_api::crd::{ClientTlsMode, PeerTlsMode, ResolvedAccess, TlsSpec};

use super::cluster::Cluster;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceKind {
    Secret,
    ConfigMap,
    NetworkPolicy,
    Certificate,
}

/// The kind and name of an object in the ring's namespace that the operator reads for access
/// control.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceName {
    pub kind: SourceKind,
    pub name: String,
}

impl SourceName {
    pub fn secret(name: impl Into<String>) -> Self {
        Self::new(SourceKind::Secret, name)
    }

    pub(crate) fn new(kind: SourceKind, name: impl Into<String>) -> Self {
        let name = name.into();
        Self { kind, name }
    }
}

impl std::fmt::Display for SourceName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} {}", self.kind, self.name)
    }
}

impl Cluster {
    /// Whether the nodes need any access settings.
    pub fn has_access(&self) -> bool {
        self.access.peers() == PeerTlsMode::Required || !self.credential_sources().is_empty()
    }

    /// Whether applications need a password or a CA from the ring.
    pub(crate) fn has_credentials(&self) -> bool {
        self.access.has_password() || self.client_tls().is_some()
    }

    /// Why the ring must not serve until its spec says more about access, and what to add.
    pub(crate) fn undecided_access(&self) -> Option<String> {
        self.spec.undecided_access(&self.facts)
    }

    /// Whether the spec itself sets `tls.peers`.
    pub(crate) fn chooses_peer_tls(&self) -> bool {
        self.spec.tls.as_ref().is_some_and(|it| it.peers.is_some())
    }

    pub fn has_gateway(&self) -> bool {
        self.spec.home.is_some() || self.spec.gateway.is_some()
    }

    /// The names of the linked datacenters, each with the local Secret that holds the details for
    /// connecting to it.
    pub(crate) fn link_sources(&self) -> impl Iterator<Item = (&str, SourceName)> {
        let remotes = self.spec.remote_datacenters.iter();
        remotes.filter_map(|it| {
            Some((
                it.name.as_str(),
                SourceName::secret(it.link_secret.as_ref()?),
            ))
        })
    }

    /// `spec.tls`, if clients may speak TLS.
    pub(crate) fn client_tls(&self) -> Option<&TlsSpec> {
        (self.access.clients() != ClientTlsMode::Disabled).then_some(&self.access.tls)
    }

    /// The Secret with the default user's password, if the ring should have a password.
    pub(crate) fn password_source(&self) -> Option<SourceName> {
        let given = self.access.access.password_secret.clone();
        let name = || SourceName::secret(given.unwrap_or_else(|| self.password_secret()));
        self.access.has_password().then(name)
    }

    /// The Secret with the certificate that clients see, if the ring should offer TLS.
    pub(crate) fn certificate_source(&self) -> Option<SourceName> {
        let tls = self.client_tls()?;
        Some(SourceName::secret(match &tls.certificate_secret {
            Some(name) => name.clone(),
            None if tls.issuer_ref.is_some() => self.issued_secret(),
            None => self.server_secret(),
        }))
    }

    /// The Secrets and `ConfigMap`s with ACL files, each with the key of its file.
    pub(crate) fn user_sources(&self) -> impl Iterator<Item = (SourceName, &str)> {
        let files = self.access.access.users.iter();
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

    pub(crate) fn policy_source(&self) -> SourceName {
        SourceName::new(SourceKind::NetworkPolicy, self.policy_name())
    }

    /// The `NetworkPolicy` of the temporary pod that verifies backups. `None` for a ring that
    /// cannot need the policy, which saves the operator an API request.
    pub(crate) fn scratch_policy_source(&self) -> Option<SourceName> {
        (self.spec.backup.is_some() || self.spec.network_policy.is_some())
            .then(|| SourceName::new(SourceKind::NetworkPolicy, self.scratch_pod()))
    }

    pub(crate) fn request_source(&self) -> SourceName {
        SourceName::new(SourceKind::Certificate, self.issued_secret())
    }

    /// The objects that the operator must read for access control. Two are always included, because
    /// an earlier spec may have created them: the `NetworkPolicy`, and the Secret in which the
    /// operator keeps the last valid credentials.
    pub fn access_sources(&self) -> BTreeSet<SourceName> {
        let mut names = BTreeSet::from([
            SourceName::secret(self.app_secret()),
            SourceName::secret(self.access_record()),
            self.policy_source(),
        ]);
        names.extend(self.scratch_policy_source());
        let issuer = self.client_tls().and_then(|tls| tls.issuer_ref.as_ref());
        names.extend(issuer.map(|_| self.request_source()));
        if self.has_gateway() {
            names.extend([self.link_secret(), self.link_record()].map(SourceName::secret));
            names.extend(self.link_sources().map(|(_, name)| name));
        }
        names.extend(self.credential_sources());
        names
    }

    /// The objects that hold passwords, ACL users, bearer tokens and certificates. The operator
    /// keeps their last valid content in a Secret of its own, the access record.
    pub fn credential_sources(&self) -> BTreeSet<SourceName> {
        let mut names: BTreeSet<_> = self.user_sources().map(|(name, _)| name).collect();
        names.extend(self.password_source());
        names.extend(self.certificate_source());
        let ResolvedAccess { access, tls } = &self.access;
        let tokens = [
            &access.metrics_token_secret,
            &access.description_token_secret,
        ];
        let of_clients = tls.client_certificates.iter().map(|it| &it.ca_secret);
        let netflix = tls.netflix.iter().map(|it| &it.key_secret);
        let all = tokens.into_iter().flatten().chain(of_clients);
        let all = all.chain(netflix).chain(&tls.peer_ca_secrets);
        names.extend(all.map(SourceName::secret));
        names
    }
}
