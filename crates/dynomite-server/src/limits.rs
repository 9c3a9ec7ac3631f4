//! The limits and timeouts of the engine's IO loop and background tasks.

use std::time::Duration;

/// The capacity of the queue of events from the background thread to the IO loop. When the queue is
/// full, the background tasks wait.
pub(crate) const MAX_EVENTS: usize = 1024;

/// The most sockets that the IO loop reads before it writes. A higher value batches more bytes into
/// each write, but delays that write.
pub(crate) const EVENTS_PER_TURN: usize = 128;

/// The most threads that serve requests. Only one thread at a time can run the engine's logic,
/// which takes about a third of a request's time. So more threads would only wait.
pub(crate) const MAX_THREADS: u8 = 4;

/// The fewest ready sockets that a thread takes at once. Splitting fewer sockets between threads
/// costs more than it gains.
pub(crate) const LEAST_SHARE: usize = 8;

/// How long a thread spins for the IO loop's lock before it blocks. Spinning pays off, because the
/// lock is held only for microseconds, and waking a blocked thread takes longer.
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
/// How long a follower may delay its timer tick to wait for the leader's heartbeat. The tick and
/// the heartbeat then coincide, so an idle thread wakes up once instead of twice.
pub(crate) const MAX_TICK_DELAY: Duration = Duration::from_millis(8);

/// The size of a connection's first read. It is small, because a pending TLS handshake keeps these
/// bytes in memory.
pub(crate) const FIRST_READ_BYTES: usize = 2 * 1024;

pub(crate) const PIECES_PER_WRITE: usize = 64;

/// How long connecting to a peer may take, name lookup included.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a starting engine may make clients wait, while it connects to its store and its peers.
pub(crate) const MEET_PEERS_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for a TLS handshake, and for the first queries to a store. It is generous, because
/// each retry starts from scratch, and a process that is starved of CPU would never finish within a
/// short timeout.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const MIN_TLS_BACKOFF: Duration = Duration::from_millis(500);

pub(crate) const MAX_TLS_BACKOFF: Duration = Duration::from_secs(30);

/// After TLS has become required, how long existing plaintext connections have to switch to TLS
/// before they are closed.
pub(crate) const MOVE_TO_TLS_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// Shortest interval between warnings about refused connections at one port.
pub(crate) const COMPLAINT_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) const ACCESS_INTERVAL: Duration = Duration::from_millis(250);

/// How often the store's limits on clients are polled. This is well below one second, the shortest
/// idle `timeout` that a store can have. An idle engine may poll less often, because it loses no
/// request if the store closes its connection.
pub(crate) const STORE_LIMITS_INTERVAL: Duration = Duration::from_millis(250);

/// How often an idle engine reads `access.json` and polls the store's limits on clients.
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

/// How many times in a row the list of peers (seeds) must be empty before the engine believes it. A
/// sidecar that has just started may not know the peers yet. An engine that forgot its peers would
/// acknowledge writes that no other rack gets.
pub(crate) const EMPTY_SEEDS: u32 = 3;

/// The size limit for the HTTP headers that come with the list of peers. During a rescale, they may
/// contain two maps of the ring's key ranges, with 42 bytes for each token.
pub(crate) const MAX_SEEDS_HEAD: usize = 256 * 1024;

/// The size limit for a request body at the admin port. The largest body is posted to `/capture` at
/// the end of a warm-up, and lists the writes that the donor has received.
pub(crate) const MAX_ADMIN_BODY: usize = 4 * 1024 * 1024;

/// How long a node of another datacenter must be unreachable before `/info` lists it. The delay
/// hides ordinary restarts.
pub(crate) const UNREACHABLE_THRESHOLD: Duration = Duration::from_secs(5);

/// The most unreachable nodes that `/info` lists.
pub(crate) const MAX_UNREACHED: usize = 8;

pub(crate) const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
