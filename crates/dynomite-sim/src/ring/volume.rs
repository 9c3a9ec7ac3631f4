//! Simulates a node's data volume: what the node's processes write there, and what survives a power
//! cut.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::contract::NodeDesired;
use dynomite_engine::limits::TICK;
use dynomite_engine::{Backlog, VolumeCondition, VolumeEvent, VolumeJob};
use dynomite_lifecycle::Record;

use super::network::Part;
use super::{Ring, Timer};
use crate::store::{Keys, StoreFiles};

const SAVE_BACKOFF: Duration = Duration::from_secs(1);

/// The content of a node's data volume.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The last configuration from the operator.
    pub desired: Option<NodeDesired>,
    /// The sidecar's saved state, which includes the node's proof.
    pub record: Record,
    /// The store's files, as of the store's last exit or full copy.
    pub files: StoreFiles,
    /// The store's files that were last moved aside before a full copy.
    pub kept: Option<StoreFiles>,
    /// The keys from before a restore, which are kept for a rollback.
    pub previous: Option<Keys>,
    /// The engine's file with its Raft hard state, such as its vote.
    pub hard_state: Vec<u8>,
    pub backlog: BTreeMap<String, Vec<u8>>,
    /// Whether the engine can neither read nor write its files.
    pub fails: bool,
}

impl Ring {
    pub(super) fn begin_volume_job(&mut self, node: usize, job: VolumeJob) {
        if let Some(server) = &mut self.nodes[node].server {
            server.volume_jobs.push(job);
            if server.volume_jobs.len() == 1 {
                let delay = self.random.millis(self.pace.sync);
                self.after(delay, Timer::Volume(node));
            }
        }
    }

    pub(super) fn end_volume_jobs(&mut self, node: usize) {
        if self.is_frozen(node, Part::Engine) {
            return self.after(TICK, Timer::Volume(node));
        }
        let pod = &mut self.nodes[node];
        let Some(server) = pod.server.as_deref_mut() else {
            return;
        };
        let fails = pod.disk.fails;
        let news = (std::mem::replace(&mut server.knows_failure, fails) != fails).then(|| {
            VolumeEvent::Changed(VolumeCondition {
                is_nearly_full: false,
                failure: fails.then(|| "Input/output error".to_owned()),
            })
        });
        // While the disk fails, keep a job that saves the Raft hard state in the queue, because the
        // real server keeps retrying it.
        let is_due = |job: &mut VolumeJob| !fails || matches!(job, VolumeJob::Backlog(_));
        let mut no_files = BTreeMap::new();
        let events = server
            .volume_jobs
            .extract_if(.., is_due)
            .filter_map(|job| match job {
                VolumeJob::SaveHardState(hard_state) => {
                    pod.disk.hard_state = hard_state.into();
                    Some(VolumeEvent::HardStateSaved)
                }
                VolumeJob::Backlog(job) if fails => {
                    let piece = Backlog::open(&no_files).carry_out(job, &mut no_files);
                    no_files.clear();
                    piece.map(VolumeEvent::Read)
                }
                VolumeJob::Backlog(job) => server
                    .backlog
                    .carry_out(job, &mut pod.disk.backlog)
                    .map(VolumeEvent::Read),
            });
        let events: Vec<_> = events.chain(news).collect();
        if !server.volume_jobs.is_empty() {
            self.after(SAVE_BACKOFF, Timer::Volume(node));
        }
        for event in events {
            self.with_engine(node, |engine, now| engine.handle_volume(now, event));
        }
    }

    /// A snapshot of a volume, as a storage system takes it while the node runs.
    pub fn snapshot_volume(&self, node: usize) -> Disk {
        let pod = &self.nodes[node];
        Disk {
            files: pod.files(self.now),
            ..pod.disk.clone()
        }
    }

    /// Makes the store stop in the middle of its next large write, so that a power cut leaves that
    /// write incomplete in its files.
    pub(crate) fn tear_large_write(&mut self, node: usize) {
        self.with_store(node, |store| store.stops_in_large_write = true);
    }

    /// Cuts the machine's power. The store's files revert to `synced`, and the engine's replication
    /// backlog is truncated in the middle of an entry. If the Raft hard state was being written, it
    /// ends up old, new or half written.
    pub fn cut_power(&mut self, node: usize, synced: StoreFiles) {
        self.say(format!("{} loses its power", self.nodes[node].name));
        let jobs = self.nodes[node]
            .server
            .as_mut()
            .map(|it| std::mem::take(&mut it.volume_jobs));
        let earlier = self.evidence.failures().len();
        self.remove_pod(node);
        self.evidence.note_power_cut(earlier, &synced.keys);
        let (disk, random) = (&mut self.nodes[node].disk, &mut self.random);
        disk.files = synced;
        for job in jobs.unwrap_or_default() {
            if let VolumeJob::SaveHardState(new) = job {
                let written = random.choose(&[0, new.len() / 2, new.len()]);
                disk.hard_state
                    .splice(..written.min(disk.hard_state.len()), new.slice(..written));
            }
        }
        if let Some(last) = disk.backlog.values_mut().next_back() {
            last.truncate(last.len().saturating_sub(random.choose(&[1, 9, 100, 1000])));
        }
    }
}
