//! Defines the error replies that several modules send. Where Netflix's Dynomite has the same
//! error, the text is identical, because clients compare it.
//!
//! `cargo xtask crds` lists every error text of the engine in `docs/reference/errors.md`. In the
//! comment above a text, a paragraph that begins with "Executed:" gives the outcome and the advice
//! for that page. Each text in this file needs such a paragraph.

use bytes::Bytes;
use dynomite_order::AbsentHome;
use dynomite_protocol::resp::write;

/// The node's run state, such as `STANDBY`, does not let the request reach its store.
///
/// Executed: maybe. The node is starting, warming up or stopping, and did not execute the request.
/// In a classical ring, another replica may have. Retry only if the request is safe to repeat.
/// Follow the runbook `unavailable.md` if this lasts.
pub const STATE: &[u8] = b"-ERR Dynomite: Dynomite's current state does not allow this request\r\n";

/// The answer to a peer's write that arrives too late. Either the write was already in the data
/// that this node copied from its donor, or the node has stopped waiting for it. The sender does
/// not count the write as missed.
///
/// Executed: internal. Only our engines get this reply.
pub const PAST: &[u8] =
    b"-ERR Dynomite: Dynomite's current state has this write already, or has given it up\r\n";

/// Too few racks answered, or their answers differ.
///
/// Executed: maybe. Too few replicas answered, or their answers differ. Retry only if the request
/// is safe to repeat. Follow the runbook `unavailable.md` if this lasts.
pub const NO_QUORUM: &[u8] = b"-ERR Dynomite: Failed to achieve Quorum\r\n";

/// A request was sent to its leader, and the answer did not arrive before the timeout.
///
/// Executed: maybe. Retry only if the request is safe to repeat. Follow the runbook
/// `unavailable.md` if this lasts.
pub const UNKNOWN_OUTCOME: &[u8] =
    b"-ERR Dynomite: No answer in time; the request may or may not have been executed\r\n";

/// The leader's store has executed a request, and the answer does not fit into a log entry.
///
/// Executed: yes. Do not repeat a write. Read large values in smaller pieces.
pub const ANSWER_TOO_LARGE: &[u8] =
    b"-ERR Dynomite: The request was executed, but the answers in flight exceed 256 MiB: ask for less at a time\r\n";

/// The replicated log holds this error in place of a large answer. The leader sends the real answer
/// only to the replica that forwarded the request.
///
/// Executed: yes. Do not repeat a write. You can repeat a read.
pub const ANSWER_LOST: &[u8] =
    b"-ERR Dynomite: The request was executed, but its large answer was lost when a node failed\r\n";

/// A replica failed while it executed an expensive request, so the request may have caused the
/// failure.
///
/// Executed: maybe. Retry only if the request is safe to repeat. If the error returns, send smaller
/// requests, or raise the stores' memory limit.
pub const NOT_SENT_AGAIN: &[u8] =
    b"-ERR Dynomite: A node failed during this request, which may or may not have been executed; it is not sent again, because it may be the cause: if this repeats, ask for less at once, or add memory\r\n";

/// The store sent too few or too many answers, so the engine closed the connection that carried
/// this request.
///
/// Executed: maybe. Retry only if the request is safe to repeat.
pub const OUT_OF_STEP: &[u8] =
    b"-ERR Dynomite: The store's answers were out of step, so this request may or may not have been executed: repeat it only if that is safe\r\n";

/// Refuses a search index, because the index would also find the keys of databases 1 to 15.
///
/// Executed: no.
pub const OTHER_DATABASES: &[u8] =
    b"-ERR Dynomite: Not executed: an index would mix up the keys of databases 1 to 15: remove the module Search, empty those databases, and name it again\r\n";

/// The store is still scanning the keys to build a search index.
///
/// Executed: no.
pub const INDEX_BUILDING: &[u8] =
    b"-LOADING Dynomite: The index is still being built: try again when FT.INFO shows indexing 0\r\n";

/// The store reached its memory limit while it built a search index.
///
/// Executed: no.
pub const INDEX_INCOMPLETE: &[u8] =
    b"-OOM Dynomite: The index is incomplete, because the store had no memory to build it: give the stores more memory or delete keys, and then drop the index and create it again\r\n";

/// The stores have too little free memory to replicate a request.
///
/// Executed: no.
pub const NO_ROOM: &[u8] =
    b"-OOM Dynomite: Not executed: a store needs up to four times the size of a request to replicate it: send less at once, or give the stores more memory\r\n";

