//! Defines `access.json`, the file with an engine's ACL users, TLS certificates and keys. The
//! engine reloads this file when it changes, so unlike `dynomite.yml` it needs no restart.

use serde::{Deserialize, Serialize};

use crate::hidden::{Hidden, revealed};

/// The file's name. By default the engine looks for it beside `dynomite.yml`.
pub const ACCESS_FILE: &str = "access.json";

/// The content of `access.json`. By default, the engine requires neither a password nor TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct AccessFile {
    /// Identifies this version of the file. The engine reports the id once it has loaded the file.
    pub id: String,
    /// The users, as in an `aclfile` of Redis. Without a line for `default`, that user needs no
    /// password and may do everything.
    #[serde(serialize_with = "revealed")]
    pub users: Hidden,
    /// Whether a client that has not authenticated acts as the default user, even if that user has
    /// passwords. This lets you introduce a password without downtime, by updating one application
    /// at a time.
    pub allow_anonymous: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<ClientTls>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peers: Option<PeerTls>,
    /// The path of a Unix socket for the programs in the node's own pod. Its clients need neither
    /// TLS nor a password. The loopback address cannot be trusted in that way, because a service
    /// mesh forwards outside connections from that address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_socket: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClientTls {
    /// The engine's certificate and its chain, PEM.
    pub certificate: String,
    /// The certificate's key, PEM.
    #[serde(serialize_with = "revealed")]
    pub key: Hidden,
    #[serde(default)]
    pub required: bool,
    /// The CAs of client certificates, PEM; empty if the engine requests no client certificate. A
    /// client with a trusted certificate is authenticated as the user in the certificate's common
    /// name.
    #[serde(default)]
    pub trusted: String,
    #[serde(default)]
    pub certificate_required: bool,
}

/// Mutual TLS between engines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PeerTls {
    /// The engine's certificate and its chain, PEM.
    pub certificate: String,
    /// The certificate's key, PEM.
    #[serde(serialize_with = "revealed")]
    pub key: Hidden,
    /// The CAs of peers' certificates, PEM.
    pub trusted: String,
    /// The common name that a peer's certificate must have. Host names are not compared, because
    /// peers are dialled by address.
    pub common_name: String,
    #[serde(default)]
    pub required: bool,
}

/// What an engine reports about the `access.json` that it has loaded. It appears under `access` in
/// the engine's `/info`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessFacts {
    /// The id of the loaded file; empty without a file.
    pub id: String,
    /// Why a newer file was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The peers, as `host:port`, that this engine is connected to without TLS; sorted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub clear_peers: Vec<String>,
}
