//! Rescaling (resharding): moves a range of keys from one group to another while both serve. A
//! *group* is the replicas of one token, and the *ring map* says which group owns which range.
//! `docs/internals/rescale.md` describes the steps, and why they are safe.
//!
//! | files | contents |
//! |---|---|
//! | `mod`, `assignment` | the latest ring map, and the operator's task for that map's epoch |
//! | `handover`, `rules`, `ticket` | on every engine: holding back requests for the range, and learning the move's outcome |
//! | `duty`, `source` | on a leader: when it deletes foreign keys, copies a range and completes a move |
//! | `transfer/`, `sweep` | copying keys, and deleting keys that belong to other groups |
//! | `work`, `worker`, `internal_client`, `context` | how the requests of a transfer or a sweep reach the stores |

mod assignment;
mod context;
mod duty;
mod handover;
mod internal_client;
#[cfg(test)]
mod model;
mod rules;
mod source;
mod sweep;
mod ticket;
mod transfer;
mod work;
mod worker;

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::hidden::Hidden;
use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::{DesiredRescale, RescaleFacts, RescaleTask, SeparableRequests};
use dynomite_protocol::ring_map::RingMap;

use self::assignment::Assignment;
pub(crate) use self::context::Context;
use self::duty::Duty;
use self::handover::Handover;
use self::internal_client::{Address, InternalClient};
use self::rules::Standing;
use self::source::Stage;
use self::ticket::Outcome;
use self::work::interrupted;
use crate::interface::{Attempt, Now, Protection, Range, SessionId, millis};
use crate::link::{MapStatus, Step};
use crate::store::SideEvent;

#[derive(Debug, Default)]
enum Task {
    #[default]
    None,
    Sweep,
    Copy(Assignment),
    HandOver(Assignment, Handover),
}

#[derive(Debug)]
pub(crate) struct Rescale {
    map: Option<RingMap>,
    task: Task,
    rate: Option<u64>,
    /// Whether the sidecar has sent the desired state since this engine started.
    has_heard_sidecar: bool,
    /// The epoch (version number) of the sidecar's ring map, if the sidecar has no rescale task for
    /// this engine.
    wanted_pause: Option<u64>,
    duty: Duty,
    /// The migrating key range whose requests are held back, and since when.
    held: Option<(Range, Duration)>,
    /// Sends a `PING` to the range's new owner after a completed migration. Requests for the range
    /// stay held back until the new owner's nearest replica has answered. That replica then has all
    /// moved keys, so a client at `DC_ONE` still reads its own writes.
    arrival: InternalClient<()>,
    last_hold: Duration,
    /// The key range that got a new owner in the latest ring map. `None` if other keys have also
    /// changed their owner since this engine's previous map.
    moved: Option<Range>,
    /// The time of the last event that occurred during a rescale task.
    now: Now,
    is_due: bool,
}

impl Rescale {
    pub(crate) fn new(store: Endpoint) -> Self {
        Self {
            map: None,
            task: Task::None,
            rate: None,
            has_heard_sidecar: false,
            wanted_pause: Some(0),
            duty: Duty::new(store),
            held: None,
            arrival: InternalClient::default(),
            last_hold: Duration::ZERO,
            moved: None,
            now: Now::default(),
            is_due: false,
        }
    }

    pub(crate) fn set_desired(&mut self, cx: &mut Context<'_>, desired: Option<DesiredRescale>) {
        let is_first = !std::mem::replace(&mut self.has_heard_sidecar, true);
        let Some(desired) = desired else { return };
        self.wanted_pause = desired.task.is_none().then_some(desired.map.epoch);
        self.rate = desired.bytes_per_second;
        self.learn(cx, &desired.map);
        if self.map.as_ref() != Some(&desired.map) {
            return;
        }
        let assign = |order| Assignment::new(cx.lower.settings.placement, &desired.map, order);
        let task = match (desired.task, &self.task) {
            (_, Task::HandOver(..)) => None,
            (Some(RescaleTask::HandOver(order)), _) => assign(order).map(|of| {
                let handover = if is_first && cx.protections.has(Protection::HoldAtStart) {
                    Handover::inherited(cx.time(), of.source == cx.lower.settings.token)
                } else {
                    Handover::prepared(cx.time())
                };
                Task::HandOver(of, handover)
            }),
            (_, Task::Copy(_)) => None,
            (Some(RescaleTask::Copy(order)), _) => assign(order).map(Task::Copy),
            (Some(RescaleTask::Sweep), _) => Some(Task::Sweep),
            (None, _) => {
                self.duty.stop(cx);
                Some(Task::None)
            }
        };
        if let Some(task) = task {
            self.task = task;
        }
        self.announce(cx);
    }

