//! Streams a snapshot from a store to an object in a bucket and back, and verifies it in both
//! directions.

use jiff::Timestamp;

use crate::contents::{Contents, Extent, SnapshotFormat};
use crate::envelope::{self, EncryptionKey, Pack, Secret, Unpack, context};
use crate::manifest::{Compression, Manifest, Snapshot};
use crate::rdb::{self, Verifier};
use crate::tar_stream::{TarError, TarVerifier};

#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The RDB is broken or incomplete.
    #[error(transparent)]
    Rdb(#[from] rdb::RdbError),
    #[error(transparent)]
    Tar(#[from] TarError),
    /// Compression, encryption, or their reversal has failed.
    #[error(transparent)]
    Envelope(#[from] envelope::EnvelopeError),
    #[error("the object is encrypted with key `{0}`, which is not available")]
    Key(String),
    #[error("{what} is {found}, and the manifest says {expected}: the object was changed")]
    Differs {
        what: &'static str,
        found: String,
        expected: String,
    },
}

enum ContentVerifier {
    Rdb(Box<Verifier>),
    Tar(Box<TarVerifier>),
}

impl ContentVerifier {
    fn new(format: SnapshotFormat, now: Timestamp) -> Self {
        match format {
            SnapshotFormat::Rdb => Self::Rdb(Box::new(Verifier::new(now))),
            SnapshotFormat::Tar => Self::Tar(Box::default()),
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Self::Rdb(verifier) => verifier.bytes(),
            Self::Tar(verifier) => verifier.bytes(),
        }
    }

    fn update(&mut self, bytes: &[u8]) -> Result<(), TransferError> {
        match self {
            Self::Rdb(verifier) => Ok(verifier.update(bytes)?),
            Self::Tar(verifier) => Ok(verifier.update(bytes)?),
        }
    }

    fn finish(self) -> Result<Contents, TransferError> {
        Ok(match self {
            Self::Rdb(verifier) => verifier.finish()?.into(),
            Self::Tar(verifier) => Contents {
                raw: verifier.finish()?,
                rdb: None,
            },
        })
    }
}

impl Manifest {
    /// The text that identifies one of the backup's snapshots when its encryption key is derived.
    /// See [`context`].
    pub fn context(&self, snapshot: &Snapshot) -> Vec<u8> {
        context(&self.ring.uid, &self.backup.id, snapshot.token)
    }
}

/// Verifies a snapshot as a store sends it, and compresses and encrypts it for the upload.
pub struct SnapshotEncoder {
    verifier: ContentVerifier,
    /// Compresses and encrypts; `None` if neither is wanted. The snapshot's digest is then also the
    /// uploaded object's digest.
    pack: Option<Pack>,
}

impl SnapshotEncoder {
    /// Starts encoding. Keys that expire by `now` are counted as expired.
    pub fn new(
        format: SnapshotFormat,
        compression: Compression,
        secret: Option<&Secret<'_>>,
        now: Timestamp,
    ) -> Result<Self, TransferError> {
        Ok(Self {
            verifier: ContentVerifier::new(format, now),
            pack: match (compression, secret) {
                (Compression::None, None) => None,
                _ => Some(Pack::new(compression, secret)?),
            },
        })
    }

    /// Bytes that the store sent so far.
    pub fn bytes(&self) -> u64 {
        self.verifier.bytes()
    }

    /// Consumes bytes from the store and returns the bytes to upload: either `raw` itself, or the
    /// new content of `out`. After an error, the caller must not complete the upload.
    pub fn push<'a>(
        &mut self,
        raw: &'a [u8],
        out: &'a mut Vec<u8>,
    ) -> Result<&'a [u8], TransferError> {
        self.verifier.update(raw)?;
        let Some(pack) = &mut self.pack else {
            return Ok(raw);
        };
        out.clear();
        pack.push(raw, out)?;
        Ok(out)
    }

    /// Call this after the store's last byte. Appends the rest of the object to `out`, and returns
    /// a summary of the snapshot and the object's size and digest. The caller may complete the
    /// upload only after this has succeeded.
    pub fn finish(self, out: &mut Vec<u8>) -> Result<(Contents, Extent), TransferError> {
        let contents = self.verifier.finish()?;
        let stored = match self.pack {
            Some(pack) => pack.finish(out)?,
            None => contents.raw,
        };
        Ok((contents, stored))
    }
}

/// Decrypts and decompresses a downloaded snapshot, and verifies its size and digest against the
/// backup manifest.
pub struct SnapshotDecoder {
    snapshot: Snapshot,
    /// Decrypts and decompresses; `None` if the object is neither encrypted nor compressed.
    unpack: Option<Unpack>,
    verifier: Option<ContentVerifier>,
    /// How many bytes of the object were consumed.
    taken: u64,
}

