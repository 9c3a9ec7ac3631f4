//! Compresses and encrypts an RDB stream into an object for the bucket, and reverses that.
//!
//! ```text
//! RDB ──▶ zstd, one frame ──▶ magic, salt, sealed pieces ──▶ object
//! ```
//!
//! Both steps are optional. [`Pack`] produces the object, and [`Unpack`] reads it. Each buffers a
//! few pieces at most, and computes the object's digest as it streams.

mod encryption;

use std::io;

use sha2::{Digest, Sha256};
use zstd::stream::raw::{CParameter, DParameter, Decoder, Encoder, Operation};

use crate::contents::Extent;
use crate::manifest::Compression;
use crate::sha256;
use encryption::{Open, Seal};

pub use encryption::{EncryptionKey, OVERHEAD, SALT, context};

/// The zstd level. Higher levels take several times as long and save only a few percent.
pub const LEVEL: i32 = 1;

/// The zstd settings for data that hardly compresses. They save time, because the compressor
/// examines few bytes, and its buffers stay in the CPU cache.
const LIGHT: [CParameter; 2] = [CParameter::CompressionLevel(-20), CParameter::WindowLog(16)];

/// Approximate limit of the bytes that one call returns, so that a small compressed input cannot
/// fill the memory.
pub const OUTPUT: usize = 256 << 10;

/// The largest zstd window that is accepted, as a power of two. It limits the memory for
/// decompression. Level 1 uses a smaller window.
const WINDOW: u32 = 23;

/// The size of the output buffer for one call of zstd.
const STEP: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub enum EnvelopeError {
    #[error("compression failed: {0}")]
    Compress(#[source] io::Error),
    #[error("compressed data is damaged: {0}")]
    Damaged(#[source] io::Error),
    #[error("the object is not encrypted as the manifest says")]
    NotEncrypted,
    /// Authentication failed: the key or the object's context is wrong, or bytes were changed,
    /// moved or truncated.
    #[error(
        "piece {0} is not what was encrypted here with this key: the object was changed, truncated or \
         replaced, or the key is wrong"
    )]
    Forged(u32),
    /// The object has so many encrypted pieces that their counter overflowed.
    #[error("no object can be larger than 256 TiB")]
    TooLong,
    #[error("the object ends in the middle")]
    Truncated,
    #[error("bytes follow the end of the compressed data")]
    Trailing,
}

/// Compresses and encrypts bytes into an object.
pub struct Pack {
    zstd: Option<Encoder<'static>>,
    seal: Option<Seal>,
    step: Vec<u8>,

    stored: Stored,
}

/// Decrypts and decompresses an object.
pub struct Unpack {
    open: Option<Open>,
    zstd: Option<Decoder<'static>>,
    step: Vec<u8>,
    /// Decrypted bytes. Those from the offset `taken` on still wait for decompression.
    between: Vec<u8>,
    taken: usize,
    /// Whether the decompressor has filled its output buffer, and so may have more output without
    /// more input.
    full: bool,
    /// Whether the decompressor has reached the end of the compressed data.
    ended: bool,
    /// Whether the last piece has been decrypted.
    opened: bool,
    stored: Stored,
}

/// The size and the running digest of an object.
#[derive(Default)]
struct Stored {
    bytes: u64,
    sha256: Sha256,
    skips_digest: bool,
}

impl Stored {
    fn update(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        if !self.skips_digest {
            self.sha256.update(bytes);
        }
    }

    fn extent(&self) -> Extent {
        Extent {
            bytes: self.bytes,
            sha256: sha256::Sha256(self.sha256.clone().finalize().into()),
        }
    }
}

/// The inputs of an object's encryption.
pub struct Secret<'a> {
    /// The key, which many objects share.
    pub key: &'a EncryptionKey,
    /// A random salt for each object. It must never be reused with the same key.
    pub salt: [u8; SALT],
    /// Bytes that identify the object, such as its backup and its token. Decryption succeeds only
    /// with the same bytes.
    pub context: &'a [u8],
}

impl Pack {
    pub fn new(
        compression: Compression,
        secret: Option<&Secret<'_>>,
    ) -> Result<Self, EnvelopeError> {
        let zstd = match compression {
            Compression::None => None,
            Compression::Zstd => {
                let mut zstd = Encoder::new(LEVEL).map_err(EnvelopeError::Compress)?;
                let checked = CParameter::ChecksumFlag(true);
                zstd.set_parameter(checked)
                    .map_err(EnvelopeError::Compress)?;
                Some(zstd)
            }
        };
        Ok(Self {
            zstd,
            seal: secret.map(Seal::new),
            step: vec![0; STEP],
            stored: Stored::default(),
        })
    }

    /// Skips SHA-256 to save time, for content that has its own checksums. The returned digest is
    /// then meaningless.
    pub(crate) fn without_digest(mut self) -> Self {
        self.stored.skips_digest = true;
        self
    }

    /// Switches to the fastest compression. Call it before the first bytes.
    pub(crate) fn compress_lightly(&mut self) -> Result<(), EnvelopeError> {
        if let Some(zstd) = &mut self.zstd {
            for parameter in LIGHT {
                zstd.set_parameter(parameter)
                    .map_err(EnvelopeError::Compress)?;
            }
        }
        Ok(())
    }

