//! Named limits of the engine: every queue, every retry, every wait.

use std::time::Duration;

use dynomite_protocol::limits::Limits;

/// Requests of one connection that wait for their answer; beyond, reading pauses.
pub const MAX_SESSION_IN_FLIGHT: usize = 2048;

/// Requests a new client may have in flight; each small answer adds one.
pub const FIRST_WINDOW: usize = 32;

/// Answer size from which a client's window of requests shrinks.
pub const LARGE_ANSWER: usize = 64 * 1024;

/// Requests in flight over all connections; beyond, new ones are refused.
pub const MAX_IN_FLIGHT: usize = 200_000;

/// Bytes of all requests in flight; beyond, new ones are refused.
pub const MAX_IN_FLIGHT_BYTES: usize = 1024 * 1024 * 1024;

/// Bytes of requests that have not fully arrived, over all connections.
pub const MAX_PARTIAL_BYTES: usize = 512 * 1024 * 1024;

/// Unread bytes of a client at which reading from it pauses.
pub const PAUSE_OUTPUT_BYTES: usize = 1024 * 1024;

/// Unread bytes at which a client is disconnected. Reading pauses much earlier, so only answers to
/// requests already in flight can reach this.
pub const MAX_OUTPUT_BYTES: usize = 256 * 1024 * 1024;

/// Unread bytes over all connections, peers included; beyond, the connection with the most is
/// closed.
pub const MAX_ALL_OUTPUT_BYTES: usize = 1024 * 1024 * 1024;

/// Unsent bytes on one link at which clients are paused.
pub const BUSY_BYTES: usize = 16 * 1024 * 1024;

/// Unanswered requests on one link at which clients are paused.
pub const BUSY_REQUESTS: usize = 50_000;

/// How long a link, or a client that sends a large request, may stall while others wait for it.
pub const STUCK_AFTER: Duration = Duration::from_secs(1);

/// Bytes of incomplete requests at which only one client at a time may continue to send.
pub const PARTIAL_BYTES_OF_ALL: usize = 64 * 1024 * 1024;

/// Bytes that wait to be sent to one peer or to the store; beyond, it counts as unreachable.
pub const MAX_LINK_UNSENT_BYTES: usize = 64 * 1024 * 1024;

/// Requests on one link without an answer; beyond, it counts as unreachable.
pub const MAX_LINK_IN_FLIGHT: usize = 100_000;

pub const MAX_HELD_WRITES: usize = 100_000;

pub const MAX_HELD_BYTES: usize = 256 * 1024 * 1024;

/// Bytes of the copies for other datacenters that wait for a commit; further writes count as missed there.
pub const MAX_UNCOMMITTED_COPY_BYTES: usize = 64 * 1024 * 1024;

pub const PEER_RETRY_MIN: Duration = Duration::from_millis(100);

pub const PEER_RETRY_MAX: Duration = Duration::from_secs(2);

/// Wait before the store is tried again: its socket appears and goes by design, so this is short.
pub const STORE_RETRY: Duration = Duration::from_millis(50);

/// How long other racks answer reads after a store last missed a write.
pub const BEHIND_MAX: Duration = Duration::from_secs(30);

/// How often a node compares its clients with those of the other nodes of its rack.
pub const SHARE_INTERVAL: Duration = Duration::from_secs(10);

/// For so long after its rack has grown, a node lets clients go.
pub const SHARE_PERIOD: Duration = Duration::from_mins(30);

/// Clients leave only if a node has more than this many above another node.
pub const SHARE_MIN: u64 = 4;

pub const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node must have had no work to count as idle. It spans two rounds of probes.
pub const IDLE_AFTER: Duration = Duration::from_secs(2);

/// Silence of a watched peer with unanswered requests before the idle nodes are alarmed.
pub const ALARM_AFTER: Duration = Duration::from_millis(100);

/// How often an idle node's heartbeats tell their time. Peers need that time only for requests.
pub const IDLE_TIME_STEP: Duration = Duration::from_secs(10);

/// Longest silence of a link with unanswered requests before reads go elsewhere.
pub const SUSPECT_AFTER_MAX: Duration = Duration::from_secs(1);

/// Shortest silence before reads go elsewhere.
pub const SUSPECT_AFTER_MIN: Duration = Duration::from_millis(50);

/// Shortest silence of a link with unanswered requests before it is reconnected.
pub const SILENCE_MIN: Duration = Duration::from_secs(2);

/// How often to call [`crate::Engine::handle_tick`].
pub const TICK: Duration = dynomite_order::limits::TICK;

/// A postponed tick that is this late is dropped: the process was stopped, and must read its input first.
pub const POSTPONED_TICK_KEPT: Duration = Duration::from_millis(150);

pub const MAX_CLIENT_NAME: usize = 256;

pub const MAX_PEER_SESSIONS: usize = 8192;

/// Pending cuts; a donor serves a few newcomers at a time.
pub const MAX_CUTS: usize = 8;

pub const MAX_SCRIPTS: usize = 1024;

pub const MAX_SCRIPTS_BYTES: usize = 8 * 1024 * 1024;

/// Bytes of one cached script; a longer script cannot be called by its digest.
pub const MAX_SCRIPT_BYTES: usize = 256 * 1024;

/// Bytes by which a forwarded request may grow: a script replaces its digest and gets its guard,
/// absolute times replace relative times.
pub const MAX_GROWTH: usize = MAX_SCRIPT_BYTES + 4096;

/// Bytes of requests that the engine keeps for its clients, such as queued transactions.
pub const MAX_KEPT_BYTES: usize = 256 * 1024 * 1024;

/// Bytes that count for each kept item, in addition to its content.
pub const BOOKKEEPING_BYTES: usize = 160;