/// Refuses a write because the store's volume is nearly full. The store needs the remaining space
/// for deletions, AOF rewrites and compactions.
///
/// Executed: no. Grow the volumes, as the runbook `full.md` describes. Deleting keys rarely helps,
/// because deletions are written to the volume too.
pub const VOLUME_FULL: &[u8] =
    b"-OOM Dynomite: Not executed: the store's volume is nearly full: grow the volume (spec.storage.size)\r\n";

/// The journal is full. It holds the writes that this datacenter has acknowledged, until the home
/// datacenter confirms them.
///
/// Executed: no.
pub const JOURNAL_FULL: &[u8] = b"-OOM Dynomite: Not executed: this write and those that wait for the home datacenter would exceed spec.home.journalSize: raise that size, write less at once, or repair the link if it is down\r\n";

/// The store has too few databases to keep this datacenter's unconfirmed writes apart from the data
/// that comes from the home datacenter.
///
/// Executed: no.
pub const NO_OVERLAYS: &[u8] = b"-ERR Dynomite: Not executed: local writes need a store with 3 databases: raise the store's setting databases\r\n";

/// The node has no connection to the peer that must execute the request.
///
/// Executed: maybe. The node cannot reach a replica of the key. In a classical ring, another
/// replica may have executed the request. Retry only if the request is safe to repeat. Follow the
/// runbook `unavailable.md` if this lasts.
pub const PEER_NOT_CONNECTED: &[u8] = b"-ERR Peer: Peer Node is not connected\r\n";

/// The connection to the peer broke, or the peer did not answer before the timeout.
///
/// Executed: maybe. The connection to another node broke or timed out. Retry only if the request is
/// safe to repeat. Follow the runbook `unavailable.md` if this lasts.
pub const PEER_REFUSED: &[u8] = b"-ERR Peer: Peer Node refused connection\r\n";

/// The store is down, or it did not answer before the timeout.
///
/// Executed: maybe. A node's store is down or timed out. Retry only if the request is safe to
/// repeat. Follow the runbook `unavailable.md` if this lasts.
pub const STORE_REFUSED: &[u8] = b"-ERR Storage: Datastore refused connection\r\n";

/// An unknown script digest. The text is that of Redis, so that clients then send the script.
///
/// Executed: no. Send the script with `EVAL`. Most client libraries do that automatically.
pub const NO_SCRIPT: &[u8] = b"-NOSCRIPT No matching script. Please use EVAL.\r\n";

/// Refuses `SCRIPT LOAD` for a very long script. The engine does not cache such a script, so
/// `EVALSHA` could not use its digest.
///
/// Executed: no.
pub const LONG_SCRIPT: &[u8] =
    b"-ERR Dynomite: Scripts above 256 KiB are not loaded: send them by EVAL\r\n";

/// During a rescale, the node did not learn in time whether the keys have reached their new owner.
///
/// Executed: no. Retry. Follow the runbook `rescale.md` if this lasts.
pub const MOVING: &[u8] =
    b"-TRYAGAIN Dynomite: Not executed: the keys are moving to a node that does not answer; try again\r\n";

/// The leader is about to transfer its leadership, so the node that forwarded a `WATCH` must send
/// it again.
///
/// Executed: internal. No client gets this reply.
pub const WATCH_LATER: &[u8] = b"-TRYAGAIN Dynomite: The leader takes no new watch\r\n";

/// Rejects an outdated write that copies or deletes keys for a rescale. The write arrived after a
/// leader election, or after the rescale had ended.
///
/// Executed: internal. No client gets this reply.
pub const OLD_STAMP: &[u8] =
    b"-ERR Dynomite: The group has had an election, or the move has ended\r\n";

/// No store can continue the scan from this cursor.
///
/// Executed: no. Start the scan again with cursor 0. If the error repeats, a token has no
/// replica in service: bring one back first.
pub const OLD_CURSOR: &[u8] =
    b"-ERR Dynomite: The nodes of the ring have changed since this scan began, or the scanned store is down or has restarted: begin again with cursor 0\r\n";

/// The patterns of a `SORT` may refer to keys of other tokens.
///
/// Executed: no.
pub const SORT_SPANS: &[u8] =
    b"-ERR Dynomite: BY and GET of SORT name keys that may be on other nodes: read them with MGET\r\n";

/// The request needs a leader. But while it was in flight, the ring switched to leaderless
/// replication, or an engine was replaced.
///
/// Executed: no. Retry. If the error stays, set `spec.consistency.order` to `One`.
pub const NO_DECIDER: &[u8] =
    b"-ERR Dynomite: Not executed: this request needs one order of writes (spec.consistency.order), and the ring has none now\r\n";

/// In a memcached ring, one replica must execute the request before the others. No replica of the
/// key is available for that.
///
/// Executed: no.
pub const NO_REPLICA: &[u8] =
    b"-ERR Dynomite: Not executed: no replica of the key is in service; try again\r\n";

