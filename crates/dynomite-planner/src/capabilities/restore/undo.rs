//! Makes a restore reversible. Once the ring has stopped serving, the restore waits until the last
//! writes are uploaded to the archive. It then finds the *undo time*: a point-in-time restore to
//! that time brings back the data from before this restore.
//!
//! ```text
//!  token 1  ──write──write─┤·········┊    The tokens stop at different times, and a window ends with
//!  token 2  ────write─────────write─┤┊    its shortest chain. So that window lacks token 2's last write.
//!                                undo time
//! ```
//!
//! Each token's archived writes form a *chain*. The chain's *head* is an object in the bucket that
//! says up to which time the chain is complete. A *window* is a period that all chains cover. Only
//! the operator knows that no replica of token 1 has written since its chain ended. So the operator
//! extends each head to the undo time.

use dynomite_api::Token;
use dynomite_api::contract::{BucketAction, BucketAnswer, ChainEnd};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus};
use dynomite_snapshot::log::{Chain, ChainName, Head};
use dynomite_snapshot::task::{BucketTask, TaskOutput};
use jiff::{SignedDuration, Timestamp};

use super::scope::concerned;
use super::source::run;
use super::{RestoreView, limits};
use crate::capabilities::backup::BackupView;
use crate::capabilities::backup::archive::{FailedReplay, newest_chain};
use crate::plan::Step;
use crate::ring::{Node, backup_store};

/// How long the restore waits for the last uploads. Clients are locked out meanwhile, so an
/// unreachable bucket must not delay it for long.
const LAST_UPLOAD_TIMEOUT: SignedDuration = SignedDuration::from_secs(15);
/// The longer timeout that applies once all nodes have uploaded. The bucket evidently works, and
/// only the heads remain to be written.
const HEAD_UPDATE_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);
/// A serving leader writes a timestamp to its log every second. So a chain that ends more than this
/// long before the ring stopped serving is broken.
const BROKEN_CHAIN_THRESHOLD: SignedDuration = SignedDuration::from_secs(10);
/// The last timestamp in a chain of archived writes lies this far after the time up to which the
/// chain is complete (its `until`).
const LAST_STAMP_MARGIN: SignedDuration = SignedDuration::from_millis(1);

/// Whether a restore must still wait for the ring's last writes to be archived before it loads the
/// backup. Also records the time to which a later restore can go back to undo this one.
pub(super) fn awaits_archive(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    status: &mut DynomiteRestoreStatus,
    step: &mut Step,
) -> bool {
    let store = view.cluster.spec.backup_log_store();
    let Some(store) = store.filter(|_| view.ring.served_since.is_some()) else {
        return false;
    };
    let is_late = limits::has_passed(&mut status.rested_at, LAST_UPLOAD_TIMEOUT, view.now);
    let nodes: Vec<&Node<'_>> = concerned(view, restore, status).collect();
    let is_drained = |node: &Node<'_>| {
        let report = node.heard().filter(|_| node.has_proof())?;
        Some(report.archive.as_ref()?.is_drained)
    };
    if !is_late && nodes.iter().any(|it| is_drained(it) == Some(false)) {
        return true;
    }
    let ends = chain_ends(view, status).unwrap_or_default();
    let times = || ends.iter().map(|(_, end)| end.until);
    let reaches_hold = (times().min().zip(status.held_at.as_ref()))
        .is_some_and(|(until, held)| held.0.duration_since(until) <= BROKEN_CHAIN_THRESHOLD);
    // Require that all replicas have uploaded everything. A replica that is down may have committed
    // writes that the others do not know about.
    if reaches_hold && nodes.iter().all(|it| is_drained(it) == Some(true)) {
        if let Ok(time) = status.undo_time.parse() {
            let open = ends
                .iter()
                .filter(|(group, end)| extend(view, store, *group, end, time, step).is_none());
            if open.count() == 0 {
                return false;
            }
        } else if let Some(time) = times()
            .max()
            .and_then(|it| it.checked_add(LAST_STAMP_MARGIN).ok())
        {
            // Record the undo time once, before the archived logs are extended to it. The nodes
            // then report the extended ends, so computing the time again would keep moving it.
            status.undo_time = time.to_string();
        }
        if !limits::has_passed(&mut status.rested_at, HEAD_UPDATE_TIMEOUT, view.now) {
            return true;
        }
    }
    status.undo_time = times().min().map_or_default(|it| it.to_string());
    status.undo_incomplete = true;
    false
}

