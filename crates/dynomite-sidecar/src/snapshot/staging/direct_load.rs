//! Streams an RDB from the bucket straight into the store, without first downloading (staging) it
//! to the volume. This is only for an empty store, which has no data to lose.
//!
//! ```text
//! object ─▶ unpack, verify ─▶ every piece but the last ─▶ store
//!                          └▶ the last, once all of them were right ─▶ store
//! ```
//!
//! A store accepts a copy only after its last byte, so it never accepts an unverified copy.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use dynomite_api::contract::RestoreState;
use dynomite_api::contract::{FAILURE_DIGEST_DIFFERS, RestoreOrder};
use dynomite_protocol::hash::Placement;
use dynomite_snapshot::filter::Duplicates;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::rdb::{Counts, RdbEvent, Reader, RecordKind, ValueType};
use jiff::Timestamp;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::mpsc;

use super::{StagedFile, Staging, StagingInputs, Unpacker, digest};
use crate::copy_stream::{Opened, Primary, Source};
use crate::job_failure::JobFailure;
use crate::snapshot::SnapshotService;
use crate::snapshot::file_writer::Out;
use crate::store::redis::backup::primary::Play;

/// How many buffers of data may queue for the store.
const WAITING: usize = 8;

impl Staging {
    /// Returns the backup manifest's entry for the object, if the store can load that object
    /// unchanged and straight from the bucket.
    pub(super) fn direct<'r>(&self, ready: &'r StagingInputs<'_>) -> Option<&'r Snapshot> {
        match &*ready.parts {
            [part] if self.order.direct && self.keep().is_none() => {
                part.entry.as_ref().filter(|entry| entry.rdb.is_some())
            }
            _ => None,
        }
    }

    /// Prepares a load straight from the bucket. Nothing is written to the volume, and the data
    /// stays in the bucket until the store loads it.
    pub(super) async fn leave(
        &self,
        ready: &StagingInputs<'_>,
        entry: &Snapshot,
    ) -> Result<StagedFile, JobFailure> {
        let counts = entry.counts();
        // Read the object to find the Redis modules that its keys and indexes need, because the
        // backup's manifest does not list them.
        let module_types = if counts.keys.contains_key(&ValueType::Module) {
            self.say(RestoreState::Downloading);
            let nowhere = &mut Nowhere(Vec::new());
            let read = self.write(ready, Duplicates::new(), nowhere).await?;
            read.module_types
        } else {
            self.types_before_keys(ready).await?
        };
        let mut results = self.snapshots.results();
        let current = results.restore.as_ref();
        if current.is_some_and(|report| report.restore == self.order.restore) {
            results.direct = Some((self.order.clone(), entry.raw.bytes));
        }
        Ok(StagedFile {
            digest: digest(&self.order),
            bytes: entry.raw.bytes,
            keys: counts.total(),
            expiring: counts.expiring,
            elsewhere: Counts::from_database(&entry.keys, self.share().first_unreachable()),
            expired: None,
            is_first_group: false,
            module_types,
            other_keys: Counts::from_database(&entry.keys, 1),
        })
    }

    /// Reads the restore's only object up to its first key, and returns the Redis module types that
    /// appear there.
    async fn types_before_keys(
        &self,
        ready: &StagingInputs<'_>,
    ) -> Result<BTreeSet<String>, JobFailure> {
        let (part, mut reader, mut raw) = (&ready.parts[0], Reader::new(), Vec::new());
        let mut source = Unpacker::new(part, Timestamp::now())?;
        let mut object = self.bucket(ready).download(&part.ordered.key).await?;
        let mut is_done = false;
        while !is_done {
            let piece = object.next().await?;
            let mut rest = piece.as_deref().unwrap_or_default();
            while !is_done && (piece.is_none() || !rest.is_empty()) {
                if piece.is_some() {
                    source.push(&mut rest, &mut raw)?;
                } else {
                    is_done = source.finish(&mut raw)?.is_some();
                }
                // Ignore parse errors here, because `source` verifies the same bytes and reports
                // their errors.
                let _ = reader.read_all(&std::mem::take(&mut raw), |event| {
                    is_done |= event == RdbEvent::Began(RecordKind::Entry);
                    Ok(())
                });
            }
        }
        Ok(reader.module_types())
    }
}

struct Nowhere(Vec<u8>);

impl Out for Nowhere {
    fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }

    async fn hand_over(&mut self) -> Result<(), JobFailure> {
        self.0.clear();
        Ok(())
    }
}

/// The data of a restore that stays in the bucket, and is streamed to the store when the store asks
/// for it.
#[derive(Clone, Debug)]
pub(crate) struct Direct {
    snapshots: Arc<SnapshotService>,
    order: RestoreOrder,
    length: u64,
}

impl Direct {
    pub(crate) fn into_primary(self, history: String) -> (Arc<dyn Primary>, u64) {
        let (length, source) = (self.length, Box::new(self));
        (Arc::new(Play { history, source }), length)
    }

