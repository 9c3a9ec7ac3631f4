//! The planner step for restores. It advances the active restore, queues the others, and removes
//! the finalizers of finished restores.
//!
//! This step only writes the restore's status. The module `node_documents` reads that status and
//! sends the instructions to the nodes.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus, RestorePhase};
use kube::ResourceExt;

use super::{node_documents, rest_calls};
use crate::capabilities::backup::url_secrets;
use crate::capabilities::restore::{self, RestoreView};
use crate::capabilities::warm_up::{self, recovery};
use crate::plan::{Action, AsSeen, Pass, Step};
use crate::reason;
use crate::ring::{Node, provenance};
use crate::turns::{restore_mark, restores};
use crate::wait::Wait;

pub(super) fn restore(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    for settled in pass.observed.restores.values() {
        restore::cancel_derivation(pass.cluster, pass.observed, settled, &mut step);
        if let Some(status) = restore::close(pass.cluster, settled, pass.now) {
            let why = "it has ended, and its status is outdated";
            write(&mut step, settled, status, why);
            continue;
        }
        let settled_now = restores::phase(settled).is_final()
            || (settled.metadata.deletion_timestamp.is_some()
                && restores::phase(settled) == RestorePhase::Pending);
        let mark = restore_mark::end_mark(settled);
        if settled_now
            && (restore::has_finalizer(settled) || mark.is_some())
            && provenance::restores::is_stored(pass.cluster, pass.observed, settled)
        {
            let let_go = Action::SetRestoreFinalizer {
                name: settled.name_any(),
                uid: restore_mark::uid(settled).to_owned(),
                present: false,
                mark,
            };
            step.act(let_go, "the restore has ended");
        }
    }
    for (copy, status) in restore::done_before(pass.cluster, pass.observed, pass.now) {
        write(&mut step, copy, status, "it was begun before");
    }
    let is_blank = || recovery::is_blank(pass);
    if let Some(first) = restore::first(pass.cluster, pass.observed, pass.ring, is_blank) {
        let why = "the ring begins with the data of a backup";
        step.act(Action::MakeRestore(Box::new(first)), why);
    }
    restore::on_annotation(pass.cluster, pass.observed, &mut step);
    restore::refresh(pass, &mut step);
    let Some(active) = pass.underway.restore() else {
        return step;
    };
    // Do not begin while the annotation or REST call that requested a restore is still pending. If
    // the restore finished first, that request would start it again.
    let asked = pass.cluster.restore_asked.is_some() || rest_calls::asks_for_restore(pass.ring);
    if asked && restores::phase(active) == RestorePhase::Pending {
        return step;
    }
    for (waiting, status) in restore::queued(pass.cluster, pass.observed, active, pass.now) {
        write(&mut step, waiting, status, "it waits for another restore");
    }
    let name = active.name_any();
    step.poll(pass.now);
    let holds_desired = |node: &Node<'_>| node_documents::holds_desired(pass, node);
    let is_lost = |token| warm_up::is_lost(pass, token);
    let view = RestoreView {
        cluster: pass.cluster,
        observed: pass.observed,
        ring: pass.ring,
        underway: pass.underway,
        now: pass.now,
        holds_desired: &holds_desired,
        is_lost: &is_lost,
    };
    let before = active.status.clone().unwrap_or_default();
    let mut status = restore::advance(&view, active, &mut step);
    url_secrets::clean_restore(&mut status);
    step.wait(Wait::Restoring {
        restore: name,
        message: status.message.clone(),
        for_person: restore::waits_for_person(&status, pass.now),
    });
    let begins = status.phase == Some(RestorePhase::Staging) && before.phase != status.phase;
    let is_linked =
        pass.ring.home.desired().is_some() && pass.cluster.remote_names().next().is_some();
    if begins && is_linked {
        let message = format!(
            "restore {} also replaces all data of {}. To prevent that, set its spec.abort now",
            active.name_any(),
            pass.cluster.remote_list()
        );
        step.act(
            Action::warning(reason::DATA_WOULD_BE_REPLACED, message),
            "other datacenters copy the home",
        );
    }
    if status != before {
        write(&mut step, active, status, "the restore has progressed");
    }
    step
}

/// Writes a restore's status, and emits an Event if the restore has entered a new phase.
pub(super) fn write(
    step: &mut Step,
    restore: &DynomiteRestore,
    status: DynomiteRestoreStatus,
    why: &'static str,
) {
    let name = restore.metadata.name.as_deref().unwrap_or_default();
    let event = event_for(name, restore.status.as_ref(), &status);
    let write = Action::WriteRestore {
        seen: AsSeen::of(&restore.metadata),
        status: Box::new(status),
    };
    step.act(write, why);
    if let Some(event) = event {
        step.act(event, "a restore has a new phase");
    }
}

fn event_for(
    name: &str,
    before: Option<&DynomiteRestoreStatus>,
    status: &DynomiteRestoreStatus,
) -> Option<Action> {
    let before = before.and_then(|before| before.phase);
    let phase = status.phase.filter(|phase| before != Some(*phase))?;
    let said = &status.message;
    let with = |text: &str| format!("restore {name}: {text}");
    Some(match phase {
        RestorePhase::Staging => {
            let message = format!("restore {name} stages backup {}", status.backup);
            Action::normal(reason::RESTORE_STARTED, message)
        }
        RestorePhase::Holding => {
            let message = with("clients are not served while the data is replaced");
            Action::warning(reason::RING_HELD, message)
        }
        RestorePhase::Leveling => {
            let message = with("the new data is in place, the other racks copy it");
            Action::normal(reason::RESTORE_COMMITTED, message)
        }
        RestorePhase::RollingBack => Action::warning(reason::RESTORE_ROLLS_BACK, with(said)),
        RestorePhase::Completed => Action::normal(reason::RESTORE_COMPLETED, with(said)),
        RestorePhase::Failed | RestorePhase::Aborted | RestorePhase::RolledBack => {
            let message = format!("restore {name} is {phase:?}: {said}");
            Action::warning(reason::RESTORE_FAILED, message)
        }
        RestorePhase::Pending | RestorePhase::Checking | RestorePhase::Loading => return None,
    })
}
