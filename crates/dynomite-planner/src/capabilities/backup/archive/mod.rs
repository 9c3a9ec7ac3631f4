//! Manages the archive of writes that point-in-time restores replay. The nodes upload the writes by
//! themselves.
//!
//! A *chain* is an unbroken sequence of a token's archived writes, and its *head* records how far
//! it reaches. A *base* is a backup on top of which the chains are replayed. A *window* is a period
//! in which every moment can be restored.
//!
//! ```text
//!  chains: order --> nodes --reports--> the end of each chain --+--> status: windows, LogArchived
//!  windows: a task reads heads and manifests in the bucket -----+--> bases: a backup opens a window
//!  rehearsal: a replay of the latest time ------------------------> status: LogReplayed
//! ```

mod bases;
mod chains;
mod failed_replay;
mod rehearsal;
mod status;
mod windows;

use jiff::Timestamp;

use super::BackupView;
use crate::plan::{Step, bucket_tasks};
use crate::ring::backup_store::place;

pub(super) use bases::{is_base, take_base};
pub(crate) use chains::{newest as newest_chain, order};
pub(crate) use failed_replay::FailedReplay;
pub(crate) use rehearsal::{condition as replay_condition, is_rehearsal, last_replay, rehearse};
pub(crate) use status::{condition, shown_windows};

/// Sends the bucket's credentials to all nodes, and reads from the bucket which periods can be
/// restored. This also runs while the ring is paused or being restored, because a restarted sidecar
/// uploads nothing until it has the credentials again. That is safe, because neither action changes
/// the ring.
pub(crate) fn attend(view: &BackupView<'_>) -> Step {
    let mut step = Step::default();
    let store = view.cluster.spec.backup_log_store();
    let store =
        store.filter(|_| !view.cluster.deleting && view.ring.all().any(|it| it.pod.is_some()));
    let Some(Ok(place)) = store.map(|it| place(view.cluster, view.observed, it)) else {
        return step;
    };
    let staying = view.ring.all().filter(|it| !it.terminating());
    for carrier in staying.filter_map(bucket_tasks::Carrier::of) {
        carrier.hand_credentials(&mut step, &place);
    }
    windows::read(view, &mut step);
    step
}

/// The start of the current hour, for work that repeats hourly. Hours are counted from the ring's
/// creation, so that rings do not all list their buckets at once.
pub(super) fn hour(view: &BackupView<'_>) -> Timestamp {
    let now = view.now.as_second();
    let age = now - view.cluster.created.unwrap_or_default().as_second();
    Timestamp::from_second(now - age.rem_euclid(3600)).unwrap_or_default()
}
