//! Applies the peer encryption of Netflix's Dynomite to connections that do not use TLS.

use std::io;

use bytes::BytesMut;
use dynomite_engine::{Conn, LinkId};

use super::Driver;
use super::connections::ConnectionKey;
use crate::netflix_cipher::{CipherError, CipherLayer};

impl Driver {
    /// Adds Netflix's peer encryption, if it is configured, to a connection that a peer has opened
    /// without TLS.
    pub(super) fn accept_ciphered(&mut self, key: ConnectionKey) {
        if let (Some(cipher), Some(connection)) = (&self.cipher, self.connections.get_mut(key)) {
            connection.cipher = Some(Box::new(cipher.accept()));
        }
    }

    /// The encryption layer for a new outgoing connection (link) to a peer without TLS. `None` if
    /// the link stays unencrypted.
    pub(super) fn cipher_for_link(&self, id: LinkId) -> Result<Option<CipherLayer>, CipherError> {
        let Some(cipher) = &self.cipher else {
            return Ok(None);
        };
        // If the peer is not found, the engine has removed it and will send it nothing, so the link
        // needs no encryption.
        let links = self.engine.report().links;
        let peer = links.into_iter().find(|link| link.id == id);
        let peer = peer.and_then(|link| link.peer);
        peer.map_or(Ok(None), |peer| cipher.connect(&peer))
    }

    pub(super) fn decipher(
        &mut self,
        key: ConnectionKey,
        bytes: BytesMut,
    ) -> Result<BytesMut, CipherError> {
        let connection = self.connections.get_mut(key);
        match connection.and_then(|it| it.cipher.as_mut()) {
            Some(cipher) => cipher.decrypt(bytes),
            None => Ok(bytes),
        }
    }

    pub(super) fn cipher_failed(&mut self, owner: Conn, error: &CipherError) {
        let why = error.to_string();
        if let Conn::Link(id, _) = owner {
            self.engine.note_link_trouble(id, &why);
        }
        self.broken(owner, &io::Error::new(io::ErrorKind::InvalidData, why));
    }
}
