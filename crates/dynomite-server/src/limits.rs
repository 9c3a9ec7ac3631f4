//! Named limits of the driver.

use std::time::Duration;

/// Events that wait for the loop; beyond, the tasks of the background thread wait.
pub(crate) const MAX_EVENTS: usize = 1024;

/// Sockets read before the outputs are sent. A higher value makes writes larger but later.
pub(crate) const EVENTS_PER_TURN: usize = 128;

/// Threads that serve requests. The engine runs on one thread at a time and takes about a third of
/// a request's time, so more threads would only wait.
pub(crate) const MAX_THREADS: u8 = 4;

/// Ready sockets that one thread serves alone. Sharing fewer sockets costs more than it gains.
pub(crate) const LEAST_SHARE: usize = 8;

/// How long a thread spins for the driver before it sleeps. Another thread holds the driver for
/// microseconds, and waking up takes longer.
pub(crate) const SPIN: Duration = Duration::from_micros(50);

/// The part of its processor that each serving thread must use before another thread joins.
pub(crate) const BUSY_THREAD: f64 = 0.9;

/// Connections that one listener accepts before the open ones are served again.
pub(crate) const ACCEPTS_PER_TURN: usize = 64;

pub(crate) const READ_BYTES: usize = 64 * 1024;
/// Bytes of one read from a peer or from the effects of the store, which carry the writes of all clients.
pub(crate) const BULK_READ_BYTES: usize = 4 * READ_BYTES;

/// How long messages between replicas are collected while no client waits for them.
pub(crate) const DEFERRAL: Duration = Duration::from_millis(2);
/// How long a follower's tick may wait for the leader's heartbeat. The two soon share one wake-up.
pub(crate) const TICK_SLACK: Duration = Duration::from_millis(8);

/// Bytes of a connection's first read. A handshake that waits for its turn holds them.
pub(crate) const FIRST_READ_BYTES: usize = 2 * 1024;

pub(crate) const PIECES_PER_WRITE: usize = 64;

/// How long connecting to a peer may take, name lookup included.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long after the start clients wait for the engine to meet its store and its peers.
pub(crate) const MEET_PEERS: Duration = Duration::from_secs(2);

/// How long a TLS handshake or the store's greeting may take. Each attempt begins again, so a starved
/// process would never finish within a short limit.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const TLS_RETRY_MIN: Duration = Duration::from_millis(500);

pub(crate) const TLS_RETRY_MAX: Duration = Duration::from_secs(30);

/// How long the clear links of both directions may take to move when TLS becomes required.
pub(crate) const MOVE_TO_TLS: Duration = Duration::from_secs(3);

/// Shortest interval between warnings about refused connections at one port.
pub(crate) const COMPLAINT_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) const ACCESS_INTERVAL: Duration = Duration::from_millis(250);

/// How often the store is asked for its limits: well within the shortest `timeout`, one second. An idle
/// engine has no request to lose with its connection.
pub(crate) const STORE_LIMITS_INTERVAL: Duration = Duration::from_millis(250);

/// How often an idle engine reads the access file and the store's limits.
pub(crate) const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) const MAX_ACCESS_FILE: usize = 4 * 1024 * 1024;

/// How long a closed connection waits for the client to close its side.
pub(crate) const LINGER: Duration = Duration::from_secs(1);

/// How long open requests may take after SIGTERM.
pub(crate) const DRAIN: Duration = Duration::from_secs(5);

/// Wait after the admin port could not accept, which happens when file descriptors run out.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Idle time before TCP keep-alive probes begin.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Open files that clients do not get: they are for the store, the peers and the admin port.
pub(crate) const RESERVED_FILES: usize = 128;

pub(crate) const SEEDS_INTERVAL_MIN: Duration = Duration::from_millis(250);

pub(crate) const SEEDS_TIMEOUT: Duration = Duration::from_secs(2);

/// Empty lists in a row before they are believed: a provider that has just started may not know
/// its peers yet, and a ring that forgets its peers acknowledges writes that no other rack gets.
pub(crate) const EMPTY_SEEDS: u32 = 3;

/// The head of a seeds provider's answer may have two ring maps, with 42 bytes for each group.
pub(crate) const MAX_SEEDS_HEAD: usize = 256 * 1024;

/// Bytes of a body sent to the admin port, which is the `received` of a cut.
pub(crate) const MAX_ADMIN_BODY: usize = 4 * 1024 * 1024;

/// How long a node of another datacenter may be away before `/info` names it: nodes restart.
pub(crate) const UNREACHED_AFTER: Duration = Duration::from_secs(5);

/// How many unreachable nodes `/info` names.
pub(crate) const MAX_UNREACHED: usize = 8;

pub(crate) const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
