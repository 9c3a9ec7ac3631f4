//! The cut that ends a warm-up: the engine holds writes, the copy reaches a fixed point of its
//! donor, and becomes a primary.
//!
//! ```text
//!   Hold -+-> Pause -> ReadCut -> Check -> LetThrough -> Level -----+-> Detach   exact
//!         |     ^________ Again ____|                               |
//!         |               not every coordinator is captured yet     |
//!         +-> First ------> Second ------> Reach -------------------+            plain
//! ```
//!
//! The exact cut needs engines that number their writes. The donor names an offset of its stream,
//! and the writes it had executed by then. The tunnel passes the stream up to that offset, so the
//! copy has exactly those writes. The engine began to capture writes before that point, so it has
//! every later write. It drops the earlier ones by their numbers. So each write is applied once.
//!
//! With one order for the token, the donor also names its position in that order. The store then
//! follows its own engine, which gets the later entries from the leader.
//!
//! The plain cut has no numbers. The stream continues until shortly after the engine began to hold
//! writes. No write to this node is lost, but a write in flight may be applied twice.

use std::time::Duration;

use dynomite_api::contract::{CutPoint, EngineState, ProofKind, StoreRole};
use jiff::Timestamp;

use crate::effect::{NodeEffect, Order};
use crate::event::CutSight;
use crate::lifecycle::Lifecycle;
use crate::node_record::ProofRecord;
use crate::reason;
use crate::state::{OpeningCause, State};
use crate::time::{after, elapsed};
use crate::warm_up::Turn;
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};
use crate::warm_up::cut_timeout_and_retry::CONNECTS;
use crate::warm_up::wait_until_address_known::INTRODUCE_PAUSE;

/// The wait between holding writes and the last read of the donor. A write that this node still
/// refused has reached the donor by then.
pub(crate) const SETTLE: Duration = Duration::from_millis(200);
/// The pause before the donor is asked for another cut. Coordinators send their position ten times
/// a second while a node is not NORMAL.
const AGAIN_PAUSE: Duration = Duration::from_millis(50);
/// The extra time that the engine gets to resume after the cut. It keeps the captured writes, or
/// reports their loss.
const COMMIT_LIMIT: Duration = Duration::from_secs(5);

impl Lifecycle {
    /// Whether this node's engine tracks the numbers of the writes it receives.
    pub(crate) fn numbers_writes(&self) -> bool {
        self.engine
            .last()
            .is_some_and(|sight| sight.facts.received.is_some())
    }

    /// The next step of a copy that is close enough to its donor for the cut.
    pub(crate) fn begin_cut(&self, now: Timestamp, copy: &WarmUp) -> WarmUpStep {
        let exact = self.numbers_writes() && !copy.plain;
        if exact || copy.introduced {
            return WarmUpStep::Hold {
                until: after(now, self.hold_for_cut(copy.cuts, exact)),
            };
        }
        WarmUpStep::Introduce {
            since: now,
            ask_at: now,
        }
    }

    pub(crate) fn cut_turn(&mut self, now: Timestamp, copy: &mut WarmUp) -> Turn {
        match copy.step.clone() {
            WarmUpStep::Introduce { ask_at, .. } if ask_at <= now => self.ask(now, Order::AskPeers),
            WarmUpStep::Hold { until } => self.hold_writes(now, copy, until),
            WarmUpStep::Pause { .. } => self.ask(now, Order::PauseStream),
            WarmUpStep::ReadCut { .. } => self.ask(now, Order::ReadCut),
            WarmUpStep::Check { cut, .. } => {
                self.ask(now, Order::CheckCapture(Box::new(cut.received.clone())))
            }
            WarmUpStep::Again { until, at } if at <= now => {
                Turn::Advance(WarmUpStep::Pause { until })
            }
            WarmUpStep::LetThrough { cut, .. } => {
                let order = Order::LetThrough {
                    history: cut.replication_id.clone(),
                    offset: cut.offset,
                };
                self.ask(now, order)
            }
            WarmUpStep::Level { until, cut } => self.level(until, cut),
            WarmUpStep::First { .. } => self.ask(now, Order::ReadDonor),
            WarmUpStep::Second { read_at, .. } if read_at <= now => self.ask(now, Order::ReadDonor),
            WarmUpStep::Reach { until, target } => self.reach(copy, until, target),
            WarmUpStep::Detach { until, cut } => self.detach(now, copy, until, cut),
            _ => Turn::Stay,
        }
    }

