//! One replica of a token under one order: its state, its inputs, and the role of its store.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use dynomite_protocol::config::Endpoint;
use dynomite_protocol::order::{OrderPosition, OrderWish, Term};

use super::election_backoff::ElectionBackoff;
use super::entry_log_and_trim::Log;
use super::follower::Following;
use super::leader_execute_and_commit::Reign;
use super::limits::SECOND;
use super::message::{OrderMessage, Stance};
use super::replica_silence::Peer;
use super::resend_to_leader::{Pending, Waiter};
use super::store::{OwnStore, StoreEvent, StorePhase};
use super::{identify, identify_bytes};
use crate::cut::CutId;
use crate::now::Now;
use crate::output::{LinkId, SessionId};
use crate::script_error_fence::Fence;
use crate::test_only_switches::Protection;

#[derive(Debug, Default)]
pub(super) enum Duty {
    #[default]
    None,
    Follower(Following),
    Leader(Box<Reign>),
}

#[derive(Debug)]
pub(super) enum Action {
    Send(LinkId, OrderMessage),
    Reply(Waiter, OrderMessage),
    /// The position, replication id, offset and keys of a cut; `None` if it has failed.
    Cut(CutId, Option<(OrderPosition, String, u64, u64)>),
    Ended(OrderPosition),
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Replica {
    pub(super) id: u64,
    pub(super) now: Now,
    pub(super) wish: Option<OrderWish>,
    /// Whether another engine says that it does not want the order.
    pub(super) is_opposed: bool,
    pub(super) timeout: Duration,
    /// Whether the run state lets writes reach the store.
    pub(super) serves: bool,
    pub(super) peers: Vec<Peer>,
    /// Whether the own rack counts, and how many racks do.
    pub(super) votes: bool,
    pub(super) voters: usize,
    pub(super) preference: u64,
    pub(super) store: OwnStore,
    pub(super) log: Option<Log>,
    /// The log of an order that has just ended, for requests that are sent again.
    pub(super) ended: Option<(Log, Duration)>,
    /// The store's data became unknown while the node served.
    pub(super) lost: bool,
    /// See [`Stance::overrun`].
    pub(super) overrun: bool,
    /// The store has rejected an effect of a newer store.
    pub(super) cannot_repeat: bool,
    /// When a replica of the token last worked on a slow or large request.
    pub(super) worked_at: Option<Duration>,
    pub(super) backoff: ElectionBackoff,
    /// The store may differ from the stores that have the same entries.
    pub(super) deviates: bool,
    pub(super) promised: Term,
    pub(super) admitted: bool,
    /// See [`Stance::began`].
    pub(super) began: bool,
    /// The position of an admitted replica before its data was replaced.
    pub(super) replaced: Option<OrderPosition>,
    /// The entry at which the store was copied, until the request ids before it are known.
    pub(super) copied_at: u64,
    pub(super) copied_when: Duration,
    pub(super) duty: Duty,
    /// The unelected term of entries that the store finishes after a reign.
    pub(super) tail_term: Term,
    /// The last request id of each coordinator that is in the store and not yet in the log.
    pub(super) taken: BTreeMap<u64, u64>,
    /// The last entry that the store was sent, and the last that it has executed.
    pub(super) fed: u64,
    pub(super) applied: u64,
    /// Ticks since it began to ask for votes.
    pub(super) standing: Option<u32>,
    /// Ticks for which it could have won an election, has had no leader, and no majority.
    pub(super) electable: u32,
    pub(super) leaderless: u32,
    pub(super) without_majority: u32,
    /// The replica that should lead next, and for how many more ticks that is said.
    pub(super) successor: (u64, u32),
    pub(super) needs_copy: bool,
    pub(super) apart: bool,
    /// The term of a leader for which the tail is too large.
    pub(super) unrepairable: Option<Term>,
    /// When the store last had all entries of the leader.
    pub(super) level_at: Option<Duration>,
    /// Ticks since the last entry of the order.
    pub(super) ending: u32,
    pub(super) pending: Pending,
    pub(super) cuts: Vec<CutId>,
    asked_cuts: Vec<CutId>,
    pub(super) conflicts: u64,
    /// The store's next entry repeats writes that another replica acknowledged at `DC_ONE`.
    pub(super) is_merging: bool,
    /// Makes attempts and unelected terms unique.
    serial: u64,
    ticks: u32,
    pub(super) announced: Stance,
    /// Whether roles must be looked at again.
    pub(super) review: bool,
    pub(super) actions: VecDeque<Action>,
    /// The protection that a test has taken out.
    pub(super) without: Option<Protection>,
}

impl Replica {
    pub(crate) fn new(incarnation: &str, store: Endpoint, timeout: Duration) -> Self {
        let id = identify_bytes(incarnation.as_bytes());
        Self {
            id,
            timeout,
            votes: true,
            voters: 1,
            store: OwnStore::new(store, id, Fence::new(incarnation)),
            ..Self::default()
        }
    }

    pub(super) fn protects_by(&self, protection: Protection) -> bool {
        !cfg!(test) || self.without != Some(protection)
    }

