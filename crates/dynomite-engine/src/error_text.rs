//! Error replies, word for word those of Netflix's engine where it has one.

use bytes::Bytes;
use dynomite_order::AbsentHome;
use dynomite_protocol::resp::write;

/// The node's run state keeps the request from its store.
pub const STATE: &[u8] = b"-ERR Dynomite: Dynomite's current state does not allow this request\r\n";

/// A numbered write that the node's copy has already, or that the node gave up before it arrived.
/// The sender does not count it as missed. Only our engines get this reply.
pub const PAST: &[u8] =
    b"-ERR Dynomite: Dynomite's current state has this write already, or has given it up\r\n";

/// Too few racks answered, or their answers differ.
pub const NO_QUORUM: &[u8] = b"-ERR Dynomite: Failed to achieve Quorum\r\n";

/// A request was sent to its leader, and its answer did not come back.
pub const UNKNOWN_OUTCOME: &[u8] =
    b"-ERR Dynomite: No answer in time; the request may or may not have been executed\r\n";

/// The leader's store has executed a request, and its answer does not fit into an entry.
pub const ANSWER_TOO_LARGE: &[u8] =
    b"-ERR Dynomite: The request was executed, but the answers in flight exceed 256 MiB: ask for less at a time\r\n";

/// Stands in the log for an answer that went only to the replica that asked.
pub const ANSWER_LOST: &[u8] =
    b"-ERR Dynomite: The request was executed, but its large answer was lost when a node failed\r\n";

/// A heavy request was open at a replica that failed.
pub const NOT_SENT_AGAIN: &[u8] =
    b"-ERR Dynomite: A node failed during this request, which may or may not have been executed; it is not sent again, because it may be the cause: if this repeats, ask for less at once, or add memory\r\n";

/// A request was open on a connection to the store that was closed for a missing or surplus answer.
pub const OUT_OF_STEP: &[u8] =
    b"-ERR Dynomite: The store's answers were out of step, so this request may or may not have been executed: repeat it only if that is safe\r\n";

/// An index would also find the keys of databases 1 to 15.
pub const OTHER_DATABASES: &[u8] =
    b"-ERR Dynomite: Not executed: an index would mix up the keys of databases 1 to 15: remove the module Search, empty those databases, and name it again\r\n";

/// The store still scans the keys for an index.
pub const INDEX_BUILDING: &[u8] =
    b"-LOADING Dynomite: The index is still being built: try again when FT.INFO shows indexing 0\r\n";

/// The store's scan for an index has met its memory limit.
pub const INDEX_INCOMPLETE: &[u8] =
    b"-OOM Dynomite: The index is incomplete, because the store had no memory to build it: give the stores more memory or delete keys, and then drop the index and create it again\r\n";

/// The stores lack the memory to replicate a request.
pub const NO_ROOM: &[u8] =
    b"-OOM Dynomite: Not executed: a store needs up to four times the size of a request to replicate it: send less at once, or give the stores more memory\r\n";

/// A store needs the rest of its volume for deletions, rewrites and compactions.
pub const VOLUME_FULL: &[u8] =
    b"-OOM Dynomite: Not executed: the store's volume is nearly full: delete keys, or grow the volume (spec.storage.size)\r\n";

/// The journal of local writes has reached its limit.
pub const JOURNAL_FULL: &[u8] = b"-OOM Dynomite: Not executed: this write and those that wait for the home datacenter would exceed spec.home.journalSize: raise that size, write less at once, or repair the link if it is down\r\n";
pub const NO_OVERLAYS: &[u8] = b"-ERR Dynomite: Not executed: local writes need a store with 3 databases: raise the store's setting databases\r\n";
pub const PEER_NOT_CONNECTED: &[u8] = b"-ERR Peer: Peer Node is not connected\r\n";

/// The connection to the peer broke, or it did not answer in time.
pub const PEER_REFUSED: &[u8] = b"-ERR Peer: Peer Node refused connection\r\n";

/// The store is away, or it did not answer in time.
pub const STORE_REFUSED: &[u8] = b"-ERR Storage: Datastore refused connection\r\n";

/// An unknown script digest. The text is that of Redis, so that clients then send the script.
pub const NO_SCRIPT: &[u8] = b"-NOSCRIPT No matching script. Please use EVAL.\r\n";

/// A script too long to cache: its digest would be useless.
pub const LONG_SCRIPT: &[u8] =
    b"-ERR Dynomite: Scripts above 256 KiB are not loaded: send them by EVAL\r\n";

/// The outcome of a handover is not known in time.
pub const MOVING: &[u8] =
    b"-TRYAGAIN Dynomite: Not executed: the keys are moving to a node that does not answer; try again\r\n";

/// The leader is about to hand over, so the coordinator sends a `WATCH` again. No client gets this reply.
pub const WATCH_LATER: &[u8] = b"-TRYAGAIN Dynomite: The leader takes no new watch\r\n";