    fn hold_writes(&mut self, now: Timestamp, copy: &mut WarmUp, until: Timestamp) -> Turn {
        // The engine needs the store's socket before it releases the held writes. Exposing it is
        // safe: a replica refuses writes, and the engine's state refuses reads.
        if !self.exposed {
            return self.ask(now, Order::Expose);
        }
        let exposed_at = *copy.exposed_at.get_or_insert(now);
        if !self.numbers_writes() && elapsed(now, exposed_at) < CONNECTS {
            return Turn::Stay;
        }
        match self.engine_state() {
            None => Turn::Stay,
            Some(EngineState::WritesOnly) if self.numbers_writes() && !copy.plain => {
                Turn::Advance(WarmUpStep::Pause { until })
            }
            Some(EngineState::WritesOnly) if !copy.introduced => {
                let why = "an engine without numbered writes has joined".to_owned();
                copy.trouble = Some((reason::CUT_NOT_EXACT, why));
                Turn::CutFailed
            }
            Some(EngineState::WritesOnly) => Turn::Advance(WarmUpStep::First {
                until,
                held_at: now,
            }),
            Some(_) => self.ask(now, Order::EngineState(EngineState::WritesOnly)),
        }
    }

    fn level(&self, until: Timestamp, cut: Box<CutPoint>) -> Turn {
        let Some(sight) = self.store.fresh() else {
            return Turn::Stay;
        };
        let Some(link) = sight.link else {
            return Turn::CutFailed;
        };
        if sight.replication_id != cut.replication_id || link.offset > cut.offset {
            return Turn::CutFailed;
        }
        if link.offset < cut.offset {
            return Turn::Stay;
        }
        if sight.facts.keys != cut.keys {
            let why = format!(
                "at offset {} the donor had {} keys and the copy has {}",
                cut.offset, cut.keys, sight.facts.keys
            );
            return Turn::Fail(reason::COPY_DIFFERS, why);
        }
        self.leave(until, Some(cut))
    }

    fn reach(&self, copy: &WarmUp, until: Timestamp, target: u64) -> Turn {
        let Some(sight) = self.store.fresh() else {
            return Turn::Stay;
        };
        let reached = sight
            .link
            .is_some_and(|link| link.up && link.offset >= target)
            && sight.replication_id == copy.donor_history;
        if reached {
            self.leave(until, None)
        } else {
            Turn::Stay
        }
    }

    fn detach(
        &mut self,
        now: Timestamp,
        copy: &WarmUp,
        until: Timestamp,
        cut: Option<Box<CutPoint>>,
    ) -> Turn {
        let Some(sight) = self.store.fresh() else {
            return Turn::Stay;
        };
        if sight.facts.role == StoreRole::Replica {
            // A primary would expire keys by its own clock, outside the order of its token.
            let is_ordered = cut.is_some_and(|cut| cut.received.position.is_some());
            let order = if is_ordered {
                Order::FollowFeed
            } else {
                Order::Detach
            };
            return self.ask(now, order);
        }
        if sight.empty && copy.donor_keys > 0 {
            let why = format!("the donor has {} keys, the copy none", copy.donor_keys);
            return Turn::Fail(reason::COPY_EMPTY, why);
        }
        if let (Some(cut), Some((history, offset))) = (&cut, &sight.left)
            && (*history != cut.replication_id || *offset != cut.offset)
        {
            let why = format!(
                "the copy left its donor at offset {offset} instead of {}",
                cut.offset
            );
            return Turn::Fail(reason::COPY_DIFFERS, why);
        }
        Turn::Whole { until, cut }
    }