/// `INFO keyspace` cannot reach every token.
///
/// Executed: no. Retry when all nodes are ready. A ring with Netflix's engine cannot count its
/// keys.
pub const NO_COUNTS: &[u8] =
    b"-ERR Dynomite: The keys of the ring cannot be counted: a node is down, or runs Netflix's engine\r\n";

/// Redis' text for an unknown database, without the RESP framing.
///
/// Executed: no. Select one of the databases 0 to 15. If the ring has only database 0, the rest of
/// the error says why.
pub const NO_SUCH_DATABASE: &str = "ERR DB index is out of range";

/// Redis' text for an invalid number, without the RESP framing.
///
/// Executed: no. Correct the argument.
pub const NO_INTEGER: &str = "ERR value is not an integer or out of range";

/// The engine appends this text to the store's error for the unknown command `SENTINEL`.
///
/// Executed: no. Remove the client's settings for Sentinel, and connect as to a single server.
pub(crate) const NO_SENTINEL: &str = "; Dynomite: a ring fails over by itself: drop the client's \
    settings for Sentinel, and give it the ring's address as that of a single server";

/// The node has reached a limit on the number or the size of its open requests.
///
/// Executed: maybe. The overloaded node did not execute the request. In a classical ring, another
/// replica may have. Send fewer or smaller requests at once, and retry with a backoff.
pub const OVERLOADED: &[u8] = b"-ERR Dynomite: Too many requests in flight\r\n";

/// The node has reached its limit on subscriptions.
///
/// Executed: no.
pub const TOO_MANY_SUBSCRIPTIONS: &[u8] =
    b"-ERR Dynomite: Too many subscriptions at this node: use patterns, or more nodes\r\n";

/// A peer has connected to the port for clients.
///
/// Executed: no. Correct the port in the other node's list of seeds.
pub const CLIENTS_ONLY: &[u8] =
    b"-ERR Dynomite: This port is for clients; peers connect to that of dyn_listen, 8101 by default\r\n";

/// Refuses an empty key, because Netflix's Dynomite closes the connection when it sees one.
///
/// Executed: no.
pub const EMPTY_KEY: &[u8] =
    b"-ERR Dynomite: Empty keys are not supported: give the key a name\r\n";

pub fn reply(text: &'static [u8]) -> Bytes {
    Bytes::from_static(text)
}

/// The error for a request that this datacenter must forward to the home datacenter, but cannot.
pub fn no_home(home: &AbsentHome, was_sent: bool) -> Bytes {
    let name = home.name.as_ref().map_or_default(|it| format!(" {it}"));
    let cause = if home.is_reachable {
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
    write::error_reply(&format!(
        // Executed: maybe. The end of the error says "was not executed" or "may or may not have been
        // executed". Follow the runbook `datacenters.md`.
        "ERR Dynomite: the home datacenter{name} {cause}, and the ring's status says what to do; {outcome}"
    ))
}

const NOT_EXECUTED: &str =
    "the request needs the home, or follows one that does, and was not executed";
const MAYBE_EXECUTED: &str = "the request may or may not have been executed";

/// Changes the end of a [`no_home`] error from "not executed" to "may have been executed". This is
/// needed if the request first went to another replica, which may have forwarded it to the home.
pub(crate) fn with_doubt(answer: Bytes) -> Bytes {
    let start = answer
        .strip_suffix(b"\r\n")
        .filter(|it| it.starts_with(b"-"));
    match start.and_then(|it| it.strip_suffix(NOT_EXECUTED.as_bytes())) {
        Some(start) => [start, MAYBE_EXECUTED.as_bytes(), b"\r\n"].concat().into(),
        None => answer,
    }
}

/// An error message quotes at most this many bytes of an argument.
const SHOWN_CHARS: usize = 64;

pub(crate) fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_CHARS)]).into_owned()
}

/// The error reply `text`, with the command's name in place of the word `COMMAND`.
pub(crate) fn about(name: &str, text: &str) -> Bytes {
    write::error_reply(&text.replacen("COMMAND", &name.to_ascii_uppercase(), 1))
}

pub(crate) fn wrong_arity(name: &str) -> Bytes {
    write::error_reply(&format!(
        // Executed: no. Correct the number of arguments.
        "ERR wrong number of arguments for '{name}' command"
    ))
}

pub(crate) fn not_for_netflix(name: &str) -> Bytes {
    // Executed: no.
    let text = "ERR Dynomite: COMMAND in this form is not understood by Netflix's engine, which is in this ring: \
                replace those nodes, then turn netflix_peers off";
    about(name, text)
}
