//! Sets how often the sidecar polls the store and the engine. A task's *pace* is its polling
//! interval and timeout.
//!
//! A node that does not serve yet polls at a short interval, because each check may let it advance
//! towards serving. But sometimes the node can only wait, for a process to start, for the operator,
//! or for the other process. It then polls at the longer interval of health checks. Otherwise
//! waiting pods would take CPU time from starting pods.

use std::time::Duration;

use dynomite_api::contract::{Awaiting, NodeReport, StoreRole, WarmUpStage};
use dynomite_lifecycle::Lifecycle;
use tokio::sync::watch;

use crate::run::tasks::Pace;
use crate::store;

/// The timeout and the interval of health checks until the node has its configuration from the
/// operator.
const INITIAL_CHECK_INTERVAL_MS: u32 = 1000;

pub(super) struct Paces {
    store: watch::Sender<Pace>,
    engine: watch::Sender<Pace>,
}

impl Paces {
    pub(super) fn new(life: &Lifecycle) -> Self {
        Self {
            store: watch::Sender::new(pace(life, false)),
            engine: watch::Sender::new(pace(life, false)),
        }
    }

    pub(super) fn of_store(&self) -> watch::Receiver<Pace> {
        self.store.subscribe()
    }

    pub(super) fn of_engine(&self) -> watch::Receiver<Pace> {
        self.engine.subscribe()
    }

    pub(super) fn update(&self, life: &Lifecycle, report: &NodeReport) {
        // Poll slowly only if the node must wait for the operator. A node that has donors or a home
        // datacenter can make progress on its own.
        let needs_document = report.awaiting == Some(Awaiting::DonorOrGrant)
            && life
                .desired()
                .is_some_and(|it| it.donors.is_empty() && it.log.home.is_none());
        let is_store_idle =
            !report.store_process.running || (report.store.is_some() && needs_document);
        let is_engine_idle = !report.engine_process.running
            || (report.engine.is_some() && (needs_document || store_copies(report)));
        for (task, is_idle) in [(&self.store, is_store_idle), (&self.engine, is_engine_idle)] {
            let pace = pace(life, is_idle);
            task.send_if_modified(|shown| std::mem::replace(shown, pace) != pace);
        }
    }
}

/// Whether the store is receiving its initial full sync as a replica. The engine is not involved in
/// that.
fn store_copies(report: &NodeReport) -> bool {
    let stage = report.warm_up.as_ref().map(|it| it.stage);
    let role = report.store.as_ref().map(|it| it.role);
    stage == Some(WarmUpStage::Copying) && role == Some(StoreRole::Replica)
}

fn pace(life: &Lifecycle, is_idle: bool) -> Pace {
    let [at_rest, timeout] = life
        .desired()
        .map_or([INITIAL_CHECK_INTERVAL_MS; 2], |it| {
            [it.health.interval_ms, it.health.timeout_ms]
        })
        .map(|ms| Duration::from_millis(ms.into()));
    let least = life.interval();
    Pace {
        interval: if is_idle { at_rest.max(least) } else { least },
        timeout,
        client_port: life
            .asks_client_port()
            .then(|| store::of_node(life.desired()).ping()),
    }
}
