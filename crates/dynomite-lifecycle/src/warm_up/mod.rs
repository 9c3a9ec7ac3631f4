//! A warm-up copies a donor. This file attaches, copies and follows.
//!
//! - `choose_donor`: which donor is copied next, and when
//! - `attempt_state`: the state of one attempt
//! - `end_of_copy`: the exact cut
//! - `donor_search`, `missed_writes`: finding a donor before data is given up
//! - `donate`, `donor_memory`: this node as a donor

pub(crate) mod attempt_state;
mod choose_donor;
pub(crate) mod donate;
pub(crate) mod donor_memory;
mod donor_search;
mod end_of_copy;
mod held_writes_limit;
mod missed_writes;

use std::time::Duration;

use dynomite_api::contract::{CutPoint, EngineState};
use jiff::Timestamp;

use crate::effect::Order;
use crate::event::DonorSight;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::{CopyProgress, State};
use crate::time::{after, elapsed};
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};
use crate::warm_up::donor_search::DonorSearch;
use crate::warm_up::missed_writes::ProofRenewal;

/// A copy without progress for this long is given up.
const STALL_LIMIT: Duration = Duration::from_secs(30);
/// The stall limit while the store does not answer. A store with data first flushes it, and some
/// stores are silent during that time. With a shorter limit, every attempt would fail there.
const SILENCE_LIMIT: Duration = Duration::from_mins(2);
/// How long a broken stream gets to resume. Resuming costs the donor nothing, but the next donor
/// would have to send everything.
const LINK_PATIENCE: Duration = Duration::from_secs(5);
/// The pause between two reads of the donor while its stream is followed.
const FOLLOW_PAUSE: Duration = Duration::from_millis(100);
/// With a lag this small, the rest arrives while the engine holds writes.
const NEAR_BYTES: u64 = 1 << 20;
/// After following for this long, the cut is tried at any lag. Under constant writes, some lag
/// always remains.
const FOLLOW_LIMIT: Duration = Duration::from_secs(20);
/// How often a store may restart the full copy in one attempt. A store without room for the copy
/// would retry for ever.
const COPIES: u64 = 2;

/// The result of one step.
pub(crate) enum Turn {
    Stay,
    Advance(WarmUpStep),
    Fail(&'static str, String),
    /// The node's files must be kept aside before the copy.
    KeepFiles,
    CutFailed,
    /// The copy is complete, at `cut` if that is known. The engine holds writes until `until`.
    Whole {
        until: Timestamp,
        cut: Option<Box<CutPoint>>,
    },
}

/// The facts about warm-ups that outlast one attempt.
#[derive(Clone, Debug, Default)]
pub(crate) struct WarmUps {
    /// Attempts that failed since the data was last proven.
    pub(crate) failed: u32,
    /// Copies in a row that the store did not finish loading.
    not_taken: u32,
    /// Whether the tunnel may be holding back the donor's stream.
    pub(crate) stream_held: bool,
    /// Present while an open node gives up its proof because it has missed writes.
    renewal: Option<ProofRenewal>,
    /// Present while the node waits for a donor.
    search: Option<DonorSearch>,
}

impl WarmUps {
    pub(crate) fn reset_failures(&mut self) {
        self.failed = 0;
        self.not_taken = 0;
    }

    /// Forgets a renewal, whatever step it has reached.
    pub(crate) fn end_renewal(&mut self) {
        self.renewal = None;
    }
}

impl Lifecycle {
    /// The next state of a node that copies.
    pub(crate) fn warm_up(&mut self, now: Timestamp) -> Option<State> {
        self.give_up_copy(now);
        let State::WarmUp(copy) = &self.state else {
            return None;
        };
        let mut copy = copy.clone();
        let turn = self.turn(now, &mut copy);
        self.finish_turn(now, copy, turn)
    }

    /// Advances the running warm-up with `turn`.
    pub(crate) fn turn_copy(&mut self, now: Timestamp, turn: impl FnOnce(&mut WarmUp) -> Turn) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let mut copy = copy.clone();
        let turn = turn(&mut copy);
        if let Some(next) = self.finish_turn(now, copy, turn) {
            self.state = next;
        }
    }

    fn finish_turn(&mut self, now: Timestamp, mut copy: Box<WarmUp>, turn: Turn) -> Option<State> {
        match turn {
            Turn::Stay => {
                self.state = State::WarmUp(copy);
                None
            }
            Turn::Advance(step) => {
                copy.step = step;
                Some(State::WarmUp(copy))
            }
            Turn::Fail(reason, why) => {
                self.state = State::WarmUp(copy);
                self.give_up_donor(now, reason, &why);
                None
            }
            Turn::KeepFiles => {
                self.begin_keep_aside(now);
                None
            }
            Turn::CutFailed => {
                self.cut_failed(now, copy);
                None
            }
            Turn::Whole { until, cut } => {
                self.state = State::WarmUp(copy);
                self.prove_copy(now, until, cut)
            }
        }
    }

