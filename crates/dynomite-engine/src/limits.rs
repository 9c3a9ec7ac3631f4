//! The engine's size limits, timeouts and intervals.

use std::time::Duration;

use dynomite_protocol::limits::Limits;

/// The most unanswered requests of one connection. At this limit, reading from the connection
/// pauses.
pub const MAX_SESSION_IN_FLIGHT: usize = 2048;

/// How many requests a new client may have in flight. Each small answer raises this window by one.
pub const FIRST_WINDOW: usize = 32;

/// An answer of at least this size shrinks the number of requests that its client may have in
/// flight.
pub const LARGE_ANSWER: usize = 64 * 1024;

/// The most requests in flight over all connections. Further requests are refused.
pub const MAX_IN_FLIGHT: usize = 200_000;

/// The most bytes of all requests in flight. Further requests are refused.
pub const MAX_IN_FLIGHT_BYTES: usize = 1024 * 1024 * 1024;

/// The most bytes of partly received requests, over all connections.
pub const MAX_PARTIAL_BYTES: usize = 512 * 1024 * 1024;

/// Reading from a client pauses when it has this many bytes of unread output.
pub const PAUSE_OUTPUT_BYTES: usize = 1024 * 1024;

/// A client is disconnected when it has this many bytes of unread output. Reading pauses much
/// earlier, so only the answers to requests that are already in flight can reach this limit.
pub const MAX_OUTPUT_BYTES: usize = 256 * 1024 * 1024;

/// The most bytes of unread output over all connections, including peers. Above this limit, the
/// connection with the most unread output is closed.
pub const MAX_ALL_OUTPUT_BYTES: usize = 1024 * 1024 * 1024;

/// Unsent bytes on one link at which clients are paused.
pub const BUSY_BYTES: usize = 16 * 1024 * 1024;

/// Unanswered requests on one link at which clients are paused.
pub const BUSY_REQUESTS: usize = 50_000;

/// How long a link, or a client that is sending a large request, may make no progress before other
/// clients stop waiting for it.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Bytes of incomplete requests at which only one client at a time may continue to send.
pub const PARTIAL_BYTES_OF_ALL: usize = 64 * 1024 * 1024;

/// The most unsent bytes for one peer or for the store. At this limit, the peer or store counts as
/// unreachable.
pub const MAX_LINK_UNSENT_BYTES: usize = 64 * 1024 * 1024;

/// The most unanswered requests on one link. At this limit, the peer or store counts as
/// unreachable.
pub const MAX_LINK_IN_FLIGHT: usize = 100_000;

pub const MAX_HELD_WRITES: usize = 100_000;

pub const MAX_HELD_BYTES: usize = 256 * 1024 * 1024;

/// The most bytes of writes that wait for their commit before they are copied to other datacenters.
/// Further writes count as missed by those datacenters.
pub const MAX_UNCOMMITTED_COPY_BYTES: usize = 64 * 1024 * 1024;

pub const MIN_PEER_BACKOFF: Duration = Duration::from_millis(100);

pub const MAX_PEER_BACKOFF: Duration = Duration::from_secs(2);

/// The delay before reconnecting to the store. It is short, because the store's socket disappears
/// and reappears in normal operation.
pub const STORE_RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// After a store has missed a write, reads go to other racks for this long.
pub const STALE_READ_BYPASS_DURATION: Duration = Duration::from_secs(30);

/// How often a node compares its number of clients with the other nodes of its rack.
pub const SHARE_INTERVAL: Duration = Duration::from_secs(10);

/// For this long after nodes were added to its rack, a node closes client connections to balance
/// the load.
pub const CLIENT_BALANCING_WINDOW: Duration = Duration::from_mins(30);

/// A node closes client connections only if it has more than this many clients in excess of another
/// node.
pub const SHARE_MIN: u64 = 4;

pub const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node must have had no work to count as idle. It spans two rounds of probes.
pub const IDLE_THRESHOLD: Duration = Duration::from_secs(2);

