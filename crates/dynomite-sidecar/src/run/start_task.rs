//! Runs the task that checks and repairs the store's files before each start of the store. This
//! work takes too long for the sidecar's main loop.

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
    /// Stop the store, with this grace period. A stop goes through the same queue as a start, so
    /// that it cannot overtake the start.
    Stop(Duration),
}

/// Forwards start and stop requests to the store's supervisor process (the launcher). Repairs the
/// store's files before a start. Returns when the sidecar's main loop exits.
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
                // Ignore a failed send. It means that the main loop has exited, and the outer loop
                // here then ends too.
                let _ = events.send(event).await;
            }
            repeated = requests.len();
        }
        // Forward the requests that were queued while the files were being repaired. They need no
        // second repair, because no store has run since.
        let waiting = std::iter::from_fn(|| requests.try_recv().ok()).take(repeated);
        for request in std::iter::once(first).chain(waiting) {
            match request {
                LaunchRequest::Start(_) => launcher.start(),
                LaunchRequest::Stop(grace) => launcher.stop(grace),
            }
        }
    }
}

/// Repairs the store's files, and returns the events that the node's state machine must get before
/// the store starts.
fn mend(site: &Site, desired: &NodeDesired) -> Vec<Event> {
    let store = store::of(desired.store.kind);
    let mended = store.mend_files(site, desired).and_then(|unmended| {
        if desired.log.is_durable {
            // Sync the data directory, because the subdirectories for the store's files and the
            // node's state may be newly created.
            File::open(&site.data_dir)?.sync_all()?;
        }
        Ok(unmended)
    });
    let unmended = mended.inspect_err(|error| {
        tracing::warn!(%error, "cannot prepare the store's files: check the data volume");
    });
    // Report any known damage in the files as `Loaded`, because the store is about to load them.
    // The marker file that says so may be missing, if it could not be written to the volume.
    let flaw = store
        .flaw(site)
        .unwrap_or_default()
        .and(Some(FileFlaw::Loaded));
    vec![
        Event::FilesChecked(unmended.unwrap_or_default()),
        Event::Flaw(flaw),
    ]
}
