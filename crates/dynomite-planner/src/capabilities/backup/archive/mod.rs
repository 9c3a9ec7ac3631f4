//! The operator's part in the archive of the log. The nodes upload by themselves.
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

/// Hands all nodes the credentials, and reads the windows. Neither changes the ring, so this also runs
/// during a pause or a restore: a restarted sidecar uploads nothing without credentials.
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

/// The start of the ring's current hour. Hours count from its creation, so that rings do not all list
/// their buckets at once.
pub(super) fn hour(view: &BackupView<'_>) -> Timestamp {
    let now = view.now.as_second();
    let age = now - view.cluster.created.unwrap_or_default().as_second();
    Timestamp::from_second(now - age.rem_euclid(3600)).unwrap_or_default()
}
