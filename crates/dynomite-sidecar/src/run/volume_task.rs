//! Runs the tasks that monitor the data volume, and that sync and trim the store's files.

use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dynomite_api::contract::Persistence;
use dynomite_lifecycle::{Event, VolumeUse};
use tokio::sync::{mpsc, watch};

use super::ballast;
use crate::driver_channels::SidecarView;
use crate::rhythm;
use crate::site::Site;
use crate::store::Store;
use crate::volume::measure_share;

const INTERVAL: Duration = Duration::from_secs(1);
/// A volume counts as failing if an operation on it has not returned after this long.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(10);

/// One of the three tasks that use the data volume. They save the node's state, maintain the
/// store's files, and measure the volume.
#[derive(Clone, Copy)]
pub(super) enum Writer {
    Record,
    Upkeep,
    Watch,
}

/// For each task that uses the data volume, the error of its last operation, if that failed.
#[derive(Default)]
pub(super) struct Writes(Mutex<[Option<String>; 3]>);

impl Writes {
    /// Records the outcome of a task's operation on the volume. A full disk does not count as a
    /// failure of the volume. Nor does a missing directory, because the sidecar may just be moving
    /// it.
    pub(super) fn note(&self, writer: Writer, error: Option<&io::Error>) {
        let excused = [
            ErrorKind::StorageFull,
            ErrorKind::QuotaExceeded,
            ErrorKind::NotFound,
        ];
        let error = error.filter(|it| !excused.contains(&it.kind()));
        self.0.lock().unwrap_or_else(PoisonError::into_inner)[writer as usize] =
            error.map(ToString::to_string);
    }

    fn outcome(&self) -> Result<(), String> {
        let errors = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        errors.iter().flatten().next().cloned().map_or(Ok(()), Err)
    }

    /// Runs `work` on a blocking thread, and records its outcome. If the work hangs, the volume
    /// counts as failing until the work returns.
    pub(super) async fn carry_out<T: Send + 'static>(
        &self,
        writer: Writer,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let mut work = tokio::task::spawn_blocking(work);
        let outcome = if let Ok(outcome) = tokio::time::timeout(VOLUME_TIMEOUT, &mut work).await {
            outcome
        } else {
            self.note(writer, Some(&io::Error::other("it does not answer")));
            work.await
        };
        let outcome = outcome.unwrap_or_else(|error| Err(error.into()));
        self.note(writer, outcome.as_ref().err());
        outcome
    }
}

/// Reports the volume's usage and failures to the sidecar's main loop, until that loop exits.
pub async fn attend(
    site: Arc<Site>,
    mut view: watch::Receiver<SidecarView>,
    writes: Arc<Writes>,
    events: mpsc::Sender<Event>,
) {
    // Ignore failed sends, because the two loops below end when the main loop exits.
    let measure = async {
        // Measure as soon as the node has its configuration. The first measurement creates the file
        // that reserves emergency space (the ballast), which should exist before the node serves.
        let _ = view.wait_for(|it| it.desired.is_some()).await;
        let mut last = None;
        while !events.is_closed() {
            let (site, store, saves) = {
                let view = view.borrow();
                let saves = view
                    .desired
                    .as_ref()
                    .is_some_and(|it| it.store.persistence != Persistence::None);
                (Arc::clone(&site), view.store(), saves)
            };
            let seen = writes.carry_out(Writer::Watch, move || look(&site, store, saves));
            if let Ok((used, flaw)) = seen.await {
                if last.replace(used) != Some(used) {
                    let _ = events.send(Event::VolumeUsed(used)).await;
                }
                let _ = events.send(flaw).await;
            }
            rhythm::wait(INTERVAL).await;
        }
    };
    let tell_failures = async {
        let mut last = Ok(());
        while !events.is_closed() {
            if std::mem::replace(&mut last, writes.outcome()) != last {
                let _ = events.send(Event::VolumeWritten(last.clone())).await;
            }
            rhythm::wait(INTERVAL).await;
        }
    };
    tokio::join!(measure, tell_failures);
}

fn look(site: &Site, store: &dyn Store, saves: bool) -> io::Result<(VolumeUse, Event)> {
    let used = measure_share(&site.data_dir)?;
    if saves {
        ballast::adjust(site, used);
    }
    Ok((used, Event::Flaw(store.flaw(site)?)))
}

/// Runs the store's periodic file maintenance (syncing and trimming) until the sidecar's main loop
/// exits.
pub(super) async fn keep_up(
    site: Arc<Site>,
    mut view: watch::Receiver<SidecarView>,
    writes: Arc<Writes>,
) {
    let store = view
        .wait_for(|it| it.desired.is_some())
        .await
        .map(|it| it.store());
    let Some(mut upkeep) = store.ok().and_then(|store| store.upkeep(&site)) else {
        return;
    };
    let mut has_failed = false;
    while view.has_changed().is_ok() {
        let Ok((outcome, again)) = tokio::task::spawn_blocking(|| (upkeep(), upkeep)).await else {
            return;
        };
        if let (Err(error), false) = (&outcome, has_failed) {
            tracing::error!(%error, "cannot sync or trim the store's files: check the data volume");
        }
        writes.note(Writer::Upkeep, outcome.as_ref().err());
        (upkeep, has_failed) = (again, outcome.is_err());
        rhythm::wait(INTERVAL).await;
    }
}