    /// Proves the copy: the store is a primary and has all writes up to the cut.
    pub(crate) fn prove_copy(
        &mut self,
        now: Timestamp,
        until: Timestamp,
        cut: Option<Box<CutPoint>>,
    ) -> Option<State> {
        let run_id = self.store.last()?.facts.run_id.clone();
        let engine = self.engine_process.incarnation()?.to_owned();
        let proof = ProofRecord {
            pod_uid: self.pod_uid.clone(),
            run_id,
            engine,
            kind: ProofKind::WarmUp,
            since: now,
            exact: Some(cut.is_some()),
            restore: None,
        };
        let entry = match cut {
            Some(cut) => OpeningCause::Copy {
                resume_by: after(until, COMMIT_LIMIT),
                commit: Some(Box::new(cut.received)),
            },
            None => OpeningCause::Copy {
                resume_by: until,
                commit: None,
            },
        };
        let next = self.prove(now, proof, entry)?;
        self.open_stream();
        Some(next)
    }

    pub(crate) fn open_stream(&mut self) {
        if self.warm_ups.stream_held {
            self.warm_ups.stream_held = false;
            self.effects.push(NodeEffect::OpenStream);
        }
    }

    /// Takes in the donor's cut, or the reason why it has none.
    pub(crate) fn cut_read(&mut self, now: Timestamp, sight: CutSight) {
        self.turn_copy(now, |copy| {
            let WarmUpStep::ReadCut { until } = copy.step else {
                return Turn::Stay;
            };
            match sight {
                CutSight::Unnumbered { why } => {
                    copy.plain = true;
                    copy.trouble = Some((reason::CUT_NOT_EXACT, why));
                    Turn::CutFailed
                }
                CutSight::Cut(cut) if cut.replication_id != copy.donor_history => {
                    let why = "its store started another history during the copy".to_owned();
                    Turn::Fail(reason::DONOR_CHANGED, why)
                }
                CutSight::Cut(cut) => {
                    copy.donor_keys = cut.keys;
                    Turn::Advance(WarmUpStep::Check { until, cut })
                }
            }
        });
    }

    pub(crate) fn cut_order_done(&mut self, now: Timestamp, order: &Order) {
        self.turn_copy(now, |copy| match (copy.step.clone(), order) {
            (WarmUpStep::Pause { until }, Order::PauseStream) => {
                Turn::Advance(WarmUpStep::ReadCut { until })
            }
            (WarmUpStep::Check { until, cut }, Order::CheckCapture(_)) => {
                Turn::Advance(WarmUpStep::LetThrough { until, cut })
            }
            (WarmUpStep::LetThrough { until, cut }, Order::LetThrough { .. }) => {
                Turn::Advance(WarmUpStep::Level { until, cut })
            }
            _ => Turn::Stay,
        });
    }

    pub(crate) fn cut_order_failed(&mut self, now: Timestamp, order: &Order, why: &str) {
        let mut again = false;
        self.turn_copy(now, |copy| {
            let at = after(now, AGAIN_PAUSE);
            match (&copy.step, order) {
                (WarmUpStep::ReadCut { until }, Order::ReadCut) => {
                    copy.trouble = Some((reason::CUT_REFUSED, why.to_owned()));
                    again = true;
                    Turn::Advance(WarmUpStep::Again { until: *until, at })
                }
                (WarmUpStep::Check { until, .. }, Order::CheckCapture(_)) => {
                    copy.trouble = Some((reason::CUT_NOT_COVERED, why.to_owned()));
                    again = true;
                    Turn::Advance(WarmUpStep::Again { until: *until, at })
                }
                (WarmUpStep::Pause { .. }, Order::PauseStream)
                | (WarmUpStep::LetThrough { .. }, Order::LetThrough { .. }) => {
                    copy.trouble = Some((reason::STREAM_BROKEN, why.to_owned()));
                    Turn::CutFailed
                }
                (WarmUpStep::Introduce { since, .. }, Order::AskPeers) => {
                    Turn::Advance(WarmUpStep::Introduce {
                        since: *since,
                        ask_at: after(now, INTRODUCE_PAUSE),
                    })
                }
                _ => Turn::Stay,
            }
        });
        if again {
            self.open_stream();
        }
    }
}
