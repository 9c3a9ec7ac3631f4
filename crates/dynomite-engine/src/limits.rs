//! The engine's size limits, timeouts and intervals.

use std::time::Duration;

use dynomite_protocol::limits::Limits;

/// The most unanswered requests of one connection. At this limit, reading from the connection
/// pauses.
pub const MAX_SESSION_IN_FLIGHT: usize = 2048;

/// How many requests a new client may have in flight. Each small answer raises that client's limit
/// by one.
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

/// Clients are paused while the connection to the store or to one peer has this many unsent bytes.
pub const BUSY_BYTES: usize = 16 * 1024 * 1024;

/// Clients are paused while the connection to the store or to one peer has this many unanswered
/// requests.
pub const BUSY_REQUESTS: usize = 50_000;

/// Clients may be paused while a store, a peer or a client with a large request catches up. If it
/// makes no progress for this long, the paused clients continue.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// When partly received requests add up to this many bytes, only one client at a time may continue
/// to send.
pub const PARTIAL_BYTES_OF_ALL: usize = 64 * 1024 * 1024;

/// The most unsent bytes for one peer or for the store. At this limit, the peer or store counts as
/// unreachable.
pub const MAX_LINK_UNSENT_BYTES: usize = 64 * 1024 * 1024;

/// The most unanswered requests to one peer or to the store. At this limit, the peer or store
/// counts as unreachable.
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

/// How often a node compares its number of clients with the other nodes of its rack, to balance the
/// load.
pub const SHARE_INTERVAL: Duration = Duration::from_secs(10);

/// For this long after nodes were added to its rack, a node closes client connections to balance
/// the load.
pub const CLIENT_BALANCING_WINDOW: Duration = Duration::from_mins(30);

/// A node closes client connections only if it has more than this many clients in excess of another
/// node.
pub const SHARE_MIN: u64 = 4;

pub const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node must have had no work before it enters its CPU-saving idle mode. This spans two
/// rounds of health probes.
pub const IDLE_THRESHOLD: Duration = Duration::from_secs(2);

/// If a monitored peer has left requests unanswered for this long, a node alerts all its peers.
/// Idle nodes, which probe only a few peers, then probe all of them.
pub const ALARM_DELAY: Duration = Duration::from_millis(100);

/// How often an idle node adds a timestamp to its heartbeats. This can be rare, because peers need
/// that timestamp only for requests.
pub const IDLE_TIMESTAMP_INTERVAL: Duration = Duration::from_secs(10);

/// Reads go to other replicas when a store or peer has left requests unanswered for a while. This
/// is the upper bound of that timeout.
pub const MAX_SUSPECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The lower bound of the timeout after which reads bypass an unresponsive store or peer.
pub const MIN_SUSPECT_TIMEOUT: Duration = Duration::from_millis(50);

/// A connection to a peer is replaced when it has unanswered requests and receives nothing for a
/// while. This is the lower bound of that timeout.
pub const MIN_RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often to call [`crate::Engine::handle_tick`].
pub const TICK: Duration = dynomite_order::limits::TICK;

/// A timer tick that an idle node has slept through is dropped if it is this late. The process was
/// probably suspended, and must read its input before it checks any timeouts.
pub const MAX_POSTPONED_TICK_AGE: Duration = Duration::from_millis(150);

pub const MAX_CLIENT_NAME: usize = 256;

pub const MAX_PEER_SESSIONS: usize = 8192;

/// The most nodes that can be at the cutover of their warm-up from one donor at the same time.
pub const MAX_CUTS: usize = 8;

pub const MAX_SCRIPTS: usize = 1024;

pub const MAX_SCRIPTS_BYTES: usize = 8 * 1024 * 1024;

/// The size limit of one cached script. A longer script cannot be called by its digest.
pub const MAX_SCRIPT_BYTES: usize = 256 * 1024;

/// How many bytes a request may grow by before it is forwarded. The engine replaces a script's
/// digest with its text, adds Lua checks, and replaces relative TTLs with absolute times.
pub const MAX_GROWTH: usize = MAX_SCRIPT_BYTES + 4096;

/// The most bytes of requests that the engine keeps for its clients, such as queued transactions.
pub const MAX_KEPT_BYTES: usize = 256 * 1024 * 1024;

/// The memory overhead that is counted for each item that the engine keeps, such as a key or a
/// queued command, in addition to its content.
pub const BOOKKEEPING_BYTES: usize = 160;

/// The most clients that can have a `WATCH` at one store, because each uses its own connection.
/// Above this limit, the `EXEC` of the oldest watch fails.
pub const MAX_WATCHES: u32 = 1024;

/// The most search queries that a store runs at once, each on its own connection. The next constant
/// limits the queries that wait.
pub const MAX_SIDE_READS: u32 = 32;
pub const MAX_WAITING_SIDE_READS: usize = 4096;