    fn turn(&mut self, now: Timestamp, copy: &mut WarmUp) -> Turn {
        if copy.step.cut_until().is_some_and(|until| until <= now) {
            return Turn::CutFailed;
        }
        if copy.step.holds_writes() && !self.engine_may_hold() {
            return Turn::CutFailed;
        }
        if self.orders.is_busy() {
            return Turn::Stay;
        }
        if copy.step.cut_until().is_none() {
            self.order_standby(now);
            if self.orders.is_busy() {
                return Turn::Stay;
            }
        }
        match copy.step.clone() {
            WarmUpStep::Connect => self.ask(now, Order::ReadDonor),
            WarmUpStep::Attach => self.ask(now, Order::CopyDonor),
            WarmUpStep::Copy => self.watch_copy(now, copy),
            WarmUpStep::Follow { read_at, .. } => self.follow(now, copy, read_at),
            _ => self.cut_turn(now, copy),
        }
    }

    pub(crate) fn ask(&mut self, now: Timestamp, order: Order) -> Turn {
        self.order(now, order);
        Turn::Stay
    }

    fn watch_copy(&mut self, now: Timestamp, copy: &mut WarmUp) -> Turn {
        if self.store.is_slow(&self.health_settings()) {
            copy.patience = SILENCE_LIMIT;
        }
        if elapsed(now, copy.progress.at) >= copy.patience {
            let why = format!("no progress for {} s", copy.patience.as_secs());
            return Turn::Fail(reason::COPY_STALLED, why);
        }
        let Some(sight) = self.store.fresh() else {
            return Turn::Stay;
        };
        let Some(link) = sight.link else {
            let why = "the store stopped being a replica".to_owned();
            return Turn::Fail(reason::STORE_CHANGED, why);
        };
        if link.copies > *copy.copies_before.get_or_insert(link.copies) + COPIES {
            let why = "the store keeps restarting the copy: see its log and the donor's log; if \
                       the data volume is full, make it larger; if the donor closed the connection \
                       because its buffer for new writes overflowed, give both more memory";
            return Turn::Fail(reason::COPY_NOT_TAKEN, why.to_owned());
        }
        let seen = (
            link.bytes_done,
            link.offset,
            sight.facts.used_memory_bytes,
            link.up,
        );
        if copy.progress.seen != seen {
            copy.progress = CopyProgress { seen, at: now };
            copy.patience = STALL_LIMIT;
        }
        if link.up && !link.copying && !sight.facts.loading {
            copy.followed = true;
            copy.copies_before = None;
            self.warm_ups.not_taken = 0;
            copy.donor_seen = now;
            return Turn::Advance(WarmUpStep::Follow {
                since: now,
                read_at: now,
            });
        }
        let broken = copy.followed && !link.up && !link.copying && !sight.facts.loading;
        let silent = copy.patience == SILENCE_LIMIT;
        if broken && !silent && elapsed(now, copy.donor_seen) >= LINK_PATIENCE {
            let why = format!(
                "the stream broke off and did not go on within {} s",
                LINK_PATIENCE.as_secs()
            );
            return Turn::Fail(reason::COPY_STALLED, why);
        }
        Turn::Stay
    }

    fn follow(&mut self, now: Timestamp, copy: &mut WarmUp, read_at: Timestamp) -> Turn {
        match self.store.fresh().and_then(|sight| sight.link) {
            None => return Turn::Stay,
            Some(link) if !link.up => {
                // The store reconnects on its own, and the step `Copy` watches that.
                copy.progress.at = now;
                return Turn::Advance(WarmUpStep::Copy);
            }
            Some(_) => {}
        }
        if read_at > now {
            return Turn::Stay;
        }
        self.ask(now, Order::ReadDonor)
    }

