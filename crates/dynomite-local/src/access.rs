//! Chooses who may connect to a ring. An absent option refuses strangers, as on Kubernetes.

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use dynomite_api::contract::{ClientTls, Hidden, NodeAccess, StoreKind};
use dynomite_protocol::acl::{DEFAULT_USER, password_hash};
use dynomite_protocol::store::Ability;

/// The id of the settings. Only an operator compares ids, but a node without an id counts as open.
const ID: &str = "local";

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct AccessOptions {
    /// How clients authenticate. The default is a password, or a certificate for memcached.
    #[arg(long, ignore_case = true)]
    auth: Option<Auth>,
    /// Whether clients use TLS.
    #[arg(long, ignore_case = true, default_value = "required")]
    client_tls: ClientTlsMode,
    /// Whether other nodes must use mutual TLS.
    #[arg(long, ignore_case = true, default_value = "required")]
    peer_tls: PeerTlsMode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Auth {
    /// With a generated password.
    Password,
    /// With a client certificate from the ring's CA.
    Certificate,
    /// Anybody who reaches the client port can read and change all data.
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ClientTlsMode {
    Required,
    Optional,
    Disabled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PeerTlsMode {
    Required,
    /// Anybody who reaches the peer port can read and change all data, without a password.
    Optional,
}

/// The options, checked against a kind of store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access {
    auth: Auth,
    client_tls: ClientTlsMode,
    peer_tls: PeerTlsMode,
}

impl AccessOptions {
    pub(crate) fn for_kind(self, kind: StoreKind) -> Result<Access> {
        let auth = self.auth.unwrap_or(if kind.has(Ability::Passwords) {
            Auth::Password
        } else {
            Auth::Certificate
        });
        if auth == Auth::Password {
            kind.require(Ability::Passwords)
                .context("leave out --auth password, so that clients use certificates")?;
        }
        ensure!(
            auth != Auth::Certificate || self.client_tls == ClientTlsMode::Required,
            "the clients of this ring authenticate by certificate, which needs TLS: leave out \
             --client-tls, or let anybody in with --auth none"
        );
        Ok(Access {
            auth,
            client_tls: self.client_tls,
            peer_tls: self.peer_tls,
        })
    }
}

impl Access {
    /// The section `access` of `desired.yaml`. Calls `password` only if clients need a password.
    pub(crate) fn settings(self, password: impl FnOnce() -> Result<Hidden>) -> Result<NodeAccess> {
        let mut users = String::new();
        if self.auth == Auth::Password {
            let hash = password_hash(password()?.reveal().as_bytes());
            users = format!("user {DEFAULT_USER} on #{hash} ~* &* +@all");
        }
        // The PEM fields stay empty, so that the sidecar takes them from the directory `tls`.
        let clients = ClientTls {
            certificate: String::new(),
            key: Hidden::default(),
            required: self.client_tls == ClientTlsMode::Required,
            trusted: String::new(),
            certificate_required: self.auth == Auth::Certificate,
        };
        Ok(NodeAccess {
            id: ID.to_owned(),
            users: users.into(),
            clients: (self.client_tls != ClientTlsMode::Disabled).then_some(clients),
            peer_tls_required: self.peer_tls == PeerTlsMode::Required,
            ..NodeAccess::default()
        })
    }
}