/// How many timer ticks a search query waits for an index that is being built. It is short enough
/// that the resulting error arrives before the usual request timeout.
pub const INDEX_BUILD_TIMEOUT_TICKS: u32 = 2 * dynomite_order::limits::SECOND;

/// How long a planned interruption, such as a shutdown or the handover of a key range, waits for
/// open transactions.
pub const TRANSACTION_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// How many unused connections to the store stay open for later `WATCH` commands.
pub const IDLE_WATCH_CONNECTIONS: usize = 32;

/// How often a blocked client's command is retried even if nothing has woken the client.
pub const BLOCKED_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// How long a replica keeps reporting which writes it has, after a node has asked for that on
/// behalf of a client in `WAIT`.
pub const HOLDING_REPORT_WINDOW: Duration = Duration::from_millis(250);

/// How long a replica's report of which writes it has stays valid for `WAIT`, if no newer report
/// arrives.
pub const HOLDING_REPORT_TTL: Duration = Duration::from_secs(1);

/// For this long, a client's `WAIT` is checked again whenever a replica reports its progress. After
/// that it is checked only at timer ticks, so that long waits stay cheap.
pub const PROMPT_WAIT_WINDOW: Duration = Duration::from_millis(250);

/// How long a `WAIT` may take on a connection that is about to close.
pub const CLOSING_WAIT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// How long a client's write must be missing from the leader's log before `WAIT` fails.
pub const MISSING_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// For `WAIT`, the engine remembers a client's last write to each token. It also remembers earlier
/// writes that are not known to be in the same log history. If there are more than this many,
/// `WAIT` fails.
pub const MAX_UNRELATED_WRITES: usize = 16;

/// The memory limit for the queues of blocked clients that one node keeps. Further clients are not
/// queued, and rely on periodic retries.
pub const MAX_LINES_BYTES: usize = 16 * 1024 * 1024;

/// The size of the store's tracking table for the keys of blocked clients. It is larger than the
/// number of keys that fit into [`MAX_LINES_BYTES`].
pub const TRACKED_KEYS: usize = MAX_LINES_BYTES / BOOKKEEPING_BYTES + 10_000;

/// If a node has been unresponsive for this long, its blocked clients are skipped when an element
/// arrives for them.
pub const UNRESPONSIVE_COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);

/// The most bytes of the subscriptions of one node's clients. Further subscriptions are refused.
pub const MAX_TOPIC_BYTES: usize = 32 * 1024 * 1024;

/// How often the engine checks for clients that are idle, or above a soft limit of unread output.
pub const CLIENT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A peer with this many unread bytes gets no more pub/sub messages. That peer then disconnects its
/// clients that subscribe to the dropped messages.
pub const MAX_PEER_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

/// A `MONITOR` client is disconnected at this many unread bytes, on its own connection or between
/// two nodes. The limit is low, because between two nodes the answers for other clients queue
/// behind the monitor's lines.
pub const MAX_MONITOR_BYTES: usize = 8 * 1024 * 1024;

/// How long a subscription waits for unresponsive nodes before it is confirmed anyway.
pub const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The most bytes of keys that one node remembers for clients with `CLIENT TRACKING`. Above this
/// limit, the node forgets keys, and sends invalidations for them.
pub const MAX_TRACKED_BYTES: usize = 32 * 1024 * 1024;

/// The most bytes of key prefixes that one client may register with `CLIENT TRACKING ... BCAST`.
pub const MAX_PREFIX_BYTES: usize = 16 * 1024;

/// The size limit of one `CLIENT TRACKING` message from a store. After a longer message, clients
/// must drop all cached keys.
pub const MAX_REPORT_BYTES: usize = 1024 * 1024;

/// How often clients with `CLIENT TRACKING` must drop their caches while some node answers reads
/// but does not report its changed keys.
pub const UNREPORTED_CACHE_TTL: Duration = Duration::from_secs(1);

pub const MAX_LEARNED_COMMANDS: usize = 2048;

/// If the store has not answered for this long, the engine checks whether it is running a long
/// script.
pub const BUSY_PROBE_DELAY: Duration = Duration::from_millis(100);

/// If a store works on one request for this long, the timeouts of the requests behind it are
/// suspended.
pub const SLOW_REQUEST_THRESHOLD: Duration = Duration::from_millis(250);

/// The size limit of one message between replicas. It is very high because one log entry holds all
/// the changes that its requests have made.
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

/// The minimum number of keys for which a memcached replica remembers the timestamp of the last
/// write. Remembering twice as many keys takes 4.3 MiB.
pub const STAMPED_KEYS: usize = 114_000;

/// The most unanswered writes of one memcached client. The next write waits for their answers.
pub const MAX_OPEN_MEMCACHED_WRITES: usize = 256;

/// The size limit of one reply from memcached. When one replica executes a write ahead of the
/// others, it answers with two replies. Both must fit into one message between peers.
pub const MAX_MEMCACHED_REPLY: usize = 128 * 1024 * 1024;
