//! The cutover that ends a warm-up, with deduplication by sequence numbers.
//!
//! The engine holds writes, the copy reaches a fixed point of its donor, and becomes a primary.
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
//! For example, the engine has captured a coordinator's writes 8 to 12, and the donor's cut has the
//! writes up to 10. The engine drops 8 to 10, and applies 11 and 12. A cut that ends at 6 would
//! lose write 7, so the node asks for a later cut.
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

use super::Outcome;
use super::attempt::{Step, WarmUp, ask};
use crate::context::Context;
use crate::effect::{Command, Why};
use crate::event::CutObservation;
use crate::proof::OpeningCause;
use crate::reason;
use crate::time::{after, elapsed};

/// The wait between holding writes and the last read of the donor. A write that this node still
/// refused has reached the donor by then.
pub(super) const IN_FLIGHT_WAIT: Duration = Duration::from_millis(200);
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

/// So many attempts fail for a rejected effect. Then the copy counts, because clients may send that command all
/// the time. The comparison after the copy repairs its keys.
const REJECTED_COPIES: u32 = 3;

/// How long engines without numbered writes get to learn this node's address. Netflix's engines
/// read their seeds every 30 s.
const INTRODUCE_LIMIT: Duration = Duration::from_secs(45);

/// The pause between two checks whether the peers know this node's address.
const INTRODUCE_PAUSE: Duration = Duration::from_secs(1);

impl WarmUp {
    /// The next step of a copy that is close enough to its donor for the cut.
    pub(super) fn begin_cut(&self, cx: &Context) -> Step {
        if self.donor.remote.is_some() {
            return Step::Hold {
                until: after(cx.now, REMOTE_CUT_LIMIT),
            };
        }
        let exact = cx.numbers_writes() && !self.plain;
        if exact || self.introduced {
            return Step::Hold {
                until: after(cx.now, hold_for_cut(cx, self.cuts, exact)),
            };
        }
        Step::Introduce {
            since: cx.now,
            ask_at: cx.now,
        }
    }

    pub(super) fn advance_cut(&mut self, cx: &mut Context) -> Outcome {
        match self.step.clone() {
            Step::Introduce { ask_at, .. } if ask_at <= cx.now => ask(cx, Command::AskPeers),
            Step::Hold { until } => self.hold_writes(cx, until),
            Step::Pause { .. } => ask(cx, Command::PauseStream),
            Step::ReadCut { .. } => ask(cx, Command::ReadCut),
            Step::Check { cut, .. } => {
                ask(cx, Command::CheckCapture(Box::new(cut.received.clone())))
            }
            Step::Again { until, at } if at <= cx.now => Outcome::Advance(Step::Pause { until }),
            Step::LetThrough { cut, .. } => {
                let command = Command::LetThrough {
                    history: cut.replication_id.clone(),
                    offset: cut.offset,
                };
                ask(cx, command)
            }
            Step::CatchUp { until, cut } => catch_up(cx, until, cut),
            Step::First { .. } => ask(cx, Command::ReadDonor),
            Step::Second { read_at, .. } if read_at <= cx.now => ask(cx, Command::ReadDonor),
            Step::Reach { until, target } => self.reach(cx, until, target),
            Step::Detach { until, cut } => self.detach(cx, until, cut),
            _ => Outcome::Stay,
        }
    }

    fn hold_writes(&mut self, cx: &mut Context, until: Timestamp) -> Outcome {
        // The engine needs the store's socket before it releases the held writes. Exposing it is
        // safe: a replica refuses writes, and the engine's state refuses reads.
        if !cx.outbox.is_exposed() {
            return ask(cx, Command::Expose);
        }
        let exposed_at = *self.exposed_at.get_or_insert(cx.now);
        if !cx.numbers_writes() && elapsed(cx.now, exposed_at) < CONNECTS {
            return Outcome::Stay;
        }
        match cx.engine_state() {
            None => Outcome::Stay,
            Some(EngineState::WritesOnly) if cx.numbers_writes() && !self.plain => {
                Outcome::Advance(Step::Pause { until })
            }
            Some(EngineState::WritesOnly) if !self.introduced => {
                let why = "an engine without numbered writes has joined".to_owned();
                self.trouble = Some((reason::CUT_NOT_EXACT, why));
                Outcome::CutFailed
            }
            Some(EngineState::WritesOnly) => Outcome::Advance(Step::First {
                until,
                held_at: cx.now,
            }),
            Some(_) => ask(cx, Command::EngineState(EngineState::WritesOnly)),
        }
    }

