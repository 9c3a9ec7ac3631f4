//! The tasks that monitor the data volume, and sync and trim the store's files.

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

/// The tasks that use the volume.
#[derive(Clone, Copy)]
pub(super) enum Writer {
    Record,
    Upkeep,
    Watch,
}

/// The error of each task's last use of the volume.
#[derive(Default)]
pub(super) struct Writes(Mutex<[Option<String>; 3]>);

impl Writes {
    /// Records the outcome of a task's use of the volume. A full disk does not count as a failure
    /// of the volume. Nor does a missing directory, which may just be being moved.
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

    /// Runs `work` on a blocking thread, and records its outcome. While the work hangs, that is
    /// recorded as a failure.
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

/// Reports the volume's usage and failures until the driver exits.
pub async fn attend(
    site: Arc<Site>,
    mut view: watch::Receiver<SidecarView>,
    writes: Arc<Writes>,
    events: mpsc::Sender<Event>,
) {
    // Failed sends are ignored, because both loops end when the driver exits.
    let measure = async {
        // Measure as soon as the desired document arrives, so that the ballast file exists before
        // the node serves.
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

/// Runs the store's periodic file maintenance (syncing and trimming) until the driver exits.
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
