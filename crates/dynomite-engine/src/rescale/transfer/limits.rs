//! The sizes and waits of a copy. The size of a key is what `MEMORY USAGE` says.

use std::time::Duration;

/// Bytes of a large key in one write, unless a single element is larger.
pub(super) const PIECE_BYTES: usize = 128 << 10;
/// Keys at which a write of whole values is full.
pub(super) const BATCH_KEYS: usize = 128;
/// Elements of a large key in one write.
pub(super) const PIECE_ELEMENTS: usize = 2048;
/// A key takes about as long to move as this many bytes of a value.
pub(super) const KEY_COST: usize = 1024;

/// Size above which a key moves in pieces.
pub(super) const LARGE_KEY: usize = 1 << 20;
/// The same for a key that clients edit, because afterwards only the edits are sent.
pub(super) const EDITED_KEY: usize = 16 << 10;
/// Large keys from which on [`EDITED_KEY`] no longer applies.
pub(super) const MAX_EDITED_KEYS: usize = 16_384;
/// Sizes up to which a store dumps a key, and duplicates a key, in about 100 ms.
pub(super) const MAX_WHOLE_KEY: usize = 8 << 20;
pub(super) const MAX_SNAPSHOT: usize = 128 << 20;
/// Total size of the large keys in progress at which no further key begins.
pub(super) const COPYING_BYTES: usize = 8 << 20;
/// How often the pieces of one key may begin without reaching their end.
pub(super) const MAX_ATTEMPTS: u32 = 5;

/// Memory for the changed keys at which they no longer wait for the end of the scan.
pub(super) const URGENT_CHANGES_BYTES: usize = 8 << 20;
/// Batches of changed keys after which the scan has a turn.
pub(super) const URGENT_BATCHES: u32 = 7;
/// Memory for all unsent changes; beyond, the move fails.
pub(super) const MAX_CHANGES_BYTES: usize = 48 << 20;
/// A key that changes all the time is sent once in this time.
pub(super) const CHANGES_INTERVAL: Duration = Duration::from_millis(10);

/// A backlog that takes some tens of milliseconds to send.
pub(super) const CAUGHT_UP_BYTES: usize = 4 << 20;
/// How long a larger backlog may fail to shrink.
pub(super) const OUTRUN_AFTER: Duration = Duration::from_secs(30);
/// New large keys whose copies count as progress, until the backlog is small again.
pub(super) const MAX_LATE_KEYS: u32 = 64;
