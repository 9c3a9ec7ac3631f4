//! The reasons for a node's phase, and the findings that a node reports.

/// The node is waiting for its configuration from the operator. If this lasts, check that the
/// operator runs and can reach the pod.
pub const AWAITING_DESIRED: &str = "AwaitingDesired";
/// The container of the store or of the engine is not running yet.
pub const LAUNCHER_MISSING: &str = "LauncherMissing";
/// The store or the engine is starting.
pub const PROCESS_STARTING: &str = "ProcessStarting";
/// The store or the engine has exited, and is being restarted.
pub const PROCESS_CRASHING: &str = "ProcessCrashing";
/// The store is loading its data from its files.
pub const STORE_LOADING: &str = "StoreLoading";
/// The store answers requests with an error, for example because it requires a password or its disk
/// is full. The message quotes the error.
pub const STORE_COMPLAINS: &str = "StoreComplains";
/// The store does not respond to health checks or commands.
pub const STORE_UNRESPONSIVE: &str = "StoreUnresponsive";
/// The engine does not respond to health checks or commands.
pub const ENGINE_UNRESPONSIVE: &str = "EngineUnresponsive";
/// A new node should start empty, but its store already holds keys. The node does not serve until
/// it has copied a replica, or is permitted to keep those keys.
pub const BOOTSTRAP_NOT_EMPTY: &str = "BootstrapNotEmpty";
/// The node's data is not known to be complete, and there is no replica (donor) to copy it from.
/// The node waits for a donor, or for the operator's permission to serve its own data.
pub const AWAITING_DONOR: &str = "AwaitingDonor";
/// The sidecar cannot save the node's state file (its record) on the data volume. Check that the
/// volume has free space and free inodes.
pub const RECORD_FAILED: &str = "RecordFailed";
/// The node cannot copy a replica (donor). The donor is unreachable, refuses the copy, or is
/// missing writes that this node or another replica has.
pub const DONOR_UNAVAILABLE: &str = dynomite_api::contract::REASON_DONOR_UNAVAILABLE;
/// The replica to copy (the donor) refuses the copy, because its store cannot write to disk. Check
/// whether the donor's volume is full.
pub const DONOR_CANNOT_SAVE: &str = "DonorCannotSave";
/// The donor's store restarted or changed its replication ID during the copy, so the copy starts
/// again.
pub const DONOR_CHANGED: &str = "DonorChanged";
/// The copy from a donor has stopped making progress, and is retried.
pub const COPY_STALLED: &str = "CopyStalled";
/// The store cannot finish loading the copy from a donor. For example, the data volume is too
/// small, or the donor's replication buffer overflows.
pub const COPY_NOT_TAKEN: &str = dynomite_api::contract::REASON_COPY_NOT_TAKEN;
/// The copy could not catch up with its donor in time to switch over to live writes. The warm-up is
/// retried.
pub const COPY_OUTRUN: &str = "CopyOutrun";
/// The donor has keys, but the finished copy is empty. The warm-up is retried.
pub const COPY_EMPTY: &str = "CopyEmpty";
/// A cache had too little memory for most of the items that it copied from its donor. Check its
/// memory limit and its store settings.
pub const COPY_EVICTED: &str = "CopyEvicted";
/// The copy has diverged from its donor: it differs at the same replication offset, or the store
/// has rejected a replicated write. The warm-up is retried.
pub const COPY_DIFFERS: &str = "CopyDiffers";
/// The donor did not provide the cut-over point, at which the node switches from copying to live
/// writes. The request is retried.
pub const CUT_REFUSED: &str = "CutRefused";
/// The node cannot switch from copying to live writes yet, because it might miss some writes. A
/// node that forwards writes (a coordinator) is not connected to it, or has not reported its latest
/// write.
pub const CUT_NOT_COVERED: &str = "CutNotCovered";
/// The node cannot switch from copying to live writes at an exact point, because an engine does not
/// number its writes. If the node switches anyway, some writes may be applied twice.
pub const CUT_NOT_EXACT: &str = "CutNotExact";
/// The engine lost writes that it had buffered while the node switched from copying to live writes.
/// The warm-up is retried.
pub const CAPTURE_LOST: &str = "CaptureLost";
/// The replication stream from the donor broke while the node switched from copying to live writes.
pub const STREAM_BROKEN: &str = "StreamBroken";
/// The node has copied its donor, and is waiting for the other nodes to learn its new address.
pub const INTRODUCING: &str = "AwaitingIntroduction";
/// Some nodes did not learn this node's new address in time. The warm-up continues, but writes that
/// went through those nodes may be missing here.
pub const NOT_INTRODUCED: &str = "NotIntroduced";
/// The store's files are corrupt or incompatible, so the store cannot load them. They are moved
/// aside as soon as a replica or a backup can replace them.
pub const FILES_SPOILT: &str = dynomite_api::contract::FINDING_FILES_SPOILT;
/// The store is in a crash loop. Check its log and its settings.
pub const STORE_CRASHING: &str = dynomite_api::contract::FINDING_STORE_CRASHING;
/// The engine is in a crash loop. Check its log and its settings.
pub const ENGINE_CRASHING: &str = dynomite_api::contract::FINDING_ENGINE_CRASHING;
/// The store is running but unresponsive. The sidecar restarts it if that loses no data, normally
/// once a replica can be copied.
pub const STORE_HANGS: &str = dynomite_api::contract::FINDING_STORE_HANGS;
/// The engine is running but unresponsive. The sidecar restarts it if that loses no data, normally
/// once a replica can be copied.
pub const ENGINE_HANGS: &str = "EngineHangs";
/// The store has been running one request for a long time, and other requests wait. The node stays
/// ready.
pub const SLOW_REQUEST: &str = dynomite_api::contract::REASON_SLOW_REQUEST;
/// A script has exceeded its time limit. The sidecar kills the script, or restarts the store if the
/// script cannot be killed.
pub const ENDLESS_SCRIPT: &str = "EndlessScript";
/// A container is short of CPU: it is throttled, or its machine is busy. Raise its CPU limit or
/// request, as the message says.
pub const SHORT_OF_PROCESSOR: &str = "ShortOfProcessor";
/// A container is short of memory, which slows it down. Raise its memory request and limit.
pub const SHORT_OF_MEMORY: &str = "ShortOfMemory";
/// A process was OOM-killed. Raise the memory limit of its container.
pub const OUT_OF_MEMORY: &str = dynomite_api::contract::REASON_OUT_OF_MEMORY;
/// A process or its container was killed unexpectedly, most likely because it ran out of memory.
pub const PROCESS_KILLED: &str = "ProcessKilled";
/// The store has reached its memory limit, and refuses writes with `OOM`. Add memory or remove
/// keys. With Kvrocks, it is the volume that is nearly full: grow the volumes.
pub const STORE_FULL: &str = dynomite_api::contract::FINDING_STORE_FULL;
/// The store cannot write its files, and so refuses writes with `MISCONF`. Check that the data
/// volume has free space and is writable.
pub const STORE_CANNOT_SAVE: &str = dynomite_api::contract::FINDING_STORE_CANNOT_SAVE;
/// A warning that this node's data volume has reached 80 % of its space or inodes. It clears below
/// 75 %. Grow the volumes before writes are refused with `VolumeFull`.
pub const VOLUME_NEARLY_FULL: &str = "VolumeNearlyFull";
/// Writes that add data are refused, because too many replicas of the token have less free space
/// than their reserve: a tenth of the volume, and at most 4 GiB. Reads still work. Grow the
/// volumes.
pub const VOLUME_FULL: &str = dynomite_api::contract::FINDING_VOLUME_FULL;
/// Writes to the data volume fail or hang. Repair the volume, or replace the node.
pub const VOLUME_FAILS: &str = dynomite_api::contract::FINDING_VOLUME_FAILS;
/// The store's files may be incomplete or corrupt, because a write to them has failed or they were
/// repaired. The store rewrites them as soon as the volume has enough free space. Restart no pod
/// until then.
pub const FILES_NOT_WHOLE: &str = dynomite_api::contract::FINDING_FILES_NOT_WHOLE;
/// The store has refused writes for lack of memory in the last minute. Add memory or remove keys.
pub const MEMORY_NEARLY_FULL: &str = "MemoryNearlyFull";
/// The store has been loading its files for more than ten minutes. The node keeps waiting.
pub const STORE_LOADING_LONG: &str = "StoreLoadingLong";
/// The engine has lost its connection to some other nodes of its datacenter. Check those nodes and
/// the network.
pub const PEERS_LOST: &str = "PeersLost";
/// Attempts to copy a replica have failed. The node keeps retrying with a backoff, and the message
/// gives the last cause.
pub const WARM_UP_FAILS: &str = "WarmUpFails";
/// The store has exited, so its data is no longer known to be complete. The node warms up again.
pub const STORE_ENDED: &str = "StoreEnded";
/// The store has restarted since its data was proven complete, or it stopped replicating in the
/// middle of a copy or a restore.
pub const STORE_CHANGED: &str = "StoreChanged";
/// Something has made the store a replica of another server, as `REPLICAOF` does. Its data is no
/// longer known to be complete, so the node warms up again.
pub const STORE_REPLICA: &str = "StoreBecameReplica";
/// The engine has exited, so the node has missed writes and warms up again.
pub const ENGINE_ENDED: &str = "EngineEnded";
/// The engine has left its serving state `NORMAL` without the sidecar's order. The node may have
/// missed writes, and warms up again if it has replicas.
pub const ENGINE_LEFT_NORMAL: &str = "EngineLeftNormal";
/// At the end of a copy, the engine buffered live writes for too long, and may have dropped some.
/// The warm-up is retried.
pub const ENGINE_SLOW_TO_RESUME: &str = "EngineSlowToResume";
/// The node is out of sync: its replicas have writes that it has missed. It warms up again as soon
/// as a replica can be copied.
pub const WRITES_MISSED: &str = dynomite_api::contract::FINDING_WRITES_MISSED;
/// The node's data is complete, and its engine is being brought into service.
pub const OPENING: &str = dynomite_api::contract::REASON_OPENING;
/// The node is saving the record that its data is complete (its proof) to disk, before it serves.
pub const RECORDING: &str = "RecordingProof";
/// The node has kept the data in its own files, and is fetching only the writes that it has missed.
pub const RESUMING: &str = "Resuming";
/// The node is copying the data of a replica (its donor).
pub const COPYING: &str = "CopyingDonor";
/// The node's data is complete, and the node is waiting for the operator's order to serve clients.
pub const AWAITING_SERVE: &str = "AwaitingServe";
/// The engine runs with a different hash tag than the ring, so it would look for keys on the wrong
/// nodes. The node is not ready until its pod is replaced.
pub const OTHER_HASH_TAG: &str = "OtherHashTag";
/// The node is cut off from replicas that keep serving without it. It reports not ready, so that
/// clients use the other nodes. The message says what to check.
pub const LEFT_OUT: &str = "LeftOut";
/// The operator keeps the node out of service, for example during a restore. The node keeps its
/// data.
pub const HELD: &str = dynomite_api::contract::REASON_HELD;
/// A REST call has stopped the store or the engine.
pub const STOPPED_BY_REST: &str = "StoppedByRest";
/// The node could serve again, but first waits up to five seconds for a readiness probe to fail.
/// Otherwise Kubernetes would not notice the interruption.
pub const WITHDRAWAL_UNSEEN: &str = "WithdrawalUnseen";
/// The pod is shutting down.
pub const TERMINATING: &str = "Terminating";
/// The store or the sidecar has rejected a setting. If the store would not start with that setting,
/// it is left out. Correct it in the `DynomiteCluster`.
pub const SETTING_REFUSED: &str = dynomite_api::contract::FINDING_SETTING_REFUSED;
/// The settings are invalid, so the sidecar cannot generate the configuration files of the store
/// and the engine. The node keeps its earlier settings, if it has any.
pub const SETTINGS_INVALID: &str = "SettingsInvalid";
/// The store's files may hold writes that the donor does not have, so they are moved aside and kept
/// before a copy replaces them. The message says if that was not possible.
pub const FILES_KEPT: &str = "FilesKept";
/// The node's data is known to be complete.
pub const PROVEN: &str = "Proven";
/// The store is loading a backup.
pub const LOADING: &str = "LoadingBackup";
/// A backup is being downloaded to the node (staged), or is waiting to be loaded.
pub const STAGING: &str = "StagingBackup";
/// The operator has withdrawn its order to load a backup, or the load was rolled back.
pub const LOAD_ABORTED: &str = "LoadAborted";
/// Loading a backup has stopped making progress.
pub const LOAD_STALLED: &str = "LoadStalled";
/// The store could not load a backup.
pub const LOAD_FAILED: &str = "LoadFailed";
/// After loading a backup, the store has a different number of keys than the backup.
pub const LOAD_DIFFERS: &str = "LoadDiffers";
/// The sidecar or the pod restarted while a backup was being loaded. The store may hold only part
/// of the backup.
pub const LOAD_INTERRUPTED: &str = "LoadInterrupted";
/// A backup was loaded, but the data is no longer known to be complete, for example because the
/// store has restarted since.
pub const PROOF_LOST: &str = "ProofLost";
/// Before a restore, the node could not save its current data for a rollback. It has not loaded the
/// backup.
pub const NOT_SAVED: &str = "NotSaved";
/// The node cannot roll back a restore, because it has no saved copy of its earlier data.
pub const NOTHING_SAVED: &str = "NothingSaved";
/// The node is ready, and serves clients.
pub const READY: &str = "Ready";
