//! The cut that ends a warm-up: the engine holds writes, the copy reaches a fixed point of its
//! donor, and becomes a primary.
//!
//! ```text
//!   Hold -+-> Pause -> ReadCut -> Check -> LetThrough -> CatchUp ---+-> Detach   exact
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
//!
//! Writes are held only for a limited time, and a failed cut is retried after a pause. Before a
//! plain cut, a new pod waits until the other engines have learnt its address.

use std::time::Duration;

use dynomite_api::contract::{CutPoint, EngineState, StoreRole};
use dynomite_protocol::backoff::doubled;
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use crate::effect::{Command, NodeEffect};
use crate::event::CutSight;
use crate::lifecycle::Lifecycle;
use crate::reason;

use crate::state::{OpeningCause, State};
use crate::time::{after, elapsed};
use crate::warm_up::attempt::{WarmUp, WarmUpStep};
use crate::warm_up::{Turn, fill};

/// The wait between holding writes and the last read of the donor. A write that this node still
/// refused has reached the donor by then.
pub(crate) const SETTLE: Duration = Duration::from_millis(200);
/// The pause before the donor is asked for another cut. Coordinators send their position ten times
/// a second while a node is not NORMAL.
const AGAIN_PAUSE: Duration = Duration::from_millis(50);
/// The extra time that the engine gets to resume after the cut. It keeps the captured writes, or
/// reports their loss.
const COMMIT_LIMIT: Duration = Duration::from_secs(5);

/// The limit of a cut with a donor in another datacenter, which takes several round trips. No client waits
/// for it: the writes after the cut come from the home's log.
const REMOTE_CUT_LIMIT: Duration = Duration::from_secs(8);

/// How many cuts use the shortest hold before longer holds are tried. A short peak of load may have
/// delayed them.
const SHORT_CUTS: u32 = 5;
/// How long Netflix's engine may take to reconnect to the store. It tries once a second, and holds
/// no writes while it is not connected.
const CONNECTS: Duration = Duration::from_millis(1500);
/// The most cuts with one donor when they only time out. The last cut gets the longest hold.
const CUTS_LIMIT: u32 = SHORT_CUTS + 3;
/// The most cuts when they fail for a cause that another donor would not remove.
const TROUBLED_CUTS_LIMIT: u32 = 30;
/// The pause after a failed cut. It doubles while the trouble lasts.
const CUT_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a short cut. All short cuts together take no longer than one pause and a long
/// cut.
const SHORT_CUT_PAUSE: Duration = Duration::from_millis(100);
const CUT_PAUSE_LIMIT: Duration = Duration::from_secs(10);
/// This long after its timeout, an engine without numbered writes has surely dropped the writes
/// that it held in a failed cut.
const DROPPED: Duration = Duration::from_secs(1);

/// How long engines without numbered writes get to learn this node's address. Netflix's engines
/// read their seeds every 30 s.
const INTRODUCE_LIMIT: Duration = Duration::from_secs(45);

/// The pause between two checks whether the peers know this node's address.
const INTRODUCE_PAUSE: Duration = Duration::from_secs(1);

impl Lifecycle {
    /// Whether this node's engine tracks the numbers of the writes it receives.
    pub(crate) fn numbers_writes(&self) -> bool {
        self.engine
            .last()
            .is_some_and(|sight| sight.facts.received.is_some())
    }

