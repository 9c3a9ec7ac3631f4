//! Encrypts and decrypts the payload of one message, as Netflix's Dynomite does.
//!
//! That engine encrypts each of its memory buffers separately, as one *chunk*. It uses AES-128-CBC
//! with PKCS #7 padding, and the key as initialisation vector. Nothing marks the end of a chunk, so
//! a receiver expects every chunk but the last to be full.

use aes::Aes128;
use aes::cipher::block_padding::{NoPadding, Pkcs7};
use aes::cipher::{BlockModeDecrypt as _, BlockModeEncrypt as _, InnerIvInit as _, KeyInit as _};
use bytes::{BufMut as _, Bytes, BytesMut};
use dynomite_protocol::dnode::Kind;
use dynomite_protocol::resp::ReplyParser;

use super::shared_key::CipherKey;
use super::uneven_chunks;

pub(super) const BLOCK: usize = 16;

/// The size of a buffer's header in Netflix's Dynomite, on a 64-bit machine. The header is part of
/// `mbuf_size`, so it reduces the size of a chunk.
const MBUF_HEADER: usize = 64;

/// The cipher of one connection, for both directions.
pub(super) struct ChunkCipher {
    aes: Aes128,
    vector: [u8; BLOCK],
    /// The plaintext size of a full chunk. It is a multiple of the block size, so its padding is
    /// one extra block.
    pub(super) full: usize,
}

impl ChunkCipher {
    pub(super) fn new(key: &CipherKey, mbuf_size: usize) -> Self {
        let key: [u8; BLOCK] = std::array::from_fn(|at| key[at]);
        Self {
            aes: Aes128::new(&key.into()),
            vector: key,
            full: (mbuf_size - MBUF_HEADER) / BLOCK * BLOCK,
        }
    }

    pub(super) fn encrypted_length(&self, clear: &[u8]) -> usize {
        clear.chunks(self.full).map(padded_length).sum()
    }

    pub(super) fn encrypt(&self, clear: &[u8], out: &mut BytesMut) {
        out.reserve(self.encrypted_length(clear));
        for chunk in clear.chunks(self.full) {
            let start = out.len();
            out.put_slice(chunk);
            out.resize(start + padded_length(chunk), 0);
            cbc::Encryptor::inner_iv_init(&self.aes, &self.vector.into())
                .encrypt_padded::<Pkcs7>(&mut out[start..], chunk.len())
                .expect("the buffer has room for the padding");
        }
    }

    /// Decrypts a payload, and returns it if it is exactly one RESP message. That check is the only
    /// way to detect corruption, or a wrong guess of the chunk boundaries.
    pub(super) fn decrypt(&self, kind: Kind, encrypted: &[u8]) -> Option<Bytes> {
        let uneven = || uneven_chunks::decrypt(self, kind, encrypted).and_then(one_message);
        let even = self.decrypt_full_chunks(encrypted).and_then(one_message);
        even.or_else(uneven)
    }

    fn decrypt_full_chunks(&self, encrypted: &[u8]) -> Option<BytesMut> {
        let mut clear = BytesMut::with_capacity(encrypted.len());
        for (index, chunk) in encrypted.chunks(self.full + BLOCK).enumerate() {
            let start = index * self.full;
            if clear.len() != start {
                return None;
            }
            clear.put_slice(chunk);
            let length = cbc::Decryptor::inner_iv_init(&self.aes, &self.vector.into())
                .decrypt_padded::<Pkcs7>(&mut clear[start..])
                .ok()?
                .len();
            clear.truncate(start + length);
        }
        Some(clear)
    }

    /// Decrypts one block, with its padding. The first block of a chunk has no `previous` block.
    pub(super) fn decrypt_block(
        &self,
        previous: Option<[u8; BLOCK]>,
        mut block: [u8; BLOCK],
    ) -> Option<[u8; BLOCK]> {
        let vector = previous.unwrap_or(self.vector);
        cbc::Decryptor::inner_iv_init(&self.aes, &vector.into())
            .decrypt_padded::<NoPadding>(&mut block)
            .ok()?;
        Some(block)
    }
}

fn padded_length(chunk: &[u8]) -> usize {
    (chunk.len() / BLOCK + 1) * BLOCK
}

fn one_message(mut clear: BytesMut) -> Option<Bytes> {
    let message = ReplyParser::default().parse(&mut clear, usize::MAX).ok()?;
    message.filter(|_| clear.is_empty())
}
