//! Serves the kubectl plugin's commands `writes` and `restore --keys` on a Unix socket in the pod.
//! The sidecar does this work, so that the backup bucket's credentials never leave the sidecar.
//!
//! - [`caller`] talks to the plugin, and [`job`] defines what one request may read.
//! - [`coverage`] finds the periods that the archive covers, and [`log_scan`] reads their writes.
//! - [`search`] lists writes, and [`damage`] collects their keys.
//! - [`backup`] reads the keys of a backup. [`values`] shows them, and [`recovery`] copies them through [`engine`].
//!
//! Errors go only to the caller, as text. They may quote keys, so they must never be logged.

mod backup;
mod caller;
mod coverage;
mod damage;
mod engine;
mod job;
mod log_scan;
mod recovery;
mod search;
mod values;

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::contract::{KeyAnswer, KeyRequest, KeyTask, NodeDesired};
use tokio::net::UnixListener;
use tokio::sync::{Mutex, Semaphore, watch};

use caller::Caller;
use dynomite_sidecar::driver_channels::SidecarView;
use dynomite_sidecar::memory_limit;
use dynomite_sidecar::snapshot::SnapshotService;
use job::KeyJob;
use recovery::Recovery;

/// Limit on open connections. Only one caller is served at a time, and the others get an error that
/// the node is busy.
const CALLERS_MAX: usize = 4;

/// How long a new request waits for the previous request to finish. That is long enough for a
/// cancelled request to stop. This is also the backoff after a failed `accept`.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// The lowest container memory limit with which the sidecar accepts the plugin's requests. A
/// request uses up to about 64 MiB, and a backup and the upload of the archive may run at the same
/// time.
const MEMORY_NEEDED: u64 = 160 << 20;

/// Listens for the kubectl plugin's requests. A failure to bind is only logged, because a node can
/// serve its clients without this socket.
pub fn serve(service: &Arc<SnapshotService>, view: watch::Receiver<SidecarView>) {
    match bind(service) {
        Ok(listener) => drop(
            service
                .worker()
                .spawn(accept(Arc::clone(service), listener, view)),
        ),
        Err(error) => tracing::warn!(%error, "cannot listen for the plugin's requests"),
    }
}

fn bind(service: &SnapshotService) -> io::Result<UnixListener> {
    let (path, _runtime) = (service.site().keys_socket(), service.worker().enter());
    // Remove the socket file that a previous run of the sidecar may have left behind.
    let _ = fs::remove_file(&path);
    let listener = UnixListener::bind(&path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

async fn accept(
    service: Arc<SnapshotService>,
    listener: UnixListener,
    view: watch::Receiver<SidecarView>,
) {
    let (callers, turn) = (
        Arc::new(Semaphore::new(CALLERS_MAX)),
        Arc::new(Mutex::new(())),
    );
    while let Ok(permit) = Arc::clone(&callers).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(BUSY_TIMEOUT).await;
            continue;
        };
        let (service, turn) = (Arc::clone(&service), Arc::clone(&turn));
        let desired = view.borrow().desired.clone();
        tokio::spawn(async move {
            let mut caller = Caller::new(stream);
            let result = Box::pin(answer(service, desired, &turn, &mut caller)).await;
            let result = result.unwrap_or_else(|why| KeyAnswer::Failed(format!("{why:#}")));
            // Ignore a failure to send, because the caller may have disconnected.
            let _ = caller.send(&result).await;
            drop(permit);
        });
    }
}

async fn answer(
    service: Arc<SnapshotService>,
    desired: Option<Arc<NodeDesired>>,
    turn: &Mutex<()>,
    caller: &mut Caller,
) -> Result<KeyAnswer> {
    let request: KeyRequest = serde_json::from_str(&caller.line().await?)
        .context("the request is not understood, so use the plugin of the operator's release")?;
    let turn = tokio::time::timeout(BUSY_TIMEOUT, turn.lock()).await.ok();
    let _turn = turn.context("it serves another request: wait, or try another --node")?;
    ensure!(
        memory_limit::own().is_none_or(|limit| limit >= MEMORY_NEEDED),
        "its sidecar could run out of memory: raise the limit in spec.pod.sidecarResources to {}Mi",
        MEMORY_NEEDED >> 20
    );
    let job = &KeyJob::new(service, desired, &request)?;
    match &request.task {
        KeyTask::Writes(asked) => caller
            .attend(job, search::list(job, asked))
            .await
            .map(KeyAnswer::Writes),
        KeyTask::Show(backup) => caller
            .attend(job, values::show(job, backup))
            .await
            .map(KeyAnswer::Values),
        KeyTask::Recover(asked) => {
            let recovery = caller.attend(job, Recovery::prepare(job, asked)).await?;
            let forecast = caller.attend(job, recovery.count()).await?;
            caller.send(&KeyAnswer::Recovery(forecast)).await?;
            ensure!(
                caller.line().await? == KeyRequest::CONSENT,
                "nothing was changed"
            );
            tracing::info!(
                backup = asked.backup,
                replace = asked.replace,
                "restoring keys from a backup"
            );
            caller
                .attend(job, recovery.write())
                .await
                .map(KeyAnswer::Recovery)
        }
    }
}
