//! Defines the timeouts and size limits of the consensus. No timeout decides whether an entry is
//! committed.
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
/// After this many ticks without a leader or a majority, a replica continues without them. It then
/// serves only requests at `DC_ONE`.
pub(crate) const STALL_TIMEOUT_TICKS: u32 = 20;
/// After a process was frozen, it waits this many ticks before it stands for election. It can then
/// first read the heartbeats that have queued up.
pub(crate) const STALE_HEARTBEAT_DELAY_TICKS: u32 = 2;
/// Ticks in a second.
pub const SECOND: u32 = 20;
/// The preferred replica gets the leadership back only after it has been a follower for this many
/// ticks.
pub(crate) const HAND_BACK_DELAY_TICKS: u32 = 30 * SECOND;

/// The longest election timeout, in ticks. A candidate waits this long for votes while a replica is
/// saving its hard state.
pub(crate) const MAX_ELECTION_TIMEOUT_TICKS: u32 = 10 * SECOND;
/// A busy replica of a ring that syncs its writes to disk increments the serial number in its hard
/// state at this interval, in ticks. If its volume is restored from a snapshot that is older than
/// this, peers notice the outdated serial number.
pub(crate) const NEW_SERIAL_INTERVAL_TICKS: u32 = 5 * SECOND;
/// Ticks for which a replica waits for entries that it has requested from a peer.
pub(crate) const FETCH_TIMEOUT_TICKS: u32 = 5 * SECOND;
/// A restarted node with the newest files waits this many ticks for the other replicas to elect a
/// leader without it. After that, the node serves from its own files.
pub(crate) const NO_MAJORITY_TIMEOUT_TICKS: u32 = 5 * SECOND;
/// Ticks without progress after which a node stops resuming from its own files, and copies a donor
/// instead.
pub(crate) const RESUME_TIMEOUT_TICKS: u32 = 15 * SECOND;
/// A replica with unreplicated `DC_ONE` writes waits this many ticks for a leader that can merge
/// those writes into its log.
pub(crate) const MERGE_TIMEOUT_TICKS: u32 = 60 * SECOND;
/// A follower waits this many ticks for a replica with more of the same `DC_ONE` writes to join the
/// leader first. The follower's own requests wait meanwhile, so this is less than their timeout.
pub(crate) const JOIN_TURN_TIMEOUT_TICKS: u32 = 3 * SECOND;
/// A replica that has made a full copy of an unelected leader (a leader without a majority) is
/// missing that leader's earlier entries. It waits this many ticks for them before it may lead.
pub(crate) const EARLIER_ENTRIES_TIMEOUT_TICKS: u32 = 5 * SECOND;

/// The number of terms that an election skips when it gives up on a missing voter (a *takeover*).
/// The new term then outranks any term that this voter may have reached.
pub(crate) const TAKEOVER: u64 = 256;

/// A replica that hears of a home only from its peers waits this many ticks for its own settings,
/// before it stands for election.
pub(crate) const HOME_SETTINGS_TIMEOUT_TICKS: u32 = 15 * SECOND;
/// Ticks between two heartbeats to another datacenter.
pub(crate) const BEACON_INTERVAL_TICKS: u32 = 5;
/// Ticks without a message after which a replica in another datacenter counts as unreachable. After
/// `CHANNEL_TIMEOUT_TICKS` without a message, the connection to that replica is closed.
pub(crate) const BEACON_TIMEOUT_TICKS: u32 = 3 * HEARTBEAT_TIMEOUT_TICKS;
pub(crate) const CHANNEL_TIMEOUT_TICKS: u32 = 5 * SECOND;

/// A leader acknowledges `DC_ONE` writes at once only if a majority has replied to a heartbeat that
/// is at most this old. The limit is shorter than [`HEARTBEAT_TIMEOUT_TICKS`]. So a leader that was
/// frozen, and may have been deposed, waits instead of writing entries that cannot commit.
pub(crate) const MAX_HEARTBEAT_ECHO_AGE: Duration = Duration::from_millis(350);
/// A follower that has not been in sync for this long answers no reads.
pub(crate) const LAG_THRESHOLD: Duration = Duration::from_secs(1);
/// A delay below this threshold never makes a replica count as slow, however fast its peers are.
pub(crate) const SLOWNESS_THRESHOLD: Duration = Duration::from_millis(10);
/// How long the log keeps entries that all replicas have, so that a retried request still finds its
/// answer.
pub(crate) const ENTRY_RETENTION: Duration = Duration::from_secs(1);
/// How long a replica remembers the last request id of each coordinator (the engine that has
/// received a client's request), to recognise retries.
pub(crate) const REQUEST_ID_RETENTION: Duration = Duration::from_mins(10);
/// While no data changes, an entry still gets a timestamp at this interval. The archive for
/// point-in-time recovery uses these timestamps.
pub(crate) const IDLE_STAMP_INTERVAL: Duration = Duration::from_secs(1);
/// Clocks that differ by less count as equal, so that replicas store the same expiry times.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 1000;

