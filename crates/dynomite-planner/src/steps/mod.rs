//! Builds the plan for one reconcile (a "pass") by running the planner's steps in order.
//!
//! - Steps that only add or report (`provision`, `access`, `volume_claims`, `node_documents`, `warm_up`,
//!   `renewal`) all act in the same pass: a node must be able to start while another object waits.
//! - Steps that may delete a pod (`replace`, `dead_container`, `removed_racks`, `resize`, `roll`) come
//!   after them. They wait for earlier changes to a `StatefulSet`, and do one thing in each pass.
//! - Backups begin when no pod is being deleted. Key comparisons between replicas (`comparison`)
//!   begin when no backup runs.
//! - A rescale comes last, and waits for all other steps.
//!
//! A step that finds the state unsafe, such as contradicting tokens, stops the pass. While a
//! restore runs, some steps are skipped: see `suspension`.

mod backup;
mod comparison;
mod facts;
pub(crate) mod history;
mod node_documents;
pub(crate) mod orphans;
mod overridden_settings;
mod rest_calls;
mod restore;
mod store_warnings;
mod suspension;
mod typos;
mod warm_up;
mod write_conflicts;

use jiff::Timestamp;

use crate::capabilities::backup::{BackupView, archive};
use crate::capabilities::provisioning::{self, credential_owners, deletion, volume_claims};
use crate::capabilities::repair::{renewal, schedule};
use crate::capabilities::replacement::{self, dead_container};
use crate::capabilities::roll::{self, pod_resources, window};
use crate::capabilities::{access, hibernation, removed_racks, rescale};
use crate::observed::Observed;
use crate::plan::{Pass, Plan, Planned, Step, StepName, Waiting};
use crate::ring::Ring;
use crate::spec::Cluster;
use crate::turns::{Underway, restores};
use crate::wait::Wait;
use suspension::{is_left_alone, tell_last_wait, yields_to_restore};

pub use suspension::blocked_by_spec;

/// One step of the planner. It sees the whole state, and what earlier steps of the same reconcile
/// have decided.
type StepFn = fn(&Pass<'_>) -> Step;

const STEPS: &[(StepName, StepFn)] = &[
    (StepName::Delete, deletion::delete),
    (StepName::Bind, credential_owners::complete),
    (StepName::Hibernate, hibernation::hibernate),
    (StepName::Provision, provisioning::provision),
    (StepName::Rescale, rescale::rebuild),
    (StepName::Access, access::access),
    (StepName::Bind, access::bind_open_ring),
    (StepName::Provision, provisioning::await_home),
    (StepName::AssignTokens, volume_claims::assign_tokens),
    (StepName::Configure, node_documents::configure),
    (StepName::Answer, answer),
    (StepName::Restore, restore::restore),
    (StepName::WarmUp, warm_up::warm_up),
    (StepName::Renew, renewal::renew),
    (StepName::Replace, replacement::replace),
    (StepName::Replace, dead_container::revive),
    (StepName::Retire, removed_racks::retire),
    (StepName::Resize, pod_resources::resize),
    (StepName::Roll, roll::roll),
    (StepName::Snapshot, backup::snapshot),
    (StepName::Compare, comparison::order_and_report),
    (StepName::Rescale, rescale::rescale),
];

/// Decides what the operator does in this reconcile.
///
/// The same input gives the same plan. A settled cluster gives an empty plan. While `spec.paused`
/// is set, only log archiving and the deletion of the cluster or of its backups continue.
pub fn plan(cluster: &Cluster, observed: &Observed, now: Timestamp) -> Plan {
    let ring = Ring::new(cluster, observed);
    let underway = &Underway::new(cluster, observed, &ring, now);
    let mut plan = Plan::default();
    let backups = BackupView::new(cluster, observed, &ring, underway, now);
    record(
        &mut plan,
        StepName::Snapshot,
        suspension::deletions(&backups),
    );
    record(&mut plan, StepName::Snapshot, archive::attend(&backups));
    if is_left_alone(cluster) {
        plan.waits.push(Waiting {
            step: StepName::Provision,
            wait: Wait::Paused,
        });
        tell_last_wait(&mut plan, observed, now);
        return plan;
    }
    let compared = schedule::next(cluster, underway, &ring, now);
    let history = history::of(cluster, observed, &ring, now);
    for (name, step) in STEPS {
        if cluster.deleting && !matches!(name, StepName::Delete | StepName::Configure) {
            continue;
        }
        if let Some(restore) = underway.restore()
            && yields_to_restore(*name, restores::phase(restore))
        {
            if *name == StepName::Snapshot {
                record(
                    &mut plan,
                    *name,
                    suspension::behind_restore(&backups, restore),
                );
            }
            continue;
        }
        let decided = step(&Pass {
            cluster,
            observed,
            ring: &ring,
            underway,
            now,
            earlier: &plan,
            compared: &compared,
            history,
        });
        let stop = decided.stop;
        record(&mut plan, *name, decided);
        if stop {
            if !cluster.deleting {
                tell_last_wait(&mut plan, observed, now);
            }
            break;
        }
    }
    plan
}

fn record(plan: &mut Plan, step: StepName, decided: Step) {
    let planned = |(action, why)| Planned { step, action, why };
    plan.actions
        .extend(decided.actions.into_iter().map(planned));
    plan.waits
        .extend(decided.waits.into_iter().map(|wait| Waiting { step, wait }));
    plan.held_racks.extend(decided.held_racks);
    plan.bucket_tasks.extend(decided.bucket_tasks);
    plan.losses.extend(decided.losses);
    plan.wake_at = plan.wake_at.into_iter().chain(decided.wake_at).min();
}

/// The step that answers pending REST calls for backups and restores. It also tells the nodes about
/// the ring's last backup and restore, and reports likely typos and problems with stores.
pub(super) fn answer(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    rest_calls::answer(pass, &mut step);
    node_documents::histories(pass, &mut step);
    step.wait_all(typos::notices(pass.cluster, pass.ring));
    step.wait_all(window::typos(pass.cluster, pass.now));
    store_warnings::report(pass, &mut step);
    step
}
