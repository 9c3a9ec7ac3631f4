//! Resolves the absent parts of `spec.access` and `spec.tls`.
//!
//! A new ring is closed. In a ring that has served, an absent field keeps what is in force, so that
//! it neither opens the ring nor locks its clients out. Peers are the exception: they must use TLS
//! unless the spec says otherwise, which the ring enforces once all its links do.

use dynomite_protocol::store::{Ability, StoreKind};
use serde::{Deserialize, Serialize};

use super::RingFacts;
use crate::crd::{AccessSpec, ClientTlsMode, DynomiteClusterSpec, PeerTlsMode, TlsSpec};

/// The password and TLS that a ring has had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PastAccess {
    /// The ring has not served.
    #[default]
    None,
    /// The ring has served with these settings.
    Known(Box<ResolvedAccess>),
    /// The ring has served, and nothing shows with which settings.
    Unknown,
}

/// `spec.access` and `spec.tls` with their defaults resolved. The default value is what a new ring
/// gets. It names Secrets, and holds no secret itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedAccess {
    /// The password, the users and the tokens.
    pub access: AccessSpec,
    /// TLS for clients and peers.
    pub tls: TlsSpec,
}

/// A [`ResolvedAccess`] as it is stored.
#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    #[serde(flatten)]
    settings: T,
}

const FORMAT: u32 = 1;

impl ResolvedAccess {
    /// The entry of the ConfigMap with a ring's tokens that holds the settings in force. That
    /// ConfigMap outlives the ring.
    pub const KEY: &str = "access.json";

    /// A ring that asks nothing of clients and peers.
    pub fn open() -> Self {
        let mut open = Self::default();
        open.access.password_required = Some(false);
        open.tls.clients = Some(ClientTlsMode::Disabled);
        open.tls.peers = Some(PeerTlsMode::Optional);
        open
    }

    /// The text of the entry [`Self::KEY`].
    pub fn text(&self) -> String {
        let stored = Stored {
            format: FORMAT,
            settings: self,
        };
        // Ignoring the error is safe, because strings and numbers always serialise.
        serde_json::to_string(&stored).unwrap_or_default()
    }

    /// Reads the entry [`Self::KEY`]. `None` if it is corrupt, or of a later format.
    pub fn parse(text: &str) -> Option<Self> {
        let stored: Stored<Self> = serde_json::from_str(text).ok()?;
        (stored.format == FORMAT).then_some(stored.settings)
    }

    /// Whether clients need a password.
    pub fn has_password(&self) -> bool {
        self.access.password_required.unwrap_or(true)
    }

    /// TLS for clients.
    pub fn clients(&self) -> ClientTlsMode {
        self.tls.clients.unwrap_or(ClientTlsMode::Required)
    }

    /// TLS between nodes.
    pub fn peers(&self) -> PeerTlsMode {
        self.tls.peers.unwrap_or(PeerTlsMode::Required)
    }

    /// Whether clients need a certificate.
    pub fn needs_certificate(&self) -> bool {
        let certificates = self.tls.client_certificates.as_ref();
        certificates.is_some_and(|it| it.required == Some(true))
    }

    /// Whether clients need a password or a certificate.
    pub fn needs_login(&self) -> bool {
        self.has_password() || self.needs_certificate()
    }
}

/// The message for a new ring whose kind of store has no passwords.
pub(super) fn no_login(kind: StoreKind) -> String {
    format!(
        "{kind} has no passwords: close the ring with tls.clientCertificates, or let every client in with access.passwordRequired false"
    )
}

impl DynomiteClusterSpec {
    /// Resolves the password and TLS. The result is only a guess while
    /// [`Self::undecided_access`] has a message.
    pub fn resolved_access(&self, facts: &RingFacts) -> ResolvedAccess {
        let new = ResolvedAccess::default();
        let was = match &facts.access {
            PastAccess::Known(was) => was,
            PastAccess::None | PastAccess::Unknown => &new,
        };
        let mut access = self.access.as_ref().unwrap_or(&was.access).clone();
        let has_password =
            access.password_required.unwrap_or(true) && self.store.kind.has(Ability::Passwords);
        access.password_required = Some(has_password);
        if !has_password {
            (access.password_secret, access.users) = (None, Vec::new());
        }

        let given = self.tls.as_ref();
        let mut tls = given.unwrap_or(&was.tls).clone();
        let required = given.and_then(|it| it.client_certificates.as_ref()?.required);
        let clients = match given.and_then(|it| it.clients) {
            Some(chosen) => chosen,
            None if required == Some(true) => ClientTlsMode::Required,
            None if was.clients() == ClientTlsMode::Disabled
                && given.is_some_and(concerns_clients) =>
            {
                ClientTlsMode::Optional
            }
            None => was.clients(),
        };
        let may_require = clients == ClientTlsMode::Required;
        if tls.client_certificates.is_none() && may_require && was.needs_certificate() {
            tls.client_certificates
                .clone_from(&was.tls.client_certificates);
        }
        if let Some(certificates) = &mut tls.client_certificates {
            let is_only_login = was.has_password() && !has_password;
            let absent = may_require && (was.needs_certificate() || is_only_login);
            certificates.required = Some(required.unwrap_or(absent));
        }
        tls.clients = Some(clients);
        tls.peers = Some(match given.and_then(|it| it.peers) {
            Some(chosen) => chosen,
            None if facts.awaits_upgrade => was.peers(),
            None => PeerTlsMode::Required,
        });
        ResolvedAccess { access, tls }
    }

    /// Why the ring must not serve until its spec says more about access, and what to add.
    pub fn undecided_access(&self, facts: &RingFacts) -> Option<String> {
        let kind = self.store.kind;
        match facts.access {
            PastAccess::Known(_) => None,
            _ if !kind.has(Ability::Passwords) => {
                let password = self.access.as_ref().and_then(|it| it.password_required);
                let mut certificates = self.tls.iter().flat_map(|it| &it.client_certificates);
                let is_decided = password == Some(false)
                    || certificates.any(|it| it.required.is_some())
                    || self.resolved_access(facts).needs_certificate();
                (!is_decided).then(|| no_login(kind))
            }
            PastAccess::Unknown if self.access.is_none() || self.tls.is_none() => Some(
                "the ring has served before, and nothing shows whether its clients used a password and TLS: set spec.access.passwordRequired to true or false, and spec.tls.clients to required or disabled".to_owned(),
            ),
            PastAccess::None | PastAccess::Unknown => None,
        }
    }

    /// Says where an absent field leaves a ring open, because the ring has served that way.
    pub(super) fn kept_open(&self, facts: &RingFacts) -> impl Iterator<Item = String> {
        let resolved = self.resolved_access(facts);
        let has_passwords = self.store.kind.has(Ability::Passwords);
        let clients = self.tls.as_ref().and_then(|it| it.clients);
        let notes = [
            (
                has_passwords && self.access.is_none() && !resolved.has_password(),
                "clients still need no password, because access is absent",
            ),
            (
                clients.is_none() && resolved.clients() != ClientTlsMode::Required,
                "clients still need no TLS, because tls.clients is absent",
            ),
        ];
        let notes = notes.into_iter().filter(|(applies, _)| *applies);
        notes.map(|(_, note)| note.to_owned())
    }
}

/// Whether `spec.tls` has a field that would be useless without TLS for clients.
fn concerns_clients(tls: &TlsSpec) -> bool {
    tls.certificate_secret.is_some()
        || tls.issuer_ref.is_some()
        || tls.client_certificates.is_some()
        || !tls.host_names.is_empty()
}
