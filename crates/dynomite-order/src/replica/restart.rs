//! What a replica does so that a restart costs little: it keeps its volume up to date, and resumes from it.

use bytes::Bytes;
use dynomite_protocol::order::BacklogSize;

use super::Replica;
use crate::admission::Admission;
use crate::log::Entry;
use crate::message::Body;
use crate::remote::Channel;
use crate::resume::{self, Refusal, Resume};
use crate::volume::{Bookmark, Finding, Recipient, Run, Volume};
use crate::{BacklogPiece, Cursor, PeerId, Protection, Store, StorePhase, VolumeEvent};

impl<S: Store> Replica<S> {
    /// Gives a new replica a volume, before any other input. `ballot` is empty if the volume has none.
    pub fn open_volume(&mut self, ballot: Bytes) {
        let volume = Volume::open(ballot);
        let saved = volume.ballot().saved();
        if self.protections.has(Protection::SavedVote) {
            self.election.learn(saved.promised);
        }
        self.admission = saved.debt.map_or(Admission::Awaited, Admission::Suspended);
        self.volume = Some(volume);
    }

    /// Takes the outcome of an [`Output::Volume`](crate::Output::Volume).
    pub fn take_volume_event(&mut self, event: VolumeEvent) {
        match (event, &mut self.volume) {
            (VolumeEvent::Read(BacklogPiece(Finding::Journal(event))), _) => {
                if let Some(local) = &mut self.local {
                    local.take_journal_event(event, &self.group);
                }
            }
            (VolumeEvent::Read(BacklogPiece(Finding::Entries(recipient, run))), _) => {
                self.take_from_backlog(recipient, run);
            }
            (VolumeEvent::BallotSaved, Some(volume)) => {
                volume.ballot_mut().note_saved();
                self.must_review = true;
            }
            (VolumeEvent::BallotSaved, None) => {}
        }
    }

    fn take_from_backlog(&mut self, recipient: Recipient, run: Run) {
        match recipient {
            Recipient::Peer(peer) => self.out.send(peer, Body::Fetched(run)),
            Recipient::Channel(caller) => {
                if let Some(stream) = self.remotes.get_mut(caller).and_then(Channel::stream_mut) {
                    stream.take_from_backlog(run, &mut self.out);
                }
            }
            Recipient::Own => {
                if let Some(tally) = run.entries.iter().rev().find_map(Entry::tally) {
                    self.observations.note_backlog(run.after.history, tally);
                }
            }
        }
    }

    pub(super) fn update_volume(&mut self, flushes: bool) {
        let ballot = self.view().ballot();
        let Some(volume) = &mut self.volume else {
            return;
        };
        volume.save(ballot, &mut self.out);
        match self.config.wish.map(|it| it.backlog) {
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

    /// Only bookmarks of this lineage are valid from now on; none if it is 0.
    pub(super) fn set_lineage(&mut self, lineage: u64) {
        if let Some(volume) = &mut self.volume {
            volume.set_lineage(lineage);
        }
    }

    /// A peer has heard ballots up to this serial from earlier starts of this replica.
    pub(super) fn check_ballot(&mut self, known: u64) {
        if let Some(volume) = &mut self.volume
            && volume.ballot_mut().is_exposed_by(known)
            && self.protections.has(Protection::Serial)
        {
            tracing::warn!(
                "the saved votes are older than a peer remembers: this replica awaits its admission"
            );
            self.admission = Admission::Awaited;
        }
    }

    /// The other replicas have admitted this one, whatever it has forgotten.
    pub(super) fn take_admission(&mut self) {
        self.admission = Admission::Granted;
        if let Some(volume) = &mut self.volume {
            volume.ballot_mut().settle();
        }
    }

    /// Goes on from the bookmark in the store; [`facts`](Self::facts) shows how that goes. The replica
    /// must not serve, and nothing but its engines may have changed the store since the bookmark.
    pub fn resume(&mut self) {
        self.drop_log();
        if self.view().keeps_bookmarks() {
            self.resume = Resume::Reading;
            self.store_mut().read_bookmark();
        } else {
            self.resume = Resume::Refused(Refusal::NoVolume);
        }
    }

    pub(super) fn take_bookmark(&mut self, text: Option<&[u8]>) {
        let (Resume::Reading, Some(volume)) = (self.resume, &self.volume) else {
            return;
        };
        self.resume = match text.and_then(Bookmark::parse) {
            None => Resume::Refused(Refusal::NoBookmark),
            Some(it) if it.lineage != volume.lineage() => Resume::Refused(Refusal::OtherLineage),
            Some(Bookmark { lineage, position }) => {
                tracing::info!(entry = position.last, "the store resumes from its files");
                self.adopt(&position);
                self.set_lineage(lineage);
                self.driver.note_bookmark();
                Resume::CatchingUp {
                    from: position.last,
                    applied: position.last,
                    stalled: 0,
                }
            }
        };
    }

    pub(super) fn watch_resume(&mut self) {
        let next = resume::tick(&self.view());
        if self.resume.catches_up() && !next.catches_up() {
            self.drop_log();
        }
        self.resume = next;
    }

    /// Asks for the next piece of a backlog, once the store has executed the last one.
    pub(super) fn fetch(&mut self) {
        if self.lag.is_too_far()
            && self.view().may_follow()
            && self.store().phase() == StorePhase::Following
            && let Some(log) = self
                .life
                .log()
                .filter(|log| self.driver.applied() == log.last())
        {
            self.lag.backfill_mut().ask(&self.group, log, &mut self.out);
        }
    }

    pub(super) fn read_backlog(&mut self, peer: PeerId, after: Cursor) {
        if let Some(volume) = &mut self.volume {
            volume.read(Recipient::Peer(peer), after, self.life.log(), &mut self.out);
        }
    }

    pub(super) fn take_fetched(&mut self, from: usize, run: Run) {
        let is_awaited = self.lag.is_too_far()
            && self.view().may_follow()
            && self.store().phase() == StorePhase::Following
            && self
                .life
                .log()
                .is_some_and(|log| run.after == log.position().into());
        let peer = &self.group[from];
        let Some(shift) = peer.clock_shift().filter(|_| is_awaited) else {
            return self.lag.backfill_mut().ask_again(peer.id());
        };
        self.lag
            .backfill_mut()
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
