//! Keeps a replica's state on its volume up to date, and continues from that state after a restart,
//! so that the restart needs no full copy.

use bytes::Bytes;
use dynomite_protocol::applied_position::AppliedPosition;
use dynomite_protocol::order::BacklogSize;

use super::Replica;
use crate::backlog::Finding;
use crate::extension::{Event, Extension};
use crate::interface::{PeerId, Protection, Recipient};
use crate::limits::NEW_SERIAL_INTERVAL_TICKS;
use crate::log::{Cursor, Entry, Log, Run};
use crate::message::Body;
use crate::output::VolumeEvent;
use crate::rules::{durability, resume};
use crate::state::{Admission, Refusal, Resume};
use crate::store::{Store, StorePhase};
use crate::volume::Volume;

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Gives a new replica a volume. Call this before any other input. `hard_state` is the saved
    /// Raft state, or empty if the volume has none.
    pub fn open_volume(&mut self, hard_state: Bytes) {
        let volume = Volume::open(hard_state);
        let saved = volume.hard_state().saved();
        if self.protections.has(Protection::SavedVote) {
            self.election.learn(saved.promised);
        }
        self.admission = saved.debt.map_or(Admission::Awaited, Admission::Suspended);
        self.group.recall(volume.hard_state().peers());
        self.volume = Some(volume);
    }

    /// Handles the outcome of an [`Output::Volume`](crate::Output::Volume).
    pub fn handle_volume_event(&mut self, event: VolumeEvent) {
        match event {
            VolumeEvent::Read(piece) => match piece.into_finding() {
                Finding::Entries(recipient, run) => self.handle_backlog(recipient, run),
                Finding::Extension(result) => self.notify(Event::FileJobDone(result.0)),
            },
            VolumeEvent::HardStateSaved => {
                self.volume.iter_mut().for_each(Volume::note_saved);
                self.must_review |= self.volume.is_some();
            }
            VolumeEvent::Changed(condition) => {
                if let Some(volume) = &mut self.volume {
                    volume.set_condition(condition);
                    self.must_review = true;
                }
            }
        }
    }

    fn handle_backlog(&mut self, recipient: Recipient, run: Run) {
        match recipient {
            Recipient::Peer(peer) => self.out.send(peer, Body::Fetched(run)),
            Recipient::Channel(caller) => {
                if let Some(channel) = self.remotes.get_mut(caller) {
                    channel.handle_backlog(run, &mut self.out);
                }
            }
            Recipient::Own => {
                if let Some(tally) = run.entries.iter().rev().find_map(Entry::tally) {
                    self.observations.note_backlog(run.after.history, tally);
                    self.continue_tally();
                }
            }
        }
    }

    /// Continues the running count of writes from before the restart. Called twice, because the log
    /// files with that count may be read before or after the store has loaded its files.
    fn continue_tally(&mut self) {
        if let Some(log) = self.life.log_mut() {
            log.continue_tally(&self.observations.former());
        }
    }

    pub(super) fn update_volume(&mut self, flushes: bool) {
        let hard_state = self.view().hard_state();
        let Some(volume) = &mut self.volume else {
            return;
        };
        volume.save(hard_state, &mut self.out);
        match self.config.desired.map(|it| it.backlog) {
            Some(BacklogSize::OnVolume(bytes)) => volume.set_limit(bytes, &mut self.out),
            _ if self.life.has_ended() => volume.set_limit(0, &mut self.out),
            _ => {}
        }
        if let Some(log) = self.life.log() {
            volume.archive(log, flushes || self.config.leaves, &mut self.out);
            if self.config.leaves && self.role.is_waiting() {
                volume.hold_uncommitted(log, &mut self.out);
            }
        }
    }

    /// In a ring that syncs writes to disk, increases the version number (serial) of the saved Raft
    /// state while the log grows. Also saves the peers' serials. There, a restarted replica with
    /// complete files counts towards a majority at once. So peers must be able to detect a stale
    /// volume, even after all replicas were down.
    pub(super) fn renew_serials(&mut self) {
        let (Some(volume), Some(desired)) = (&mut self.volume, self.config.desired) else {
            return;
        };
        if desired.is_durable && self.protections.has(Protection::SavedSerials) {
            let last = self
                .ticks
                .is_multiple_of(NEW_SERIAL_INTERVAL_TICKS)
                .then(|| self.life.last());
            volume.renew_serials(self.group.serials(), last);
        } else {
            volume.renew_serials(Vec::new(), None);
        }
    }

    /// Whether replication must wait until the store has saved its log position on the volume. See
    /// [`durability::awaits_position`].
    pub(super) fn awaits_position(&self) -> bool {
        self.config.is_durable() && durability::awaits_position(&self.view(), &self.driver)
    }

    /// Sets the id of the store's current data. From now on, a log position that is saved in the
    /// store is valid only if it has this id. With 0, no position is valid.
    pub(super) fn set_data_id(&mut self, data_id: u64) {
        if let Some(volume) = &mut self.volume {
            volume.set_data_id(data_id);
        }
    }

    /// Checks whether the volume is stale, for example a restored snapshot. `known` is the highest
    /// version number (serial) of this replica's saved Raft state that a peer has seen before the
    /// restart.
    pub(super) fn check_hard_state(&mut self, known: u64) {
        if let Some(volume) = &mut self.volume
            && volume.is_exposed_by(known)
            && self.protections.has(Protection::Serial)
        {
            tracing::warn!(
                "the volume is stale, with older votes than a peer has seen: this replica awaits its admission"
            );
            self.admission = Admission::Awaited;
            // In a ring that syncs writes to disk, distrust the store's files too. Only such a ring
            // saves its peers' serials, so check for those. The settings cannot tell yet, because
            // they may arrive after the first heartbeat.
            if !volume.hard_state().peers().is_empty() {
                self.set_data_id(0);
                if self.life.log().is_some() {
                    self.lose_store("its volume is a stale copy", false);
                }
            }
        }
    }

    /// Records that the other replicas have let this replica count towards a majority again,
    /// whatever it has forgotten.
    pub(super) fn note_admission(&mut self) {
        if durability::awaits_files(&self.view()) {
            return;
        }
        self.admission = Admission::Granted;
        if let Some(volume) = &mut self.volume {
            volume.settle();
        }
    }

    /// Starts to catch up from the log position that is saved in the store, instead of making a
    /// full copy. [`facts`](Self::facts) reports the progress. The node must not be serving, and
    /// only this node's engines may have changed the store since that position was saved.
    pub fn resume(&mut self) {
        self.drop_log();
        if self.view().saves_position() {
            self.resume = Resume::Reading;
            self.store_mut().read_applied_position();
        } else {
            self.resume = Resume::Refused(Refusal::NoVolume);
        }
    }

    pub(super) fn handle_applied_position(&mut self, text: Option<&[u8]>) {
        let (Resume::Reading, Some(data_id)) =
            (self.resume, self.volume.as_ref().map(Volume::data_id))
        else {
            return;
        };
        let found = text
            .and_then(AppliedPosition::parse)
            .ok_or(Refusal::NoPosition);
        self.resume = match found.and_then(|it| durability::usable(&self.view(), it)) {
            Err(why) => Resume::Refused(why),
            // A former leader must first hear from a peer, which can detect a stale volume. The
            // engine calls `resume` again later.
            Ok(found) if durability::awaits_witness(&self.view(), &found) => Resume::Off,
            Ok(found) => {
                let position = durability::resumed_at(&found, self.incarnation.unique());
                tracing::info!(
                    entry = found.position.last.0,
                    "the store resumes from its files"
                );
                let kept = self.kept_log.take();
                self.adopt(&position);
                self.continue_tally();
                if let Some(kept) = kept {
                    self.continue_with(&kept, position.into());
                }
                if found.data_id == data_id {
                    self.set_data_id(data_id);
                }
                self.driver.note_position(&found);
                if self.view().recovers_from_disk()
                    && found.has_all_confirmed()
                    && self.protections.has(Protection::CompleteFiles)
                {
                    self.admission.limit_debt(position);
                }
                Resume::CatchingUp {
                    from: position.last,
                    applied: position.last,
                    stalled: 0,
                }
            }
        };
    }

    /// Appends the entries of `kept` that the store's files do not include. `kept` is the log from
    /// before the store died. No other running replica may have those entries.
    fn continue_with(&mut self, kept: &Log, files: Cursor) {
        if kept.history() == files.history
            && kept.reaches(files.entry)
            && self.append(kept.after(files.entry.number).cloned().collect(), 0)
            && let Some(log) = self.life.log_mut()
        {
            log.commit(kept.committed());
            self.has_continued_log = true;
        }
    }

    pub(super) fn watch_resume(&mut self) {
        let next = resume::tick(&self.view());
        if self.resume.catches_up() && !next.catches_up() {
            self.drop_log();
        }
        self.resume = next;
    }

    fn backfills(&self) -> bool {
        self.lag.is_too_far()
            && self.view().may_follow()
            && self.store().phase() == StorePhase::Following
    }

    /// Requests the next missing entries from a peer's log files (its backlog), once the store has
    /// executed the previous entries.
    pub(super) fn fetch(&mut self) {
        if self.backfills()
            && let Some(log) = self.life.log()
            && self.driver.applied() == log.last()
        {
            self.backfill.ask(&self.group, log, &mut self.out);
        }
    }

    pub(super) fn read_backlog(&mut self, peer: PeerId, after: Cursor) {
        if let Some(volume) = &mut self.volume {
            volume.read(Recipient::Peer(peer), after, self.life.log(), &mut self.out);
        }
    }

    pub(super) fn handle_fetched(&mut self, from: usize, run: Run) {
        let is_awaited = self.backfills() && self.life.ends_at(run.after);
        let peer = &self.group[from];
        let Some(shift) = peer.clock_shift().filter(|_| is_awaited) else {
            return self.backfill.ask_again(peer.id());
        };
        self.backfill
            .note_answer(peer.id(), !run.entries.is_empty());
        if !run.entries.is_empty()
            && self.append(run.entries, shift)
            && let Some(log) = self.life.log_mut()
        {
            log.commit(log.last());
        }
        self.must_review = true;
    }
}