    /// Handles the rescale status that a peer sends ahead of its requests. Closes the connection if
    /// the peer's ring map (its assignment of keys to tokens) is so old that its requests may go to
    /// the wrong token.
    pub(crate) fn handle_map_status(&mut self, cx: &mut Context<'_>, peer: SessionId) {
        let status = cx.replication.moves().status_of(peer).cloned();
        if let Some(status) = &status {
            self.learn(cx, &status.map);
        }
        if !self.standing().admits(standing_of(status.as_ref())) {
            hang_up(cx, peer);
        }
    }

    /// Adopts `map` as the assignment of key ranges to tokens, if it is newer than the current one.
    /// That ends the current rescale task.
    fn learn(&mut self, cx: &mut Context<'_>, map: &RingMap) {
        if self
            .map
            .as_ref()
            .is_some_and(|own| own.rank() >= map.rank())
        {
            return;
        }
        tracing::info!(
            epoch = map.epoch,
            changed_at = map.changed_at,
            "new ring map"
        );
        if !self.standing().is_ready_for(map.changed_at)
            && cx.protections.has(Protection::StalePeers)
        {
            cx.replication.fail_all_jobs(&mut cx.lower);
        }
        (self.map, self.moved) = (Some(map.clone()), None);
        if let Task::HandOver(of, _) = std::mem::take(&mut self.task) {
            if map.changed_at > of.epoch {
                self.moved = (map.changed_at == of.epoch + 1).then(|| of.range.clone());
                let to = Address {
                    group: of.target,
                    stamp: None,
                };
                self.arrival.ask(cx, to, &[b"PING"], ());
            } else if self.duty.stage().is_some() {
                let why = "the handover has timed out: a node was down, or a request was slow";
                self.duty.fail(cx, of.epoch, interrupted(why));
            }
        }
        self.duty.stop(cx);
        self.announce(cx);
    }

    pub(crate) fn has_work(&self) -> bool {
        !matches!(self.task, Task::None) || self.held.is_some()
    }

    /// Schedules an [`advance`](Self::advance) before the next output, if a rescale is in progress.
    pub(crate) fn touch(&mut self, now: Now) {
        if self.has_work() {
            (self.now, self.is_due) = (now, true);
        }
    }

    pub(crate) fn take_due(&mut self) -> Option<Now> {
        std::mem::take(&mut self.is_due).then_some(self.now)
    }

