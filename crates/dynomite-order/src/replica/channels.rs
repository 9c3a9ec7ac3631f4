//! Handles a replica's traffic with other datacenters. A connection to a replica there is called a
//! *channel*. [`remote`](crate::remote) has the rules.

use bytes::Bytes;
use dynomite_protocol::home::Epoch;
use dynomite_protocol::order::LogIndex;

use super::Replica;
use crate::extension::{Event, Extension};
use crate::interface::{Attempt, CallerId, Recipient};
use crate::layout;
use crate::log::Log;
use crate::message::{Beacon, Body, Piece, Subscribe};
use crate::remote::{Channel, Reader};
use crate::request::Sender;
use crate::rules::{announcement, epoch, reading};
use crate::state::Role;
use crate::store::{Store, StorePhase};
use crate::volume::Volume;

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Registers a connection to a replica of the same token in another datacenter. Its messages
    /// arrive through [`receive`](Self::receive), and leave as
    /// [`Output::Relay`](crate::Output::Relay).
    pub fn open_channel(&mut self, caller: CallerId, datacenter: &str) {
        self.remotes.open(caller, datacenter);
    }

    /// Records that a connection to another datacenter has closed.
    pub fn close_channel(&mut self, caller: CallerId) {
        self.remotes.close(caller);
        self.must_review = true;
    }

    pub(super) fn handle_remote_message(&mut self, caller: CallerId, body: Body) {
        let Some(channel) = self.remotes.get_mut(caller) else {
            return;
        };
        match (body, &mut self.role) {
            (Body::Beacon(heartbeat), role) => {
                let (beacon, status) = *heartbeat;
                let overrun = status.state.store.overrun;
                channel.handle_beacon(self.now, self.incarnation.id(), beacon, status);
                if let Role::Reader(reader) = role {
                    if overrun && reader.source() == Some(caller) {
                        self.pending.give_up_heavy::<S::Dialect>();
                    }
                    reader.note_beacon(self.now, channel);
                }
                self.must_review = true;
            }

            (Body::Subscribe(request), _) => channel.begin_stream(request),
            (Body::Forward(..), Role::Reader(_)) => channel.end_stream(),
            (Body::Forward(attempt, operations), _)
                if channel.stream_attempt() == Some(attempt) =>
            {
                self.remotes.hurry(caller);
                let (sender, log) = (Sender::Reader(caller, attempt), self.life.log());
                for mut operation in operations {
                    // Answer only after the commit. Another datacenter gets only committed entries,
                    // so an earlier answer would be of no use to it.
                    operation.quorum = true;
                    self.pending.submit(self.now, sender, operation, log);
                }
            }
            (Body::Piece(piece), Role::Reader(reader))
                if reader.attempt_at(caller) == piece.attempt =>
            {
                if reader.is_void(&piece.run) {
                    reader.note_refusal(caller, piece.run.after);
                    self.must_review = true;
                } else {
                    reader.note_piece();
                    self.handle_piece(caller, *piece);
                }
            }
            (Body::Direct(attempt, number, answers), Role::Reader(reader))
                if reader.attempt_at(caller) == attempt =>
            {
                self.pending.note_direct_answers(number, answers);
            }
            // Accept a refusal only for the log's current position. A refusal for an older position
            // would make this replica forget which of the home's replicas have refused the current
            // one.
            (Body::Lacks(after), Role::Reader(reader)) if self.life.ends_at(after) => {
                reader.note_refusal(caller, after);
                self.must_review = true;
            }
            (body, _) => {
                let shift = channel.peer().clock_shift();
                self.handle_from_anywhere(Recipient::Channel(caller), shift, body);
            }
        }
    }

    fn handle_piece(&mut self, caller: CallerId, Piece { run, origins, .. }: Piece) {
        let Some(source) = self.remotes.get(caller).map(Channel::peer) else {
            return;
        };
        let shift = source.clock_shift().unwrap_or(0);
        let is_fit = source.status().is_some_and(|it| it.state.store.fit);

        // Review this replica's role when the term changes. A new term may close the log for a
        // planned change of home, or belong to a new home.
        self.must_review |= run.entries.is_empty() || run.end().entry.term != run.after.entry.term;
        if !self.life.ends_at(run.after) || !self.append(run.entries, shift) {
            return self.step_down();
        }
        let Some(log) = self.life.log_mut() else {
            return;
        };
        log.commit(log.last());
        if let Some(origins) = origins.filter(|_| is_fit) {
            log.learn_ids(self.now.since_start, &origins);
            self.source.note_ids();
        }
    }

    /// Begins or ends this replica's role as a *reader*, which follows the home's log from another
    /// datacenter. Subscribes a reader to the best replica in the home.
    pub(super) fn review_reader(&mut self) {
        let view = self.view();
        let has_mandate = epoch::mandate(&view).is_some();
        let reads = !has_mandate && view.may_follow() && !self.lag.is_too_far();
        if self.role.reader().is_some() && !reads || self.role.leader().is_some() && !has_mandate {
            self.step_down();
        }
        if reads && self.role.is_waiting() {
            tracing::info!("this replica reads the log of the home datacenter");
            // Drop the operations of this replica's own readers. Forwarding them to the home could
            // send them back to those readers.
            self.pending.forget_readers();
            self.remotes.channels_mut().for_each(Channel::end_stream);
            self.election.end_candidacy();
            self.role = Role::Reader(Reader::default());
        }
        if self.role.reader().is_some() {
            if epoch::has_nothing_to_forget(&self.view()) {
                self.note_admission();
            }
            // Wait until the store has switched to following, because a former leader's store may
            // still add entries until then.
            if self.store().phase() == StorePhase::Following {
                self.drop_void_suffix();
                self.subscribe();
            }
        }
    }

    fn drop_void_suffix(&mut self) {
        if self.driver.applied() == self.life.last()
            && let Some(common) = reading::before_void_suffix(&self.view())
            && let (Role::Reader(reader), Some(log)) = (&mut self.role, self.life.log_mut())
        {
            reader.note_void_suffix(log.after(common.number).next().map(|it| it.id));
            log.truncate(common);
            self.driver
                .repair(log, common.number, Bytes::new(), Bytes::new());
            self.notify(Event::StoreRewound);
        }
    }

    fn subscribe(&mut self) {
        let best = reading::choose_source(&self.view());
        let (Role::Reader(reader), Some(log)) = (&mut self.role, self.life.log()) else {
            return;
        };
        match best.and_then(|it| self.remotes.get(it)) {
            None => reader.unsubscribe(),
            Some(source) if best != reader.source() => {
                self.pending.forget_answers_after(log.last());
                self.pending.forward_again();
                let request = Subscribe {
                    attempt: Attempt(self.incarnation.unique()),
                    after: log.position().into(),
                    copied_at: self.source.unknown_ids(),
                };
                reader.subscribe(self.now, source, request, &mut self.out);
            }
            Some(_) => {}
        }
    }

    /// Sends the entries and the heartbeats that are due to other datacenters.
    pub(super) fn serve_channels(&mut self) {
        if self.remotes.is_empty() {
            return;
        }
        self.remotes
            .prune(self.view().home().is_some(), &mut self.out);
        let (view, log) = (self.view(), self.life.based_log());
        let (state, applied) = (announcement::own_state(&view), view.applied);
        let notes = self.group.peers().map(|it| Some(it.heard()?.layout));
        let note = layout::beacon_note(&self.config, notes);
        let mut beacon = Beacon {
            serves: state.is_active()
                && self.role.reader().is_none()
                && view.has_quorum()
                && !view.health.is_stuck,
            asks: epoch::request(&view).map(Epoch::start),
            reads: Attempt::NONE,
            hears: self.remotes.heard(),
            tally: log.map_or_default(|it| it.tally_at(applied)),
        };
        for channel in self.remotes.channels_mut() {
            let served = log.filter(|_| state.is_active());
            channel.send_entries(served, applied, self.volume.as_mut(), &mut self.out);
            beacon.reads = self
                .role
                .reader()
                .map_or(Attempt::NONE, |it| it.attempt_at(channel.caller()));
            channel.send_beacon(self.now, (state, beacon), note, log, applied, &mut self.out);
        }
    }

    /// Returns the index after which other datacenters still need the entries. The log keeps those
    /// entries in memory, as far as its capacity allows.
    pub(super) fn needed_by_readers(&self) -> LogIndex {
        if self.config.desired.is_none_or(|it| it.home.is_none()) {
            return LogIndex::MAX;
        }
        // If the volume keeps no log files (no backlog), keep all entries in memory, because other
        // datacenters can catch up only from there. A former home does so until the next home has
        // written, because no replica can be copied before that.
        let has_handed_over = |log: &Log| log.last_elected().term.heir().is_some();
        let is_source =
            self.role.reader().is_none() || self.life.log().is_some_and(has_handed_over);
        if is_source && self.volume.as_ref().and_then(Volume::archived).is_none() {
            return LogIndex::ZERO;
        }
        // Keep everything for a remote replica that is about to make a full copy, because it will
        // need the entries after its snapshot.
        let history = self.life.log().map(Log::history);
        let needed = |it: &Channel| {
            it.position()
                .filter(|at| Some(at.history) == history)
                .map_or(LogIndex::ZERO, |at| at.committed)
        };
        self.remotes
            .channels()
            .map(needed)
            .min()
            .unwrap_or(LogIndex::MAX)
    }

    pub(super) fn tick_channels(&mut self) {
        if self.view().home().is_none() {
            return;
        }
        self.remotes
            .channels_mut()
            .for_each(|it| it.tick(self.ticks));
        let hears_home = reading::hears_home(&self.view());
        if let Role::Reader(reader) = &mut self.role {
            reader.tick(hears_home);
        }
        if let Some(volume) = &mut self.volume {
            volume.recall_tally(&mut self.out);
        }
        let mut observations = std::mem::take(&mut self.observations);
        observations.update(&self.view());
        self.observations = observations;
    }
}