/// Watches at one store, each with a connection; beyond, the `EXEC` of the oldest watch fails.
pub const MAX_WATCHES: u32 = 1024;

/// Searches that a store runs at once, each on a connection of its own, and further searches that may wait.
pub const MAX_SIDE_READS: u32 = 32;
pub const MAX_WAITING_SIDE_READS: usize = 4096;

/// How long a query waits for an index that is being built. The error must come before the usual timeout.
pub const INDEX_WAIT_TICKS: u32 = 2 * dynomite_order::limits::SECOND;

/// How long a planned step waits for an open transaction.
pub const SHORT_TRANSACTION: Duration = Duration::from_secs(1);

/// Connections to the store that stay open for later watches.
pub const IDLE_WATCH_CONNECTIONS: usize = 32;

/// How often a blocked client's command is tried although no keeper has woken it.
pub const BLOCKED_RETRY: Duration = Duration::from_secs(5);

/// How long a replica reports its progress after a coordinator has asked for a client in `WAIT`.
pub const HOLDING_REPORTED: Duration = Duration::from_millis(250);

/// How long such a report counts if its replica falls silent.
pub const HOLDING_KEPT: Duration = Duration::from_secs(1);

/// How long each report wakes a client in `WAIT`. Then only ticks do, so that long waits stay cheap.
pub const PROMPT_WAIT: Duration = Duration::from_millis(250);

/// How long a `WAIT` may take on a connection that is about to close.
pub const LEAVING_WAIT: Duration = Duration::from_secs(1);

/// How long a leader must lack a write before `WAIT` fails.
pub const WRITE_MISSING: Duration = Duration::from_secs(2);

/// Writes of one connection and token that are not known to be in one log; beyond, `WAIT` fails.
pub const MAX_UNRELATED_WRITES: usize = 16;

/// Bytes of the keys for which clients stand in line at one keeper; beyond, they only retry.
pub const MAX_LINES_BYTES: usize = 16 * 1024 * 1024;

/// Keys that a store tracks for its keeper: more than [`MAX_LINES_BYTES`] has room for.
pub const TRACKED_KEYS: usize = MAX_LINES_BYTES / BOOKKEEPING_BYTES + 10_000;

/// Silence of a coordinator after which a keeper passes over its clients.
pub const SILENT_COORDINATOR: Duration = Duration::from_secs(2);

/// Bytes of the subscriptions of one node's clients; beyond, new subscriptions are refused.
pub const MAX_TOPIC_BYTES: usize = 32 * 1024 * 1024;

/// How often the engine looks for clients that are idle, or above a soft limit of unread bytes.
pub const CLIENT_CHECK: Duration = Duration::from_millis(250);

/// Unread bytes of a peer at which it gets no more messages, and disconnects their subscribers.
pub const MAX_PEER_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

/// Unread bytes at which a monitor is disconnected, at its own connection or between two nodes. The
/// limit is low, because answers for other clients wait behind the lines between two nodes.
pub const MAX_MONITOR_BYTES: usize = 8 * 1024 * 1024;

/// How long a subscription waits for silent nodes before it is confirmed.
pub const SUBSCRIBE_PATIENCE: Duration = Duration::from_secs(1);

/// Bytes of the keys that tracking clients have read at one node; beyond, keys are invalidated.
pub const MAX_TRACKED_BYTES: usize = 32 * 1024 * 1024;

/// Bytes of the prefixes of one tracking client.
pub const MAX_PREFIX_BYTES: usize = 16 * 1024;

/// Bytes of one list of changed keys from a store; a longer list invalidates all keys.
pub const MAX_REPORT_BYTES: usize = 1024 * 1024;

/// How long clients may cache while a node answers reads, but does not report its changes.
pub const UNREPORTED_CACHE: Duration = Duration::from_secs(1);

pub const MAX_LEARNED_COMMANDS: usize = 2048;

/// Silence of the store after which it is asked whether it runs a long script.
pub const ASK_IF_BUSY_AFTER: Duration = Duration::from_millis(100);

/// How long a store works on one request before the timeouts of the waiting requests stop.
pub const SLOW_REQUEST: Duration = Duration::from_millis(250);

/// Bytes of one message between replicas. An entry is as large as the effects of its requests.
pub const MAX_ORDER_MESSAGE: usize = u32::MAX as usize;

/// Unanswered requests that overtake a script, such as `SCRIPT KILL`.
pub const MAX_URGENT_REQUESTS: usize = 64;

/// The largest request of a client that has not authenticated, as in Redis.
pub const BEFORE_LOGIN: Limits = Limits {
    max_bytes: 16 * 1024,
    max_args: 10,
};

/// Unread bytes at which reading pauses for a client that has not authenticated.
pub const PAUSE_BEFORE_LOGIN_BYTES: usize = 16 * 1024;

/// How long a client may stay without authenticating, where it must.
pub const LOGIN_PATIENCE: Duration = Duration::from_mins(1);

/// The same while the node has no room for another client.
pub const LOGIN_PATIENCE_WHEN_FULL: Duration = Duration::from_secs(2);

/// How often the engine looks for clients that have not authenticated.
pub const LOGIN_CHECK: Duration = Duration::from_secs(1);

/// Keys whose last write a replica of memcached remembers at least; twice as many take 4.3 MiB.
pub const STAMPED_KEYS: usize = 114_000;

/// Open writes of one client of memcached; the next write waits for their answers.
pub const MAX_OPEN_MEMCACHED_WRITES: usize = 256;

/// Bytes of one reply of memcached. A decider's answer has two replies, and must fit between peers.
pub const MAX_MEMCACHED_REPLY: usize = 128 * 1024 * 1024;
