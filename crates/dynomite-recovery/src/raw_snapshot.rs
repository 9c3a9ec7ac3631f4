//! Reads one snapshot of a backup, decrypted and decompressed, in pieces of bounded size.

use anyhow::Result;
use bytes::{Buf as _, Bytes};
use dynomite_bucket::{Bucket, Download};
use dynomite_snapshot::envelope::EncryptionKey;
use dynomite_snapshot::manifest::{Manifest, Snapshot};
use dynomite_snapshot::transfer::SnapshotDecoder;
use jiff::Timestamp;

pub(crate) struct RawSnapshot {
    download: Option<Download>,
    decoder: SnapshotDecoder,
    packed: Bytes,
    raw: Vec<u8>,
    is_verified: bool,
}

impl RawSnapshot {
    pub(crate) async fn open(
        bucket: &Bucket,
        directory: &str,
        manifest: &Manifest,
        snapshot: &Snapshot,
        key: Option<&EncryptionKey>,
    ) -> Result<Self> {
        let download = bucket
            .download(&format!("{directory}{}", snapshot.object))
            .await?;
        Ok(Self {
            download: Some(download),
            decoder: SnapshotDecoder::new(manifest, snapshot, key, Timestamp::now())?,
            packed: Bytes::new(),
            raw: Vec::new(),
            is_verified: false,
        })
    }

    /// Returns the next piece of the snapshot. The data is verified against the backup's manifest
    /// only at the end, so do not trust any piece until this method has returned `None`.
    pub(crate) async fn next_piece(&mut self) -> Result<Option<&[u8]>> {
        self.raw.clear();
        while self.raw.is_empty() && !self.is_verified {
            if !self.packed.is_empty() {
                let mut rest = &self.packed[..];
                self.decoder.push(&mut rest, &mut self.raw)?;
                self.packed.advance(self.packed.len() - rest.len());
            } else if let Some(download) = &mut self.download {
                match download.next().await? {
                    Some(piece) => self.packed = piece,
                    None => self.download = None,
                }
            } else {
                self.is_verified = self.decoder.finish(&mut self.raw)?.is_some();
            }
        }
        Ok((!self.raw.is_empty()).then_some(&self.raw))
    }
}