    /// Does all the work that the latest events have made possible. Call it only when the replica
    /// has no pending outputs.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        let Some(map) = &self.map else { return };
        while self.arrival.next_answer().is_some() {}
        match &mut self.task {
            Task::None => {}
            Task::Sweep => self.duty.sweep(cx, map),
            Task::Copy(of) => {
                self.duty.begin_move(cx, of);
                self.duty.advance_move(cx, of, self.rate, Step::Idle);
            }
            Task::HandOver(of, handover) => {
                let next =
                    hand_over(cx, of, handover, &mut self.duty, self.rate).map(|it| match it {
                        Outcome::Completed => map.completed(of.owners_after.clone()),
                        Outcome::Abandoned => map.abandoned(),
                    });
                if let Some(next) = next {
                    self.learn(cx, &next);
                }
            }
        }
        self.announce(cx);
    }

    /// Starts or stops holding back the requests for the migrating key range, as the progress of
    /// the migration requires. Sends this engine's ring map and progress to the peers if they have
    /// changed.
    fn announce(&mut self, cx: &mut Context<'_>) {
        cx.replication
            .moves()
            .pin_leader(!matches!(self.task, Task::None));
        let own = self.standing();
        if let Task::HandOver(of, _) = &self.task
            && own.step >= Step::Holding
        {
            let is_new = self
                .held
                .as_ref()
                .is_none_or(|(range, _)| *range != of.range);
            if is_new && cx.protections.has(Protection::Hold) {
                self.held = Some((of.range.clone(), cx.time()));
            }
        } else if let Some((_, since)) = self.held.take_if(|_| self.arrival.is_idle()) {
            self.last_hold = cx.time().saturating_sub(since);
        }
        let order = cx.replication.moves();
        let calls = self.duty.stage() >= Some(Stage::Calling);
        let awaits_watches = matches!(&self.task, Task::HandOver(_, it) if it.awaits_watches());
        let is_said = order.status().is_some_and(|it| {
            (standing_of(Some(it)), it.calls, it.awaits_watches) == (own, calls, awaits_watches)
        });
        let Some(map) = self.map.as_ref().filter(|_| !is_said) else {
            return;
        };
        let stale = order
            .heard_statuses()
            .filter(|(_, it)| !own.admits(standing_of(*it)));
        for peer in stale.map(|(peer, _)| peer).collect::<Vec<_>>() {
            hang_up(cx, peer);
        }
        let status = MapStatus {
            map: map.clone(),
            step: own.step,
            calls,
            awaits_watches,
        };
        cx.replication.moves().set_status(&mut cx.lower, status);
        // Run again, because this step may already allow the next step.
        self.touch(cx.lower.now);
    }

    fn standing(&self) -> Standing {
        let (epoch, changed_at) = self.map.as_ref().map_or_default(RingMap::rank);
        let step = match &self.task {
            Task::HandOver(_, handover) => handover.step(),
            _ => Step::Idle,
        };
        Standing {
            epoch,
            changed_at,
            step,
        }
    }

    /// Handles the answer to a request that the rescale itself has sent. Its job has
    /// [`Merge::OwnRequest`](crate::answer::Merge::OwnRequest).
    pub(crate) fn take_answer(&mut self, number: u64, answer: &Bytes) {
        self.duty.take_answer(number, answer);
        self.arrival.take_answer(number, answer);
        if let Task::HandOver(_, handover) = &mut self.task {
            handover.take_answer(number, answer);
        }
    }

    /// Handles an event on the rescale's own connection to the store. Returns whether that
    /// connection is still needed.
    pub(crate) fn handle_store(&mut self, attempt: Attempt, event: SideEvent) -> bool {
        self.duty.handle_store(attempt, event)
    }

    pub(crate) fn map(&self) -> Option<&RingMap> {
        self.map.as_ref()
    }

    /// The ring map's epoch (its version number), or `None` if keys may be moving. It is also
    /// `None` while the engine has a newer map than its sidecar, because the old copies of moved
    /// keys are still to be deleted.
    pub(crate) fn resting_epoch(&self) -> Option<u64> {
        self.wanted_pause
            .filter(|it| *it == self.standing().epoch && matches!(self.task, Task::None))
    }

    /// The migrating key range whose requests are held back, and since when.
    pub(crate) fn held(&self) -> Option<&(Range, Duration)> {
        self.held.as_ref()
    }

    pub(crate) fn holds_new_watches(&self, now: Now) -> bool {
        matches!(&self.task, Task::HandOver(_, it) if it.holds_new_watches(now.since_start))
    }

    pub(crate) fn take_moved_range(&mut self) -> Option<Range> {
        self.moved.take()
    }

    /// The key, or the store's answer, that made the last key migration fail.
    pub(crate) fn obstacle(&self) -> Option<&Hidden<Bytes>> {
        self.duty.obstacle()
    }

    pub(crate) fn facts(&self, term: Option<Term>, separable: SeparableRequests) -> RescaleFacts {
        RescaleFacts {
            map: self.map.clone(),
            term,
            is_swept: term.is_some_and(|it| self.duty.has_swept(self.standing().epoch, it)),
            progress: self.duty.progress(self.now),
            is_copied: self.duty.stage() >= Some(Stage::Copied),
            failure: self.duty.failure().cloned(),
            holding_ms: self
                .held()
                .map(|(_, since)| millis(self.now.since_start.saturating_sub(*since))),
            last_hold_ms: millis(self.last_hold),
            separable,
        }
    }
}

fn hand_over(
    cx: &mut Context<'_>,
    of: &Assignment,
    handover: &mut Handover,
    duty: &mut Duty,
    rate: Option<u64>,
) -> Option<Outcome> {
    let (mut others, mut is_called) = (Step::Closed, false);
    let mut awaits_watches = handover.awaits_watches();
    for status in cx.replication.moves().listed_statuses(cx.lower.links) {
        let status = status.filter(|it| it.map.epoch == of.epoch);
        others = others.min(status.map_or(Step::Idle, |it| it.step));
        is_called |= status.is_some_and(|it| it.calls);
        awaits_watches |= status.is_some_and(|it| it.awaits_watches);
    }
    let has_led = duty.stage().is_some();
    let reached = if awaits_watches {
        Step::Idle
    } else {
        others.min(handover.step())
    };
    duty.advance_move(cx, of, rate, reached);
    match duty.stage() {
        Some(Stage::Completed) => return Some(Outcome::Completed),
        Some(stage) => is_called |= stage >= Stage::Calling,
        None if has_led || cx.lower.settings.token == of.source && cx.term().is_some() => {
            handover.give_up();
        }
        None => {}
    }
    handover.advance(cx, of, others, is_called)
}

/// A peer's progress in the rescale. A peer that has sent no ring map counts as having the map's
/// first version.
fn standing_of(status: Option<&MapStatus>) -> Standing {
    status.map_or_else(Standing::default, |it| Standing {
        epoch: it.map.epoch,
        changed_at: it.map.changed_at,
        step: it.step,
    })
}

fn hang_up(cx: &mut Context<'_>, peer: SessionId) {
    if cx.lower.sessions.takes_input(peer) && cx.protections.has(Protection::StalePeers) {
        tracing::warn!("closing the connection of a peer: it has missed a change of the ring map");
        cx.lower.sessions.reject_peer(peer, cx.lower.counters);
    }
}