    pub(super) fn unique(&mut self) -> u64 {
        self.serial += 1;
        identify(&[self.id, self.serial])
    }

    pub(super) fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    /// Whether the store belongs to the order, so that distributed writes must not reach it.
    pub(crate) fn holds_store(&self) -> bool {
        self.log.is_some() || self.lost || self.store.phase() != StorePhase::Detached
    }

    pub(super) fn is_available(&self) -> bool {
        self.serves && !self.lost && !self.needs_copy
    }

    pub(super) fn is_stuck(&self) -> bool {
        self.store.pace.is_stuck()
    }

    /// Whether it can follow or lead.
    pub(super) fn is_active(&self) -> bool {
        let has_store = !matches!(
            self.store.phase(),
            StorePhase::Detached | StorePhase::Releasing
        );
        let is_first = self.store.phase() == StorePhase::Attaching && self.log_is_new();
        self.serves && self.log.is_some() && has_store && !is_first
    }

    pub(super) fn log_is_new(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.base == 0)
    }

    /// The entries that the store has executed.
    pub(crate) fn position(&self) -> Option<OrderPosition> {
        let log = self.log.as_ref().filter(|_| !self.log_is_new())?;
        Some(OrderPosition {
            unconfirmed: log.unconfirmed(),
            level: self.is_level(),
            ..log.position_at(self.applied)
        })
    }

    pub(super) fn start_at(&mut self, position: &OrderPosition) {
        self.log = Some(Log::at(position));
        (self.fed, self.applied) = (position.last, position.last);
        (self.ended, self.replaced, self.copied_at) = (None, None, 0);
        (self.lost, self.deviates, self.admitted) = (false, false, false);
        (
            self.electable,
            self.leaderless,
            self.without_majority,
            self.ending,
        ) = (0, 0, 0, 0);
        (self.overrun, self.cannot_repeat) = (false, false);
        self.store.attach(position.last);
        self.pending.search_again();
        self.review = true;
    }

    /// Forgets the log: the store's data is unknown, or about to be replaced.
    pub(super) fn drop_log(&mut self) -> Option<Log> {
        let log = self.log.take()?;
        if std::mem::take(&mut self.admitted) {
            self.replaced = Some(log.position());
        }
        self.store.reset();
        self.stop_duty();
        (self.standing, self.level_at, self.unrepairable) = (None, None, None);
        (self.needs_copy, self.apart) = (false, false);
        for cut in self.cuts.drain(..).chain(self.asked_cuts.drain(..)) {
            self.actions.push_back(Action::Cut(cut, None));
        }
        Some(log)
    }

    pub(super) fn set_serving(&mut self, serves: bool) {
        if self.serves != serves {
            self.serves = serves;
            (self.leaderless, self.without_majority) = (0, 0);
            self.review = true;
        }
        if !serves {
            (self.lost, self.overrun) = (false, false);
        }
    }

    /// Marks the store as one that must be copied to be exactly equal again.
    pub(super) fn deviate(&mut self, why: &str) {
        let base = self.unique();
        if let Some(log) = &mut self.log {
            tracing::warn!(why, "the store may differ from its replicas");
            (log.base, self.deviates, self.review) = (base, true, true);
        }
    }

    pub(crate) fn peer_of(&self, session: SessionId) -> Option<usize> {
        self.peers
            .iter()
            .position(|peer| peer.session == Some(session))
    }

    /// A connection to or from a peer is new, or gone: messages may have been lost.
    pub(super) fn start_over_with(&mut self, index: usize) {
        let peer = &mut self.peers[index];
        (peer.follower, peer.is_due, self.review) = (None, true, true);
        if let Duty::Follower(following) = &mut self.duty
            && following.leader == peer.link
        {
            following.start_over();
        }
    }

    pub(super) fn take_message(&mut self, index: usize, message: OrderMessage) {
        match message {
            OrderMessage::Status(status) => {
                let link = self.peers[index].link;
                if status.stance.overrun && self.leader().is_some_and(|it| it.link == link) {
                    self.pending.give_up_heavy();
                }
                self.peers[index].take_status(self.now, self.id, *status);
                self.note_leaders_status(index);
                self.note_followers_status(index);
                self.review = true;
            }
            OrderMessage::Join(join) => self.take_join(index, *join),
            OrderMessage::Welcome(welcome) => self.take_welcome(index, *welcome),
            OrderMessage::Append(attempt, committed, entries) => {
                self.take_entries(index, attempt, committed, entries);
            }
            OrderMessage::Direct(attempt, number, answers) => {
                self.take_direct(attempt, number, answers);
            }
            OrderMessage::Confirm(attempt, applied, echo) => {
                self.take_confirmation(index, attempt, applied, echo);
                // The follower's next message may say that it has left.
                self.commit();
            }
            OrderMessage::Forward(attempt, operations) => {
                self.take_forwarded(index, attempt, operations);
            }
            _ => {}
        }
        // A vote must take effect before the next message of a former leader.
        self.review_roles();
    }

