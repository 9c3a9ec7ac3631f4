//! Runs the task that saves two files: the node's configuration (the desired document), and the
//! node record, which has the node's own state.

use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{NodeDesired, NodeReport};
use dynomite_lifecycle::{CommandId, Event, Record};
use tokio::sync::{mpsc, oneshot, watch};

use super::volume_task::{Writer, Writes};
use super::{disk, kept_files};
use crate::driver_channels::{RefusedDesired, SaveResult, SidecarView};
use crate::site::Site;
use crate::store::answer;

const SAVE_BACKOFF: Duration = Duration::from_secs(2);

pub(super) type DesiredReply = oneshot::Sender<Result<NodeReport, RefusedDesired>>;

pub(super) enum WriteRequest {
    /// Save the configuration, then reply with the node's status report.
    Desired(Box<NodeDesired>, DesiredReply),
    Save(Box<Record>),
    Record(CommandId, Box<Record>),
    /// Reply with the result of the last save of the node record.
    LastSave(oneshot::Sender<SaveResult>),
}

/// Saves configurations and node records in the order of the requests. The writes run off the
/// sidecar's main thread, so that a slow disk cannot keep the sidecar from noticing a crash.
pub async fn attend(
    site: Arc<Site>,
    view: watch::Receiver<SidecarView>,
    mut requests: mpsc::Receiver<WriteRequest>,
    writes: Arc<Writes>,
    events: mpsc::Sender<Event>,
) {
    let mut last = Ok(());
    let mut next = None;
    let mut unsaved = None;
    let mut failed: Option<Box<Record>> = None;
    loop {
        let request = match next.take() {
            Some(request) => Some(request),
            None if failed.is_none() => requests.recv().await,
            // Retry a failed save on a timer. An idle node has nothing new to save, so it would
            // otherwise never notice that its volume works again.
            None => match tokio::time::timeout(SAVE_BACKOFF, requests.recv()).await {
                Ok(request) => request,
                Err(_) => failed.take().map(WriteRequest::Save),
            },
        };
        let Some(request) = request else { return };
        let (id, record) = match request {
            WriteRequest::Desired(desired, sender) => {
                unsaved = save_desired(&site, desired.into()).await;
                reply(sender, Ok(view.borrow().report.clone()));
                continue;
            }
            WriteRequest::LastSave(sender) => {
                // Ignore an error, because the caller may have stopped waiting.
                let _ = sender.send(last.clone());
                continue;
            }
            WriteRequest::Save(mut record) => {
                // Save only the newest queued node record. A new record arrives every second, and
                // the disk may be slower than that.
                while next.is_none() {
                    match requests.try_recv() {
                        Ok(WriteRequest::Save(newer)) => record = newer,
                        Ok(other) => next = Some(other),
                        Err(_) => break,
                    }
                }
                (None, record)
            }
            WriteRequest::Record(id, record) => (Some(id), record),
        };
        // Retry a failed save of the configuration. The operator does not send it again, and the
        // older configuration on disk may contain a revoked password.
        if let Some(desired) = unsaved.take() {
            unsaved = save_desired(&site, desired).await;
        }
        let report = view.borrow().report.clone();
        // Do not retry a save that the node's state machine has requested with a command id. The
        // state machine is told of the failure, and does not rely on that save.
        let again = id.is_none().then(|| record.clone());
        let at = Arc::clone(&site);
        let save = move || {
            kept_files::release(&at, &report);
            disk::save_record(&at, &record)
        };
        let outcome = writes
            .carry_out(Writer::Record, save)
            .await
            .map_err(Arc::new);
        failed = again.filter(|_| outcome.is_err());
        last.clone_from(&outcome);
        if let Err(why) = &outcome {
            tracing::warn!(%why, "cannot save the node's record");
        }
        if let Some(id) = id
            && events.send(answer(id, outcome)).await.is_err()
        {
            return;
        }
    }
}

/// Saves the node's configuration. Returns it if the save fails, so that the caller can retry.
async fn save_desired(site: &Arc<Site>, desired: Arc<NodeDesired>) -> Option<Arc<NodeDesired>> {
    let document = Arc::clone(&desired);
    let site = Arc::clone(site);
    let saved = tokio::task::spawn_blocking(move || disk::save_desired(&site, &document)).await;
    let why = saved.unwrap_or_else(|error| Err(error.into())).err()?;
    tracing::warn!(%why, "cannot save the desired document");
    Some(desired)
}

pub(super) fn reply(sender: DesiredReply, outcome: Result<NodeReport, RefusedDesired>) {
    if sender.send(outcome).is_err() {
        tracing::debug!("the sender of the desired document did not wait for the answer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[tokio::test]
    async fn a_document_that_could_not_be_saved_is_saved_with_the_next_record() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = Arc::new(crate::fixture::site_in(directory.path()));
        let view = watch::Sender::new(fixture::view());
        let (requests, heard) = mpsc::channel(4);
        let (events, _answers) = mpsc::channel(4);
        let task = tokio::spawn(attend(
            Arc::clone(&site),
            view.subscribe(),
            heard,
            Arc::default(),
            events,
        ));
        let obstacle = site.data_dir.join(".dynomite/desired.new");
        std::fs::create_dir(&obstacle).expect("can be made");
        let (sender, replied) = oneshot::channel();
        let document = WriteRequest::Desired(Box::new(fixture::desired()), sender);
        assert!(requests.send(document).await.is_ok() && replied.await.is_ok());
        assert_eq!(disk::load_desired(&site), None);

        std::fs::remove_dir(&obstacle).expect("is empty");
        assert!(
            requests
                .send(WriteRequest::Save(Box::default()))
                .await
                .is_ok()
        );
        drop(requests);
        task.await.expect("the task ends");
        let saved = disk::load_desired(&site);
        assert_eq!(saved, Some(fixture::desired()));
    }
}
