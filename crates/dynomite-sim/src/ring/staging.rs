//! Simulates how a sidecar prepares a restore. The sidecar downloads (*stages*) the backup's keys,
//! and saves the store's previous keys for a rollback.

use std::time::Duration;

use dynomite_api::contract::{
    FAILURE_NO_SUCH_OBJECT, RestoreOrder, RestoreReport, RestoreState, RestoredDatabases,
};
use dynomite_lifecycle::{DataObservation, Event, Provided, WhichData};

use super::Ring;
use super::bucket::owns;
use crate::key_name;
use crate::store::{Keys, Snapshot};
use crate::time::shown;

pub(super) struct Staging {
    pub(super) report: RestoreReport,
    downloaded_at: Duration,
    keys: Keys,
}

/// The number of keys, and how many of them have a TTL.
fn counts(keys: &Keys) -> (u64, u64) {
    (
        keys.len() as u64,
        keys.values().filter(|it| it.expires.is_some()).count() as u64,
    )
}

fn ready(restore: &str, keys: &Keys) -> DataObservation {
    let (keys, expiring) = counts(keys);
    DataObservation::Ready {
        restore: restore.to_owned(),
        keys,
        expiring,
    }
}

fn wants(order: &RestoreOrder, key: &str) -> bool {
    match (key_name::split(key).0.is_zero(), order.databases) {
        (true, Some(RestoredDatabases::Others)) | (false, Some(RestoredDatabases::Zero)) => false,
        (false, Some(_)) => true,
        _ => order.keep.as_ref().is_none_or(|it| owns(it, key)),
    }
}

impl Ring {
    pub(super) fn stage(&mut self, node: usize) {
        let held = self.sidecar(node).and_then(|it| it.staging.take());
        let pod = &self.nodes[node];
        let order = pod.disk.desired.as_ref().and_then(|it| it.restore.clone());
        let Some(order) = order.filter(|it| it.pod_uid == pod.uid) else {
            if held.is_some() {
                self.tell(
                    node,
                    Event::Data(WhichData::Staged, DataObservation::Missing),
                );
            }
            return;
        };
        let mut staging = held
            .filter(|it| it.report.restore == order.restore)
            .unwrap_or_else(|| Staging {
                report: RestoreReport {
                    restore: order.restore.clone(),
                    attempt: 0,
                    started_at: shown(self.now, pod.clock_ms),
                    bytes: 0,
                    bytes_total: None,
                    expired: None,
                    state: RestoreState::Downloading,
                },
                downloaded_at: self.now + self.random.millis(4000),
                keys: Keys::new(),
            });
        staging.report.attempt = order.attempt;
        let ends =
            staging.report.state == RestoreState::Downloading && self.now >= staging.downloaded_at;
        let news = ends.then(|| self.download(&order, &mut staging));
        if let Some(sidecar) = self.sidecar(node) {
            sidecar.staging = Some(staging);
        }
        if let Some(news) = news {
            self.tell(node, Event::Data(WhichData::Staged, news));
        }
    }

    fn download(&self, order: &RestoreOrder, staging: &mut Staging) -> DataObservation {
        for part in &order.parts {
            let Some(keys) = self.bucket.snapshot(&part.key) else {
                let (reason, why) = (
                    FAILURE_NO_SUCH_OBJECT.to_owned(),
                    format!("{} is missing", part.key),
                );
                staging.report.state = RestoreState::Failed {
                    reason,
                    message: why.clone(),
                    retry: false,
                    touched: false,
                };
                return DataObservation::Failed {
                    restore: order.restore.clone(),
                    why,
                };
            };
            let wanted = keys.iter().filter(|it| wants(order, it.0));
            staging
                .keys
                .extend(wanted.map(|(key, item)| (key.clone(), item.clone())));
        }
        let (keys, expiring) = counts(&staging.keys);
        staging.report.state = RestoreState::Staged {
            keys,
            expiring,
            elsewhere: 0,
        };
        ready(&order.restore, &staging.keys)
    }

    pub(super) fn save_previous(&mut self, node: usize, restore: &str) {
        let pod = &mut self.nodes[node];
        let saved = Event::Data(WhichData::Previous, ready(restore, pod.keys()));
        pod.disk.previous = Some(pod.keys().clone());
        self.begin(node, super::sidecar::Task::Answer(Box::new(saved)));
    }

    /// Makes the sidecar send data to its store as if it came from a donor. `which` chooses between
    /// the downloaded backup and the data from before the restore.
    pub(super) fn provide_data(&mut self, node: usize, which: WhichData) -> Option<Provided> {
        let history = format!("{:040x}", self.random.below(u64::MAX));
        let pod = &mut self.nodes[node];
        let sidecar = pod.sidecar.as_mut()?;
        let keys = match which {
            WhichData::Staged => &sidecar.staging.as_ref()?.keys,
            WhichData::Previous => pod.disk.previous.as_ref()?,
        };
        sidecar
            .tunnel
            .provide(Some(Snapshot::of(keys.clone(), history.clone())));
        Some(Provided { history, bytes: 0 })
    }
}
