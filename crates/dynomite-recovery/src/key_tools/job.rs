//! Holds the context of one request from the kubectl plugin: which backups the request may read,
//! which keys it selects, and its progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use dynomite_api::contract::{BackupPlace, KeyRequest, NodeDesired};
use dynomite_bucket::Bucket;
use dynomite_engine::archive::{Write, matches};
use dynomite_protocol::database::Database;
use dynomite_snapshot::layout::Place;

use dynomite_sidecar::job_failure::JobFailure;
use dynomite_sidecar::snapshot::{SnapshotService, upload};

/// Key names are truncated to this many bytes for display.
const SHOWN_MAX: usize = 128;

/// These commands move data from one key to another. Undoing only one of the two keys would lose or
/// duplicate that data.
const MOVES: [&str; 6] = ["RENAME", "RENAMENX", "MOVE", "SMOVE", "LMOVE", "RPOPLPUSH"];

pub(super) struct KeyJob {
    pub(super) service: Arc<SnapshotService>,
    pub(super) desired: Arc<NodeDesired>,
    /// The ring's location in the backup bucket. The operator sets this location, and a request
    /// cannot change it, so no caller can reach another ring's objects.
    pub(super) ring: Place,
    pub(super) upload_interval: Duration,
    store: BackupPlace,
    pattern: String,
    database: Option<u8>,
    percent: AtomicU8,
}

impl KeyJob {
    pub(super) fn new(
        service: Arc<SnapshotService>,
        desired: Option<Arc<NodeDesired>>,
        request: &KeyRequest,
    ) -> Result<Self> {
        let order = desired.as_ref().and_then(|it| it.archive.clone());
        let (desired, order) = desired
            .zip(order)
            .context("it has no archive: the ring's condition LogArchived says why")?;
        Ok(Self {
            service,
            ring: upload::place(&order.place.prefix, &desired.cluster)?,
            desired,
            upload_interval: Duration::from_secs(order.interval_seconds.into()),
            store: order.place,
            pattern: request.pattern.clone(),
            database: request.database,
            percent: AtomicU8::new(0),
        })
    }

    pub(super) fn bucket(&self) -> Result<Bucket, JobFailure> {
        self.service
            .open(&self.service.with_current_credentials(&self.store))
    }

    fn concerns(&self, database: Database) -> bool {
        self.database.is_none_or(|it| it == database.number())
    }

    pub(super) fn matches(&self, database: Database, key: &[u8]) -> bool {
        self.concerns(database) && matches(self.pattern.as_bytes(), key)
    }

    /// Reduces a write to the keys that the request selects. Returns `None` if the write is
    /// irrelevant to the request.
    pub(super) fn narrow(&self, mut write: Write) -> Option<Write> {
        let is_concerned =
            write.command == "MOVE" || write.database.is_none_or(|it| self.concerns(it));
        let is_named = |key: &bytes::Bytes| matches(self.pattern.as_bytes(), key);
        if !(MOVES.contains(&&*write.command) && write.keys.iter().any(is_named)) {
            write.keys.retain(is_named);
        }
        (is_concerned && (write.is_flush || !write.keys.is_empty())).then_some(write)
    }

    pub(super) fn percent(&self) -> u8 {
        self.percent.load(Ordering::Relaxed)
    }

    pub(super) fn report(&self, done: u64, all: u64) {
        let percent = u8::try_from(done * 100 / all.max(1)).unwrap_or(100);
        self.percent.store(percent, Ordering::Relaxed);
    }
}

/// Formats a key with the quoting that redis-cli accepts. A long key is truncated.
pub(super) fn shown(key: &[u8]) -> String {
    shown_up_to(key, SHOWN_MAX)
}

pub(super) fn shown_up_to(word: &[u8], bytes: usize) -> String {
    let (start, rest) = word.split_at(word.len().min(bytes));
    let text = start.escape_ascii().to_string();
    let quote = if text.is_empty() || text.contains([' ', '\\']) {
        "\""
    } else {
        ""
    };
    format!(
        "{quote}{text}{quote}{}",
        if rest.is_empty() { "" } else { "..." }
    )
}