impl SnapshotDecoder {
    /// Starts decoding the object of `snapshot`. If the object is encrypted, `key` must be the key
    /// whose id the snapshot records.
    pub fn new(
        manifest: &Manifest,
        snapshot: &Snapshot,
        key: Option<&EncryptionKey>,
        now: Timestamp,
    ) -> Result<Self, TransferError> {
        Self::of(snapshot, &manifest.context(snapshot), key, now)
    }

    /// Like [`new`](Self::new), but without the whole backup manifest. The caller passes the
    /// snapshot's encryption [`context`] instead.
    pub fn of(
        snapshot: &Snapshot,
        context: &[u8],
        key: Option<&EncryptionKey>,
        now: Timestamp,
    ) -> Result<Self, TransferError> {
        let secret = match (&snapshot.encryption, key) {
            (None, _) => None,
            (Some(_), Some(key)) => Some((key, context)),
            (Some(encryption), None) => return Err(TransferError::Key(encryption.key_id.clone())),
        };
        Ok(Self {
            unpack: match (snapshot.compression, secret) {
                (Compression::None, None) => None,
                (compression, secret) => Some(Unpack::new(compression, secret)?),
            },
            snapshot: snapshot.clone(),
            verifier: Some(ContentVerifier::new(snapshot.format(), now)),
            taken: 0,
        })
    }

    /// Consumes bytes of `object` and appends a bounded part of the snapshot to `raw`. Call it
    /// until `object` is empty. The caller may save the output, but must not let a store load it
    /// before [`finish`](Self::finish) has succeeded.
    pub fn push(&mut self, object: &mut &[u8], raw: &mut Vec<u8>) -> Result<(), TransferError> {
        let before = object.len();
        let from = raw.len();
        if let Some(unpack) = &mut self.unpack {
            unpack.push(object, raw)?;
        } else {
            raw.extend_from_slice(object);
            *object = &[];
        }
        self.taken += (before - object.len()) as u64;
        // Fail as soon as the object is larger than expected, instead of downloading a wrong object
        // to its end.
        if self.taken > self.snapshot.stored.bytes {
            return Err(differ(
                "the object's size",
                &format!("{} or more", self.taken),
                &self.snapshot.stored.bytes,
            ));
        }
        self.verify(&raw[from..])
    }

    /// Appends more of the snapshot to `raw`. After the object's last byte, call this until it
    /// returns the summary of the verified snapshot.
    pub fn finish(&mut self, raw: &mut Vec<u8>) -> Result<Option<Contents>, TransferError> {
        let from = raw.len();
        let packed = match &mut self.unpack {
            Some(unpack) => unpack.finish(raw)?.map(Some),
            None => Some(None),
        };
        self.verify(&raw[from..])?;
        let (Some(packed), Some(verifier)) = (packed, self.verifier.take_if(|_| packed.is_some()))
        else {
            return Ok(None);
        };
        let contents = verifier.finish()?;
        let stored = packed.unwrap_or(contents.raw);
        let Snapshot {
            stored: expected_stored,
            raw: expected,
            ..
        } = &self.snapshot;
        same("the object's size", &stored.bytes, &expected_stored.bytes)?;
        same(
            "the object's SHA-256",
            &stored.sha256,
            &expected_stored.sha256,
        )?;
        let raw = contents.raw;
        same("the snapshot's size", &raw.bytes, &expected.bytes)?;
        same("the snapshot's SHA-256", &raw.sha256, &expected.sha256)?;
        Ok(Some(contents))
    }

    fn verify(&mut self, raw: &[u8]) -> Result<(), TransferError> {
        if let Some(verifier) = &mut self.verifier {
            verifier.update(raw)?;
        }
        Ok(())
    }
}

fn same<T: PartialEq + ToString>(
    what: &'static str,
    found: &T,
    expected: &T,
) -> Result<(), TransferError> {
    if found == expected {
        return Ok(());
    }
    Err(differ(what, found, expected))
}