    fn reach(&self, cx: &Context, until: Timestamp, target: u64) -> Outcome {
        let Some(info) = cx.store.fresh() else {
            return Outcome::Stay;
        };
        let reached = info
            .link
            .is_some_and(|link| link.up && link.offset >= target)
            && info.replication_id == self.donor_history;
        if reached {
            leave(cx, until, None)
        } else {
            Outcome::Stay
        }
    }

    fn detach(&self, cx: &mut Context, until: Timestamp, cut: Option<Box<CutPoint>>) -> Outcome {
        let Some(info) = cx.store.fresh() else {
            return Outcome::Stay;
        };
        if info.facts.role == StoreRole::Replica {
            // A primary would expire keys by its own clock, outside the order of its token.
            let is_ordered = cut.is_some_and(|cut| cut.received.position.is_some());
            let command = if is_ordered {
                Command::FollowFeed
            } else {
                Command::Detach
            };
            return ask(cx, command);
        }
        if info.empty && self.donor_keys > 0 {
            let why = format!("the donor has {} keys, the copy none", self.donor_keys);
            return Outcome::Fail(reason::COPY_EMPTY, why);
        }
        if let (Some(cut), Some((history, offset))) = (&cut, &info.left)
            && (*history != cut.replication_id || *offset != cut.offset)
        {
            let why = format!(
                "the copy left its donor at offset {offset} instead of {}",
                cut.offset
            );
            return Outcome::Fail(reason::COPY_DIFFERS, why);
        }
        if info.rejected_effects > self.rejected_effects && self.differing_copies < REJECTED_COPIES
        {
            let why = "the store has rejected a write in its donor's stream".to_owned();
            return Outcome::Fail(reason::COPY_DIFFERS, why);
        }
        let (resume_by, commit, is_exact) = match cut {
            Some(cut) => (after(until, COMMIT_LIMIT), Some(cut.received.into()), true),
            None => (until, None, false),
        };
        Outcome::Copied(OpeningCause::Copy { resume_by, commit }, is_exact)
    }

    /// Handles the donor's cut, or the reason why it has none.
    pub(crate) fn handle_cut(&mut self, answer: CutObservation) -> Outcome {
        let Step::ReadCut { until } = self.step else {
            return Outcome::Stay;
        };
        let has_position =
            matches!(&answer, CutObservation::Cut(cut) if cut.received.position.is_some());
        if self.donor.remote.is_some() && !has_position {
            let why = "its cut has no position in the home's log".to_owned();
            return Outcome::Fail(reason::CUT_NOT_EXACT, why);
        }
        match answer {
            CutObservation::Unnumbered { why } => {
                self.plain = true;
                self.trouble = Some((reason::CUT_NOT_EXACT, why));
                Outcome::CutFailed
            }
            CutObservation::Cut(cut) if cut.replication_id != self.donor_history => {
                let why = "its store started another history during the copy".to_owned();
                Outcome::Fail(reason::DONOR_CHANGED, why)
            }
            CutObservation::Cut(cut) => {
                self.donor_keys = cut.keys;
                Outcome::Advance(Step::Check { until, cut })
            }
        }
    }

    /// The engine keeps holding writes, and the stream runs on until the next request.
    pub(super) fn ask_for_later_cut(
        &mut self,
        cx: &mut Context,
        until: Timestamp,
        why: Why,
    ) -> Outcome {
        self.trouble = Some(why);
        cx.outbox.open_stream();
        let at = after(cx.now, AGAIN_PAUSE);
        Outcome::Advance(Step::Again { until, at })
    }

    /// Whether a cut has failed because its time is over, or the engine has stopped holding writes.
    pub(super) fn hold_has_ended(&self, cx: &Context) -> bool {
        let released = matches!(cx.engine_state(), Some(it) if it != EngineState::WritesOnly);
        let is_late = self.step.cut_until().is_some_and(|until| until <= cx.now);
        is_late || (self.step.holds_writes() && released)
    }

    /// Goes back to following the donor. Returns why the donor is given up, if no cut may follow.
    pub(super) fn undo_cut(&mut self, cx: &mut Context) -> Option<Why> {
        cx.outbox.withdraw();
        cx.outbox.abandon();
        cx.outbox.open_stream();
        self.cuts += 1;
        self.exposed_at = None;
        let detached = matches!(self.step, Step::Detach { .. });
        let (cuts, trouble) = (self.cuts, self.trouble.clone());
        let (limit, pause) = match &trouble {
            _ if cuts < SHORT_CUTS => (CUTS_LIMIT, SHORT_CUT_PAUSE),
            None => (CUTS_LIMIT, CUT_PAUSE),
            Some(_) => (
                TROUBLED_CUTS_LIMIT,
                doubled(CUT_PAUSE, cuts - SHORT_CUTS, CUT_PAUSE_LIMIT),
            ),
        };
        let pause = if cx.numbers_writes() {
            pause
        } else {
            // This engine keeps the held writes until its timeout. After the next cut it would
            // apply them over newer writes.
            let timeout = cx.desired.get().map_or(0, |d| d.engine.timeout_ms);
            Duration::from_millis(timeout.into()) + DROPPED
        };
        self.step = Step::follow(cx.now, after(cx.now, pause));
        if !detached && cuts < limit {
            return None;
        }
        let (reason, why) = trouble.unwrap_or_else(|| {
            let why = "the last bytes did not arrive while writes were held".to_owned();
            (reason::COPY_OUTRUN, why)
        });
        Some((reason, format!("{cuts} times: {why}")))
    }

