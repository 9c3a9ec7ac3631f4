//! Implements the peer encryption of Netflix's Dynomite (`secure_server_option`), as a layer
//! between the engine and a peer's connection. The engine itself reads and writes only plaintext
//! messages.
//!
//! ```text
//!   connects                                                       accepts
//!      │ flags 1, data: RSA(connection's key) [tag], AES(payload) ───▶│
//!      │ flags 1, data: tag,                         AES(payload) ───▶│
//!      │◀─────────────────────────── flags 1, data: tag, AES(payload) │
//! ```
//!
//! A *tag* is metadata that our engine puts into the `data` field of a message's header. Netflix's
//! engine ignores the bytes after the RSA block, so our first tag fits there. Netflix's engine
//! would mistake a later tag of several bytes for a new key, so it matters that our engine sends
//! such tags only to peers that also run our engine.
//!
//! Headers and tags are not encrypted. Nothing authenticates a peer or a message.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `shared_key` | the RSA key of all nodes, which encrypts a connection's key |
//! | `layer` | one connection: plaintext messages to encrypted messages, and back |
//! | `frames` | splitting a stream into messages |
//! | `chunks`, `uneven_chunks` | AES for one payload |

mod chunks;
mod frames;
mod layer;
mod shared_key;
mod uneven_chunks;

use std::sync::Arc;

use anyhow::Context as _;
use dynomite_protocol::config::{Config, SecureLinks};
use dynomite_protocol::dnode::PeerProtocolError;
use dynomite_protocol::resp::ProtocolError;
use dynomite_protocol::seeds::Seed;

pub(crate) use layer::CipherLayer;
use shared_key::KeyFile;

/// Why a connection cannot be used any longer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CipherError {
    #[error(
        "secure_server_option needs the RSA key that all nodes share, but pem_key_file '{path}' {why}"
    )]
    KeyFile { path: String, why: String },
    /// The connection's key cannot be decrypted. All causes share this error, because knowing the
    /// cause would help an attacker to decrypt the key.
    #[error("cannot decrypt the peer's key: give all nodes the same pem_key_file")]
    PeerKey,
    /// A message cannot be decrypted. All causes share this error, because knowing the cause would
    /// help an attacker to decrypt messages.
    #[error("cannot decrypt a message of the peer: give all nodes the same mbuf_size")]
    Payload,
    #[error("the peer announces an encrypted message of more than {0} bytes")]
    TooLarge(usize),
    #[error("cannot generate a key for the connection: {0}")]
    NewKey(String),
    #[error(transparent)]
    Header(#[from] PeerProtocolError),
    #[error(transparent)]
    Resp(#[from] ProtocolError),
}

/// Creates the encryption layer for each peer connection, according to `secure_server_option`.
pub(crate) struct NetflixCipher {
    config: Config,
    key: Arc<KeyFile>,
}

impl NetflixCipher {
    /// Returns `None` if the configuration encrypts no connections.
    pub(crate) fn new(config: &Config) -> anyhow::Result<Option<Self>> {
        if config.secure_links == SecureLinks::None {
            return Ok(None);
        }
        let key = Arc::new(KeyFile::new(&config.pem_key_file));
        if config.needs_key_at_start() {
            key.load().context("cannot encrypt links to peers")?;
        }
        let config = config.clone();
        Ok(Some(Self { config, key }))
    }

    /// The encryption layer for an incoming connection. The peer decides whether the connection is
    /// encrypted.
    pub(crate) fn accept(&self) -> CipherLayer {
        CipherLayer::accepting(Arc::clone(&self.key), self.config.mbuf_size)
    }

    /// The encryption layer for our outgoing connection to `peer`. `None` if the configuration
    /// leaves that connection unencrypted.
    pub(crate) fn connect(&self, peer: &Seed) -> Result<Option<CipherLayer>, CipherError> {
        let layer = || CipherLayer::connecting(&self.key, self.config.mbuf_size);
        self.config.encrypts_link_to(peer).then(layer).transpose()
    }
}

#[cfg(test)]
mod tests;
