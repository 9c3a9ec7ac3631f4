//! Lists the reasons that appear only in the conditions of a `DynomiteCluster`. A condition may
//! also have one of the reasons in `wait`, which say what the operator waits for.

/// `Ready`: every node is ready.
pub(crate) const ALL_NODES_READY: &str = "AllNodesReady";
/// `Ready`: some nodes are not ready.
pub(crate) const NODES_NOT_READY: &str = "NodesNotReady";
/// `Reconciling`: the cluster matches its spec, and nothing is left to do.
pub(crate) const SETTLED: &str = "Settled";
/// The operator is applying a change. The message says which.
pub(crate) const CHANGING: &str = "Changing";
/// `Reconciling`: the operator cannot continue until you act. The condition `Stalled` has the
/// cause.
pub(crate) const STALLED: &str = "Stalled";
/// `Stalled`: the operator needs no action from you.
pub(crate) const NOT_STALLED: &str = "NotStalled";
/// The spec is invalid. The message lists the fields.
pub(crate) const INVALID_SPEC: &str = "InvalidSpec";
/// `Available`: every token can be served at the configured consistency level.
pub(crate) const EVERY_TOKEN_SERVED: &str = "EveryTokenServed";
/// `Available`: a token has fewer serving replicas than its consistency level needs.
pub(crate) const TOO_FEW_REPLICAS: &str = "TooFewReplicas";
/// `Available`: a token has no quorum. Its engines run, but too few of them reach each other, or no
/// leader has a majority.
pub(crate) const NO_MAJORITY: &str = "NoMajority";
/// `Available`: a token has no quorum, because its restarted replicas may not vote yet. They wait
/// for a missing replica that may have the newest writes.
pub(crate) const AWAITING_ADMISSION: &str = "AwaitingAdmission";
/// `Available`: a token cannot accept writes, because its stores are full or busy.
pub(crate) const WRITES_REFUSED: &str = "WritesRefused";
/// `ReplicasLevel`: the replicas of each token are in sync.
pub(crate) const LEVEL: &str = "Level";
/// `ReplicasLevel`: a node may have missed writes, but that is not certain yet.
pub(crate) const NODE_IN_DOUBT: &str = "NodeInDoubt";
/// `ReplicasLevel`: an engine does not give its writes sequence numbers, so missed writes cannot be
/// detected.
pub(crate) const NOT_NUMBERED: &str = "NotNumbered";
/// `OneOrder`: the writes of each token go through one leader.
pub(crate) const ORDERED: &str = "Ordered";
/// `OneOrder`: the ring uses leaderless (classical) replication. Each node sends the writes of its
/// clients to the replicas itself.
pub(crate) const CLASSICAL: &str = "Classical";
/// `OneOrder`: each token has one replica, which needs no leader.
pub(crate) const SINGLE_RACK: &str = "SingleRack";
/// `OneOrder`: the ring is switching to one leader for each token.
pub(crate) const BEGINNING: &str = "Beginning";
/// `OneOrder`, `Durable`, `LogArchived` or `Databases`: the engine or the sidecar of a node does
/// not support that feature. Run the operator's image on every node.
pub(crate) const ENGINE_UNAWARE: &str = "EngineUnaware";
/// `OneOrder`: a node cannot switch to replication with a leader. The message says why.
pub(crate) const OBSTACLE: &str = "Obstacle";
/// `Durable`: a write is acknowledged when a majority has it on disk.
pub(crate) const SYNCED: &str = "Synced";
/// `Durable`: a voting replica may acknowledge a write that is not safely on its disk. The message
/// names the node and the cause.
pub(crate) const NOT_SYNCING: &str = "NotSyncing";
/// `Durable` or `LogArchived`: this ring replicates a home datacenter, so check the condition on
/// the home's ring. The home decides how durable a write is, and only the home archives the log.
pub(crate) const FOLLOWS_HOME: &str = "FollowsHome";
/// `Databases`: clients can use the databases 0 to 15.
pub(crate) const ALL_DATABASES: &str = "AllDatabases";
/// `Databases`: databases 1 to 15 are not available yet. The operator waits for a node, for another
/// datacenter, or for the end of a rescale.
pub(crate) const DATABASES_PENDING: &str = "DatabasesPending";
/// `Databases`: a ring with this spec has only database 0. The message says why.
pub(crate) const ONE_DATABASE: &str = "OneDatabase";
/// `Databases`: a ring with this spec has only database 0, but databases 1 to 15 still contain keys
/// that clients cannot reach. The message says how to make them accessible again.
pub(crate) const KEYS_HIDDEN: &str = "KeysHidden";
/// `Closed`: clients need a password and TLS, and peers need mutual TLS.
pub(crate) const ALL_CLOSED: &str = "AllClosed";
/// `Closed`: the ring requires passwords or TLS, but not for all connections.
pub(crate) const PARTLY_OPEN: &str = "PartlyOpen";
/// `Closed`: a change of passwords, users or CAs has not taken effect everywhere. The message lists
/// the users that still have their old permissions.
pub(crate) const RIGHTS_OUTDATED: &str = "RightsOutdated";
/// `Closed`: the ring requires neither passwords nor TLS.
pub(crate) const OPEN: &str = "Open";
/// `TokensAssigned`: the nodes' tokens are recorded in the `ConfigMap` `<cluster>-tokens`.
pub(crate) const TOKENS_ASSIGNED: &str = "TokensAssigned";
/// `TokensAssigned`: the nodes' tokens are not recorded in their `ConfigMap` yet.
pub(crate) const NOT_RECORDED: &str = "NotRecorded";
/// `WritesForwarded`: no remote datacenter has missed a write, or you have acknowledged all missed
/// writes by annotation.
pub(crate) const FORWARDED: &str = "Forwarded";
/// `WritesForwarded`: a remote datacenter has missed writes, or may have missed them.
pub(crate) const REMOTE_MISSED_WRITES: &str = "RemoteMissedWrites";
/// `RequestsAccepted`: the ring has refused multi-key requests whose keys are on different nodes.
/// The message lists the commands.
pub(crate) const KEYS_ON_SEVERAL_NODES: &str = "KeysOnSeveralNodes";
/// `RequestsAccepted`: clients have sent commands that this ring does not support. The message
/// lists them.
pub(crate) const UNSUPPORTED_COMMANDS: &str = "UnsupportedCommands";
/// `FailoverSafe`: a failover can lose acknowledged writes, because `spec.consistency.write` is
/// `DC_ONE`. Remove that field, unless you have chosen the risk.
pub(crate) const WRITES_AT_ONE: &str = "WritesAtOne";
/// `RemotesKnown`: the nodes of every remote datacenter are reachable.
pub(crate) const REACHED: &str = "Reached";
/// `RemotesKnown`: every remote datacenter answers at its `describe` URL, which lists its nodes.
pub(crate) const DESCRIBED: &str = "Described";
/// `BackupHealthy`: the last backup completed.
pub(crate) const LAST_COMPLETED: &str = "LastCompleted";
/// `BackupHealthy`: no backup has completed yet.
pub(crate) const NO_BACKUP_YET: &str = "NoBackupYet";
/// `BackupHealthy`: the last backup failed.
pub(crate) const LAST_FAILED: &str = "LastFailed";
/// `BackupHealthy`: a backup did not pass its verification.
pub(crate) const VERIFICATION_FAILED: &str = "VerificationFailed";
/// `BackupHealthy`: a backup is blocked.
pub(crate) const BACKUP_WAITS: &str = "BackupWaits";
/// `BackupHealthy`: a schedule is invalid.
pub(crate) const SCHEDULE_INVALID: &str = "ScheduleInvalid";
/// `LogArchived`: the log of writes is being uploaded to the backup store, and you can restore to a
/// recent point in time.
pub(crate) const ARCHIVING: &str = "Archiving";
/// `LogArchived`: the uploads of a token's write log to the backup store are delayed or failing.
pub(crate) const ARCHIVE_LAGS: &str = "ArchiveLags";
/// `LogArchived`: the nodes of a token have not started archiving yet, or have not reported it yet.
pub(crate) const AWAITING_ARCHIVE: &str = "AwaitingArchive";
/// `LogArchived`: the log is being archived, but a point-in-time restore also needs a full backup
/// on which to replay the log, and there is no suitable backup yet.
pub(crate) const AWAITING_BASE: &str = "AwaitingBase";
/// `LogArchived`: the operator cannot list the archive, so the restorable periods in the status may
/// be outdated.
pub(crate) const ARCHIVE_UNREAD: &str = "ArchiveUnread";
/// `LogReplayed`: the last replay of the archive has succeeded.
pub(crate) const REPLAY_SUCCEEDED: &str = "ReplaySucceeded";
/// `LogReplayed`: the last replay of the archive has failed, so a point-in-time restore may fail
/// too.
pub(crate) const REPLAY_FAILED: &str = "ReplayFailed";
/// `LogReplayed`: this ring's archive has never been replayed, so point-in-time restores are
/// untested.
pub(crate) const NEVER_REPLAYED: &str = "NeverReplayed";
/// `Paused`: `spec.paused` is not set.
pub(crate) const NOT_PAUSED: &str = "NotPaused";
/// `DatacentersLevel`: no other datacenter is linked. `spec.remoteDatacenters` is empty, for
/// example after `kubectl dynomite detach`.
pub(crate) const NOT_LINKED: &str = "NotLinked";
/// `DatacentersLevel`: the follower datacenters are in sync with the home.
pub(crate) const IN_STEP_WITH_HOME: &str = "InStepWithHome";
/// `Rescaled`: the ring has the number of nodes in `spec.nodesPerRack`.
pub(crate) const SIZE_REACHED: &str = "SizeReached";
