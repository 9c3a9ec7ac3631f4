//! Defines a node's access control: the password hashes, keys and TLS settings that the operator
//! sends to the sidecar.

use dynomite_protocol::access::ClientTls;
use dynomite_protocol::hidden::{Hidden, revealed, revealed_if_any};
use serde::{Deserialize, Serialize};

/// The users, keys and TLS settings of a node. By default, a node needs neither a password nor TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeAccess {
    /// An id of these settings that reveals no secret; empty for a node without authentication and
    /// TLS.
    pub id: String,
    /// The users, as in an `aclfile` of Redis, with hashes for passwords.
    #[serde(serialize_with = "revealed")]
    pub users: Hidden,
    /// Whether a client that has not authenticated is the default user.
    pub allow_anonymous: bool,
    /// TLS for clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<ClientTls>,
    /// Whether peers without TLS are refused.
    pub peer_tls_required: bool,
    /// The CAs of other datacenters, PEM. The ring's own CA is always trusted.
    pub peer_authorities: String,
    /// The settings for the peer encryption of Netflix's engine, if the ring uses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub netflix: Option<NetflixEncryption>,
    /// The SHA-256 of the bearer token for `/metrics`; absent if that route needs no token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "revealed_if_any")]
    pub metrics_token: Option<Hidden>,
    /// The SHA-256 of the bearer token for the REST routes that describe the ring; absent if they
    /// need no token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "revealed_if_any")]
    pub description_token: Option<Hidden>,
}

impl NodeAccess {
    /// Whether users or TLS are configured. The engine must then be able to read these settings
    /// from an access file.
    pub fn needs_access_file(&self) -> bool {
        !self.users.reveal().is_empty() || self.clients.is_some() || self.peer_tls_required
    }

    /// Whether the node refuses connections without a password or without TLS.
    pub fn refuses_any(&self) -> bool {
        let needs_password = !self.users.reveal().is_empty() && !self.allow_anonymous;
        let needs_tls = self.clients.as_ref().is_some_and(|tls| tls.required);
        needs_password || needs_tls || self.peer_tls_required
    }
}

/// The settings for the peer encryption of Netflix's engine. An engine reads them when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NetflixEncryption {
    /// Which connections between peers are encrypted.
    pub scope: NetflixScope,
    /// The RSA key that all nodes share, PEM.
    #[serde(serialize_with = "revealed")]
    pub key: Hidden,
}

/// Which connections between peers are encrypted: the value of `secure_server_option` in
/// `dynomite.yml`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "crd", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum NetflixScope {
    /// Connections between datacenters.
    #[default]
    Datacenter,
    /// Connections between racks.
    Rack,
    /// All connections.
    All,
}

impl NetflixScope {
    /// The name that `dynomite.yml` uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Datacenter => "datacenter",
            Self::Rack => "rack",
            Self::All => "all",
        }
    }
}