    /// The donor's store answered.
    pub(crate) fn read_donor(&mut self, now: Timestamp, donor: &DonorSight) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let mut copy = copy.clone();
        // The copy replaces the data, and with it the time at which that data was accepted.
        if matches!(copy.step, WarmUpStep::Connect) {
            self.record.accepted = donor.accepted;
        }
        let turn = self.donor_turn(now, &mut copy, donor);
        if let Some(next) = self.finish_turn(now, copy, turn) {
            self.state = next;
        }
    }

    fn donor_turn(&self, now: Timestamp, copy: &mut WarmUp, donor: &DonorSight) -> Turn {
        if !donor.primary {
            let why = "its store is a replica itself".to_owned();
            return Turn::Fail(reason::DONOR_UNAVAILABLE, why);
        }
        if !copy.donor_run.is_empty() && copy.donor_run != donor.run_id {
            let why = "its store started again during the copy".to_owned();
            return Turn::Fail(reason::DONOR_CHANGED, why);
        }
        copy.donor_run.clone_from(&donor.run_id);
        copy.donor_history.clone_from(&donor.replication_id);
        copy.donor_keys = donor.keys;
        copy.donor_seen = now;
        match copy.step.clone() {
            WarmUpStep::Connect => {
                copy.donor_bytes = donor.data_bytes;
                if self.follows_already(donor) {
                    copy.progress.at = now;
                    copy.copies_since = Some(now);
                    return Turn::Advance(WarmUpStep::Copy);
                }
                if self.may_have_more(donor.accepted) {
                    return Turn::KeepFiles;
                }
                Turn::Advance(WarmUpStep::Attach)
            }
            WarmUpStep::Follow { since, .. } => self.may_cut(now, copy, donor, since),
            WarmUpStep::First { until, held_at } => Turn::Advance(WarmUpStep::Second {
                until,
                read_at: after(held_at, end_of_copy::SETTLE),
            }),
            WarmUpStep::Second { until, .. } => Turn::Advance(WarmUpStep::Reach {
                until,
                target: donor.offset,
            }),
            _ => Turn::Stay,
        }
    }

    /// Whether the store already replicates this donor's history, as ordered before a sidecar
    /// restart. Then the copy continues: donor and store agree on an offset or on a full copy, and
    /// the cut checks history, offset and keys. After any failure seen by this sidecar, the copy
    /// starts over, because it may be wrong.
    fn follows_already(&self, donor: &DonorSight) -> bool {
        let fresh = self.store.fresh().filter(|_| self.failure.is_none());
        fresh.is_some_and(|sight| {
            sight.link.is_some() && sight.replication_id == donor.replication_id
        })
    }

    fn may_cut(
        &self,
        now: Timestamp,
        copy: &mut WarmUp,
        donor: &DonorSight,
        since: Timestamp,
    ) -> Turn {
        let again = Turn::Advance(WarmUpStep::Follow {
            since,
            read_at: after(now, FOLLOW_PAUSE),
        });
        let Some(sight) = self.store.last() else {
            return again;
        };
        let Some(link) = sight.link.filter(|link| link.up) else {
            return again;
        };
        if sight.replication_id != donor.replication_id {
            return again;
        }
        let lag = donor.offset.saturating_sub(link.offset);
        copy.lag = Some(lag);
        let near = lag <= NEAR_BYTES || elapsed(now, since) >= FOLLOW_LIMIT;
        let engine_waits =
            self.engine_process.is_up() && self.engine_state() == Some(EngineState::Standby);
        if !near || !engine_waits {
            return again;
        }
        Turn::Advance(self.begin_cut(now, copy))
    }

    /// An order of the warm-up was carried out.
    pub(crate) fn warm_up_order_done(&mut self, now: Timestamp, order: &Order) {
        if let State::WarmUp(copy) = &mut self.state
            && copy.step == WarmUpStep::Attach
            && *order == Order::CopyDonor
        {
            copy.step = WarmUpStep::Copy;
            copy.progress.at = now;
            copy.copies_since = Some(now);
        }
    }

    /// An order of the warm-up failed.
    pub(crate) fn warm_up_order_failed(&mut self, now: Timestamp, order: &Order, why: &str) {
        let State::WarmUp(copy) = &mut self.state else {
            return;
        };
        if *order == Order::ReadDonor
            && let WarmUpStep::Follow { since, .. } = copy.step
            && elapsed(now, copy.donor_seen) < LINK_PATIENCE
        {
            copy.step = WarmUpStep::Follow {
                since,
                read_at: after(now, FOLLOW_PAUSE),
            };
            return;
        }
        self.give_up_donor(now, reason::DONOR_UNAVAILABLE, why);
    }

    /// The donor's sidecar refused or was unreachable.
    pub(crate) fn donor_refused(&mut self, now: Timestamp, donor: &str, why: &str) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let bears = copy.followed && elapsed(now, copy.donor_seen) < LINK_PATIENCE;
        if copy.donor.name == donor && !bears && !matches!(copy.step, WarmUpStep::Detach { .. }) {
            self.give_up_donor(now, reason::DONOR_UNAVAILABLE, why);
        }
    }
}