/// For each token that is being restored, where its archived writes end. `None` unless the ring can
/// currently be restored up to the present.
fn chain_ends<'a>(
    view: &RestoreView<'a>,
    status: &DynomiteRestoreStatus,
) -> Option<Vec<(Token, &'a ChainEnd)>> {
    view.cluster.status_windows.last().filter(|it| it.open)?;
    let end = |group| Some((group, newest_chain(view.ring, group)?));
    status.tokens.iter().map(|it| end(it.token)).collect()
}

/// Marks a token's archived writes as complete up to `time`, by rewriting the object (the *head*)
/// that describes them. Returns `Some` once the bucket has the new object.
fn extend(
    view: &RestoreView<'_>,
    store: &str,
    group: Token,
    end: &ChainEnd,
    time: Timestamp,
    step: &mut Step,
) -> Option<()> {
    let place = backup_store::place(view.cluster, view.observed, store).ok()?;
    let chain = Chain {
        place: backup_store::own_ring(view.cluster, &place).ok()?,
        group: dynomite_protocol::token::Token(group.0),
        name: ChainName::parse(&end.name)?,
    };
    let key = chain.head_key();
    let get = BucketTask::Request(BucketAction::Get { key: key.clone() });
    let answer = run(view, &place, get.clone(), step).ok()?;
    let TaskOutput::Answer(BucketAnswer::Text { text }) = answer else {
        return None;
    };
    let head = Head::read(&chain, text.as_bytes()).ok();
    // Uploads take no lock, so a slower replica may have overwritten the head with an older one. In
    // that case, read it again.
    let Some(mut head) = head.filter(|it| it.last == end.last && it.until <= time) else {
        step.withdraw(&place, &get);
        return None;
    };
    head.until = time;
    let text = head.write(&chain);
    let put = BucketTask::Request(BucketAction::Put { key, text });
    (*run(view, &place, put, step).ok()? == TaskOutput::Answer(BucketAnswer::Done)).then_some(())
}

/// Clears the time for undoing the restore when the ring returns to service, because clients will
/// write again.
pub(super) fn forget(status: &mut DynomiteRestoreStatus) {
    status.rested_at = None;
    status.undo_time.clear();
}

/// The name of a `DynomiteBackup` that failed to replay the archive, if undoing this restore would
/// run into the same damage.
pub(super) fn obstacle<'a>(view: &RestoreView<'a>) -> Option<&'a str> {
    let view = BackupView::new(
        view.cluster,
        view.observed,
        view.ring,
        view.underway,
        view.now,
    );
    let failed = FailedReplay::newest(&view)?;
    (!failed.has_later_base(&view)).then_some(failed.name)
}

/// Clears the time for undoing the restore, if going back to it would replay a damaged part of the
/// archive. Returns a message that still gives the time, which works once the damage is repaired.
pub(super) fn retract(
    view: &RestoreView<'_>,
    status: &mut DynomiteRestoreStatus,
) -> Option<String> {
    let failed = obstacle(view).filter(|_| !status.undo_time.is_empty())?;
    let time = std::mem::take(&mut status.undo_time);
    status.undo_incomplete = true;
    Some(format!(
        "Do not count on an undo: DynomiteBackup {failed} could not replay the archive, and no \
         backup has followed. If you repair what its message names, you can go back to {time}"
    ))
}

/// The sentence for the status message that explains how to undo a completed restore. `None` if the
/// ring does not archive its writes.
pub(super) fn advice(restore: &DynomiteRestore, status: &DynomiteRestoreStatus) -> Option<String> {
    let (spec, time) = (&restore.spec, &status.undo_time);
    let scope = if spec.tokens.is_empty() && spec.nodes.is_empty() {
        ""
    } else {
        " of the same tokens"
    };
    let how = format!(
        "To undo this restore, create a DynomiteRestore{scope} with from: {{time: \"{time}\"}}"
    );
    match (time.is_empty(), status.undo_incomplete) {
        (true, false) => None,
        (true, true) => Some(
            "No window of the archive was known to reach this restore: status.backup.windows of \
             the ring has the times to which you can go back"
                .to_owned(),
        ),
        (false, false) => Some(how),
        (false, true) => Some(format!(
            "{how}. Writes after that time do not come back: the restore continued before every \
             node had confirmed its last upload"
        )),
    }
}
