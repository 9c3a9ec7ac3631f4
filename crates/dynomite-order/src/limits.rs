//! The timeouts and size limits of the order. No timeout decides whether an entry is committed.
//!
//! Heartbeat timeouts are counted in ticks, not in elapsed time. A process that was frozen sees
//! only one tick, and so reads its waiting messages before it declares a peer unreachable.

use std::time::Duration;

/// How often to call [`Replica::tick`](crate::Replica::tick).
pub const TICK: Duration = Duration::from_millis(50);

/// The heartbeat timeout: ticks without a message after which a peer counts as unreachable.
pub(crate) const HEARTBEAT_TIMEOUT_TICKS: u32 = 10;
/// The longest heartbeat timeout. It applies during a slow or large request, and after many
/// elections.
pub(crate) const MAX_HEARTBEAT_TIMEOUT_TICKS: u32 = 4 * HEARTBEAT_TIMEOUT_TICKS;
/// Ticks without a leader or a majority after which a replica continues without them, at `DC_ONE`
/// only.
pub(crate) const STALL_TIMEOUT_TICKS: u32 = 20;
/// Ticks for which a process that was frozen delays its candidacy, to read the heartbeats that have
/// queued up.
pub(crate) const STALE_HEARTBEAT_DELAY_TICKS: u32 = 2;
/// Ticks in a second.
pub const SECOND: u32 = 20;
/// Ticks for which the preferred replica must have been a follower before leadership is transferred
/// back to it.
pub(crate) const HAND_BACK_DELAY_TICKS: u32 = 30 * SECOND;

/// The longest election timeout, in ticks. A candidate waits this long for votes while a replica is
/// saving its hard state.
pub(crate) const MAX_ELECTION_TIMEOUT_TICKS: u32 = 10 * SECOND;
/// Ticks between two new hard state serials of a busy, durable replica. Peers detect a restored
/// snapshot of its volume that is older than this.
pub(crate) const NEW_SERIAL_INTERVAL_TICKS: u32 = 5 * SECOND;
/// Ticks for which a replica waits for entries that it has requested from a peer.
pub(crate) const FETCH_TIMEOUT_TICKS: u32 = 5 * SECOND;
/// Ticks for which a restarted node with the best files waits for the other replicas to elect a
/// leader without it.
pub(crate) const NO_MAJORITY_TIMEOUT_TICKS: u32 = 5 * SECOND;
/// Ticks without progress after which a node stops resuming from its own files, and copies a donor
/// instead.
pub(crate) const RESUME_TIMEOUT_TICKS: u32 = 15 * SECOND;
/// Ticks for which a replica waits for a leader that can merge its writes.
pub(crate) const MERGE_TIMEOUT_TICKS: u32 = 60 * SECOND;
/// Ticks for which a replica that has copied an unelected leader waits for that leader's earlier
/// entries, before it may lead itself.
pub(crate) const EARLIER_ENTRIES_TIMEOUT_TICKS: u32 = 5 * SECOND;

/// The number of terms that an election skips when it gives up on a missing voter (a *takeover*).
/// The new term then outranks any term that this voter may have reached.
pub(crate) const TAKEOVER: u64 = 256;

/// Ticks between two heartbeats to another datacenter.
pub(crate) const BEACON_INTERVAL_TICKS: u32 = 5;
/// Ticks without a message after which a replica in another datacenter counts as unreachable, and
/// after which its channel is closed.
pub(crate) const BEACON_TIMEOUT_TICKS: u32 = 3 * HEARTBEAT_TIMEOUT_TICKS;
pub(crate) const CHANNEL_TIMEOUT_TICKS: u32 = 5 * SECOND;

/// A leader acknowledges `DC_ONE` writes at once only if a majority has echoed a heartbeat that is
/// at most this old. This is shorter than [`HEARTBEAT_TIMEOUT_TICKS`], so a leader that was stalled, and may be
/// deposed, waits instead of writing an uncommitted suffix.
pub(crate) const MAX_HEARTBEAT_ECHO_AGE: Duration = Duration::from_millis(350);
/// A follower that has not been in sync for this long answers no reads.
pub(crate) const LAG_THRESHOLD: Duration = Duration::from_secs(1);
/// A delay below this threshold never makes a replica count as slow, however fast its peers are.
pub(crate) const SLOWNESS_THRESHOLD: Duration = Duration::from_millis(10);
/// How long the log keeps entries that all replicas have, so that a retried request still finds its
/// answer.
pub(crate) const ENTRY_RETENTION: Duration = Duration::from_secs(1);
/// How long the last request id of a coordinator is remembered.
pub(crate) const REQUEST_ID_RETENTION: Duration = Duration::from_mins(10);
/// An entry without effects gets a timestamp for the archive if no entry has had one for this long.
pub(crate) const IDLE_STAMP_INTERVAL: Duration = Duration::from_secs(1);
/// Clocks that differ by less count as equal, so that replicas store the same expiry times.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 1000;

