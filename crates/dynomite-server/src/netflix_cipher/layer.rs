//! Encrypts the messages that the engine sends on one peer connection, and decrypts the messages
//! that it receives there.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::RawHeader;

use super::CipherError;
use super::chunks::ChunkCipher;
use super::frames::{Frames, has_payload};
use super::shared_key::KeyFile;

/// The value of a header's `data` field that carries no information. Our engine can put a *tag*
/// with its own metadata into that field instead.
const NO_TAG: &[u8] = b"d";

enum Mode {
    /// A peer has opened the connection, and its first message has not arrived yet. That message
    /// will show whether the connection is encrypted.
    Undecided {
        key: Arc<KeyFile>,
        mbuf_size: usize,
    },
    /// The connection is not encrypted. Its bytes pass through unparsed, which adds no overhead.
    Clear,
    Encrypted(Box<ChunkCipher>),
}

#[derive(Default)]
struct Direction {
    frames: Frames,
    /// A parsed header whose payload has not arrived yet.
    header: Option<RawHeader>,
}

impl Direction {
    fn next(&mut self) -> Result<Option<(RawHeader, Bytes)>, CipherError> {
        if self.header.is_none() {
            self.header = self.frames.header()?;
        }
        let Some(header) = &self.header else {
            return Ok(None);
        };
        let payload = self.frames.payload(header)?;
        Ok(payload.and_then(|payload| Some((self.header.take()?, payload))))
    }
}

/// The encryption of one connection. After an error, the connection must be closed.
pub(crate) struct CipherLayer {
    mode: Mode,
    /// The connection's AES key, encrypted with RSA. It is sent with the first message, and is
    /// `None` afterwards.
    key_block: Option<Vec<u8>>,
    /// Whether we have opened this connection, and the other side has sent nothing yet.
    awaits_first_byte: bool,
    incoming: Direction,
    outgoing: Direction,
    /// The number of plaintext bytes that the engine still counts as unsent.
    unsent_clear: usize,
    /// The number of encrypted bytes that have not yet been written to the socket.
    unsent_encrypted: usize,
}

impl CipherLayer {
    fn new(mode: Mode, key_block: Option<Vec<u8>>) -> Self {
        Self {
            mode,
            awaits_first_byte: key_block.is_some(),
            key_block,
            incoming: Direction::default(),
            outgoing: Direction::default(),
            unsent_clear: 0,
            unsent_encrypted: 0,
        }
    }

    pub(super) fn accepting(key: Arc<KeyFile>, mbuf_size: usize) -> Self {
        Self::new(Mode::Undecided { key, mbuf_size }, None)
    }

    pub(super) fn connecting(shared: &KeyFile, mbuf_size: usize) -> Result<Self, CipherError> {
        let (key, block) = shared.load()?.new_connection_key()?;
        let cipher = Box::new(ChunkCipher::new(&key, mbuf_size));
        Ok(Self::new(Mode::Encrypted(cipher), Some(block)))
    }

    /// Encrypts the engine's bytes, which may be split anywhere. Returns the complete messages, to
    /// be sent to the peer.
    pub(crate) fn encrypt(&mut self, clear: Bytes) -> Result<Bytes, CipherError> {
        self.unsent_clear += clear.len();
        let Mode::Encrypted(cipher) = &self.mode else {
            self.unsent_encrypted += clear.len();
            return Ok(clear);
        };
        self.outgoing.frames.push(&clear);
        let mut out = BytesMut::new();
        while let Some((mut header, payload)) = self.outgoing.next()? {
            if let Some(mut block) = self.key_block.take() {
                if header.data != NO_TAG {
                    block.append(&mut header.data);
                }
                header.data = block;
            }
            header.encrypted = true;
            header.payload = cipher.encrypted_length(&payload) as u64;
            header.write(&mut out);
            cipher.encrypt(&payload, &mut out);
        }
        self.unsent_encrypted += out.len();
        Ok(out.freeze())
    }

    /// Records that `count` encrypted bytes were written to the socket. Returns the count to report
    /// to the engine, which knows only plaintext sizes. The engine's count of unsent bytes reaches
    /// zero exactly when everything is written.
    pub(crate) fn sent(&mut self, count: usize) -> usize {
        self.unsent_encrypted = self.unsent_encrypted.saturating_sub(count);
        let sent = self.unsent_clear.saturating_sub(self.unsent_encrypted);
        self.unsent_clear -= sent;
        sent
    }

    /// Decrypts the peer's bytes, which may be split anywhere. Returns the complete messages. Pass
    /// even an empty result to the engine, because it shows that the peer is alive.
    pub(crate) fn decrypt(&mut self, bytes: BytesMut) -> Result<BytesMut, CipherError> {
        // Pass a RESP status or error line on unchanged, so that the engine can report a helpful
        // error. Such a line is not a message of the peer protocol, and cannot be decrypted.
        let is_refusal = std::mem::take(&mut self.awaits_first_byte)
            && matches!(bytes.first(), Some(b'-' | b'+'));
        if is_refusal || matches!(self.mode, Mode::Clear) {
            return Ok(bytes);
        }
        self.incoming.frames.push(&bytes);
        let mut out = BytesMut::new();
        self.decide(&mut out)?;
        let Mode::Encrypted(cipher) = &self.mode else {
            return Ok(out);
        };
        while let Some((mut header, mut payload)) = self.incoming.next()? {
            if header.encrypted && has_payload(header.kind) {
                payload = cipher
                    .decrypt(header.kind, &payload)
                    .ok_or(CipherError::Payload)?;
            }
            header.encrypted = false;
            header.payload = payload.len() as u64;
            header.write(&mut out);
            out.extend_from_slice(&payload);
        }
        Ok(out)
    }

    /// Decides from the first header whether an incoming connection is encrypted. Only this header
    /// may carry a key, so a connection costs at most one RSA decryption.
    fn decide(&mut self, out: &mut BytesMut) -> Result<(), CipherError> {
        let Mode::Undecided { key, mbuf_size } = &self.mode else {
            return Ok(());
        };
        let Some(mut header) = self.incoming.frames.header()? else {
            return Ok(());
        };
        if !header.encrypted {
            header.write(out);
            out.unsplit(self.incoming.frames.take_rest());
            self.mode = Mode::Clear;
            return Ok(());
        }
        let key = key.load()?.take_connection_key(&mut header.data)?;
        if header.data.is_empty() {
            header.data = NO_TAG.to_vec();
        }
        self.mode = Mode::Encrypted(Box::new(ChunkCipher::new(&key, *mbuf_size)));
        self.incoming.header = Some(header);
        Ok(())
    }
}
