//! The task that saves desired documents and node records.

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
    /// Save the document, then reply with the node's report.
    Desired(Box<NodeDesired>, DesiredReply),
    Save(Box<Record>),
    Record(CommandId, Box<Record>),
    /// Reply whether the last record was saved.
    LastSave(oneshot::Sender<SaveResult>),
}

/// Writes documents and records in order, off the driver's thread. A slow disk must not keep the
/// node from noticing a crash.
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
            // Retry a failed save on a timer. An idle node saves no further record, so it would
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
                // The caller may have stopped waiting.
                let _ = sender.send(last.clone());
                continue;
            }
            WriteRequest::Save(mut record) => {
                // Records arrive every second. If the disk is slower than that, save only the
                // newest queued record.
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
        // Retry a failed save of the desired document. The operator does not send it again, and the
        // older document on disk may contain a revoked password.
        if let Some(desired) = unsaved.take() {
            unsaved = save_desired(&site, desired).await;
        }
        let report = view.borrow().report.clone();
        // Do not retry a record that was saved for a lifecycle command: the lifecycle is told of
        // the failure, and does not rely on that record.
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

/// Returns the document if it could not be saved.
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
