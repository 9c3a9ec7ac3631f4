//! Encrypts a stream in pieces of 64 KiB. Decryption detects any changed, missing, added or moved
//! piece.
//!
//! ```text
//! magic:8  salt:32  ( piece:65536 tag:16 )*  ( last piece:0 to 65536  tag:16 )
//! ```
//!
//! This is the STREAM construction with AES-256-GCM. The nonce of a piece consists of the piece's
//! number and a flag for the last piece. HKDF-SHA256 derives the AES key from the caller's key, the
//! salt and a text that identifies the object. So no two objects share a key, and the nonces of
//! each object can begin at 0.

use std::fmt;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};

use super::{EnvelopeError, Secret};

pub const SALT: usize = 32;

/// The magic bytes, which stand for "encrypted snapshot, construction 1".
const MAGIC: [u8; 8] = *b"DYNSNAP\x01";

/// The size of a piece before encryption.
const PIECE: usize = 64 << 10;

/// The size of the authentication tag that encryption adds to a piece.
const TAG: usize = MAX_TAG_LEN;

/// How many bytes encryption adds: first the size of the header, then the size of each piece's tag.
pub const OVERHEAD: (usize, usize) = (MAGIC.len() + SALT, TAG);

#[derive(Clone)]
pub struct EncryptionKey([u8; 32]);

impl EncryptionKey {
    /// Creates a key. The bytes should be random, not a password.
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

/// The encryption key of one object, and the number of the next piece to encrypt or decrypt.
struct Pieces {
    key: LessSafeKey,
    number: u32,
}

impl Pieces {
    fn new(key: &EncryptionKey, salt: &[u8], context: &[u8]) -> Option<Self> {
        let extracted = Salt::new(HKDF_SHA256, salt).extract(&key.0);
        let info = [MAGIC.as_slice(), context];
        let key = extracted.expand(&info, &AES_256_GCM).ok()?;
        Some(Self {
            key: LessSafeKey::new(UnboundKey::from(key)),
            number: 0,
        })
    }

    fn nonce(&self, last: bool) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[NONCE_LEN - 5..NONCE_LEN - 1].copy_from_slice(&self.number.to_be_bytes());
        nonce[NONCE_LEN - 1] = u8::from(last);
        Nonce::assume_unique_for_key(nonce)
    }

    fn next(&mut self) -> Result<(), EnvelopeError> {
        self.number = self.number.checked_add(1).ok_or(EnvelopeError::TooLong)?;
        Ok(())
    }
}

pub(super) struct Seal {
    pieces: Option<Pieces>,
    /// The header (magic bytes and salt). It is emptied when it is written.
    head: Vec<u8>,
    /// The plaintext of the current piece. A full piece is encrypted only once it is clear whether
    /// it is the last, because that changes its nonce.
    piece: Vec<u8>,
}

impl Seal {
    pub(super) fn new(secret: &Secret<'_>) -> Self {
        Self {
            pieces: Pieces::new(secret.key, &secret.salt, secret.context),
            head: [MAGIC.as_slice(), &secret.salt].concat(),
            piece: Vec::with_capacity(PIECE + TAG),
        }
    }

    pub(super) fn push(
        &mut self,
        mut bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), EnvelopeError> {
        while !bytes.is_empty() {
            if self.piece.len() == PIECE {
                self.seal(false, out)?;
            }
            let (fitting, rest) = bytes.split_at(bytes.len().min(PIECE - self.piece.len()));
            self.piece.extend_from_slice(fitting);
            bytes = rest;
        }
        Ok(())
    }

    pub(super) fn finish(mut self, out: &mut Vec<u8>) -> Result<(), EnvelopeError> {
        self.seal(true, out)
    }

    fn seal(&mut self, last: bool, out: &mut Vec<u8>) -> Result<(), EnvelopeError> {
        out.append(&mut self.head);
        let pieces = self.pieces.as_mut().ok_or(EnvelopeError::TooLong)?;
        let nonce = pieces.nonce(last);
        let sealed = pieces
            .key
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut self.piece);
        sealed.map_err(|_| EnvelopeError::TooLong)?;
        out.append(&mut self.piece);
        if last { Ok(()) } else { pieces.next() }
    }
}

pub(super) struct Open {
    key: EncryptionKey,
    context: Vec<u8>,
    /// The object's key and piece counter; `None` until the salt has been read from the header.
    pieces: Option<Pieces>,
    /// Buffered input: first the header (magic bytes and salt), and then the current encrypted
    /// piece.
    held: Vec<u8>,
}

impl Open {
    pub(super) fn new(key: &EncryptionKey, context: &[u8]) -> Self {
        Self {
            key: key.clone(),
            context: context.to_vec(),
            pieces: None,
            held: Vec::with_capacity(PIECE + TAG),
        }
    }

    pub(super) fn push(
        &mut self,
        mut bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), EnvelopeError> {
        while !bytes.is_empty() {
            let full = match &self.pieces {
                None => OVERHEAD.0,
                Some(_) => PIECE + TAG,
            };
            if self.held.len() == full {
                // Decrypt the full piece without the flag for the last piece, because more bytes
                // follow.
                self.open(false, out)?;
            }
            let (fitting, rest) = bytes.split_at(bytes.len().min(full - self.held.len()));
            self.held.extend_from_slice(fitting);
            bytes = rest;
            if self.pieces.is_none() && self.held.len() == OVERHEAD.0 {
                self.begin()?;
            }
        }
        Ok(())
    }

    pub(super) fn finish(&mut self, out: &mut Vec<u8>) -> Result<(), EnvelopeError> {
        if self.pieces.is_none() || self.held.len() < TAG {
            return Err(EnvelopeError::Truncated);
        }
        self.open(true, out)
    }

    fn begin(&mut self) -> Result<(), EnvelopeError> {
        let (magic, salt) = self.held.split_at(MAGIC.len());
        if magic != MAGIC {
            return Err(EnvelopeError::NotEncrypted);
        }
        self.pieces = Pieces::new(&self.key, salt, &self.context);
        self.held.clear();
        Ok(())
    }

    fn open(&mut self, last: bool, out: &mut Vec<u8>) -> Result<(), EnvelopeError> {
        let pieces = self.pieces.as_mut().ok_or(EnvelopeError::NotEncrypted)?;
        let nonce = pieces.nonce(last);
        let opened = pieces
            .key
            .open_in_place(nonce, Aad::empty(), &mut self.held);
        let opened = opened.map_err(|_| EnvelopeError::Forged(pieces.number))?;
        out.extend_from_slice(opened);
        self.held.clear();
        if last { Ok(()) } else { pieces.next() }
    }
}

/// The text that identifies a snapshot when its encryption key is derived. The object then decrypts
/// only as the data of this ring, backup and token.
pub fn context(uid: &str, backup: &str, token: dynomite_protocol::token::Token) -> Vec<u8> {
    format!("{uid}/{backup}/{token}").into_bytes()
}
