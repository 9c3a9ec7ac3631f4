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
//! | input | `spec_validation`, `settings`, `remotes`, `observed`, `api_replies` |
//! | the ring | `object_names`, `tokens`, `hash_tag`, `recreated_ring`, `ring/` (with missed writes and quorum racks), `pod_status`, `pod_blockers`, `owners_and_name_conflicts` |
//! | output | `plan_types`, `wait_reasons`, `status` |
//! | a pass | `steps/` (the order, and the desired documents in `node_documents`), `step` |
//! | may this pod go? | `safety/` |
//! | Kubernetes objects | `objects/` builds them, `provision/` applies and deletes them |
//! | passwords, TLS, network policy | `access/` |
//! | a node gets data | `warm_up/` (grants, donors, the queue of copies), `recover/` (no replica has a proof) |
//! | one leader for each token | `ask_for_one_order` |
//! | replicas differ | `repair/` |
//! | a change of the spec | `resize/`, `roll/`, `trial/` (dry runs), `retire_racks` |
//! | a node is lost | `replace/` |
//! | backups | `backup/`, `restore/`, `choose_backup_store`, `damaged_backups`, `errands`, `rest_calls`, `backups_without_cluster` |
//! | helpers | `short_digest`, `quantity`, `kubectl` (commands in messages) |
//! | tests | `fake_cluster`, `tests/` |

mod access;
mod api_replies;
mod ask_for_one_order;
mod backup;
mod backups_without_cluster;
mod choose_backup_store;
mod damaged_backups;
mod errands;
#[cfg(test)]
mod fake_cluster;
mod hash_tag;
mod kubectl;
mod object_names;
mod objects;
mod observed;
mod owners_and_name_conflicts;
mod plan_types;
mod pod_blockers;
pub mod pod_status;
mod provision;
mod quantity;
mod recover;
mod recreated_ring;
mod remotes;
mod repair;
mod replace;
mod resize;
mod rest_calls;
mod restore;
mod retire_racks;
mod ring;
mod roll;
pub mod safety;
mod settings;
mod short_digest;
mod spec_validation;
mod status;
mod step;
mod steps;
#[cfg(test)]
mod tests;
mod tokens;
pub mod trial;
mod wait_reasons;
mod warm_up;

pub use access::{
    AccessSources, AccessWrite, CertificateFacts, Content, SourceKind, SourceName, SourceObject,
    password_of,
};
pub use api_replies::{Contest, EvictionRefused, LatestReplies, Trial, TrialVerdict};
pub use backup::{Due, backups_need_stores, due};
pub use backups_without_cluster::{Orphaned, orphaned_backup, orphaned_restore};

pub use errands::ErrandState;
pub use objects::knows_same_zone;
pub use observed::{
    Claims, HOST_LABELS, KubernetesNode, Observed, ResizeRefused, Scratch, SecretFacts, Seen,
    VolumeFacts,
};
pub use owners_and_name_conflicts::{is_ours, other_ring};
pub use plan_types::{
    Action, AsSeen, ByContainer, Certificates, EventKind, Failure, Object, ObjectKind, Outcome,
    Plan, Planned, Resources, StepName, Waiting,
};
pub use provision::drift::{FieldDifference, differences};
pub use provision::revert_foreign_changes::CONTEST_LOST;
pub use provision::when_to_renew_certificates::renewal_time;
pub use remotes::{
    DescribeUrl, Described, REMOTE_NODES_MAX, Remote, is_unreachable, read_description,
};
pub use ring::missed_writes::{Behind, Levels};
pub use ring::quorum_racks::{Counted, Headroom};
pub use ring::{Node, Ring};
pub use settings::InvalidSetting;
pub use short_digest::digest;
pub use spec_validation::{Cluster, DeclaredRack, Defaults, Violation, Violations};
pub use status::brief_disturbances::GracePeriods;
pub use status::starting_or_failed::POD_TERMINATES;
pub use status::{invalid_status, status};
pub use step::event_digest;
pub use steps::{blocked_by_spec, plan};
pub use tokens::{RECORD_KEY, Tokens};
pub use wait_reasons::{Lost, Notice, Wait, Weight};