/// A node sends an alarm to the idle nodes if a peer that it watches has left requests unanswered
/// for this long.
pub const ALARM_DELAY: Duration = Duration::from_millis(100);

/// How often an idle node adds a timestamp to its heartbeats. Peers need that timestamp only for
/// requests.
pub const IDLE_TIMESTAMP_INTERVAL: Duration = Duration::from_secs(10);

/// The upper bound of the time for which a link may leave requests unanswered before reads go to
/// other replicas.
pub const MAX_SUSPECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The lower bound of the time for which a link may leave requests unanswered before reads go to
/// other replicas.
pub const MIN_SUSPECT_TIMEOUT: Duration = Duration::from_millis(50);

/// The lower bound of the time for which a link with unanswered requests may receive nothing before
/// it is reconnected.
pub const MIN_RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often to call [`crate::Engine::handle_tick`].
pub const TICK: Duration = dynomite_order::limits::TICK;

/// A postponed tick is dropped if it is this late. The process was probably suspended, and must
/// read its input before it checks any timeouts.
pub const MAX_POSTPONED_TICK_AGE: Duration = Duration::from_millis(150);

pub const MAX_CLIENT_NAME: usize = 256;

pub const MAX_PEER_SESSIONS: usize = 8192;

/// The most pending cuts, and so the most nodes that can finish a warm-up from one donor at a time.
pub const MAX_CUTS: usize = 8;

pub const MAX_SCRIPTS: usize = 1024;

pub const MAX_SCRIPTS_BYTES: usize = 8 * 1024 * 1024;

/// The size limit of one cached script. A longer script cannot be called by its digest.
pub const MAX_SCRIPT_BYTES: usize = 256 * 1024;

/// How many bytes a request may grow by before it is forwarded: the engine replaces a script's
/// digest with its text, adds guard code, and replaces relative TTLs with absolute times.
pub const MAX_GROWTH: usize = MAX_SCRIPT_BYTES + 4096;

/// The most bytes of requests that the engine keeps for its clients, such as queued transactions.
pub const MAX_KEPT_BYTES: usize = 256 * 1024 * 1024;

/// The overhead that is counted for each kept item, in addition to its content.
pub const BOOKKEEPING_BYTES: usize = 160;

/// The most watches at one store, each of which uses a connection. Above this limit, the `EXEC` of
/// the oldest watch fails.
pub const MAX_WATCHES: u32 = 1024;

/// The most searches that a store runs at once, each on its own connection. The next constant
/// limits the searches that wait.
pub const MAX_SIDE_READS: u32 = 32;
pub const MAX_WAITING_SIDE_READS: usize = 4096;

/// How long a query waits for an index that is being built. The resulting error must arrive before
/// the usual request timeout.
pub const INDEX_BUILD_TIMEOUT_TICKS: u32 = 2 * dynomite_order::limits::SECOND;

/// How long a planned step, such as a shutdown or a handover, waits for open transactions.
pub const TRANSACTION_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Connections to the store that stay open for later watches.
pub const IDLE_WATCH_CONNECTIONS: usize = 32;

/// How often a blocked client's command is retried even if nothing has woken the client.
pub const BLOCKED_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// How long a replica keeps reporting which writes it has, after a coordinator has asked on behalf
/// of a client in `WAIT`.
pub const HOLDING_REPORT_WINDOW: Duration = Duration::from_millis(250);

/// How long a replica's report for `WAIT` stays valid if no newer report arrives.
pub const HOLDING_REPORT_TTL: Duration = Duration::from_secs(1);

/// For this long, a client in `WAIT` is checked again at each report of a replica. After that it is
/// checked only at ticks, so that long waits stay cheap.
pub const PROMPT_WAIT_WINDOW: Duration = Duration::from_millis(250);

/// How long a `WAIT` may take on a connection that is about to close.
pub const CLOSING_WAIT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// How long a client's write must be missing from the leader's log before `WAIT` fails.
pub const MISSING_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// The most writes of one connection and token that are tracked separately, because they are not
/// known to be in the same log history. Above this limit, `WAIT` fails.
pub const MAX_UNRELATED_WRITES: usize = 16;