    pub(super) fn tick(&mut self, now: Now) {
        self.set_time(now);
        self.ticks = self.ticks.wrapping_add(1);
        let beats = self.wish.is_some() || self.log.is_some();
        let is_beat = matches!(self.duty, Duty::Leader(_)) || self.ticks.is_multiple_of(2);
        self.store.tick();
        self.watch_slow_requests();
        let patience = self.patience();
        for peer in &mut self.peers {
            peer.tick(patience);
            peer.is_due |= beats && is_beat;
        }
        self.count_election_ticks();
        self.count_leader_ticks();
        self.ending += u32::from(self.log.as_ref().is_some_and(Log::has_ended));
        self.expire_pending();
        self.ended
            .take_if(|(_, at)| now.since_start.saturating_sub(*at) > self.timeout);
        if let Some(log) = self
            .log
            .as_mut()
            .filter(|_| self.ticks.is_multiple_of(60 * SECOND))
        {
            log.forget_origins(now.since_start);
        }
        self.review = true;
    }

    /// Does all that the last events have made possible.
    pub(super) fn advance(&mut self) {
        while let Some(event) = self.store.events.pop_front() {
            self.take_store_event(event);
        }
        if let Some(applied) = self.store.applied() {
            self.applied = applied;
        }
        self.review_roles();
        self.steer_store();
        self.join_leader();
        self.confirm();
        self.commit();
        self.answer_pending();
        self.forward_pending();
        self.execute();
        self.send_entries();
        self.trim();
        self.send_statuses();
    }

    fn take_store_event(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::Attached { keys } => {
                self.taken.clear();
                self.is_merging = false;
                if self.log_is_new() {
                    let base = keys.map_or_else(|| self.unique(), |keys| identify(&[keys]));
                    self.log.iter_mut().for_each(|log| log.base = base);
                }
                self.review = true;
            }
            StoreEvent::Executed(effects, answers) => {
                self.log_batch(effects, answers);
                // The other replica gives these writes up. If they become a tail, repeat them again.
                let is_merge = std::mem::take(&mut self.is_merging);
                if let Some(log) = self.log.as_mut().filter(|_| is_merge) {
                    log.acknowledge(log.last());
                }
            }
            StoreEvent::Dumped(attempt, values) => self.finish_repair(attempt, values),
            StoreEvent::Cut(id, position, history, offset, keys) => {
                self.asked_cuts.retain(|asked| *asked != id);
                self.actions
                    .push_back(Action::Cut(id, Some((position, history, offset, keys))));
            }
            StoreEvent::CutFailed(id) => {
                self.asked_cuts.retain(|asked| *asked != id);
                self.actions.push_back(Action::Cut(id, None));
            }
            StoreEvent::NotRepeated(why) => {
                self.conflicts += 1;
                if self.conflicts.is_power_of_two() {
                    tracing::warn!(why, "a write from the other side of a partition is lost");
                }
            }
            StoreEvent::Deviated(why) => self.deviate(why),
            StoreEvent::Rejected => {
                let statuses = self.peers.iter().filter_map(|peer| peer.status.as_ref());
                let newest = statuses.map(|it| it.stance.store_rank()).max();
                self.cannot_repeat = newest > Some(self.store.rank());
            }
            StoreEvent::Lost { why, overrun } => {
                if overrun && self.reign().is_some() {
                    self.pending.give_up_heavy();
                }
                // A store that was never attached has lost nothing.
                let had_data = self.log.is_some() && !self.log_is_new();
                self.drop_log();
                self.lost = had_data && self.serves;
                self.overrun = overrun && self.lost;
                if self.lost {
                    tracing::warn!(why, "the store has left the order and needs a copy");
                } else {
                    tracing::debug!(why, "the store has left the order");
                }
            }
            StoreEvent::Released => {}
        }
    }

    /// Gives the store its role, and a following store its entries.
    fn steer_store(&mut self) {
        let position = (!self.cuts.is_empty()).then(|| self.position()).flatten();
        let Some(log) = &self.log else { return };
        let leads = matches!(&self.duty, Duty::Leader(reign) if reign.resigning.is_none());
        let is_settled = matches!(
            self.store.phase(),
            StorePhase::Following | StorePhase::Leading
        );
        if let Some(position) = position.filter(|_| is_settled && self.store.is_idle()) {
            for cut in self.cuts.drain(..) {
                self.store.cut(cut, position);
                self.asked_cuts.push(cut);
            }
        }
        let awaits_cut = !self.cuts.is_empty() || !self.asked_cuts.is_empty();
        match self.store.phase() {
            StorePhase::Following if awaits_cut => {}
            StorePhase::Following if self.fed < log.last() => {
                let effects = log.after(self.fed).map(|entry| entry.effects.clone());
                self.fed = log.last();
                self.store.feed(effects.collect(), self.fed);
                self.applied = self.store.applied().unwrap_or(self.applied);
            }
            StorePhase::Following | StorePhase::Leading if log.has_ended() => self.finish_order(),
            StorePhase::Following if leads && self.store.is_idle() => self.store.promote(),
            StorePhase::Leading if !leads => self.store.demote(),
            StorePhase::Demoting(_) => self.store.finish_demotion(self.now, log.last()),
            _ => {}
        }
    }
}
