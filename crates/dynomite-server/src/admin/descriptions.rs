//! Describes the statistics in `/info`, for `dynomite -D`. It also lists the statistics of
//! Netflix's Dynomite that this engine does not measure, and reports as 0.

const COUNTED: &str = "\
client_connections            clients connected now
client_eof                    clients that closed their connection
client_err                    clients that lost their connection or sent invalid RESP
client_read_requests          reads that clients sent
client_write_requests         writes that clients sent
client_dropped_requests       requests refused because too many were in flight
client_in_flight              requests of clients without an answer now
client_non_quorum_r_responses reads that found no quorum
client_non_quorum_w_responses writes that found no quorum
dnode_client_connections      peers connected to this node now
dnode_client_eof              peers that closed their connection
dnode_client_err              peers that lost their connection or sent invalid messages
peer_connections              peers this node is connected to now
peer_eof                      connections to peers that were closed
peer_err                      connections to peers that could not be opened, had an error, or were closed with open requests
peer_ejects                   how often a serving peer was lost; peer_ejected_at is the last time, in ms
peer_out_queue                messages to peers without an answer now; *_out_queue_99 is the 99th percentile
peer_in_queue_bytes           bytes for peers that are not sent yet
dnode_client_out_queue        requests of peers without an answer now
server_eof, server_err        like peer_eof and peer_err, for the store
server_ejects                 like peer_ejects, for the store; server_ejected_at is the last time, in ms
read_requests, write_requests requests to the store, with their responses and bytes; a follower's store gets its writes by replication
*_server_latency              microseconds until the store answers a request that bypasses the leader's log
*_cross_zone_latency          microseconds until a peer of this datacenter answers a read, a classical write or a probe
*_cross_region_rtt            the same for a peer of another datacenter
alloc_msgs                    requests of clients and peers without an answer now
peer_requests                 messages sent to peers
peer_responses                answers that came from peers
peer_timedout_requests        messages to peers that were not answered in time
peer_mismatch_requests        answers of peers in the wrong order
remote_peer_dropped_requests  writes for other datacenters that found no peer
remote_peer_failover_requests writes for other datacenters sent to another rack than the usual one
forward_error                 messages to peers that were not connected
fragments                     fragments into which multi-key requests were split
read_failover_requests        reads sent to another rack than the local rack
missed_writes                 per link: writes that the node is not known to have executed
held_writes                   writes held back by WRITES_ONLY now
held_writes_expired           held writes that were refused in the end
received                      by coordinator: the last number of its writes, and those that are missing here
quorum_racks                  the racks that count for a quorum; all when the list is empty
order                         one order of writes: this replica's role, leader and position
access                        the loaded access file, why a newer file was rejected, and the peers without TLS
unreached                     unreachable nodes of other datacenters, and why
forwarding                    by datacenter: writes of this incarnation that it has missed, or may have missed
refused                       by command: recent requests that a single server would accept
missing_writes                numbered writes that did not reach this node
late_writes                   numbered writes refused because they arrived too late: already recorded as missing, or overtaken by a later write
";

/// Fields at the top level of `/info` that are always 0.
pub(super) const UNUSED_AT_TOP: &[&str] = &[
    "average_cross_region_queue_wait",
    "99_cross_region_queue_wait",
    "average_cross_zone_queue_wait",
    "99_cross_zone_queue_wait",
    "average_server_queue_wait",
    "99_server_queue_wait",
    "client_out_queue_99",
    "server_in_queue_99",
    "dnode_client_out_queue_99",
    "peer_in_queue_99",
    "remote_peer_in_queue_99",
    "free_msgs",
    "alloc_mbufs",
    "free_mbufs",
];

/// Fields that are always 0 in the section of `/info` that is named after the server pool in
/// `dynomite.yml`.
pub(super) const UNUSED_IN_POOL: &[&str] = &[
    "dnode_client_in_queue",
    "dnode_client_in_queue_bytes",
    "dnode_client_out_queue_bytes",
    "peer_in_queue",
    "remote_peer_in_queue",
    "peer_out_queue_bytes",
    "remote_peer_out_queue_bytes",
    "stats_count",
];

/// Fields in the store's section of `/info` that are always 0.
pub(super) const UNUSED_AT_STORE: &[&str] = &["in_queue", "out_queue_bytes"];

pub(crate) fn descriptions() -> String {
    let unused = [UNUSED_AT_TOP, UNUSED_IN_POOL, UNUSED_AT_STORE].concat();
    format!(
        "{COUNTED}\nAlways 0, because this engine does not measure them:\n{}\n\n\
         Absent: redis_req_*. The store's INFO commandstats counts its commands.\n\
         Without effect: /peer/up, /peer/down and /read_repairs.\n",
        unused.join("\n")
    )
}
