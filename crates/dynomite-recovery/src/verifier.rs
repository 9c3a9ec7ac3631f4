//! `dynomite-sidecar verify`: the sidecar of a verification pod. It loads backups into a *scratch
//! store*, a temporary store outside the ring.
//!
//! Like a node's sidecar, it accepts credentials and requests about the backup bucket on its
//! mutual-TLS port. Unlike a node's sidecar, it accepts no node configuration from the operator.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use dynomite_api::contract::{BackupPlace, BucketAnswer, ReplayOrder, RestorePart};
use dynomite_sidecar::snapshot::ScratchStore;
use jiff::Timestamp;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

use crate::replay::Replay;
use crate::scratch::{Scratch, ScratchProcess};
use dynomite_sidecar::certificates::Certificates;
use dynomite_sidecar::comparison::Comparer;
use dynomite_sidecar::copy_stream::Gate;
use dynomite_sidecar::driver_channels::{
    INPUT_QUEUE, Input, ProcessEvent, ProcessName, SidecarView,
};
use dynomite_sidecar::peer_client::PeerClient;
use dynomite_sidecar::run::disk;
use dynomite_sidecar::site::Site;
use dynomite_sidecar::snapshot::SnapshotService;
use dynomite_sidecar::{launch, secure_port, tunnel};

const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the process gets `SIGTERM`.
pub async fn main(site: Site) -> anyhow::Result<ExitCode> {
    let mut terminate = signal(SignalKind::terminate())?;
    let binary = std::env::current_exe().context("cannot find this program's own file")?;
    launch::prepare(&site.run_dir, &binary)?;
    disk::prepare(&site).context("cannot prepare the directories")?;
    let site = Arc::new(site);
    let credentials = Certificates::watch(site.tls_dir.clone());
    let (inputs, heard) = mpsc::channel(INPUT_QUEUE);
    let gate = Arc::<Gate>::default();
    let snapshots = Arc::new(SnapshotService::new(Arc::clone(&site))?);
    let mut view = SidecarView::empty(&site);
    view.started = true;
    view.report.reason = "ScratchStore".into();
    view.report.message =
        "this pod verifies or derives backups and is not a node of the ring".into();
    let view = watch::Sender::new(view);
    let seen = view.subscribe();
    scratch(&site, &gate, &snapshots, &inputs, heard);
    // The secure port needs a `Comparer`, which compares replicas. It refuses all requests here,
    // because this pod has no node configuration.
    let client = PeerClient::new(credentials.clone());
    let comparer = Arc::new(Comparer::new(Arc::clone(&site), client));
    let asked = secure_port::Backends {
        snapshots: Arc::clone(&snapshots),
        comparer,
    };
    let secure = secure_port::serve(
        &site,
        credentials.clone(),
        seen.clone(),
        inputs.clone(),
        Arc::default(),
        asked,
    );
    let traffic = Arc::default();
    let tunnel = tunnel::serve(&site, credentials, seen, inputs, traffic, gate);
    tokio::select! {
        ended = secure => ended?,
        ended = tunnel => ended?,
        () = report(&snapshots, &view) => {}
        _ = terminate.recv() => return Ok(ExitCode::SUCCESS),
    }
    anyhow::bail!("a server of the sidecar stopped unexpectedly")
}

/// Gives the snapshot service access to this pod's temporary store, so that the service can verify
/// backups and replay the archive.
pub(crate) fn scratch(
    site: &Arc<Site>,
    gate: &Arc<Gate>,
    snapshots: &SnapshotService,
    inputs: &mpsc::Sender<Input>,
    heard: mpsc::Receiver<Input>,
) {
    let socket = site.launcher_socket(ProcessName::Store);
    let launcher = launch::LauncherClient::spawn(ProcessName::Store, socket, inputs.clone());
    let (changes, process) = watch::channel(ScratchProcess::default());
    tokio::spawn(follow(heard, launcher.clone(), changes));
    snapshots.set_scratch_store(Box::new(Scratch {
        site: Arc::clone(site),
        gate: Arc::clone(gate),
        launcher,
        process,
        done: tokio::sync::Mutex::default(),
    }));
}

#[async_trait]
impl ScratchStore for Scratch {
    async fn load(
        &self,
        snapshots: &Arc<SnapshotService>,
        place: BackupPlace,
        part: RestorePart,
        bytes_per_second: Option<u64>,
    ) -> BucketAnswer {
        self.verify(snapshots, place, part, bytes_per_second).await
    }

    async fn replay(
        &self,
        snapshots: &Arc<SnapshotService>,
        place: BackupPlace,
        order: ReplayOrder,
    ) -> BucketAnswer {
        Replay::new(self, snapshots, place, order).answer().await
    }
}

/// Updates `process` from the events of the launcher, which starts and stops the store. All other
/// inputs are dropped unanswered.
async fn follow(
    mut heard: mpsc::Receiver<Input>,
    launcher: launch::LauncherClient,
    process: watch::Sender<ScratchProcess>,
) {
    while let Some(input) = heard.recv().await {
        let Input::Process(_, event) = input else {
            continue;
        };
        match event {
            ProcessEvent::LauncherUp { running } => {
                process.send_modify(|process| {
                    process.launcher = true;
                    process.running = running;
                });
            }
            ProcessEvent::Started { .. } => process.send_modify(|process| process.running = true),
            ProcessEvent::Exited { how } => ended(&process, true, how),
            ProcessEvent::LauncherGone => ended(&process, false, "its container ended".to_owned()),
            // Kill the store at once, because its temporary data needs no clean shutdown.
            ProcessEvent::Terminating => launcher.stop(Duration::ZERO),
        }
    }
}

fn ended(process: &watch::Sender<ScratchProcess>, launcher: bool, how: String) {
    process.send_replace(ScratchProcess {
        launcher,
        running: false,
        last_exit: how,
    });
}

/// Keeps the report for the operator up to date: which credentials the sidecar has, and the
/// progress of a replay.
async fn report(snapshots: &SnapshotService, view: &watch::Sender<SidecarView>) {
    let mut look = tokio::time::interval(REPORT_INTERVAL);
    loop {
        look.tick().await;
        view.send_modify(|view| {
            view.report.at = Timestamp::now();
            snapshots.add_to(&mut view.report);
        });
    }
}