fn differ(what: &'static str, found: &impl ToString, expected: &impl ToString) -> TransferError {
    TransferError::Differs {
        what,
        found: found.to_string(),
        expected: expected.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::envelope::SALT;
    use crate::manifest::tests::manifest;

    const REDIS_7: &[u8] = include_bytes!("../fixtures/redis-7.0.rdb");

    fn key() -> EncryptionKey {
        EncryptionKey::new([3; 32])
    }

    /// Encodes a real RDB file for upload, and builds a backup manifest for it.
    fn upload(compression: Compression, encrypted: bool) -> (Manifest, Vec<u8>) {
        let mut manifest = manifest(&[5]);
        let (key, context) = (key(), manifest.context(&manifest.snapshots[0]));
        let secret = Secret {
            key: &key,
            salt: [1; SALT],
            context: &context,
        };
        let secret = encrypted.then_some(&secret);
        let mut upload = SnapshotEncoder::new(
            SnapshotFormat::Rdb,
            compression,
            secret,
            Timestamp::UNIX_EPOCH,
        )
        .expect("begins");
        let (mut object, mut packed) = (Vec::new(), Vec::new());
        for piece in REDIS_7.chunks(100) {
            object.extend_from_slice(upload.push(piece, &mut packed).expect("in order"));
        }
        let (contents, stored) = upload.finish(&mut object).expect("whole");
        let snapshot = &mut manifest.snapshots[0];
        snapshot.raw = contents.raw;
        snapshot.stored = stored;
        snapshot.compression = compression;
        if !encrypted {
            snapshot.encryption = None;
        }
        (manifest, object)
    }

    fn download(manifest: &Manifest, object: &[u8]) -> Result<Vec<u8>, TransferError> {
        let key = key();
        let snapshot = &manifest.snapshots[0];
        let mut download =
            SnapshotDecoder::new(manifest, snapshot, Some(&key), Timestamp::UNIX_EPOCH)?;
        let mut raw = Vec::new();
        for mut piece in object.chunks(77) {
            while !piece.is_empty() {
                download.push(&mut piece, &mut raw)?;
            }
        }
        while download.finish(&mut raw)?.is_none() {}
        Ok(raw)
    }

    fn kinds() -> impl Iterator<Item = (Compression, bool)> {
        let compressions = [Compression::None, Compression::Zstd].into_iter();
        compressions.flat_map(|compression| [(compression, false), (compression, true)])
    }

    #[test]
    fn an_uploaded_snapshot_downloads_unchanged() {
        for (compression, encrypted) in kinds() {
            let (manifest, object) = upload(compression, encrypted);
            let raw = download(&manifest, &object).expect("whole");
            assert!(raw == REDIS_7, "{compression:?} {encrypted}");
        }
    }

    #[test]
    fn broken_stream_completes_no_object() {
        let now = Timestamp::UNIX_EPOCH;
        let mut upload = SnapshotEncoder::new(SnapshotFormat::Rdb, Compression::None, None, now)
            .expect("begins");
        let mut object = Vec::new();
        let cut = &REDIS_7[..REDIS_7.len() - 1];
        upload.push(cut, &mut object).expect("so far");
        assert!(matches!(
            upload.finish(&mut object),
            Err(TransferError::Rdb(_))
        ));
    }

    #[test]
    fn object_of_another_backup_is_refused() {
        let (manifest, object) = upload(Compression::Zstd, true);
        let mut other = manifest.clone();
        other.backup.id = other.backup.id.replace("before", "after");
        let error = download(&other, &object).expect_err("moved");
        assert!(matches!(error, TransferError::Envelope(_)), "{error}");
        let now = Timestamp::UNIX_EPOCH;
        let keyless = SnapshotDecoder::new(&manifest, &manifest.snapshots[0], None, now);
        assert!(matches!(keyless, Err(TransferError::Key(_))));
    }

    #[test]
    fn a_valid_object_with_other_content_is_refused() {
        let (manifest, _) = upload(Compression::None, false);
        // Substitute a different file that has the same length and is a valid RDB. Zeroing the
        // checksum does that, because 0 means "no checksum".
        let mut other = REDIS_7.to_vec();
        let end = other.len() - 8;
        other[end..].fill(0);
        let error = download(&manifest, &other).expect_err("another");
        assert!(matches!(error, TransferError::Differs { .. }), "{error}");
        let larger = vec![0; REDIS_7.len() + 1];
        assert!(download(&manifest, &larger).is_err());
    }

    proptest! {
        #[test]
        fn every_changed_or_cut_byte_is_noticed(
            kind in 0_usize..4,
            at in any::<prop::sample::Index>(),
            flip in 1_u8..,
            cut in any::<bool>(),
        ) {
            let (compression, encrypted) = kinds().nth(kind).expect("four");
            let (manifest, mut object) = upload(compression, encrypted);
            let at = at.index(object.len());
            object[at] ^= flip;
            if cut {
                object.truncate(at);
            }
            prop_assert!(download(&manifest, &object).is_err());
        }
    }
}
