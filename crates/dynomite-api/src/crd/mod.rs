//! The custom resources that users write: `DynomiteCluster`, `DynomiteBackup`, `DynomiteRestore`.
//!
//! Begin with `dynomite_cluster`, `backup` and `restore`. The other files hold their parts and formats.

// Do not require backticks, because `kubectl explain` prints these comments as plain text.
#![allow(clippy::doc_markdown)]
// Allow duplicates, because clippy mistakes the shared arguments of the `printcolumn` attributes
// for duplicated attributes.
#![allow(clippy::duplicated_attributes)]

mod access;
mod backup;
mod backup_log;
mod backup_spec;
mod backup_store;
mod condition;
mod defaults;
mod definition;
mod durability;
mod dynomite_cluster;
mod gateway;
mod headline;
mod home;
mod lost_writes;
mod maintenance;
mod missed_writes;
mod modules;
mod placement;
mod pod;
mod quantities;
mod recovery;
mod refresh;
mod remote_seeds;
mod rescale;
mod restore;
mod schema;
mod service;
mod settings_spec;
mod status;
mod store_abilities;
mod text_formats;
mod time_formats;
mod volume;

pub use crate::contract::LossReason;
pub use access::{
    AccessSpec, AccessStatus, BindingStatus, ClientCertificatesSpec, ClientTlsMode,
    DEFAULT_OVERLAP_SECONDS, IssuerKeyType, IssuerRef, NetflixSpec, NetworkPolicySettings,
    PeerTlsMode, ServiceMesh, TlsSpec, UsersSource,
};
pub use backup::{
    BackupDeletionPolicy, BackupPhase, BackupTokenPhase, BackupTokenStatus, BackupVerification,
    DynomiteBackup, DynomiteBackupSpec, DynomiteBackupStatus, RetentionNotice, VerificationPhase,
};
pub use backup_log::{BackupLog, RestoreWindow, TIME_LATEST};
pub use backup_spec::{
    BackupCompression, BackupEncryption, BackupRetention, BackupSchedule, BackupSpec, BackupVerify,
    BootstrapRestore, BootstrapSpec, ScratchVolume,
};
pub use backup_store::{
    AzureStore, BackupStore, GoogleStore, LocalStore, S3Identity, S3Store, StoreProxy,
};
pub use condition::{
    CONDITION_COMPLETED, CONDITION_FAILED, CONDITION_FINISHED, CONDITION_VERIFIED, ConditionType,
    condition, missing_finished, set_condition, set_outcome, set_verified,
};
pub use defaults::{EffectiveStatus, PastAccess, ResolvedAccess, RingFacts};
pub use definition::{definition, definitions};
pub use durability::value_for_disk;
pub use dynomite_cluster::{
    CompareSpec, ConsistencySpec, Durability, DynomiteCluster, DynomiteClusterSpec, EngineSpec,
    HealthSpec, RackSpec, RemoteDatacenter, StoreSpec, WarmUpSpec, WriteOrder,
};
pub use gateway::GatewaySpec;
pub use headline::{Headline, Health, NodeHints};
pub use home::{HomeSpec, HomeStatus, LocalWritesStatus, RemoteLagStatus, UndeliveredStatus};
pub use lost_writes::{LossStatus, LostWritesStatus};
pub use maintenance::MaintenanceWindow;
pub use missed_writes::{EngineCountStatus, MissedWritesStatus};
pub use modules::ModuleSpec;
pub use placement::SharedPlace;
pub use pod::{PodPart, PodSpec};
pub use recovery::{Afterwards, RecoverySpec};
pub use refresh::{RefreshSpec, RefreshStatus};
pub use rescale::{MoveStatus, RangeStatus, RescaleSpec, RescaleStatus};
pub use restore::{
    DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus, ManagerBackup, RESTORE_FINALIZER,
    RestoreFileStatus, RestoreFrom, RestoreNodeStatus, RestorePhase, RestoreTokenStatus,
    SourceCluster,
};
pub use service::{ExternalTrafficPolicy, IpFamilyPolicy, ServiceSpec, ServiceType};
pub use settings_spec::SettingsSpec;
pub use status::{
    ClusterBackupStatus, ClusterPhase, DynomiteClusterStatus, FindingStatus, NodeStatus,
    PlanStatus, RackStatus, RemedyStatus, RemoteDatacenterStatus, RemoteNodeStatus, ScheduleStatus,
    TokenStatus, WarmUpStatus,
};
pub use time_formats::{cron_fields, period};
pub use volume::{Retention, StorageMedium, StorageSpec};

/// The group of all custom resources of this project.
pub const GROUP: &str = "dynomite.io";

/// The longest name `<cluster>-<rack>`. Kubernetes adds up to 11 characters to it in a label, which
/// may have 63.
pub const MAX_STATEFULSET_NAME: usize = 52;