/// A new log is not compacted while it has fewer entries than this, and no entry has an effect.
pub(crate) const FIRST_ENTRIES: u64 = 32;
/// Bytes of entries that the log keeps for a replica that is down, not counting the largest entry.
pub(crate) const LOG_BYTES: u64 = 64 << 20;
/// Bytes of entries that are kept although all replicas have them.
pub(crate) const SPARE_LOG_BYTES: u64 = 4 << 20;
/// Bytes of newly committed and applied entries after which a heartbeat is sent before the next
/// tick.
pub(crate) const ANNOUNCED_BYTES: u64 = SPARE_LOG_BYTES / 2;
/// Bytes that a follower may lag before the leader waits for it.
pub(crate) const WINDOW_BYTES: u64 = 16 << 20;
/// From this size on, a request, its answer or its effects count as large: they keep the replicas
/// busy for a while.
pub const LARGE_BYTES: usize = 8 << 20;
/// Limits on the answers in the log, in bytes: for one answer, for all answers together, and the
/// size up to which an answer is always logged.
pub(crate) const LOGGED_ANSWER_BYTES: usize = 4 << 20;
pub(crate) const LOGGED_ANSWERS_BYTES: u64 = 16 << 20;
pub(crate) const SMALL_ANSWER_BYTES: usize = 128;
/// Limit on the bytes of entries or requests in one message. A single larger entry or request is
/// still sent.
pub const MESSAGE_BYTES: usize = 1 << 20;
/// The most keys in one repair. A store that needs more gets a full copy.
pub(crate) const REPAIR_KEYS: usize = 100_000;
/// After reading the values for a repair entry, a leader waits this many times as long before the
/// next repair. So a replica that no commit waits for uses about a tenth of the leader's time,
/// however often its store rejects effects.
pub(crate) const REPAIR_BACKOFF_FACTOR: u32 = 9;
/// Limit on the backoff between two repairs. A leader that was frozen during a repair would
/// otherwise wait many times as long as the freeze.
pub(crate) const MAX_REPAIR_BACKOFF: Duration = Duration::from_secs(15);

/// How many infallible entries a store must execute in a row, without a read, before its follower
/// confirms on receipt. Leaving that mode costs a round trip to the store, so a mixed workload is
/// faster if it never enters the mode. Safety does not depend on this number. It is 0 in this
/// crate's tests, whose schedules are too short to reach it.
pub(crate) const INFALLIBLE_RUN: u64 = if cfg!(test) { 0 } else { 16 };
/// For how long, and up to how many bytes, entries that were confirmed on receipt are collected
/// into one batch for the store.
pub(crate) const FEED_INTERVAL: Duration = Duration::from_millis(2);
pub(crate) const FEED_BYTES: u64 = 256 << 10;
/// A follower stops confirming on receipt if its store lags by more than this time, or by more than
/// these bytes.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_millis(50);
pub(crate) const UNAPPLIED_BYTES: u64 = SPARE_LOG_BYTES;

/// The most local requests and overlay builds that a store has in flight, and the most writes in
/// one delivery to the home.
pub(crate) const LOCAL_TRANSACTIONS: usize = 256;
pub(crate) const DELIVERED_WRITES: usize = 1024;
/// Ticks without progress after which pending local writes are sent to the home again, by every
/// replica.
pub(crate) const REDELIVERY_TIMEOUT_TICKS: u32 = 2 * SECOND;
/// For how many seconds a journal keeps delivered writes, so that the home can save them. Only
/// seconds in which the home serves count.
pub(crate) const DELIVERED_RETENTION_SECONDS: usize = 60;
/// For how many seconds a power cut at the home is likely to lose delivered writes: a late sync,
/// plus the time to notice that the home is down.
pub(crate) const UNSAVED_WINDOW_SECONDS: usize = 5;
/// If a pending write has extended a key's TTL, the key's value is saved for the home (*rescued*)
/// this long before the old expiry time.
pub(crate) const RESCUE_MARGIN_MS: u64 = 1000;

/// A follower whose clock is behind its leader's clock by more than this sends all reads to the
/// leader.
pub(crate) const LATE_CLOCK_THRESHOLD_MS: i64 = 20;
/// After a key was written, its reads go to the leader for at least this time, and at most twice as
/// long.
pub(crate) const RECENT_WRITE_WINDOW: Duration = Duration::from_millis(5);