/// A write of a move or a sweep has come after its time. No client gets this reply.
pub const OLD_STAMP: &[u8] =
    b"-ERR Dynomite: The group has had an election, or the move has ended\r\n";

/// A cursor of a scan that no store can go on with.
pub const OLD_CURSOR: &[u8] =
    b"-ERR Dynomite: The nodes of the ring have changed since this scan began, or the scanned store is away or has restarted: begin again with cursor 0\r\n";

pub const SORT_SPANS: &[u8] =
    b"-ERR Dynomite: BY and GET of SORT name keys that may be on other nodes: read them with MGET\r\n";

/// The order ended, or an engine was replaced, while a request was on its way.
pub const NO_DECIDER: &[u8] =
    b"-ERR Dynomite: Not executed: this request needs one order of writes (spec.consistency.order), and the ring has none now\r\n";

/// No replica of a memcached ring can decide a request.
pub const NO_REPLICA: &[u8] =
    b"-ERR Dynomite: Not executed: no replica of the key is in service; try again\r\n";

/// `INFO keyspace` cannot ask every token.
pub const NO_COUNTS: &[u8] =
    b"-ERR Dynomite: The keys of the ring cannot be counted: a node is away, or runs Netflix's engine\r\n";

/// A store's own words, without the framing of an error.
pub const NO_SUCH_DATABASE: &str = "ERR DB index is out of range";
pub const NO_INTEGER: &str = "ERR value is not an integer or out of range";

/// Follows a store's error for the unknown command `SENTINEL`.
pub(crate) const NO_SENTINEL: &str = "; Dynomite: a ring fails over by itself: drop the client's \
    settings for Sentinel, and give it the ring's address as that of a single server";

/// The node has reached one of its limits.
pub const OVERLOADED: &[u8] = b"-ERR Dynomite: Too many requests in flight\r\n";

pub const TOO_MANY_SUBSCRIPTIONS: &[u8] =
    b"-ERR Dynomite: Too many subscriptions at this node: use patterns, or more nodes\r\n";

pub const CLIENTS_ONLY: &[u8] =
    b"-ERR Dynomite: This port is for clients; peers connect to that of dyn_listen, 8101 by default\r\n";

/// An empty key: Netflix's engine closes the connection when it sees one.
pub const EMPTY_KEY: &[u8] =
    b"-ERR Dynomite: Empty keys are not supported: give the key a name\r\n";

pub fn reply(text: &'static [u8]) -> Bytes {
    Bytes::from_static(text)
}

/// A datacenter that follows cannot pass a request on to its home.
pub fn no_home(home: &AbsentHome, was_sent: bool) -> Bytes {
    let name = home.name.as_ref().map_or_default(|it| format!(" {it}"));
    let cause = if home.is_heard {
        "is too far ahead of this datacenter"
    } else if home.is_unlinked {
        "is not linked to this ring now"
    } else {
        "is unreachable"
    };
    let outcome = if was_sent {
        MAYBE_EXECUTED
    } else {
        NOT_EXECUTED
    };
    dynomite_protocol::resp::write::error_reply(&format!(
        "ERR Dynomite: the home datacenter{name} {cause}, and the ring's status says what to do; {outcome}"
    ))
}

const NOT_EXECUTED: &str =
    "the request needs the home, or follows one that does, and was not executed";
const MAYBE_EXECUTED: &str = "the request may or may not have been executed";

/// A replica's error, for a request that an earlier replica may have passed on.
pub(crate) fn with_doubt(answer: Bytes) -> Bytes {
    let start = answer
        .strip_suffix(b"\r\n")
        .filter(|it| it.starts_with(b"-"));
    match start.and_then(|it| it.strip_suffix(NOT_EXECUTED.as_bytes())) {
        Some(start) => [start, MAYBE_EXECUTED.as_bytes(), b"\r\n"].concat().into(),
        None => answer,
    }
}

/// Bytes of an argument that an error message repeats.
const SHOWN_CHARS: usize = 64;

pub(crate) fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_CHARS)]).into_owned()
}

/// An error of the engine about a command, as in `ERR Dynomite: WAIT is not supported`.
pub(crate) fn about(name: &str, text: &str) -> Bytes {
    let name = name.to_ascii_uppercase();
    write::error_reply(&format!("ERR Dynomite: {name} {text}"))
}

pub(crate) fn wrong_arity(name: &str) -> Bytes {
    write::error_reply(&format!(
        "ERR wrong number of arguments for '{name}' command"
    ))
}

pub(crate) fn not_for_netflix(name: &str) -> Bytes {
    let text = "in this form is not understood by Netflix's engine, which is in this ring: \
                replace those nodes, then turn netflix_peers off";
    about(name, text)
}