    /// Handles the names of the nodes that do not know this node's address.
    pub(crate) fn handle_peers(&mut self, cx: &mut Context, unaware: Vec<String>) -> Outcome {
        let Step::Introduce { since, .. } = self.step else {
            return Outcome::Stay;
        };
        self.introduced = unaware.is_empty() || elapsed(cx.now, since) >= INTRODUCE_LIMIT;
        self.unaware = unaware;
        if !self.introduced {
            return ask_peers_later(cx, since);
        }
        if !self.unaware.is_empty() {
            let names = self.unaware.join(", ");
            let message = format!(
                "{names} did not learn this node's address within {} s; \
                 their writes during that time may be missing here",
                INTRODUCE_LIMIT.as_secs()
            );
            cx.warn(reason::NOT_INTRODUCED, message);
        }
        // The donor has taken more writes meanwhile.
        Outcome::Advance(Step::follow(cx.now, cx.now))
    }
}

pub(super) fn ask_peers_later(cx: &Context, since: Timestamp) -> Outcome {
    let ask_at = after(cx.now, INTRODUCE_PAUSE);
    Outcome::Advance(Step::Introduce { since, ask_at })
}

fn catch_up(cx: &Context, until: Timestamp, cut: Box<CutPoint>) -> Outcome {
    let Some(info) = cx.store.fresh() else {
        return Outcome::Stay;
    };
    let Some(link) = info.link else {
        return Outcome::CutFailed;
    };
    if info.replication_id != cut.replication_id || link.offset > cut.offset {
        return Outcome::CutFailed;
    }
    if link.offset < cut.offset {
        return Outcome::Stay;
    }
    // The engine of a donor without databases counts only database 0.
    let in_zero = info.facts.keys.saturating_sub(info.facts.other_keys);
    if ![info.facts.keys, in_zero].contains(&cut.keys) && cx.desired.store_has(Ability::KeyCount) {
        let why = format!(
            "at offset {} the donor had {} keys and the copy has {}",
            cut.offset, cut.keys, info.facts.keys
        );
        return Outcome::Fail(reason::COPY_DIFFERS, why);
    }
    leave(cx, until, Some(cut))
}

/// The copy has reached the cut and detaches from its donor. That cannot be undone, so the
/// deadline is extended: a longer hold costs less than a new copy.
fn leave(cx: &Context, until: Timestamp, cut: Option<Box<CutPoint>>) -> Outcome {
    let until = after(until, hold_limit(cx, u32::MAX) / 2);
    Outcome::Advance(Step::Detach { until, cut })
}

/// The limit after `cuts` failed cuts. The plain cut waits for writes in flight, so it starts
/// with a longer hold. It gets the longest hold when a failed cut would need a long pause.
fn hold_for_cut(cx: &Context, cuts: u32, exact: bool) -> Duration {
    if cx.numbers_writes() {
        let long_cuts = (cuts + 1).saturating_sub(SHORT_CUTS);
        hold_limit(cx, long_cuts + u32::from(!exact))
    } else {
        CONNECTS + hold_limit(cx, u32::MAX)
    }
}

/// How long the engine may hold writes in a cut, after the limit was doubled `doublings` times.
///
/// A quarter of a second is enough unless the machine or the network is slow. A client that waits
/// for this node's vote notices no more than that. The limit grows to half of the engine's
/// `timeout`, after which the engine drops held writes, but to at least 0.5 s and at most 2 s.
fn hold_limit(cx: &Context, doublings: u32) -> Duration {
    const FIRST: Duration = Duration::from_millis(250);
    const LONGEST: Duration = Duration::from_secs(2);
    const SHORTEST: Duration = Duration::from_millis(500);
    let timeout_ms = cx.desired.get().map_or(0, |it| it.engine.timeout_ms);
    let most = Duration::from_millis(u64::from(timeout_ms) / 2).clamp(SHORTEST, LONGEST);
    doubled(FIRST, doublings, most)
}
