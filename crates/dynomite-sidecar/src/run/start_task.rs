//! The task that repairs the store's files before each start, which takes too long for the driver's
//! thread.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::NodeDesired;
use dynomite_lifecycle::{Event, FileFlaw};
use tokio::sync::mpsc;

use crate::launch::LauncherClient;
use crate::site::Site;
use crate::store;

pub(super) enum LaunchRequest {
    Start(Arc<NodeDesired>),
    /// A stop goes through the same queue, so that it cannot overtake a start.
    Stop(Duration),
}

/// Forwards the requests to the store's launcher, until the driver exits.
pub async fn attend(
    site: Arc<Site>,
    launcher: LauncherClient,
    mut requests: mpsc::Receiver<LaunchRequest>,
    events: mpsc::Sender<Event>,
) {
    while let Some(first) = requests.recv().await {
        let mut repeated = 0;
        if let LaunchRequest::Start(desired) = &first {
            let (site, desired) = (Arc::clone(&site), Arc::clone(desired));
            let mended = tokio::task::spawn_blocking(move || mend(&site, &desired)).await;
            for event in mended.unwrap_or_default() {
                // A failed send means that the driver has exited, and the outer loop then ends.
                let _ = events.send(event).await;
            }
            repeated = requests.len();
        }
        // Requests that were queued during the repair need no second repair, because no store has
        // run since.
        let waiting = std::iter::from_fn(|| requests.try_recv().ok()).take(repeated);
        for request in std::iter::once(first).chain(waiting) {
            match request {
                LaunchRequest::Start(_) => launcher.start(),
                LaunchRequest::Stop(grace) => launcher.stop(grace),
            }
        }
    }
}

/// Repairs the store's files, and returns the events that the lifecycle must get before the store
/// starts.
fn mend(site: &Site, desired: &NodeDesired) -> Vec<Event> {
    let store = store::of(desired.store.kind);
    let mended = store.mend_files(site, desired).and_then(|unmended| {
        if desired.log.is_durable {
            // Sync the data directory, because the subdirectories for the store and for the node's
            // record may be newly created.
            File::open(&site.data_dir)?.sync_all()?;
        }
        Ok(unmended)
    });
    let unmended = mended.inspect_err(|error| {
        tracing::warn!(%error, "cannot prepare the store's files: check the data volume");
    });
    // The store is about to load these files. So report any flaw as loaded, even if the marker for
    // that could not be written to the volume.
    let flaw = store
        .flaw(site)
        .unwrap_or_default()
        .and(Some(FileFlaw::Loaded));
    vec![
        Event::FilesChecked(unmended.unwrap_or_default()),
        Event::Flaw(flaw),
    ]
}
