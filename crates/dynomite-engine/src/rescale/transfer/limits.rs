//! Defines the size limits and timeouts for migrating a key range. The size of a key is what
//! `MEMORY USAGE` reports.

use std::time::Duration;

/// The most bytes of a large key in one write, unless a single element is larger.
pub(super) const PIECE_BYTES: usize = 128 << 10;
/// The most small keys in one write.
pub(super) const BATCH_KEYS: usize = 128;
/// The most elements of a large key in one write.
pub(super) const PIECE_ELEMENTS: usize = 2048;
/// The fixed cost of a key: moving a key takes about as long as moving this many bytes of a value.
pub(super) const KEY_COST: usize = 1024;

/// Size above which a key moves in pieces.
pub(super) const LARGE_KEY: usize = 1 << 20;
/// Size above which a key moves in pieces if clients edit it. This is lower, because afterwards
/// only the edits need to be sent.
pub(super) const EDITED_KEY: usize = 16 << 10;
/// [`EDITED_KEY`] applies only while fewer keys than this are moving in pieces.
pub(super) const MAX_EDITED_KEYS: usize = 16_384;
/// The largest keys that a store can `DUMP` (`MAX_WHOLE_KEY`) and `COPY` (`MAX_SNAPSHOT`) in about
/// 100 ms.
pub(super) const MAX_WHOLE_KEY: usize = 8 << 20;
pub(super) const MAX_SNAPSHOT: usize = 128 << 20;
/// No further large key is started while the large keys in progress have at least this total size.
pub(super) const COPYING_BYTES: usize = 8 << 20;
/// How often the copy of one large key may start without finishing, before the migration fails.
pub(super) const MAX_ATTEMPTS: u32 = 5;

/// Keys that clients have changed are normally sent only after the scan of all keys. They are sent
/// earlier once their list uses this much memory.
pub(super) const URGENT_CHANGES_BYTES: usize = 8 << 20;
/// After this many batches of changed keys, one batch of scanned keys is sent.
pub(super) const URGENT_BATCHES: u32 = 7;
/// Memory limit for all unsent changes. Above it, the migration fails.
pub(super) const MAX_CHANGES_BYTES: usize = 48 << 20;
/// A key that changes constantly is sent at most once per interval.
pub(super) const CHANGES_INTERVAL: Duration = Duration::from_millis(10);

/// A migration has caught up when at most this many bytes remain to be sent, which takes some tens
/// of milliseconds.
pub(super) const CAUGHT_UP_BYTES: usize = 4 << 20;
/// The migration fails if its unsent data is above [`CAUGHT_UP_BYTES`] and does not shrink for this
/// long.
pub(super) const OUTRUN_TIMEOUT: Duration = Duration::from_secs(30);
/// Copying a large key that clients have written during the migration counts as progress, but only
/// for this many keys. The count restarts when little data remains unsent.
pub(super) const MAX_LATE_KEYS: u32 = 64;
