//! Every decision of the operator as pure functions: the spec and the observed state go in, a plan and a status come out.
//!
//! ```text
//! DynomiteCluster --Cluster::new--> Cluster --+
//!                                             +--plan--> Plan { actions, waits }
//! lists, node reports ----> Observed ---------+             |
//!                                                           | the operator acts
//!                                             status <--- Outcome
//! ```
//!
//! There is no client, clock or randomness: the time is an argument. The operator remembers no
//! progress, so every pass starts from the observed state.
//!
//! The files, in reading order:
//!
//! | part | files |
//! |---|---|
//! | input | `cluster`, `settings`, `store_kind`, `remotes`, `observed`, `api_replies` |
//! | the ring | `object_names`, `tokens`, `hash_tag`, `recreated_ring`, `ring/` (with missed writes and quorum racks), `pod_status`, `pod_blockers`, `ownership` |
//! | output | `plan`, `wait`, `reason/`, `status` |
//! | a pass | `steps/` (the order, and the desired documents in `node_documents`), `step` |
//! | may this pod go? | `safety/` |
//! | Kubernetes objects | `objects/` builds them, `provisioning/` applies and deletes them |
//! | passwords, TLS, network policy | `access/` |
//! | a node gets data | `warm_up/` (grants, donors, the queue of copies), `recovery/` (no replica has a proof) |
//! | one leader for each token | `write_order` |
//! | datacenters that follow a home | `home/` |
//! | replicas differ | `repair/` |
//! | a change of the spec | `pod_resources/`, `roll/`, `trial/` (dry runs), `removed_racks` |
//! | a change of size | `rescale/` |
//! | the whole ring stops and starts | `hibernation` |
//! | a node is lost | `replacement/` |
//! | backups | `backup/`, `restore/`, `backup_store`, `damaged_backups`, `history`, `bucket_tasks`, `rest_calls`, `orphans`, `url_secrets` |
//! | helpers | `digest`, `quantity`, `kubectl` (commands in messages) |
//! | tests | `fake_cluster`, `tests/` |

mod access;
mod api_replies;
mod backup;
mod backup_store;
mod bucket_tasks;
mod cluster;
mod damaged_backups;
mod digest;
#[cfg(test)]
mod fake_cluster;
mod hash_tag;
mod hibernation;
mod history;
mod home;
mod kubectl;
mod object_names;
mod objects;
mod observed;
mod orphans;
mod ownership;
mod plan;
mod pod_blockers;
mod pod_resources;
pub mod pod_status;
mod provisioning;
mod quantity;
mod reason;
mod recovery;
mod recreated_ring;
mod remotes;
mod removed_racks;
mod repair;
mod replacement;
mod rescale;
mod rest_calls;
mod restore;
mod ring;
mod roll;
pub mod safety;
mod settings;
mod status;
mod step;
mod steps;
mod store_kind;
#[cfg(test)]
mod tests;
mod tokens;
pub mod trial;
mod url_secrets;
mod wait;
mod warm_up;
mod write_order;

pub use access::{
    AccessSources, AccessWrite, CertificateFacts, Content, SourceKind, SourceName, SourceObject,
    password_of,
};
pub use api_replies::{Contest, EvictionRefused, GrowthTrial, LatestReplies, Trial, TrialVerdict};
pub use backup::{Due, backups_need_stores, due};
pub use orphans::{Orphaned, orphaned_backup, orphaned_restore};

pub use bucket_tasks::TaskState;
pub use cluster::{Cluster, DeclaredRack, Defaults, Violation, Violations};
pub use digest::digest;
pub use home::journals::local_write_figures;
pub use home::lag::DatacenterLag;
pub use objects::knows_same_zone;
pub use observed::{
    Claims, HOST_LABELS, KubernetesNode, Observed, ResizeRefused, Scratch, SecretFacts, Seen,
    VolumeFacts,
};
pub use ownership::{is_ours, other_ring};
pub use plan::{
    Action, AsSeen, ByContainer, Certificates, EventKind, Failure, Object, ObjectKind, Outcome,
    Plan, Planned, Resources, StepName, Waiting,
};
pub use provisioning::certificates::renewal_time;
pub use provisioning::drift::{FieldDifference, differences};
pub use provisioning::foreign_changes::CONTEST_LOST;
pub use remotes::{DescribeUrl, Described, REMOTE_NODES_MAX, Remote, read_description};
pub use rescale::{ChangeProgress, RescaleState};
pub use ring::missed_writes::{Behind, SyncState};
pub use ring::quorum_racks::{Counted, Headroom};
pub use ring::{Node, Ring};
pub use settings::InvalidSetting;
pub use status::grace::GracePeriods;
pub use status::nodes::POD_TERMINATES;
pub use status::{invalid_status, status};
pub use step::event_digest;
pub use steps::{blocked_by_spec, plan};
pub use tokens::{RECORD_KEY, Tokens};
pub use wait::{Lost, Notice, Wait, Weight};
