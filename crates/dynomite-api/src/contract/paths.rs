//! Defines the ports, URL paths, file paths and certificate names of a node's pod.

/// The port Redis clients use (`listen`).
pub const PORT_CLIENT: u16 = 8102;
/// The port peers use (`dyn_listen`).
pub const PORT_PEER: u16 = 8101;
/// The engine's own REST port (`stats_listen`), on loopback only.
pub const PORT_ENGINE_ADMIN: u16 = 22222;
/// The sidecar's port without TLS, for probes and read-only routes.
pub const PORT_PLAIN: u16 = 8080;
/// The sidecar's mutual-TLS port, for the operator's requests and for replication between nodes.
pub const PORT_SECURE: u16 = 8443;
/// The loopback port that the store replicates from during a warm-up. The sidecar forwards it to
/// the donor.
pub const PORT_REPLICATION: u16 = 22122;
/// The loopback port at which the engine streams the leader's log entries to its own store.
pub const PORT_STORE_FEED: u16 = 22123;

/// `PUT`: hands the node its [`NodeDesired`](super::NodeDesired).
pub const PATH_DESIRED: &str = "/v1/desired";
/// `GET`: the node's [`NodeReport`](super::NodeReport).
pub const PATH_REPORT: &str = "/v1/report";
/// `GET` with `Upgrade: dynomite-replication`: a stream to this node's store for a same-token peer.
pub const PATH_REPLICATION: &str = "/v1/replication";
/// `GET` with `Upgrade: dynomite-channel`: opens a replication connection from a replica in another
/// datacenter to this node's engine.
pub const PATH_CHANNEL: &str = "/v1/channel";
/// `GET`, by a replica that warms up from this node: the [`CutPoint`](super::CutPoint) at which
/// that replica should stop copying and switch to live writes.
pub const PATH_CUT: &str = "/v1/cut";
/// `GET`, by any node of the cluster: the peer addresses that this node's engine uses, as a
/// [`RingView`](super::RingView).
pub const PATH_RING: &str = "/v1/ring";
/// `GET`, by any node of the cluster: the sequence numbers of the writes that this node's engine
/// has [`Received`](super::Received). The answer is `null` if the engine does not number writes.
pub const PATH_RECEIVED: &str = "/v1/received";
/// `PUT`, by the operator: [`Credentials`](super::Credentials) of object storage.
pub const PATH_CREDENTIALS: &str = "/v1/credentials";
/// `POST`, by the operator: runs an operation on object storage
/// ([`BucketRequest`](super::BucketRequest)).
pub const PATH_BUCKET: &str = "/v1/bucket";
/// `POST`, by a replica that compares its keys with this node's: a
/// [`CompareQuestion`](super::CompareQuestion).
pub const PATH_COMPARE: &str = "/v1/compare";
/// `PUT`, by the operator: its answer to an administrator's REST request for a backup or a restore
/// ([`CallAnswer`](super::CallAnswer)).
pub const PATH_CALLS: &str = "/v1/calls";
/// The prefix of the REST routes that change something, compatible with Netflix's sidecar
/// (Dynomite-manager). An administrator or the operator calls them with `GET` or `POST`. The routes
/// are case-insensitive: `start`, `stop`, `startstorageprocess`, `stopstorageprocess`, `backup`,
/// `takesnapshot`, `restore`.
pub const PREFIX_ADMIN: &str = "/REST/v1/admin/";
/// The protocol named in the `Upgrade` header of [`PATH_REPLICATION`].
pub const UPGRADE_REPLICATION: &str = "dynomite-replication";
/// The protocol named in the `Upgrade` header of [`PATH_CHANNEL`]: one zstd stream in each direction.
pub const UPGRADE_CHANNEL: &str = "dynomite-channel";

/// The startup probe: 200 once the containers that depend on the sidecar may start.
pub const PATH_STARTUP: &str = "/startupz";
/// The readiness probe: 200 while the node may get client traffic.
pub const PATH_READY: &str = "/readyz";
/// The liveness probe: 200 while the sidecar itself works.
pub const PATH_LIVE: &str = "/livez";

/// Common name of the operator's client certificate.
pub const CN_OPERATOR: &str = "dynomite-operator";
/// Common name of an administrator's client certificate.
pub const CN_ADMIN: &str = "dynomite-admin";
/// Common name of the certificate that every node of a cluster carries.
pub const CN_NODE: &str = "dynomite-node";

/// The volume all containers of a pod share.
pub const DIR_RUN: &str = "/run/dynomite";
/// The data directory. It holds the store's files, and the last configuration that the operator has
/// sent.
pub const DIR_DATA: &str = "/data";
/// Where the sidecar finds `tls.crt`, `tls.key` and `ca.crt`.
pub const DIR_TLS: &str = "/etc/dynomite/tls";
/// The directory with the `ServiceAccount` tokens for backup stores that are accessed through an
/// IAM role. Each token's file has the name of its backup store.
pub const DIR_IDENTITY: &str = "/etc/dynomite/identity";
/// A copy of the sidecar's binary on the shared volume. The store's and the engine's containers run
/// it to start their programs.
pub const FILE_LAUNCHER: &str = "/run/dynomite/bin/dynomite-sidecar";
/// The store's rendered configuration.
pub const FILE_STORE_CONF: &str = "/run/dynomite/conf/store.conf";
/// The engine's rendered configuration.
pub const FILE_ENGINE_CONF: &str = "/run/dynomite/conf/dynomite.yml";

/// The environment variables of a pod's programs.
pub mod env {
    /// Settings that make glibc's allocator return the buffers of a snapshot to the system. By
    /// default, glibc raises its mmap threshold after the first large buffer, and from then on
    /// keeps each thread's freed memory. In `cargo xtask bench snapshot`, that retained memory is
    /// half of what a sidecar uses.
    pub const ALLOCATOR: [(&str, &str); 2] = [
        ("MALLOC_MMAP_THRESHOLD_", "131072"),
        ("MALLOC_ARENA_MAX", "2"),
    ];
    /// The pod's name, which is the node's name.
    pub const POD_NAME: &str = "POD_NAME";
    /// The pod's namespace.
    pub const POD_NAMESPACE: &str = "POD_NAMESPACE";
    /// The pod's UID.
    pub const POD_UID: &str = "POD_UID";
    /// The pod's primary address.
    pub const POD_IP: &str = "POD_IP";
    /// For the engine: all addresses of the pod, comma-separated.
    pub const POD_IPS: &str = "POD_IPS";
    /// The Kubernetes node the pod runs on.
    pub const NODE_NAME: &str = "NODE_NAME";
    /// For the engine: the name of its ring, so that it can recognise a peer of another ring.
    pub const RING: &str = "DYNOMITE_RING";
}
