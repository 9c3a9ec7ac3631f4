//! Defines the API between the operator and the sidecars. The operator sends each node its desired
//! state, and reads a report of its actual state.
//!
//! The operator sends `PUT /v1/desired` with a [`NodeDesired`] and reads `GET /v1/report`, a
//! [`NodeReport`]. Both are JSON over mutual TLS. A report holds only facts that the node itself
//! can know. The operator joins them with its view of Kubernetes.

mod access;
mod archive;
mod comparison;
mod cut;
mod desired;
mod history;
mod key_tools;
mod link;
mod losses;
mod object_storage;
mod paths;
mod report;
mod rest_call;
mod restore;
mod service_url;
mod snapshot;
mod write_order;

pub use access::{NetflixEncryption, NetflixScope, NodeAccess};
pub use archive::{ArchiveFailure, ArchiveOrder, ArchiveReport, ChainEnd, ReplayOrder};
pub use comparison::{
    Broken, COMPARE_BODY_MAX, COMPARE_KEYS_MAX, COMPARE_REPAIR_MAX, COMPARE_VALUE_MAX, CompareAsk,
    CompareKeys, CompareOrder, CompareQuestion, CompareReport, CompareRound, CompareTally,
    Coverage, DIGEST_SCRIPT, FieldExpiry, Key, KeyVote, Leadership, Merge, Repairs, ValueDetail,
};
pub use cut::{CutPoint, RingView};
pub use desired::{
    ClusterRef, ConsistencyLevel, Distrust, Donor, EngineSettings, Grant, HealthSettings, Hold,
    HoldStore, NodeDesired, NodeIdentity, Peer, Persistence, ReadWriteConsistency, RemoteReplica,
    SettingsByName, StoreKind, StoreSettings,
};
pub use dynomite_protocol::access::{AccessFacts, ClientTls};
pub use dynomite_protocol::applied_position::{AppliedPosition, Bound, Claim};
pub use dynomite_protocol::config::{ConfigError, check_directive};
pub use dynomite_protocol::hidden::Hidden;
pub use dynomite_protocol::home::{
    DatacenterId, DesiredHome, Epoch, HomeFacts, HomeRole, LocalWriteFacts, RemoteFacts, RemoteLag,
};
pub use dynomite_protocol::order::{OrderFacts, OrderPosition, OrderRole, Term};
pub use dynomite_protocol::received::{Received, Source};
pub use history::{LastRun, RingHistory, RunStatus};
pub use key_tools::{
    ArchiveGap, KeyAnswer, KeyRecovery, KeyRequest, KeyTask, LoggedWrite, RecoveryTally,
    ShownValues, WriteList, WriteSearch,
};
pub use link::{DatacenterLink, is_unreachable};
pub use losses::{LossReason, explain_loss};
pub use object_storage::{
    BUCKET_REFUSALS, BackupPlace, BucketAction, BucketAnswer, BucketRequest, Credentials,
    FAILURE_DAMAGED, FAILURE_DIGEST_DIFFERS, FAILURE_NO_SUCH_OBJECT, FAILURE_NOT_WHOLE,
    FAILURE_OBJECT_ARCHIVED, MAX_LISTED, MAX_SMALL_OBJECT, ObjectFacts, PAGE_OBJECTS, Provider,
    StoreCredentials, WebIdentity,
};
pub use paths::*;
pub use report::{
    Account, Awaiting, DesiredMark, EngineFacts, EngineState, FINDING_ENGINE_CRASHING,
    FINDING_FILES_NOT_WHOLE, FINDING_FILES_SPOILT, FINDING_SETTING_REFUSED,
    FINDING_STORE_CANNOT_SAVE, FINDING_STORE_CRASHING, FINDING_STORE_FULL, FINDING_STORE_HANGS,
    FINDING_VOLUME_FAILS, FINDING_VOLUME_FULL, FINDING_WRITES_MISSED, Finding, ForwardingFacts,
    ModuleUse, NodePhase, NodeReport, Permission, ProcessFacts, Proof, ProofKind, REASON_COPIED,
    REASON_COPY_NOT_TAKEN, REASON_DONOR_UNAVAILABLE, REASON_HELD, REASON_OPENING,
    REASON_OUT_OF_MEMORY, REASON_RESUMED, REASON_SLOW_REQUEST, Remedy, StoreFacts, StoreMake,
    StoreRole, Unproven, WarmUpProgress, WarmUpStage,
};
pub use rest_call::{Call, CallAnswer, CallOutcome, CallRequest, MAX_CALLS};
pub use restore::{
    RestoreGoal, RestoreOrder, RestorePart, RestoreReport, RestoreState, RestoredDatabases,
    TokenRange,
};
pub use service_url::{ServiceUrl, without_url_secrets};
pub use snapshot::{SnapshotOrder, SnapshotReport, SnapshotSource, SnapshotState};
pub use write_order::{DesiredLog, DesiredWriteOrder, StoredPosition};
