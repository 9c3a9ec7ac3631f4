//! Simulates the volume of a replica. It completes the replica's reads and writes only now and
//! then, like a slow disk.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::extension::Inert;
use super::store::ListStore;
use crate::backlog::runs_in;
use crate::log::Entry;
use crate::{Backlog, Replica, VolumeEvent, VolumeJob};

#[derive(Clone, Default)]
pub(super) struct Disk {
    hard_state: Bytes,
    store: ListStore,
    files: BTreeMap<String, Vec<u8>>,
    backlog: Option<Backlog>,
    jobs: Vec<VolumeJob>,
}

impl Disk {
    /// Gives a new replica the data that was synced to this disk.
    pub(super) fn mount(&mut self, replica: &mut Replica<ListStore, Inert>) {
        (self.backlog, self.jobs) = (None, Vec::new());
        *replica.store_mut() = self.store.clone();
        replica.open_volume(self.hard_state.clone());
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        let runs = self
            .files
            .values()
            .flat_map(|it| runs_in(it.clone().into()));
        runs.flat_map(|it| it.entries)
    }

    pub(super) fn give(&mut self, job: VolumeJob) {
        self.jobs.push(job);
    }

    pub(super) fn sync(&mut self, store: &ListStore) {
        self.store = store.saved();
    }

    pub(super) fn work(&mut self, replica: &mut Replica<ListStore, Inert>) {
        let backlog = self
            .backlog
            .get_or_insert_with(|| Backlog::open(&self.files));
        for job in self.jobs.drain(..) {
            match job {
                VolumeJob::SaveHardState(hard_state) => {
                    self.hard_state = hard_state;
                    replica.handle_volume_event(VolumeEvent::HardStateSaved);
                }
                VolumeJob::Backlog(job) => {
                    if let Some(piece) = backlog.carry_out(job, &mut self.files) {
                        replica.handle_volume_event(VolumeEvent::Read(piece));
                    }
                }
            }
        }
    }
}
