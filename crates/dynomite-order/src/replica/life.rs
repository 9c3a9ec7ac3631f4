//! Starts and stops a replica's part in leader-based replication, which the code calls the *order*.
//! These are the transitions of [`Life`].

use dynomite_protocol::order::{LossCause, OrderPosition};

use super::Replica;
use crate::extension::{Event, Extension};
use crate::group::Peer;
use crate::interface::{Beginning, Config, identify};
use crate::limits::STALL_TIMEOUT_TICKS;
use crate::log::Log;
use crate::output::{Ending, Output};
use crate::remote::Channel;
use crate::rules::merging;
use crate::state::{Admission, Life, Resume, Source};
use crate::store::Store;

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Changes the settings. This never starts leader-based replication; only
    /// [`begin`](Self::begin) and [`adopt`](Self::adopt) do.
    pub fn configure(&mut self, config: Config) {
        let old = std::mem::replace(&mut self.config, config);
        self.must_review |= old != config;
        if config.desired.is_some_and(|it| it.home.is_some()) {
            self.extension.get_or_insert_default();
            self.notify(Event::HomeNamed);
        }
        if config.serves {
            self.resume = Resume::Off;
        }
        if config.leaves && !old.leaves && !old.serves {
            self.give_up_lone_writes();
        }
        // When writes start to need a quorum, record a possible loss if a peer is cut off. That
        // peer may have accepted `DC_ONE` writes, and from now on no replica would record their
        // loss if it exits.
        let needs_quorum = config.writes_at_quorum && !old.writes_at_quorum;
        if needs_quorum && self.group.peers().any(merging::is_cut_off) {
            self.note_loss(LossCause::GivenUp, 0);
        }
        if old.serves != config.serves {
            self.election.restart_waits();
        }
        if self.life.is_lost() {
            if !config.serves {
                self.life = Life::Off;
            } else if config.desired.is_none() {
                self.leave_order();
            }
        }
    }

    /// Suspends or resumes the transfer of leadership back to the preferred replica. A pinned
    /// leader does not start that transfer. A follower that pins its leader does not receive it.
    /// All other causes of a transfer or an election still apply.
    pub fn pin_leader(&mut self, is_pinned: bool) {
        self.is_leader_pinned = is_pinned;
    }

    /// Starts leader-based replication with the store's data as it is. The replica must have no
    /// log, and no other write may be in flight to the store.
    pub fn begin(&mut self, beginning: Beginning) {
        let base = if beginning.may_differ {
            self.incarnation.unique()
        } else {
            0
        };
        tracing::info!("one order of writes begins");
        self.start_at(&OrderPosition {
            base,
            tally: self.observations.former().tally,
            ..OrderPosition::default()
        });
        self.admission = Admission::Awaited;
        self.source = if beginning.is_late_copy {
            Source::Copy
        } else {
            Source::Own
        };
        if beginning.may_differ && (beginning.has_missed_writes || beginning.lacks_peer) {
            self.driver.note_deviation();
        }
        // Record a possible loss if a peer is missing, because the first leader's values will
        // overwrite that peer's. The writes that were replicated without a leader are in no log, so
        // they cannot be merged.
        if beginning.may_differ && beginning.lacks_peer {
            self.note_loss(LossCause::GivenUp, 0);
        }
    }

    /// Starts a new log for a store that holds exactly the entries up to `position`, for example
    /// after a full copy. This is like Raft's `InstallSnapshot`. The replica must not have served
    /// during the copy, so that it holds no operation that the copy may contain.
    pub fn adopt(&mut self, position: &OrderPosition) {
        self.drop_log();
        self.start_at(position);

        self.source = Source::FreshCopy {
            entry: position.last,
            at: self.now.since_start,
        };
        self.election.learn(position.elected.term);
    }

    /// Drops the log, because the store's data was replaced by data without a log position.
    pub fn forget_log(&mut self) {
        self.drop_log();
        self.set_data_id(0);
    }

    fn start_at(&mut self, position: &OrderPosition) {
        self.life = Life::Ordered(Log::at(position));
        (self.kept_log, self.has_continued_log) = (None, false);
        self.resume = Resume::Off;
        let data_id = self.incarnation.unique();
        self.set_data_id(data_id);
        self.election.note_new_log();
        self.driver.attach(position.last);
        self.pending.search_again();
        self.must_review = true;
    }

    pub(super) fn note_attached(&mut self, keys: Option<u64>) {
        self.driver.note_attached();
        if let Some(log) = self.life.log_mut().filter(|log| !log.has_base()) {
            log.set_base(keys.map_or_else(|| self.incarnation.unique(), |keys| identify(&[keys])));
        }
        self.must_review = true;
    }

    /// Records that the store may have diverged from its replicas, so that only a full copy makes
    /// it equal again.
    pub(super) fn deviate(&mut self, why: &str) {
        let base = self.incarnation.unique();
        if let Some(log) = self.life.log_mut() {
            tracing::warn!(why, "the store may differ from its replicas");
            log.set_base(base);
            self.driver.note_deviation();
            self.must_review = true;
        }
    }

    pub(super) fn lose_store(&mut self, why: &str, overrun: bool) {
        if overrun && self.role.leader().is_some() {
            self.pending.give_up_heavy::<S::Dialect>();
        }
        // Keep the log also if the store is still catching up on committed entries from a log that
        // was kept after an earlier failure. `is_ahead_of_store` misses that case, because those
        // entries were confirmed in the earlier log.
        let lacks_commits = self
            .life
            .log()
            .is_some_and(|it| it.committed() > self.driver.applied());
        let is_ahead = self.is_ahead_of_store() || lacks_commits && self.has_continued_log;
        let log = self.drop_log();
        // Require a warm-up only if the store was ever attached to this log, because otherwise it
        // has lost nothing.
        let had_data = log.as_ref().is_some_and(Log::has_base);
        if is_ahead && self.view().saves_position() {
            self.kept_log = log.map(Box::new);
        }
        if had_data && self.config.serves {
            tracing::warn!(why, "the store has left the order and must warm up");
            self.life = Life::Lost { overrun };
        } else {
            tracing::debug!(why, "the store has left the order");
            if self.life.is_lost() {
                self.life = Life::Off;
            }
        }
    }

    /// Drops the log, because the store's data is unknown or about to be replaced. The replica
    /// keeps its current term and vote.
    pub(super) fn drop_log(&mut self) -> Option<Log> {
        self.resume.interrupt();
        self.give_up_lone_writes();
        let log = self.life.take_log()?;
        // If the ring archives its writes, save the committed entries first, because no other
        // replica may know yet that they have committed.
        if self.config.desired.is_some_and(|it| it.archives)
            && let Some(volume) = &mut self.volume
        {
            volume.archive(&log, true, &mut self.out);
        }
        self.admission.suspend(log.position());
        self.observations.note_dropped_log(OrderPosition {
            unconfirmed: log.unconfirmed(),
            ..log.position()
        });
        self.remotes.channels_mut().for_each(Channel::end_stream);
        self.group.note_loss(self.now);
        self.driver.detach(&mut self.out);
        self.notify(Event::StoreRewound);
        self.step_down();
        self.election.end_candidacy();
        (self.lag, self.backfill) = Default::default();
        Some(log)
    }

    /// Records a loss if this replica has acknowledged writes that no other replica has. Call this
    /// before the log is dropped or the process exits.
    fn give_up_lone_writes(&mut self) {
        if let Some((cause, writes)) = merging::loss(&self.view()) {
            tracing::warn!(
                writes,
                "WritesPossiblyLost: no other replica is known to have these writes at DC_ONE"
            );
            self.note_loss(cause, writes);
        }
    }

    /// Ends leader-based replication at this replica, once the store has executed the log's final
    /// entry. It first waits until that entry has reached the other replicas, or cannot reach them.
    pub(super) fn finish_order(&mut self) {
        self.confirm();
        self.commit();
        let Some(log) = self.life.log() else { return };
        let is_safe = log.committed() == log.last() || self.election.ticks_without_majority() > 0;
        let is_spread = self
            .role
            .leader()
            .is_none_or(|it| it.followers_have(&self.group, log.last()));
        let is_done = is_safe && is_spread || log.ended_ticks() >= STALL_TIMEOUT_TICKS;
        if self.driver.applied() < log.last() || !is_done {
            return;
        }
        // Record a possible loss if restarted replicas may have lost committed entries. Normally
        // the next election records that, but no election will follow.
        let has_restarted = |it: &Peer| it.heard().is_some_and(|it| !it.state.admitted);
        let lacks_admitted = log.committed() < log.last() && self.group.voters().any(has_restarted);
        let leads = self.role.leader().is_some() && log.history() != 0;
        if leads && lacks_admitted && self.config.writes_at_quorum {
            self.note_takeover();
        }
        self.send_entries();
        self.answer_pending();
        self.leave_order();
    }

    /// Records a possible loss, because another node copies this store although this replica has
    /// left leader-based replication without a majority. Other replicas may have had later commits,
    /// and no election will follow that could record their loss. If they had none, the record is a
    /// false alarm.
    pub fn note_copy_after_lone_end(&mut self) {
        tracing::warn!("this store is copied, but may lack the last writes of its former leader");
        self.note_loss(LossCause::GivenUp, 0);
    }

    pub(super) fn leave_order(&mut self) {
        tracing::info!("one order of writes has ended");
        self.kept_log = None;
        self.step_down();
        self.pending.give_up_doubtful::<S::Dialect>();
        let log = self.drop_log();
        let position = log.as_ref().map_or_default(Log::position);
        let is_complete = position.term.is_elected() && log.as_ref().is_some_and(Log::has_ended);
        let suffix = log
            .iter()
            .flat_map(|it| it.after(it.committed().max(it.first())));
        self.out.push(Output::Ended(Ending {
            position,
            is_complete,
            uncommitted: suffix.filter(|it| !it.effects.is_empty()).count() as u64,
        }));
        self.life = log.map_or(Life::Off, |log| Life::Ended(log, self.now.since_start));
        self.admission = Admission::Awaited;
        self.set_data_id(0);
        self.store_mut().release();
    }
}
