//! Loads the RSA key that all nodes share. That key encrypts the AES key of each connection, with
//! OAEP and SHA-1.

use std::fs::File;
use std::io::Read as _;
use std::sync::OnceLock;

use rsa::pkcs1::DecodeRsaPrivateKey as _;
use rsa::pkcs8::DecodePrivateKey as _;
use rsa::traits::PublicKeyParts as _;
use rsa::{Generate as _, PrivateKey};
use sha1::Sha1;

use super::CipherError;

/// The most bytes that are read from a key file.
const MAX_KEY_FILE: u64 = 64 * 1024;

/// The largest accepted key, in bits. It is limited, because every new connection blocks the engine
/// for one RSA decryption.
const MAX_KEY_BITS: usize = 4096;

/// The random AES key of one connection. AES-128 uses only its first half.
pub(super) type CipherKey = [u8; 32];

/// The file with the shared RSA key (`pem_key_file`). It is read when the key is first needed.
pub(super) struct KeyFile {
    path: String,
    key: OnceLock<SharedKey>,
}

impl KeyFile {
    pub(super) fn new(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            key: OnceLock::new(),
        }
    }

    #[cfg(test)]
    pub(super) fn holding(key: PrivateKey) -> Self {
        Self {
            path: String::new(),
            key: SharedKey(key).into(),
        }
    }

    /// Returns the RSA key, and reads the file on first use. After a failure, the next call reads
    /// the file again.
    pub(super) fn load(&self) -> Result<&SharedKey, CipherError> {
        if let Some(key) = self.key.get() {
            return Ok(key);
        }
        let key = self.read().map_err(|why| CipherError::KeyFile {
            path: self.path.clone(),
            why,
        })?;
        Ok(self.key.get_or_init(|| key))
    }

    fn read(&self) -> Result<SharedKey, String> {
        let mut bytes = Vec::new();
        File::open(&self.path)
            .and_then(|file| file.take(MAX_KEY_FILE).read_to_end(&mut bytes))
            .map_err(|error| format!("cannot be read: {error}"))?;
        SharedKey::from_pem(&String::from_utf8_lossy(&bytes))
    }
}

pub(super) struct SharedKey(PrivateKey);

impl SharedKey {
    /// Like OpenSSL, reads the first private key of the text, in PKCS #1 or PKCS #8.
    pub(super) fn from_pem(text: &str) -> Result<Self, String> {
        let pkcs1 = || PrivateKey::from_pkcs1_pem(section(text, "RSA PRIVATE KEY")?).ok();
        let pkcs8 = || PrivateKey::from_pkcs8_pem(section(text, "PRIVATE KEY")?).ok();
        let key = pkcs1().or_else(pkcs8);
        let key = key.filter(|key| key.size() * 8 <= MAX_KEY_BITS);
        key.map(Self).ok_or_else(|| {
            format!(
                "has no RSA private key of 1024 to {MAX_KEY_BITS} bits in PEM, without a \
                 passphrase; `openssl genrsa 1024` makes a key that Netflix's engine can use"
            )
        })
    }

    /// Generates the AES key for a new connection. Also returns that key encrypted with RSA, to be
    /// sent to the peer.
    pub(super) fn new_connection_key(&self) -> Result<(CipherKey, Vec<u8>), CipherError> {
        let key = CipherKey::try_generate();
        let key = key.map_err(|error| CipherError::NewKey(error.to_string()))?;
        let block = self.0.as_public_key().oaep_encrypt::<Sha1>(&key);
        let block = block.map_err(|error| CipherError::NewKey(error.to_string()))?;
        Ok((key, block))
    }

    /// Removes the RSA-encrypted AES key from the front of a header's `data` field, and decrypts
    /// it.
    pub(super) fn take_connection_key(&self, data: &mut Vec<u8>) -> Result<CipherKey, CipherError> {
        let block: Vec<u8> = data.drain(..self.0.size().min(data.len())).collect();
        let key = self.0.oaep_decrypt::<Sha1>(&block).ok();
        key.and_then(|key| key.try_into().ok())
            .ok_or(CipherError::PeerKey)
    }
}

/// The PEM section with this label, without the text around it.
fn section<'a>(text: &'a str, label: &str) -> Option<&'a str> {
    let text = &text[text.find(&format!("-----BEGIN {label}-----"))?..];
    let end = format!("-----END {label}-----");
    Some(&text[..text.find(&end)? + end.len()])
}