    /// Takes bytes and appends the finished part of the object to `out`.
    pub fn push(&mut self, mut bytes: &[u8], out: &mut Vec<u8>) -> Result<(), EnvelopeError> {
        let Some(zstd) = &mut self.zstd else {
            return store(&mut self.seal, &mut self.stored, bytes, out);
        };
        while !bytes.is_empty() {
            let run = zstd.run_on_buffers(bytes, &mut self.step);
            let run = run.map_err(EnvelopeError::Compress)?;
            bytes = &bytes[run.bytes_read..];
            let packed = &self.step[..run.bytes_written];
            store(&mut self.seal, &mut self.stored, packed, out)?;
        }
        Ok(())
    }

    /// Appends the rest, and returns the object's size and digest.
    pub fn finish(mut self, out: &mut Vec<u8>) -> Result<Extent, EnvelopeError> {
        if let Some(zstd) = &mut self.zstd {
            loop {
                let mut step = zstd::zstd_safe::OutBuffer::around(self.step.as_mut_slice());
                let left = zstd
                    .finish(&mut step, true)
                    .map_err(EnvelopeError::Compress)?;
                store(&mut self.seal, &mut self.stored, step.as_slice(), out)?;
                if left == 0 {
                    break;
                }
            }
        }
        if let Some(seal) = self.seal {
            let from = out.len();
            seal.finish(out)?;
            self.stored.update(&out[from..]);
        }
        Ok(self.stored.extent())
    }
}

fn store(
    seal: &mut Option<Seal>,
    stored: &mut Stored,
    bytes: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), EnvelopeError> {
    let from = out.len();
    match seal {
        Some(seal) => seal.push(bytes, out)?,
        None => out.extend_from_slice(bytes),
    }
    stored.update(&out[from..]);
    Ok(())
}

impl Unpack {
    /// Starts to decrypt and decompress an object. The salt is read from the object itself. The
    /// output is known to be complete only after [`finish`](Self::finish) has succeeded.
    pub fn new(
        compression: Compression,
        secret: Option<(&EncryptionKey, &[u8])>,
    ) -> Result<Self, EnvelopeError> {
        let zstd = match compression {
            Compression::None => None,
            Compression::Zstd => {
                let mut zstd = Decoder::new().map_err(EnvelopeError::Damaged)?;
                let window = DParameter::WindowLogMax(WINDOW);
                zstd.set_parameter(window).map_err(EnvelopeError::Damaged)?;
                Some(zstd)
            }
        };
        Ok(Self {
            open: secret.map(|(key, context)| Open::new(key, context)),
            zstd,
            step: vec![0; STEP],
            between: Vec::new(),
            taken: 0,
            full: false,
            ended: false,
            opened: false,
            stored: Stored::default(),
        })
    }

    /// Skips SHA-256 to save time, for content that has its own checksums. The returned digest is
    /// then meaningless.
    pub(crate) fn without_digest(mut self) -> Self {
        self.stored.skips_digest = true;
        self
    }

    /// Consumes bytes of `input` and appends up to about [`OUTPUT`] bytes to `out`. Call it until
    /// the input is empty.
    pub fn push(&mut self, input: &mut &[u8], out: &mut Vec<u8>) -> Result<(), EnvelopeError> {
        let limit = out.len() + OUTPUT;
        loop {
            self.decompress(out, limit)?;
            if out.len() >= limit || input.is_empty() {
                return Ok(());
            }
            let (piece, rest) = input.split_at(input.len().min(STEP));
            *input = rest;
            self.stored.update(piece);
            match &mut self.open {
                Some(open) => open.push(piece, &mut self.between)?,
                None => self.between.extend_from_slice(piece),
            }
        }
    }

    /// Appends the remaining output to `out`, at most about [`OUTPUT`] bytes in each call. After
    /// the last input, call it until it returns the object's size and digest.
    pub fn finish(&mut self, out: &mut Vec<u8>) -> Result<Option<Extent>, EnvelopeError> {
        if !self.opened {
            if let Some(open) = &mut self.open {
                open.finish(&mut self.between)?;
            }
            self.opened = true;
        }
        let limit = out.len() + OUTPUT;
        self.decompress(out, limit)?;
        if self.full || self.taken < self.between.len() {
            return Ok(None);
        }
        if self.zstd.is_some() && !self.ended {
            return Err(EnvelopeError::Truncated);
        }
        Ok(Some(self.stored.extent()))
    }

    /// Decompresses the decrypted bytes into `out`.
    fn decompress(&mut self, out: &mut Vec<u8>, limit: usize) -> Result<(), EnvelopeError> {
        let Some(zstd) = &mut self.zstd else {
            out.append(&mut self.between);
            return Ok(());
        };
        while out.len() < limit && (self.full || self.taken < self.between.len()) {
            if self.ended {
                return Err(EnvelopeError::Trailing);
            }
            let run = zstd.run_on_buffers(&self.between[self.taken..], &mut self.step);
            let run = run.map_err(EnvelopeError::Damaged)?;
            self.taken += run.bytes_read;
            out.extend_from_slice(&self.step[..run.bytes_written]);
            self.ended = run.remaining == 0;
            self.full = !self.ended && run.bytes_written == self.step.len();
        }
        if self.taken == self.between.len() {
            self.between.clear();
            self.taken = 0;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
