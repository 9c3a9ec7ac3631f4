//! The reasons for a node's phase, and the findings that a node reports.

/// The node waits for its configuration from the operator.
pub const AWAITING_DESIRED: &str = "AwaitingDesired";
/// The container of the store or of the engine is not up yet.
pub const LAUNCHER_MISSING: &str = "LauncherMissing";
/// The store or the engine is starting.
pub const PROCESS_STARTING: &str = "ProcessStarting";
/// The store or the engine has exited, and is started again.
pub const PROCESS_CRASHING: &str = "ProcessCrashing";
/// The store loads its files.
pub const STORE_LOADING: &str = "StoreLoading";
/// The store cannot be used: it wants a password, or its disk is full.
pub const STORE_COMPLAINS: &str = "StoreComplains";
/// The store does not answer.
pub const STORE_UNRESPONSIVE: &str = "StoreUnresponsive";
/// The engine does not answer.
pub const ENGINE_UNRESPONSIVE: &str = "EngineUnresponsive";
/// A new node must be empty, and this one is not.
pub const BOOTSTRAP_NOT_EMPTY: &str = "BootstrapNotEmpty";
/// There is no donor, and no grant to serve without one.
pub const AWAITING_DONOR: &str = "AwaitingDonor";
/// The node cannot save its record on the volume.
pub const RECORD_FAILED: &str = "RecordFailed";
/// No donor answers, all donors refuse, or the donor lacks writes that another donor has.
pub const DONOR_UNAVAILABLE: &str = dynomite_api::contract::REASON_DONOR_UNAVAILABLE;
/// The donor's store cannot save, and so refuses replicas.
pub const DONOR_CANNOT_SAVE: &str = "DonorCannotSave";
/// The donor became another store during the copy.
pub const DONOR_CHANGED: &str = "DonorChanged";
/// The copy makes no progress.
pub const COPY_STALLED: &str = "CopyStalled";
/// The store does not finish loading a copy, for example because it has no room.
pub const COPY_NOT_TAKEN: &str = dynomite_api::contract::REASON_COPY_NOT_TAKEN;
/// The copy was never close enough to the donor.
pub const COPY_OUTRUN: &str = "CopyOutrun";
/// The donor has keys, but the copy has none.
pub const COPY_EMPTY: &str = "CopyEmpty";
/// A cache had no room for most of its donor's items. A person checks its memory and settings.
pub const COPY_EVICTED: &str = "CopyEvicted";
/// The copy differs from its donor at the same offset, or the store has rejected one of its writes.
pub const COPY_DIFFERS: &str = "CopyDiffers";
/// The donor did not name the point at which the copy takes over.
pub const CUT_REFUSED: &str = "CutRefused";
/// A coordinator has no connection to this node, or has not sent its position.
pub const CUT_NOT_COVERED: &str = "CutNotCovered";
/// The copy cannot take over exactly, because an engine does not number its writes.
pub const CUT_NOT_EXACT: &str = "CutNotExact";
/// The engine lost some of the writes that it held during the cut.
pub const CAPTURE_LOST: &str = "CaptureLost";
/// The replication stream broke at the end of the copy.
pub const STREAM_BROKEN: &str = "StreamBroken";
/// Other nodes must learn this node's address first.
pub const INTRODUCING: &str = "AwaitingIntroduction";
/// Other nodes did not learn this node's address in time.
pub const NOT_INTRODUCED: &str = "NotIntroduced";
/// The store cannot load its files.
pub const FILES_SPOILT: &str = dynomite_api::contract::FINDING_FILES_SPOILT;
/// The store does not stay up. A person looks at its log and settings.
pub const STORE_CRASHING: &str = dynomite_api::contract::FINDING_STORE_CRASHING;
/// The engine does not stay up. A person looks at its log and settings.
pub const ENGINE_CRASHING: &str = dynomite_api::contract::FINDING_ENGINE_CRASHING;
/// The store runs but does not answer. It is restarted if a replica can be copied.
pub const STORE_HANGS: &str = dynomite_api::contract::FINDING_STORE_HANGS;
/// The engine runs but does not answer. It is restarted if a replica can be copied.
pub const ENGINE_HANGS: &str = "EngineHangs";
/// The store has been working on a request for a long time. The node stays ready.
pub const SLOW_REQUEST: &str = dynomite_api::contract::REASON_SLOW_REQUEST;
/// A script has reached its time limit. The script is killed, or the store is restarted.
pub const ENDLESS_SCRIPT: &str = "EndlessScript";
/// A container mostly waits for a processor. A person raises its CPU request or limit.
pub const SHORT_OF_PROCESSOR: &str = "ShortOfProcessor";
/// A lack of memory slows a container down. A person raises its memory.
pub const SHORT_OF_MEMORY: &str = "ShortOfMemory";
/// The kernel has killed a process for its memory. A person raises the container's limit.
pub const OUT_OF_MEMORY: &str = dynomite_api::contract::REASON_OUT_OF_MEMORY;
/// A process or its container was killed, most likely for its memory.
pub const PROCESS_KILLED: &str = "ProcessKilled";
/// The store's memory is full, and it refuses writes. A person adds memory or removes keys.
pub const STORE_FULL: &str = dynomite_api::contract::FINDING_STORE_FULL;
/// The store cannot save and refuses writes. A person checks the data volume.
pub const STORE_CANNOT_SAVE: &str = dynomite_api::contract::FINDING_STORE_CANNOT_SAVE;
/// The data volume fills up. A person makes it larger.
pub const VOLUME_NEARLY_FULL: &str = "VolumeNearlyFull";
/// The volumes of the token are nearly full, so writes that add data are refused. A person makes them larger.
pub const VOLUME_FULL: &str = dynomite_api::contract::FINDING_VOLUME_FULL;
/// Writes to the data volume fail or hang. A person repairs the volume, or replaces the node.
pub const VOLUME_FAILS: &str = dynomite_api::contract::FINDING_VOLUME_FAILS;
/// The store's files may lack writes or fail to load. They are written anew as soon as there is room.
pub const FILES_NOT_WHOLE: &str = dynomite_api::contract::FINDING_FILES_NOT_WHOLE;
/// The store has refused writes for lack of memory in the last minute. A person adds memory or removes keys.
pub const MEMORY_NEARLY_FULL: &str = "MemoryNearlyFull";
/// The store has been loading its files for a long time. The node keeps waiting.
pub const STORE_LOADING_LONG: &str = "StoreLoadingLong";
/// The engine has no connection to some peers. A person checks the peers and the network.
pub const PEERS_LOST: &str = "PeersLost";
/// Donors were tried and failed; they are tried again, with pauses.
pub const WARM_UP_FAILS: &str = "WarmUpFails";
/// The store exited, so its data is no longer proven.
pub const STORE_ENDED: &str = "StoreEnded";
/// The store is another incarnation than the proven one.
pub const STORE_CHANGED: &str = "StoreChanged";
/// The store was made a replica of another store, so its data is no longer proven.
pub const STORE_REPLICA: &str = "StoreBecameReplica";
/// The engine ended, so writes were missed.
pub const ENGINE_ENDED: &str = "EngineEnded";
/// The engine's state was changed, so writes were missed.
pub const ENGINE_LEFT_NORMAL: &str = "EngineLeftNormal";
/// The engine did not take over the last writes in time.
pub const ENGINE_SLOW_TO_RESUME: &str = "EngineSlowToResume";
/// The operator says that replicas have writes which this node missed.
pub const WRITES_MISSED: &str = dynomite_api::contract::FINDING_WRITES_MISSED;
/// The data is proven, the engine is being opened.
pub const OPENING: &str = dynomite_api::contract::REASON_OPENING;
/// The node saves the proof of its data.
pub const RECORDING: &str = "RecordingProof";
/// The node goes on from its own files, and fetches the writes that it has missed.
pub const RESUMING: &str = "Resuming";
/// The node copies a donor.
pub const COPYING: &str = "CopyingDonor";
/// The node is ready except for the operator's `serve`.
pub const AWAITING_SERVE: &str = "AwaitingServe";
/// The engine has started with another hash tag than the ring's.
pub const OTHER_HASH_TAG: &str = "OtherHashTag";
/// The other replicas go on without this node, and serve its clients better.
pub const LEFT_OUT: &str = "LeftOut";
/// The operator holds the node out of service.
pub const HELD: &str = dynomite_api::contract::REASON_HELD;
/// A REST call has stopped the store or the engine.
pub const STOPPED_BY_REST: &str = "StoppedByRest";
/// No probe has seen yet that the node was not ready.
pub const WITHDRAWAL_UNSEEN: &str = "WithdrawalUnseen";
/// The pod shuts down.
pub const TERMINATING: &str = "Terminating";
/// A setting was rejected. If the store would not start with it, it is left out. A person corrects
/// the resource.
pub const SETTING_REFUSED: &str = dynomite_api::contract::FINDING_SETTING_REFUSED;
/// The configuration files cannot be rendered from the desired document.
pub const SETTINGS_INVALID: &str = "SettingsInvalid";
/// Files that may hold more than the copy that replaces them are kept.
pub const FILES_KEPT: &str = "FilesKept";
/// The node's data is known to be complete.
pub const PROVEN: &str = "Proven";
/// The store loads a backup.
pub const LOADING: &str = "LoadingBackup";
/// A backup is being staged, or waits to be loaded.
pub const STAGING: &str = "StagingBackup";
/// The order to load was withdrawn.
pub const LOAD_ABORTED: &str = "LoadAborted";
/// The load of a backup makes no progress.
pub const LOAD_STALLED: &str = "LoadStalled";
/// The store could not load a backup.
pub const LOAD_FAILED: &str = "LoadFailed";
/// The store's keys do not match the loaded data.
pub const LOAD_DIFFERS: &str = "LoadDiffers";
/// The node started again in the middle of a load.
pub const LOAD_INTERRUPTED: &str = "LoadInterrupted";
/// A backup was loaded, but its proof was lost afterwards.
pub const PROOF_LOST: &str = "ProofLost";
/// The node could not save its own data before a restore.
pub const NOT_SAVED: &str = "NotSaved";
/// The node has no saved data to roll back to.
pub const NOTHING_SAVED: &str = "NothingSaved";
/// The node serves.
pub const READY: &str = "Ready";