    async fn pour(&self, full: &Full, empty: mpsc::Receiver<Vec<u8>>) -> Result<(), JobFailure> {
        let order = RestoreOrder {
            place: self.snapshots.with_current_credentials(&self.order.place),
            ..self.order.clone()
        };
        let staging = Staging {
            snapshots: Arc::clone(&self.snapshots),
            order,
            placement: Placement::default(),
        };
        let ready = staging.look()?;
        let mut pipe = Pipe {
            filling: Vec::new(),
            held: Vec::new(),
            left: self.length,
            full: full.clone(),
            empty,
        };
        staging.write(&ready, Duplicates::new(), &mut pipe).await?;
        pipe.close().await
    }
}

impl Source for Direct {
    fn open(&self) -> Pin<Box<dyn Future<Output = io::Result<Opened>> + Send + '_>> {
        let (full, pieces) = mpsc::channel(WAITING);
        let (given, empty) = mpsc::channel(WAITING);
        let direct = self.clone();
        self.snapshots.worker.spawn(async move {
            let poured = tokio::select! {
                poured = direct.pour(&full, empty) => poured,
                // Stop, because the store has disconnected. It will request a new copy.
                () = full.closed() => return,
            };
            if let Err(broken) = poured {
                let _ = full.send(Err(io::Error::other(broken.message))).await;
            }
        });
        let data = Box::pin(Pieces {
            full: pieces,
            piece: Vec::new(),
            at: 0,
            given,
        });
        let length = self.length;
        Box::pin(async move { Ok(Opened { length, data }) })
    }
}

type Full = mpsc::Sender<io::Result<Vec<u8>>>;

/// Forwards buffers of data to the store, but always holds the latest buffer back until the next
/// one arrives. So the store gets the last bytes only after all data was verified.
struct Pipe {
    filling: Vec<u8>,
    held: Vec<u8>,
    /// How many more bytes are expected, according to the backup's manifest.
    left: u64,
    full: Full,
    empty: mpsc::Receiver<Vec<u8>>,
}

impl Pipe {
    async fn send(&self, piece: Vec<u8>) -> Result<(), JobFailure> {
        if piece.is_empty() {
            return Ok(());
        }
        let gone = |_| JobFailure::retryable("StoreAway", "the store has stopped reading the data");
        self.full.send(Ok(piece)).await.map_err(gone)
    }

    /// Sends the last piece. Call it only after all data was verified.
    async fn close(mut self) -> Result<(), JobFailure> {
        self.hand_over().await?;
        let last = std::mem::take(&mut self.held);
        self.send(last).await
    }
}

impl Out for Pipe {
    fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.filling
    }

    async fn hand_over(&mut self) -> Result<(), JobFailure> {
        let length = self.filling.len() as u64;
        self.left = self.left.checked_sub(length).ok_or_else(|| {
            let message = "it has more bytes than the manifest says: the object was changed";
            JobFailure::permanent(FAILURE_DIGEST_DIFFERS, message)
        })?;
        let next = self.empty.try_recv().unwrap_or_default();
        let latest = std::mem::replace(&mut self.filling, next);
        let before = std::mem::replace(&mut self.held, latest);
        self.send(before).await
    }
}

struct Pieces {
    full: mpsc::Receiver<io::Result<Vec<u8>>>,
    piece: Vec<u8>,
    /// How many bytes of `piece` were read already.
    at: usize,
    given: mpsc::Sender<Vec<u8>>,
}

impl AsyncRead for Pieces {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.at == self.piece.len() {
            let Some(next) = ready!(self.full.poll_recv(context)) else {
                return Poll::Ready(Ok(()));
            };
            let mut read = std::mem::replace(&mut self.piece, next?);
            self.at = 0;
            read.clear();
            // Return the buffer for reuse, unless enough buffers are queued.
            let _ = self.given.try_send(read);
        }
        let rest = &self.piece[self.at..];
        let length = rest.len().min(buffer.remaining());
        buffer.put_slice(&rest[..length]);
        self.at += length;
        Poll::Ready(Ok(()))
    }
}

impl SnapshotService {
    /// The data of a restore, if it is to go from the bucket straight into the store.
    pub(crate) fn direct(self: &Arc<Self>, restore: &str) -> Option<Direct> {
        let results = self.results();
        let left = results.direct.as_ref();
        let (order, length) = left.filter(|(order, _)| order.restore == restore)?;
        Some(Direct {
            snapshots: Arc::clone(self),
            order: order.clone(),
            length: *length,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::file_writer::BUFFER;

    #[tokio::test]
    async fn the_end_is_held_back_also_where_it_fills_a_piece() {
        let (full, mut pieces) = mpsc::channel(WAITING);
        let (_, empty) = mpsc::channel(WAITING);
        let mut pipe = Pipe {
            filling: Vec::new(),
            held: Vec::new(),
            left: 2 * BUFFER as u64,
            full,
            empty,
        };
        for _ in 0..2 {
            pipe.buffer().resize(BUFFER, 7);
            pipe.pass().await.expect("is taken");
        }
        assert!(pieces.try_recv().is_ok());
        assert!(
            pieces.try_recv().is_err(),
            "nobody has said that it is right"
        );
        pipe.close().await.expect("is taken");
        let last = pieces.recv().await.expect("it comes").expect("is no error");
        assert_eq!(last.len(), BUFFER);
        assert!(pieces.recv().await.is_none());
    }
}
