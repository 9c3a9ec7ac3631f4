//! Makes every decision of the operator, in pure functions. They take the spec and the observed
//! state, and return a plan and a status.
//!
//! This crate has no Kubernetes client, clock or randomness: the time is an argument. The operator
//! keeps no progress in memory, so every reconcile pass starts from the observed state.
//!
//! # One reconcile pass
//!
//! ```text
//! Cluster::new       1. checks the resource, and resolves its defaults
//! Observed           2. the operator lists the objects, and asks each node for its report
//! Cluster::given        resolves the defaults that depend on the ring's pods and on its past
//! plan               3. decides what to do now
//! ├ Ring::new           joins each declared node with its pod, its claim and its report
//! ├ Underway::new       finds the running operations that steps may have to wait for
//! └ each of STEPS       gets a Pass, and returns a Step with actions and waits; for example:
//!   └ roll              finds an outdated pod
//!     ├ Pass::is_moving   has an earlier step taken a node down?
//!     ├ safety::may_roll  does the ring stay available without this node, and is no write at risk?
//!     └ Action::Evict     or Wait::MayNotLeave, with the reason
//! Outcome            4. the operator carries out the Plan, and notes what has failed
//! status             5. reports the ring, the waits and the failures
//! ```
//!
//! # Layers
//!
//! A module uses only the modules below it in this table, and `cargo xtask tidy` checks that.
//!
//! | module | main types | contents |
//! |---|---|---|
//! | `imitation` | | a fake Kubernetes for tests and the simulation; not part of the operator |
//! | `status` | [`Outcome`] | the status after a pass |
//! | `steps` | | the order of the steps, and the steps that join several capabilities |
//! | `capabilities` | | what the operator can do, such as a roll, a backup or a rescale |
//! | `plan` | [`Plan`], [`Action`], `Pass`, `Step` | the input and the decisions of a step |
//! | `turns` | `Underway` | which operations are in progress, so that other operations can wait for them |
//! | `objects` | | the desired Kubernetes objects |
//! | [`safety`] | | whether a node can be taken down safely, and whether a step may discard data |
//! | `ring` | [`Ring`], [`Node`] | the state derived from both the spec and the observed state |
//! | `gate` | `Hold`, `Fate`, `Risk` | the data-loss check: which writes no replica would have after a step |
//! | `observed` | [`Observed`] | objects, reports, and the API server's replies |
//! | `wait` | [`Wait`], [`Notice`] | why a step cannot proceed yet |
//! | `spec` | [`Cluster`] | the validated resource, and the names of its objects |
//! | `reason` | | the reasons in statuses and Events |
//! | `helpers` | | digests, quantities, and `kubectl` commands for messages |
//!
//! Tests run whole reconcile passes against `fake_cluster`.
//!
//! # Adding a capability
//!
//! 1. Check its fields in `spec`, and add the facts that it needs to `observed`. State that other
//!    capabilities read too goes into `ring`.
//! 2. Give it a module in `capabilities`, with a function from a `Pass` to a `Step`. That function
//!    asks `safety` before it takes a node down, records any writes that the verdict loses, and asks
//!    `Underway` whether another operation has priority.
//! 3. List the function in `STEPS`, and decide in `steps/suspension.rs` whether it waits for a restore.
//!    Instructions for the nodes go into `steps/node_documents.rs`.
//! 4. Add the reasons of its waits and Events to `reason`.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod capabilities;
#[cfg(test)]
mod fake_cluster;
mod gate;
mod helpers;
#[cfg(any(test, feature = "imitation"))]
pub mod imitation;
mod objects;
mod observed;
mod plan;
mod reason;
mod ring;
pub mod safety;
mod spec;
mod status;
mod steps;
#[cfg(test)]
mod tests;
mod turns;
mod wait;

pub use capabilities::access::password_of;
pub use capabilities::backup::backups_need_stores;
pub use capabilities::provisioning::certificates::renewal_time;
pub use capabilities::provisioning::drift::{FieldDifference, differences};
pub use helpers::digest;
pub use objects::knows_same_zone;
pub use observed::ownership::{is_ours, other_ring};
pub use observed::{
    AccessSources, ByContainer, CONTEST_LOST, CertificateFacts, Claims, Contest, Described,
    EvictionRefused, GrowthTrial, HOST_LABELS, KubernetesNode, LatestReplies, Observed,
    ResizeRefused, Resources, Scratch, SecretFacts, Seen, SourceObject, TaskState, Trial,
    TrialVerdict, VolumeFacts, pod_status, trial,
};
pub use plan::{
    AccessWrite, Action, AsSeen, Certificates, Content, EventKind, Object, Plan, Planned, StepName,
    Waiting, event_digest,
};
pub use ring::home::journals::local_write_figures;
pub use ring::home::lag::DatacenterLag;
pub use ring::missed_writes::is_planned_copy;
pub use ring::missed_writes::{Behind, SyncState};
pub use ring::quorum_racks::{Counted, Headroom};
pub use ring::remotes::{REMOTE_NODES_MAX, read_description};
pub use ring::rescale::{ChangeProgress, RescaleState};
pub use ring::tokens::{RECORD_KEY, Tokens};
pub use ring::{Node, POD_TERMINATES, Ring};
pub use spec::cron::{Due, due};
pub use spec::datacenters::{DescribeUrl, Remote};
pub use spec::settings::InvalidSetting;
pub use spec::{
    Cluster, DeclaredRack, Defaults, ObjectKind, SourceKind, SourceName, Violation, Violations,
};
pub use status::grace::GracePeriods;
pub use status::{Failure, Outcome, invalid_status, status};
pub use steps::orphans::{Orphaned, orphaned_backup, orphaned_restore};
pub use steps::{blocked_by_spec, plan};
pub use wait::{Lost, Notice, Wait, Weight};

/// The reasons that the `DatacentersLevel` condition (datacenters in sync) has while the ring joins
/// its home datacenter, or leaves it in a planned way.
pub const JOINING: [&str; 3] = [reason::DETACHING, reason::DETACHED, reason::AWAITING_HOME];
