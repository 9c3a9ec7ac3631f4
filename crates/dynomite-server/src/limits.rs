//! Named limits of the driver.

use std::time::Duration;

/// The capacity of the loop's event queue. When it is full, the tasks of the background thread
/// wait.
pub(crate) const MAX_EVENTS: usize = 1024;

/// Sockets read before the outputs are sent. A higher value makes writes larger but later.
pub(crate) const EVENTS_PER_TURN: usize = 128;

/// Threads that serve requests. The engine runs on one thread at a time and takes about a third of
/// a request's time, so more threads would only wait.
pub(crate) const MAX_THREADS: u8 = 4;

/// The fewest ready sockets that a thread takes at once. Splitting fewer sockets between threads
/// costs more than it gains.
pub(crate) const LEAST_SHARE: usize = 8;

/// How long a thread spins for the driver's lock before it blocks. The lock is held for
/// microseconds, and waking a blocked thread takes longer.
pub(crate) const SPIN_TIMEOUT: Duration = Duration::from_micros(50);

/// The fraction of a CPU that each serving thread must use before another thread is added.
pub(crate) const BUSY_THREAD: f64 = 0.9;

/// The most connections that one listener accepts in a row, before the open connections are served
/// again.
pub(crate) const ACCEPTS_PER_TURN: usize = 64;

pub(crate) const READ_BYTES: usize = 64 * 1024;
/// The read size for a peer's connection, and for the store's replication stream. Both carry the
/// writes of all clients.
pub(crate) const BULK_READ_BYTES: usize = 4 * READ_BYTES;

/// How long messages between replicas are batched while no client waits for them.
pub(crate) const BATCH_DELAY: Duration = Duration::from_millis(2);
/// How long a follower's tick may be delayed to wait for the leader's heartbeat. Tick and heartbeat
/// then soon share one wake-up of the thread.
pub(crate) const MAX_TICK_DELAY: Duration = Duration::from_millis(8);

/// The size of a connection's first read. It is small, because a pending TLS handshake keeps these
/// bytes in memory.
pub(crate) const FIRST_READ_BYTES: usize = 2 * 1024;

pub(crate) const PIECES_PER_WRITE: usize = 64;

/// How long connecting to a peer may take, name lookup included.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest time after the start for which clients are held back while the engine connects to
/// its store and its peers.
pub(crate) const MEET_PEERS_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for a TLS handshake, and for the first queries to a store. It is generous, because
/// each retry starts from scratch, and a process that is starved of CPU would never finish within a
/// short timeout.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const MIN_TLS_BACKOFF: Duration = Duration::from_millis(500);

pub(crate) const MAX_TLS_BACKOFF: Duration = Duration::from_secs(30);

/// When TLS becomes required: how long incoming and outgoing plaintext links get to move to TLS.
pub(crate) const MOVE_TO_TLS_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// Shortest interval between warnings about refused connections at one port.
pub(crate) const COMPLAINT_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) const ACCESS_INTERVAL: Duration = Duration::from_millis(250);

/// How often the store's limits are polled: well within the shortest possible `timeout`, one
/// second. An idle engine may poll less often, because it loses no request if the store closes its
/// connection.
pub(crate) const STORE_LIMITS_INTERVAL: Duration = Duration::from_millis(250);

/// How often an idle engine reads the access file and the store's limits.
pub(crate) const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) const MAX_ACCESS_FILE: usize = 4 * 1024 * 1024;

/// How long a closed connection waits for the client to close its side.
pub(crate) const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long open requests may take after SIGTERM.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The backoff after the admin port could not accept a connection, which happens when file
/// descriptors run out.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Idle time before TCP keep-alive probes begin.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// File descriptors that clients cannot use, because they are reserved for the store, the peers and
/// the admin port.
pub(crate) const RESERVED_FILES: usize = 128;

pub(crate) const SEEDS_INTERVAL_MIN: Duration = Duration::from_millis(250);

pub(crate) const SEEDS_TIMEOUT: Duration = Duration::from_secs(2);

/// How many empty seeds lists in a row are needed before the engine accepts one. A provider that
/// has just started may not know its peers yet, and a node that forgets its peers acknowledges
/// writes that no other rack gets.
pub(crate) const EMPTY_SEEDS: u32 = 3;

/// The size limit for the HTTP headers of a seeds provider's answer. They may contain two ring
/// maps, with 42 bytes for each group.
pub(crate) const MAX_SEEDS_HEAD: usize = 256 * 1024;

/// The size limit for a request body at the admin port. The largest body is the `received` field of
/// a reply to `/cut`.
pub(crate) const MAX_ADMIN_BODY: usize = 4 * 1024 * 1024;

/// How long a node of another datacenter must be unreachable before `/info` lists it. The delay
/// hides ordinary restarts.
pub(crate) const UNREACHABLE_THRESHOLD: Duration = Duration::from_secs(5);

/// The most unreachable nodes that `/info` lists.
pub(crate) const MAX_UNREACHED: usize = 8;

pub(crate) const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