    /// The next step of a copy that is close enough to its donor for the cut.
    pub(crate) fn begin_cut(&self, now: Timestamp, copy: &WarmUp) -> WarmUpStep {
        if copy.donor.remote.is_some() {
            return WarmUpStep::Hold {
                until: after(now, REMOTE_CUT_LIMIT),
            };
        }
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
            WarmUpStep::Introduce { ask_at, .. } if ask_at <= now => {
                self.ask(now, Command::AskPeers)
            }
            WarmUpStep::Hold { until } => self.hold_writes(now, copy, until),
            WarmUpStep::Pause { .. } => self.ask(now, Command::PauseStream),
            WarmUpStep::ReadCut { .. } => self.ask(now, Command::ReadCut),
            WarmUpStep::Check { cut, .. } => {
                self.ask(now, Command::CheckCapture(Box::new(cut.received.clone())))
            }
            WarmUpStep::Again { until, at } if at <= now => {
                Turn::Advance(WarmUpStep::Pause { until })
            }
            WarmUpStep::LetThrough { cut, .. } => {
                let command = Command::LetThrough {
                    history: cut.replication_id.clone(),
                    offset: cut.offset,
                };
                self.ask(now, command)
            }
            WarmUpStep::CatchUp { until, cut } => self.catch_up(until, cut),
            WarmUpStep::First { .. } => self.ask(now, Command::ReadDonor),
            WarmUpStep::Second { read_at, .. } if read_at <= now => {
                self.ask(now, Command::ReadDonor)
            }
            WarmUpStep::Reach { until, target } => self.reach(copy, until, target),
            WarmUpStep::Detach { until, cut } => self.detach(now, copy, until, cut),
            _ => Turn::Stay,
        }
    }

    fn hold_writes(&mut self, now: Timestamp, copy: &mut WarmUp, until: Timestamp) -> Turn {
        // The engine needs the store's socket before it releases the held writes. Exposing it is
        // safe: a replica refuses writes, and the engine's state refuses reads.
        if !self.exposed {
            return self.ask(now, Command::Expose);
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
            Some(_) => self.ask(now, Command::EngineState(EngineState::WritesOnly)),
        }
    }

    fn catch_up(&self, until: Timestamp, cut: Box<CutPoint>) -> Turn {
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
        if sight.facts.keys != cut.keys && self.store_has(Ability::KeyCount) {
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
            let command = if is_ordered {
                Command::FollowFeed
            } else {
                Command::Detach
            };
            return self.ask(now, command);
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
        let proof = self.warm_up_proof(now, cut.is_some())?;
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
        self.note_copied(now);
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
            let has_position =
                matches!(&sight, CutSight::Cut(cut) if cut.received.position.is_some());
            if copy.donor.remote.is_some() && !has_position {
                let why = "its cut has no position in the home's log".to_owned();
                return Turn::Fail(reason::CUT_NOT_EXACT, why);
            }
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

    pub(crate) fn cut_command_done(&mut self, now: Timestamp, command: &Command) {
        self.turn_copy(now, |copy| match (copy.step.clone(), command) {
            (WarmUpStep::Pause { until }, Command::PauseStream) => {
                Turn::Advance(WarmUpStep::ReadCut { until })
            }
            (WarmUpStep::Check { until, cut }, Command::CheckCapture(_)) => {
                Turn::Advance(WarmUpStep::LetThrough { until, cut })
            }
            (WarmUpStep::LetThrough { until, cut }, Command::LetThrough { .. }) => {
                Turn::Advance(WarmUpStep::CatchUp { until, cut })
            }
            _ => Turn::Stay,
        });
    }

    pub(crate) fn cut_command_failed(&mut self, now: Timestamp, command: &Command, why: &str) {
        let mut again = false;
        self.turn_copy(now, |copy| {
            let at = after(now, AGAIN_PAUSE);
            match (&copy.step, command) {
                (WarmUpStep::ReadCut { until }, Command::ReadCut) => {
                    copy.trouble = Some((reason::CUT_REFUSED, why.to_owned()));
                    again = true;
                    Turn::Advance(WarmUpStep::Again { until: *until, at })
                }
                (WarmUpStep::Check { until, .. }, Command::CheckCapture(_)) => {
                    copy.trouble = Some((reason::CUT_NOT_COVERED, why.to_owned()));
                    again = true;
                    Turn::Advance(WarmUpStep::Again { until: *until, at })
                }
                (WarmUpStep::Pause { .. }, Command::PauseStream)
                | (WarmUpStep::LetThrough { .. }, Command::LetThrough { .. }) => {
                    copy.trouble = Some((reason::STREAM_BROKEN, why.to_owned()));
                    Turn::CutFailed
                }
                (WarmUpStep::Introduce { since, .. }, Command::AskPeers) => {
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

    /// The limit after `cuts` failed cuts. The plain cut waits for writes in flight, so it starts
    /// with a longer hold. It gets the longest hold when a failed cut would need a long pause.
    fn hold_for_cut(&self, cuts: u32, exact: bool) -> Duration {
        if self.numbers_writes() {
            self.hold_limit((cuts + 1).saturating_sub(SHORT_CUTS) + u32::from(!exact))
        } else {
            CONNECTS + self.hold_limit(u32::MAX)
        }
    }

    /// How long the engine may hold writes in a cut, after the limit was doubled `doublings` times.
    ///
    /// A quarter of a second is enough unless the machine or the network is slow. A client that waits
    /// for this node's vote notices no more than that. The limit is always below the engine's
    /// `timeout`, after which the engine drops held writes.
    fn hold_limit(&self, doublings: u32) -> Duration {
        const FIRST: Duration = Duration::from_millis(250);
        const LONGEST: Duration = Duration::from_secs(2);
        const SHORTEST: Duration = Duration::from_millis(500);
        let timeout_ms = self.desired.as_ref().map_or(0, |it| it.engine.timeout_ms);
        let most = Duration::from_millis(u64::from(timeout_ms) / 2).clamp(SHORTEST, LONGEST);
        doubled(FIRST, doublings, most)
    }

    /// The copy has reached the cut and detaches from its donor. That cannot be undone, so the
    /// deadline is extended: a longer hold costs less than a new copy.
    pub(super) fn leave(&self, until: Timestamp, cut: Option<Box<CutPoint>>) -> Turn {
        let until = after(until, self.hold_limit(u32::MAX) / 2);
        Turn::Advance(WarmUpStep::Detach { until, cut })
    }

    /// The engine ended and lost the writes that it held, so a running cut fails.
    pub(crate) fn engine_left_the_cut(&mut self, now: Timestamp) {
        self.turn_copy(now, |copy| match copy.step.cut_until() {
            Some(_) => Turn::CutFailed,
            None if matches!(copy.step, WarmUpStep::Fill(_)) => fill::missed_writes(),
            None => Turn::Stay,
        });
    }

    /// Whether a cut has failed because its time is over, or the engine has stopped holding writes.
    pub(super) fn hold_has_ended(&self, now: Timestamp, step: &WarmUpStep) -> bool {
        let released = self
            .engine_state()
            .is_some_and(|state| state != EngineState::WritesOnly);
        step.cut_until().is_some_and(|until| until <= now) || (step.holds_writes() && released)
    }

    pub(crate) fn cut_failed(&mut self, now: Timestamp, mut copy: Box<WarmUp>) {
        self.withdraw();
        self.commands.abandon();
        self.open_stream();
        copy.cuts += 1;
        copy.exposed_at = None;
        let detached = matches!(copy.step, WarmUpStep::Detach { .. });
        let (cuts, trouble) = (copy.cuts, copy.trouble.clone());
        let (limit, pause) = match &trouble {
            _ if cuts < SHORT_CUTS => (CUTS_LIMIT, SHORT_CUT_PAUSE),
            None => (CUTS_LIMIT, CUT_PAUSE),
            Some(_) => (
                TROUBLED_CUTS_LIMIT,
                doubled(CUT_PAUSE, cuts - SHORT_CUTS, CUT_PAUSE_LIMIT),
            ),
        };
        let pause = if self.numbers_writes() {
            pause
        } else {
            // This engine keeps the held writes until its timeout. After the next cut it would
            // apply them over newer writes.
            let timeout = self.desired.as_ref().map_or(0, |d| d.engine.timeout_ms);
            Duration::from_millis(timeout.into()) + DROPPED
        };
        copy.step = WarmUpStep::Follow {
            since: now,
            read_at: after(now, pause),
        };
        self.state = State::WarmUp(copy);
        if !detached && cuts < limit {
            return;
        }
        let (reason, why) = trouble.unwrap_or_else(|| {
            let why = "the last bytes did not arrive while writes were held".to_owned();
            (reason::COPY_OUTRUN, why)
        });
        self.give_up_donor(now, reason, &format!("{cuts} times: {why}"));
    }

    /// Takes in the names of the nodes that do not know this node's address.
    pub(crate) fn introduced(&mut self, now: Timestamp, unaware: Vec<String>) {
        let (mut waited, mut names) = (false, String::new());
        self.turn_copy(now, |copy| {
            let WarmUpStep::Introduce { since, .. } = copy.step else {
                return Turn::Stay;
            };
            waited = !unaware.is_empty() && elapsed(now, since) >= INTRODUCE_LIMIT;
            names = unaware.join(", ");
            copy.introduced = waited || unaware.is_empty();
            copy.unaware = unaware;
            if copy.introduced {
                // The donor has taken more writes meanwhile.
                return Turn::Advance(WarmUpStep::Follow {
                    since: now,
                    read_at: now,
                });
            }
            Turn::Advance(WarmUpStep::Introduce {
                since,
                ask_at: after(now, INTRODUCE_PAUSE),
            })
        });
        if waited {
            let message = format!(
                "{names} did not learn this node's address within {} s; \
                 their writes during that time may be missing here",
                INTRODUCE_LIMIT.as_secs()
            );
            self.note(true, reason::NOT_INTRODUCED, message);
        }
    }
}