/// The most bytes of keys for which one node queues blocked clients. Further clients are not
/// queued, and rely on periodic retries.
pub const MAX_LINES_BYTES: usize = 16 * 1024 * 1024;

/// The size of the store's tracking table for the keys of blocked clients. It is larger than the
/// number of keys that fit into [`MAX_LINES_BYTES`].
pub const TRACKED_KEYS: usize = MAX_LINES_BYTES / BOOKKEEPING_BYTES + 10_000;

/// If a coordinator has been unresponsive for this long, its blocked clients are skipped when
/// clients are woken.
pub const UNRESPONSIVE_COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);

/// The most bytes of the subscriptions of one node's clients. Further subscriptions are refused.
pub const MAX_TOPIC_BYTES: usize = 32 * 1024 * 1024;

/// How often the engine checks for clients that are idle, or above a soft limit of unread output.
pub const CLIENT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A peer with this many unread bytes gets no more pub/sub messages, and then disconnects the
/// subscribers of those messages.
pub const MAX_PEER_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

/// A `MONITOR` client is disconnected at this many unread bytes, on its own connection or between
/// two nodes. The limit is low, because between two nodes the answers for other clients queue
/// behind the monitor's lines.
pub const MAX_MONITOR_BYTES: usize = 8 * 1024 * 1024;

/// How long a subscription waits for unresponsive nodes before it is confirmed anyway.
pub const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The most bytes of the keys that one node remembers for tracking clients. Above this limit, keys
/// are invalidated.
pub const MAX_TRACKED_BYTES: usize = 32 * 1024 * 1024;

/// The most bytes of the prefixes of one tracking client.
pub const MAX_PREFIX_BYTES: usize = 16 * 1024;

/// The size limit of one list of changed keys from a store. A longer list invalidates all keys.
pub const MAX_REPORT_BYTES: usize = 1024 * 1024;

/// How often tracking clients must drop their caches while a node answers reads but does not report
/// its changes.
pub const UNREPORTED_CACHE_TTL: Duration = Duration::from_secs(1);

pub const MAX_LEARNED_COMMANDS: usize = 2048;

/// If the store has not answered for this long, the engine checks whether it is running a long
/// script.
pub const BUSY_PROBE_DELAY: Duration = Duration::from_millis(100);

/// If a store works on one request for this long, the timeouts of the requests behind it are
/// suspended.
pub const SLOW_REQUEST_THRESHOLD: Duration = Duration::from_millis(250);

/// The size limit of one message between replicas. A log entry is as large as the effects of its
/// requests.
pub const MAX_ORDER_MESSAGE: usize = u32::MAX as usize;

/// The most unanswered requests that bypass a running script, such as `SCRIPT KILL`.
pub const MAX_URGENT_REQUESTS: usize = 64;

/// The largest request of a client that has not authenticated, as in Redis.
pub const BEFORE_LOGIN: Limits = Limits {
    max_bytes: 16 * 1024,
    max_args: 10,
};

/// Unread bytes at which reading pauses for a client that has not authenticated.
pub const PAUSE_BEFORE_LOGIN_BYTES: usize = 16 * 1024;

/// How long a client that must authenticate may stay connected without doing so.
pub const LOGIN_TIMEOUT: Duration = Duration::from_mins(1);

/// The shorter login timeout that applies while the node is at its client limit.
pub const FULL_NODE_LOGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the engine checks for clients that have not authenticated in time.
pub const LOGIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A memcached replica remembers the timestamp of the last write for at least this many keys. Twice
/// as many keys take 4.3 MiB.
pub const STAMPED_KEYS: usize = 114_000;

/// The most unanswered writes of one memcached client. The next write waits for their answers.
pub const MAX_OPEN_MEMCACHED_WRITES: usize = 256;

/// The size limit of one reply of memcached. The replica that decides a write answers with two
/// replies, which must fit into one message between peers.
pub const MAX_MEMCACHED_REPLY: usize = 128 * 1024 * 1024;
