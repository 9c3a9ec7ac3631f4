//! The task that mends the store's files before each start. That takes too long for the driver's thread.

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
    /// It takes the same way, so that it cannot overtake a start.
    Stop(Duration),
}

/// Passes the requests on to the store's launcher, until the driver ends.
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
                // The loop ends if the driver is gone.
                let _ = events.send(event).await;
            }
            repeated = requests.len();
        }
        // No store has run since the files were mended.
        let waiting = std::iter::from_fn(|| requests.try_recv().ok()).take(repeated);
        for request in std::iter::once(first).chain(waiting) {
            match request {
                LaunchRequest::Start(_) => launcher.start(),
                LaunchRequest::Stop(grace) => launcher.stop(grace),
            }
        }
    }
}

/// Returns what the lifecycle must know before the store starts.
fn mend(site: &Site, desired: &NodeDesired) -> Vec<Event> {
    let store = store::of(desired.store.kind);
    let mended = store.mend_files(site, desired).and_then(|unmended| {
        if desired.log.is_durable {
            // The folders of the store and of the node's record may be new.
            File::open(&site.data_dir)?.sync_all()?;
        }
        Ok(unmended)
    });
    let unmended = mended.inspect_err(|error| {
        tracing::warn!(%error, "cannot prepare the store's files: check the data volume");
    });
    // No store runs yet, so it will have loaded any flaw, even if the volume has taken no mark of that.
    let flaw = store
        .flaw(site)
        .unwrap_or_default()
        .and(Some(FileFlaw::Loaded));
    vec![
        Event::FilesChecked(unmended.unwrap_or_default()),
        Event::Flaw(flaw),
    ]
}
