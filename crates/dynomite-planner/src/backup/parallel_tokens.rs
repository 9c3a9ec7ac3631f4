//! Limits how many tokens are backed up at once. The others queue.

use dynomite_api::contract::BackupPlace;
use dynomite_api::crd::{BackupTokenPhase, BackupTokenStatus, DynomiteBackupStatus};
use dynomite_snapshot::future_times::is_ahead;

use super::{BackupView, Busy, choose_node_and_retry};
use crate::errands::Carrier;
use crate::step::Step;

/// Assigns waiting tokens to nodes, within the limits.
pub(super) fn assign(
    view: &BackupView<'_>,
    status: &mut DynomiteBackupStatus,
    busy: &mut Busy,
    step: &mut Step,
    place: &BackupPlace,
) {
    let spec = view.cluster.spec.backup.as_ref();
    let limit = spec.map_or(1, |spec| spec.parallelism as usize);
    let running = |token: &&BackupTokenStatus| token.phase == BackupTokenPhase::Running;
    for token in status.tokens.iter().filter(running) {
        busy.nodes += 1;
        busy.tokens.insert(token.token);
        if let Some(carrier) = view.ring.node(&token.node).and_then(Carrier::of) {
            carrier.hand_credentials(step, place);
        }
    }
    for token in &mut status.tokens {
        if token.phase != BackupTokenPhase::Waiting {
            continue;
        }
        if let Some(at) = token.not_before.as_ref().map(|at| at.0)
            && at > view.now
            && !is_ahead(at, view.now)
        {
            step.wake(at);
            continue;
        }
        if busy.tokens.contains(&token.token) || busy.nodes >= limit {
            choose_node_and_retry::wait(token, "Queued", "it waits for its turn");
            token.unheard_since = None;
            continue;
        }
        if choose_node_and_retry::choose(view, token) {
            busy.nodes += 1;
            busy.tokens.insert(token.token);
        }
    }
}
