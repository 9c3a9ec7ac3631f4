//! Starts the operator's watches, leader election and HTTP server, and runs reconciles until a
//! signal arrives.

use std::sync::Arc;

use dynomite_planner::Defaults;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::Api;
use kube::{Client, Config};
use kube_runtime::events::{Recorder, Reporter};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::api_client::{self, API_TIMEOUT};
use super::flags::{Options, PullPolicy};
use super::lease::Election;
use super::{http, server_version};
use crate::context::Context;
use crate::leadership::Leadership;
use crate::metrics::Metrics;
use crate::reconcile::Reconciler;
use crate::watch::Watches;
use crate::watch::cache::Scope;

/// The name of the operator in Events.
const NAME: &str = "dynomite-operator";

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("no connection to a Kubernetes API server is configured: {0}")]
    Config(String),
    #[error("cannot create the API client: {0}")]
    Client(#[from] kube::Error),
    #[error("cannot listen at {0}: {1}")]
    Listen(std::net::SocketAddr, std::io::Error),
    #[error("cannot receive signals: {0}")]
    Signals(std::io::Error),
    #[error(
        "the watches have failed, so the operator must start again; report this with its log: {0}"
    )]
    Watches(tokio::task::JoinError),
    /// The operator's own image is not known.
    #[error(
        "the operator does not know its own image, which the sidecars run: \
         set --image or OPERATOR_IMAGE"
    )]
    NoImage,
}

/// Runs until SIGTERM or SIGINT, then finishes running reconciles and releases the
/// lease.
pub async fn run(options: Options) -> Result<(), RunError> {
    if options.image.is_empty() {
        return Err(RunError::NoImage);
    }
    let stop = stop_on_signal()?;
    let client = client().await?;
    let metrics = Arc::new(Metrics::default());
    let (scopes, nodes) = what_to_watch(&options);
    let watches = Arc::new(Watches::new(nodes, Arc::clone(&metrics)));
    let running = watches.start(&client, &scopes);

    let listener = http::listen(options.metrics_addr)
        .await
        .map_err(|error| RunError::Listen(options.metrics_addr, error))?;
    let http_stop = CancellationToken::new();
    let serving = http::serve(
        listener,
        Arc::clone(&metrics),
        Arc::clone(&watches),
        http_stop.clone(),
    );
    let serving = tokio::spawn(serving);
    let mut watching = tokio::spawn(join_all(running));
    let asking = server_version::knows_same_zone(&client, API_TIMEOUT);
    let Some(knows_same_zone) = stop.run_until_cancelled(asking).await else {
        return Ok(());
    };

    let identity = identity(&options);
    let leadership = if options.leader_elect {
        Leadership::absent()
    } else {
        Leadership::unlimited()
    };
    let election_stop = CancellationToken::new();
    let election = options.leader_elect.then(|| {
        let namespace = options
            .lease_namespace
            .clone()
            .unwrap_or_else(|| client.default_namespace().to_owned());
        let api: Api<Lease> = Api::namespaced(client.clone(), &namespace);
        let election = Election::new(
            api,
            &options.lease_name,
            identity.clone(),
            leadership.clone(),
        );
        tokio::spawn(election.run(election_stop.clone()))
    });

    let reporter = Reporter {
        controller: NAME.to_owned(),
        instance: Some(identity),
    };
    let reconciler = Reconciler::new(Context::new(
        client.clone(),
        defaults(&options, knows_same_zone),
        leadership,
        watches,
        metrics,
        Recorder::new(client, reporter),
    ));
    tokio::select! {
        () = reconcile_all(&reconciler, stop) => {}
        // Exit, because without its watches the operator would keep acting on a stale cache.
        Err(error) = &mut watching => return Err(RunError::Watches(error)),
    }

    watching.abort();
    election_stop.cancel();
    if let Some(election) = election {
        // Ignore the result, because the election task logs its own failures.
        let _ = election.await;
    }
    http_stop.cancel();
    let _ = serving.await;
    tracing::info!("the operator has stopped");
    Ok(())
}

/// Reconciles clusters from the queue until `stop`, then finishes running reconciles.
pub async fn reconcile_all(reconciler: &Reconciler, stop: CancellationToken) {
    let ctx = reconciler.context();
    tokio::select! {
        () = ctx.watches.synced() => {}
        () = stop.cancelled() => return,
    }
    tracing::info!("the watches have finished their initial lists");
    let mut begun = FuturesUnordered::new();
    let mut leads = ctx.leadership.follow();
    ctx.metrics.leads(ctx.leadership.check().is_ok());
    let mut has_led = *leads.borrow();
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            cluster = ctx.watches.queue.begin() => begun.push(reconciler.reconcile_and_requeue(cluster)),
            Some(()) = begun.next() => {}
            Ok(()) = leads.changed() => {
                let leading = *leads.borrow_and_update();
                ctx.metrics.leads(leading);
                if leading {
                    // This operator has lost and regained leadership. The outage that blocked the
                    // lease renewal may also have stalled the watches, so restart them.
                    if std::mem::replace(&mut has_led, true) {
                        ctx.watches.restart();
                    }
                    ctx.watches.wake_all();
                }
            }
        }
    }
    while begun.next().await.is_some() {}
}

/// The namespaces to watch (`None` for all), and whether to watch Kubernetes nodes. An operator
/// that is limited to a list of namespaces never watches Kubernetes nodes.
fn what_to_watch(options: &Options) -> (Vec<Scope>, bool) {
    let scopes = match options.namespaces.as_slice() {
        [] => vec![None],
        names => names.iter().cloned().map(Some).collect(),
    };
    let nodes = options.namespaces.is_empty() && options.watch_nodes;
    (scopes, nodes)
}

async fn client() -> Result<Client, RunError> {
    let config = Config::infer()
        .await
        .map_err(|error| RunError::Config(error.to_string()))?;
    Ok(api_client::new(config)?)
}

fn identity(options: &Options) -> String {
    let host = || {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        format!("{}-{}", host.trim(), std::process::id())
    };
    options.identity.clone().unwrap_or_else(host)
}

fn defaults(options: &Options, knows_same_zone: bool) -> Defaults {
    Defaults {
        knows_same_zone,
        sidecar_image: options.image.clone(),
        engine_image: options
            .engine_image
            .clone()
            .unwrap_or_else(|| options.image.clone()),
        image_pull_policy: options
            .image_pull_policy
            .map(|policy: PullPolicy| policy.name().to_owned()),
    }
}

fn stop_on_signal() -> Result<CancellationToken, RunError> {
    let stop = CancellationToken::new();
    let mut terminate = signal(SignalKind::terminate()).map_err(RunError::Signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(RunError::Signals)?;
    let on_signal = stop.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("stopping on a signal");
        on_signal.cancel();
    });
    Ok(stop)
}