/// A new log is not compacted while it has fewer entries than this and no entry has changed data. A
/// replica with an empty store can then still join at entry 0.
pub(crate) const FIRST_ENTRIES: u64 = 32;
/// Bytes of entries that the log keeps for a replica that is down, not counting the largest entry.
pub(crate) const LOG_BYTES: u64 = 64 << 20;
/// Bytes of entries that are kept although all replicas have them.
pub(crate) const SPARE_LOG_BYTES: u64 = 4 << 20;
/// Once this many bytes of entries are newly committed and applied, a replica sends a heartbeat
/// without waiting for the next tick.
pub(crate) const ANNOUNCED_BYTES: u64 = SPARE_LOG_BYTES / 2;
/// Bytes that a follower may lag before the leader waits for it.
pub(crate) const WINDOW_BYTES: u64 = 16 << 20;
/// A request counts as large if the request, its answer or its replicated commands have at least
/// this size. A large request keeps the replicas busy for a while.
pub const LARGE_BYTES: usize = 8 << 20;
/// Limits on the answers in the log, in bytes: for one answer, for all answers together, and the
/// size up to which an answer is always logged.
pub(crate) const LOGGED_ANSWER_BYTES: usize = 4 << 20;
pub(crate) const LOGGED_ANSWERS_BYTES: u64 = 16 << 20;
pub(crate) const SMALL_ANSWER_BYTES: usize = 128;
/// Limit on the bytes of entries or requests in one message. A single larger entry or request is
/// still sent.
pub const MESSAGE_BYTES: usize = 1 << 20;
/// The most keys that a leader resends to repair a replica's store. If more keys may be wrong, the
/// replica makes a full copy instead.
pub(crate) const REPAIR_KEYS: usize = 100_000;
/// The backoff between two key repairs, as a multiple of the time that the leader needed to read
/// the values for the last repair. It applies to a replica that no commit waits for. Repairs for
/// that replica then use about a tenth of the leader's time, however often its store rejects
/// replicated commands.
pub(crate) const REPAIR_BACKOFF_FACTOR: u32 = 9;
/// Limit on the backoff between two key repairs. Without it, a leader that was frozen during a
/// repair would wait many times as long as the freeze.
pub(crate) const MAX_REPAIR_BACKOFF: Duration = Duration::from_secs(15);

/// A follower may confirm an entry on receipt, before its store has executed the entry, if the
/// entry's commands cannot fail (are *infallible*). It starts to do so after its store has executed
/// this many infallible entries in a row, without a read.
///
/// Leaving that mode costs a round trip to the store, so a mixed workload is faster if it never
/// enters the mode. Safety does not depend on this number. It is 0 in this crate's tests, whose
/// schedules are too short to reach it.
pub(crate) const INFALLIBLE_RUN: u64 = if cfg!(test) { 0 } else { 16 };
/// A follower collects the entries that it has confirmed but not yet applied, and sends them to its
/// store in one batch. These are the limits on the batch's delay and size.
pub(crate) const FEED_INTERVAL: Duration = Duration::from_millis(2);
pub(crate) const FEED_BYTES: u64 = 256 << 10;
/// If a follower's store lags by more than this time or these bytes, the follower stops confirming
/// entries before the store has executed them.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_millis(50);
pub(crate) const UNAPPLIED_BYTES: u64 = SPARE_LOG_BYTES;

/// Limits for local writes, which a datacenter acknowledges before the home has them. The first
/// limits the requests and temporary key copies (overlays) that a store is working on. The second
/// limits the writes in one batch for the home.
pub(crate) const LOCAL_TRANSACTIONS: usize = 256;
pub(crate) const DELIVERED_WRITES: usize = 1024;
/// If the home confirms no local write for this many ticks, every replica sends the unconfirmed
/// writes to the home again.
pub(crate) const REDELIVERY_TIMEOUT_TICKS: u32 = 2 * SECOND;
/// For how many seconds a replica keeps a local write after the home has executed it, so that the
/// home has time to save it to disk. Only seconds in which the home serves count.
pub(crate) const DELIVERED_RETENTION_SECONDS: usize = 60;
/// A power cut at the home is likely to lose the local writes that the home has executed in this
/// many seconds. The number allows for a late fsync, plus the time to notice that the home is down.
pub(crate) const UNSAVED_WINDOW_SECONDS: usize = 5;
/// A key may expire at the home before a local write that extends its TTL arrives there. So a
/// replica saves (*rescues*) the key's value for the home this long before the old expiry time.
pub(crate) const RESCUE_MARGIN_MS: u64 = 1000;

/// A follower whose clock is behind its leader's clock by more than this sends all reads to the
/// leader.
pub(crate) const LATE_CLOCK_THRESHOLD_MS: i64 = 20;
/// After a key was written, a follower sends reads of that key to the leader for at least this
/// time, and at most twice as long.
pub(crate) const RECENT_WRITE_WINDOW: Duration = Duration::from_millis(5);
