//! The waits and sizes of the order. No wait here makes an entry count as committed.
//!
//! Silence is counted in ticks, not in time: a process that was stopped sees one tick, and reads
//! its input before it gives a replica up.

use std::time::Duration;

/// How often to call [`Replica::tick`](crate::Replica::tick).
pub const TICK: Duration = Duration::from_millis(50);

/// Ticks of silence after which a replica is not heard any more.
pub(crate) const SILENT: u32 = 10;
/// The same during a slow or large request, and after many elections.
pub(crate) const MOST_PATIENCE: u32 = 4 * SILENT;
/// Ticks without leader or majority after which a replica goes on alone, at `DC_ONE`.
pub(crate) const ALONE: u32 = 20;
/// Ticks in which a process that was stopped reads the heartbeats that have waited for it.
pub(crate) const OLD_HEARTBEATS: u32 = 2;
/// Ticks in a second.
pub const SECOND: u32 = 20;
/// Ticks for which the preferred replica must have followed before it leads again.
pub(crate) const HAND_BACK: u32 = 30 * SECOND;

/// Ticks for which a candidate waits for votes while a replica saves its hard state, and at most.
pub(crate) const SLOW_VOTE: u32 = 10 * SECOND;
/// Ticks between two serials of a busy, durable replica. A copy of its volume is exposed from this age on.
pub(crate) const NEW_SERIAL: u32 = 5 * SECOND;
/// Ticks for which a peer may read its backlog.
pub(crate) const FETCH: u32 = 5 * SECOND;
/// Ticks for which a node that resumes with the best files leaves the election to the other replicas.
pub(crate) const NO_MAJORITY: u32 = 5 * SECOND;
/// Ticks without progress after which a node that resumes copies instead.
pub(crate) const RESUME: u32 = 15 * SECOND;
/// Ticks for which a replica waits for a leader that can merge its writes.
pub(crate) const MERGE: u32 = 60 * SECOND;
/// Ticks for which a copy of an unelected leader waits for that leader, before it may lead itself.
pub(crate) const EARLIER_ENTRIES: u32 = 5 * SECOND;

/// The elections that a takeover skips, so that it outranks any term of a voter that it has given up.
pub(crate) const TAKEOVER: u64 = 256;

/// Ticks between two heartbeats to another datacenter.
pub(crate) const BEACON: u32 = 5;
/// Ticks of silence after which a replica there is not heard any more, and after which its channel ends.
pub(crate) const SILENT_CHANNEL: u32 = 3 * SILENT;
pub(crate) const DEAD_CHANNEL: u32 = 5 * SECOND;

/// A leader acknowledges `DC_ONE` writes at once only if a majority has heard it within this time.
/// It is shorter than [`SILENT`], so a leader that was stalled waits instead of writing an uncommitted suffix.
pub(crate) const RECENTLY_HEARD: Duration = Duration::from_millis(350);
/// A follower that has not been in sync for this long answers no reads.
pub(crate) const LAGGING: Duration = Duration::from_secs(1);
/// A shorter delay never makes a replica slow, however quick its peers are.
pub(crate) const NOTABLE_DELAY: Duration = Duration::from_millis(10);
/// How long entries stay that all replicas have: a request that is sent again finds its answer.
pub(crate) const ENTRY_KEPT: Duration = Duration::from_secs(1);
/// How long the last request id of a coordinator is remembered.
pub(crate) const ORIGIN_KEPT: Duration = Duration::from_mins(10);
/// After so long without a stamp, an entry without effects gets one.
pub(crate) const STAMP_PAUSE: Duration = Duration::from_secs(1);
/// Clocks that differ by less count as equal, so that replicas store the same expiry times.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 1000;

/// A log keeps its beginning while it has fewer entries, and none has an effect.
pub(crate) const FIRST_ENTRIES: u64 = 32;
/// Bytes of entries that are kept for a replica that is away, beside the largest entry.
pub(crate) const LOG_BYTES: u64 = 64 << 20;
/// Bytes of entries that are kept although all replicas have them.
pub(crate) const SPARE_LOG_BYTES: u64 = 4 << 20;
/// Bytes of answered entries after which a heartbeat does not wait for its tick.
pub(crate) const ANNOUNCED_BYTES: u64 = SPARE_LOG_BYTES / 2;
/// Bytes that a follower may lag before the leader waits for it.
pub(crate) const WINDOW_BYTES: u64 = 16 << 20;
/// Bytes from which a request, its answer or its effects keep the replicas busy for a while.
pub const LARGE_BYTES: usize = 8 << 20;
/// Bytes of answers in the log: of one answer, of all answers, and of an answer that always fits.
pub(crate) const LOGGED_ANSWER_BYTES: usize = 4 << 20;
pub(crate) const LOGGED_ANSWERS_BYTES: u64 = 16 << 20;
pub(crate) const SMALL_ANSWER_BYTES: usize = 128;
/// Bytes of entries or requests in one message, unless one of them is larger.
pub const MESSAGE_BYTES: usize = 1 << 20;
/// Keys that one repair carries; a store that needs more is copied.
pub(crate) const REPAIR_KEYS: usize = 100_000;
/// After reading the values for a repair entry, a leader serves its clients so many times as long. So a replica
/// that no commit waits for takes about a tenth of the leader's time, however often its store rejects.
pub(crate) const REPAIR_REST: u32 = 9;
/// A leader that was frozen in a repair would otherwise rest for many times as long.
pub(crate) const LONGEST_REPAIR_REST: Duration = Duration::from_secs(15);

/// Infallible entries that a store must execute in a row, without a read, before its follower confirms on receipt.
/// The end of a run costs one exchange with the store, so a mixed load is quicker without runs. Safety does not
/// depend on this number, and the schedules of this crate's tests are too short for it.
pub(crate) const INFALLIBLE_RUN: u64 = if cfg!(test) { 0 } else { 16 };
/// For how long, and up to how many bytes, such entries are collected for one batch of the store.
pub(crate) const FEED_PAUSE: Duration = Duration::from_millis(2);
pub(crate) const FEED_BYTES: u64 = 256 << 10;
/// A store that is behind by more time or more bytes stops the confirmations on receipt.
pub(crate) const OVERDUE_STORE: Duration = Duration::from_millis(50);
pub(crate) const UNAPPLIED_BYTES: u64 = SPARE_LOG_BYTES;

/// Local requests and builds of overlays in a store at a time, and writes in one delivery.
pub(crate) const LOCAL_TRANSACTIONS: usize = 256;
pub(crate) const DELIVERED_WRITES: usize = 1024;
/// Ticks without progress after which pending writes are delivered again, and by every replica.
pub(crate) const REDELIVERY: u32 = 2 * SECOND;
/// For how long a journal keeps delivered writes while the home serves, and so saves them.
pub(crate) const DELIVERED_KEPT_SECONDS: usize = 60;
/// For how long a power cut is likely to lose them: a late sync, and the time to notice that the home is gone.
pub(crate) const UNSAVED_SECONDS: usize = 5;
/// How long before its old expiry time a key with a pending extension is rescued.
pub(crate) const RESCUE_AHEAD_MS: u64 = 1000;

/// A follower whose clock is further behind its leader's sends all reads to the leader.
pub(crate) const LATE_CLOCK_MS: i64 = 20;
/// For this time, and up to twice as long, the reads of a key that was written go to the leader.
pub(crate) const RECENT_WRITE: Duration = Duration::from_millis(5);
