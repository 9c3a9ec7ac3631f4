//! Reasons that only the conditions of a `DynomiteCluster` have. A condition may also have the
//! reason of a wait.

/// `Ready`: every node is ready.
pub(crate) const ALL_NODES_READY: &str = "AllNodesReady";
/// `Ready`: some nodes are not ready.
pub(crate) const NODES_NOT_READY: &str = "NodesNotReady";
/// `Reconciling`: the cluster is as declared.
pub(crate) const SETTLED: &str = "Settled";
/// The operator applies a change, which the message names.
pub(crate) const CHANGING: &str = "Changing";
/// `Reconciling`: the operator waits for a person. The condition `Stalled` has the cause.
pub(crate) const STALLED: &str = "Stalled";
/// `Stalled`: nothing waits for a person.
pub(crate) const NOT_STALLED: &str = "NotStalled";
/// The spec cannot be carried out. The message names the fields.
pub(crate) const INVALID_SPEC: &str = "InvalidSpec";
/// `Available`: every token can be served at the configured consistency.
pub(crate) const EVERY_TOKEN_SERVED: &str = "EveryTokenServed";
/// `Available`: a token has fewer serving replicas than its consistency needs.
pub(crate) const TOO_FEW_REPLICAS: &str = "TooFewReplicas";
/// `Available`: the engines of a token run, but no majority of them works together.
pub(crate) const NO_MAJORITY: &str = "NoMajority";
/// `Available`: restarted replicas may not vote while a replica is missing that may have the newest
/// writes.
pub(crate) const AWAITING_ADMISSION: &str = "AwaitingAdmission";
/// `Available`: full or busy stores keep a token from taking writes.
pub(crate) const WRITES_REFUSED: &str = "WritesRefused";
/// `ReplicasLevel`: the replicas of each token are in sync.
pub(crate) const LEVEL: &str = "Level";
/// `ReplicasLevel`: a node may lack writes, but that is not certain yet.
pub(crate) const NODE_IN_DOUBT: &str = "NodeInDoubt";
/// `ReplicasLevel`: an engine does not number its writes, so missed writes cannot be detected.
pub(crate) const NOT_NUMBERED: &str = "NotNumbered";
/// `OneOrder`: the writes of each token go through one leader.
pub(crate) const ORDERED: &str = "Ordered";
/// `OneOrder`: the ring is classical, so each node distributes its own writes.
pub(crate) const CLASSICAL: &str = "Classical";
/// `OneOrder`: each token has one replica, which needs no leader.
pub(crate) const SINGLE_RACK: &str = "SingleRack";
/// `OneOrder`: the ring is changing to one leader for each token.
pub(crate) const BEGINNING: &str = "Beginning";
/// `OneOrder`: the engine or the sidecar of a node cannot follow a leader. For `Durable`, `LogArchived` and
/// `Databases`, it does not know that feature.
pub(crate) const ENGINE_UNAWARE: &str = "EngineUnaware";
/// `OneOrder`: a node cannot begin to follow a leader. The message says why.
pub(crate) const OBSTACLE: &str = "Obstacle";
/// `Durable`: a write is acknowledged when a majority has it on disk.
pub(crate) const SYNCED: &str = "Synced";
/// `Durable`: a voter may lose a write that it confirms. The message names the node and the cause.
pub(crate) const NOT_SYNCING: &str = "NotSyncing";
/// `Durable`: the ring follows a home, which decides what a write survives. For `LogArchived`, only
/// the home archives.
pub(crate) const FOLLOWS_HOME: &str = "FollowsHome";
/// `Databases`: clients have the databases 0 to 15.
pub(crate) const ALL_DATABASES: &str = "AllDatabases";
/// `Databases`: databases 1 to 15 wait for a node, another datacenter, or the end of a change of size.
pub(crate) const DATABASES_PENDING: &str = "DatabasesPending";
/// `Databases`: a ring with this spec has only database 0. The message says why.
pub(crate) const ONE_DATABASE: &str = "OneDatabase";
/// `Databases`: the same, and databases 1 to 15 have keys. The message says how they return.
pub(crate) const KEYS_HIDDEN: &str = "KeysHidden";
/// `Closed`: clients need a password and TLS, and peers need mutual TLS.
pub(crate) const ALL_CLOSED: &str = "AllClosed";
/// `Closed`: the ring demands passwords or TLS, but not everywhere.
pub(crate) const PARTLY_OPEN: &str = "PartlyOpen";
/// `Closed`: a change of passwords, users or CAs is held up. The message names the users that keep their earlier rights.
pub(crate) const RIGHTS_OUTDATED: &str = "RightsOutdated";
/// `Closed`: the ring demands neither passwords nor TLS.
pub(crate) const OPEN: &str = "Open";
/// `TokensAssigned`: the tokens are recorded.
pub(crate) const TOKENS_ASSIGNED: &str = "TokensAssigned";
/// `TokensAssigned`: the tokens are not recorded yet.
pub(crate) const NOT_RECORDED: &str = "NotRecorded";
/// `WritesForwarded`: the engines have counted no missed write, or a person has acknowledged all of them.
pub(crate) const FORWARDED: &str = "Forwarded";
/// `WritesForwarded`: a remote datacenter has missed writes, or may have missed them.
pub(crate) const REMOTE_MISSED_WRITES: &str = "RemoteMissedWrites";
/// `RequestsAccepted`: requests have needed keys of several nodes. The message names their commands.
pub(crate) const KEYS_ON_SEVERAL_NODES: &str = "KeysOnSeveralNodes";
/// `RequestsAccepted`: clients have sent commands that this ring does not support. The message names them.
pub(crate) const UNSUPPORTED_COMMANDS: &str = "UnsupportedCommands";
/// `FailoverSafe`: `spec.consistency.write` is `DC_ONE`. Set it to `DC_QUORUM`, or accept the risk by annotation.
pub(crate) const WRITES_AT_ONE: &str = "WritesAtOne";
/// `RemotesKnown`: the nodes of every remote datacenter are reached.
pub(crate) const REACHED: &str = "Reached";
/// `RemotesKnown`: every remote datacenter answers at its `describe` URL.
pub(crate) const DESCRIBED: &str = "Described";
/// `BackupHealthy`: the last backup was completed.
pub(crate) const LAST_COMPLETED: &str = "LastCompleted";
/// `BackupHealthy`: no backup is completed yet.
pub(crate) const NO_BACKUP_YET: &str = "NoBackupYet";
/// `BackupHealthy`: the last backup failed.
pub(crate) const LAST_FAILED: &str = "LastFailed";
/// `BackupHealthy`: a backup did not pass its verification.
pub(crate) const VERIFICATION_FAILED: &str = "VerificationFailed";
/// `BackupHealthy`: a backup is blocked.
pub(crate) const BACKUP_WAITS: &str = "BackupWaits";
/// `BackupHealthy`: a schedule is invalid.
pub(crate) const SCHEDULE_INVALID: &str = "ScheduleInvalid";
/// `LogArchived`: a window is open, and its end is recent.
pub(crate) const ARCHIVING: &str = "Archiving";
/// `LogArchived`: the uploads of a token are late, or fail.
pub(crate) const ARCHIVE_LAGS: &str = "ArchiveLags";
/// `LogArchived`: the nodes of a token have yet to begin their archive, or to report it.
pub(crate) const AWAITING_ARCHIVE: &str = "AwaitingArchive";
/// `LogArchived`: the log is archived, but no backup opens a window yet.
pub(crate) const AWAITING_BASE: &str = "AwaitingBase";
/// `LogArchived`: the operator cannot list the archive, so the windows may be outdated.
pub(crate) const ARCHIVE_UNREAD: &str = "ArchiveUnread";
/// `LogReplayed`: the last replay of the archive has succeeded.
pub(crate) const REPLAY_SUCCEEDED: &str = "ReplaySucceeded";
/// `LogReplayed`: the last replay has failed, so a restore to a time may fail too.
pub(crate) const REPLAY_FAILED: &str = "ReplayFailed";
/// `LogReplayed`: nobody has tried a replay of this ring's archive.
pub(crate) const NEVER_REPLAYED: &str = "NeverReplayed";
/// `Paused`: `spec.paused` is not set.
pub(crate) const NOT_PAUSED: &str = "NotPaused";
/// `DatacentersLevel`: `spec.remoteDatacenters` is empty, as it is after a `detach`.
pub(crate) const NOT_LINKED: &str = "NotLinked";
/// `DatacentersLevel`: the following side has the writes of the home.
pub(crate) const IN_STEP_WITH_HOME: &str = "InStepWithHome";
/// `Rescaled`: the ring has the size in its spec.
pub(crate) const SIZE_REACHED: &str = "SizeReached";
