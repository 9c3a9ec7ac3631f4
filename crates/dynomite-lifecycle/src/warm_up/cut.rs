//! Performs the *cut*, the cutover from copying a donor to applying live writes, which ends a
//! warm-up. Sequence numbers keep writes from being applied twice.
//!
//! The engine buffers (*holds*) incoming writes. The store catches up to a fixed point in its
//! donor's stream, and then becomes a primary.
//!
//! ```text
//!   Hold -+-> Pause -> ReadCut -> Check -> LetThrough -> CatchUp ---+-> Detach   exact
//!         |     ^________ Again ____|                               |
//!         |               not every coordinator is captured yet     |
//!         +-> First ------> Second ------> Reach -------------------+            plain
//! ```
//!
//! The *exact* cut needs engines that number their writes. The donor reports an offset of its
//! stream, and the writes that it had executed by then. The sidecar forwards the stream up to that
//! offset, so the copy has exactly those writes. The engine began to buffer (*capture*) writes
//! before that point, so it has every later write. It drops the earlier writes by their numbers. So
//! each write is applied once.
//!
//! Each *coordinator* (a node that receives clients' writes) numbers its own writes. For example,
//! the engine has captured a coordinator's writes 8 to 12, and the donor's cut ends at write 10.
//! The engine drops 8 to 10, and applies 11 and 12. A cut that ends at 6 would lose write 7, so the
//! node asks for a later cut.
//!
//! If the token has a leader, the donor also reports its position in the leader's log. The store
//! then replicates from its own engine, which gets the later entries from the leader.
//!
//! The *plain* cut works without sequence numbers. The stream continues until shortly after the
//! engine began to buffer writes. No write to this node is lost, but a write in flight may be
//! applied twice.
//!
//! Writes are buffered only for a limited time, and a failed cut is retried after a backoff. Before
//! a plain cut, a new pod waits until the other engines have learnt its address.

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

/// The delay between starting to buffer writes and the last query of the donor. By then, the donor
/// has every write that this node refused before it started buffering.
pub(super) const IN_FLIGHT_DELAY: Duration = Duration::from_millis(200);
/// The delay before the donor is asked for a later cut point (the offset at which the copy ends).
/// It is short because the other nodes send their latest sequence numbers ten times a second while
/// this node does not serve.
const LATER_CUT_DELAY: Duration = Duration::from_millis(50);
/// The extra time that the engine gets to apply its buffered writes after the switch to live writes
/// (the cut). That is safe, because the engine either keeps those writes, or reports their loss.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of a cut with a donor in another datacenter, which takes several round trips. No
/// client waits for such a cut, because the later writes come from the home's log.
const REMOTE_CUT_TIMEOUT: Duration = Duration::from_secs(8);

/// How many attempts at the cut use the shortest timeout before longer timeouts are tried. The
/// first attempts may have failed only because of a brief load spike.
const SHORT_CUTS: u32 = 5;
/// How long Netflix's engine may take to reconnect to the store. It tries once a second, and
/// buffers no writes while it is not connected.
const RECONNECT_DELAY: Duration = Duration::from_millis(1500);
/// The most attempts at the cut (the switch to live writes) with one donor, if they only time out.
/// The last attempt gets the longest timeout.
const CUTS_LIMIT: u32 = SHORT_CUTS + 3;
/// The most attempts at the cut, if they fail for a cause that another donor would not fix.
const TROUBLED_CUTS_LIMIT: u32 = 30;
/// The backoff after a failed cut. It doubles while the cause persists.
const CUT_BACKOFF: Duration = Duration::from_secs(1);
/// The backoff after a failed cut that had the shortest timeout. All such attempts together take no
/// longer than one `CUT_BACKOFF` and one cut with a long timeout.
const SHORT_CUT_BACKOFF: Duration = Duration::from_millis(100);
const MAX_CUT_BACKOFF: Duration = Duration::from_secs(10);
/// An engine without sequence numbers drops the writes that it buffered in a failed cut when they
/// time out. This margin after its timeout makes sure that they are gone.
const DROP_MARGIN: Duration = Duration::from_secs(1);

/// How many warm-up attempts may fail because the store rejected a replicated command. After that
/// the node accepts the copy anyway, because clients may be sending that command all the time. A
/// later comparison of the replicas repairs the affected keys.
const REJECTED_COPIES: u32 = 3;

/// How long other engines get to learn this node's address, if writes have no sequence numbers.
/// Netflix's engines reload their peers' addresses every 30 s.
const INTRODUCE_TIMEOUT: Duration = Duration::from_secs(45);

/// The interval between checks of whether the peers know this node's address.
const INTRODUCE_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl WarmUp {
    /// The first step of the switch to live writes (the cut), for a copy that is close enough to
    /// its donor.
    pub(super) fn begin_cut(&self, cx: &Context) -> Step {
        if self.donor.remote.is_some() {
            return Step::Hold {
                until: after(cx.now, REMOTE_CUT_TIMEOUT),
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
        // Let the engine connect to the store now, because it must be connected before it applies
        // the buffered writes. That is safe, because a Redis replica refuses writes, and the engine
        // refuses reads in this state.
        if !cx.outbox.is_exposed() {
            return ask(cx, Command::Expose);
        }
        let exposed_at = *self.exposed_at.get_or_insert(cx.now);
        if !cx.numbers_writes() && elapsed(cx.now, exposed_at) < RECONNECT_DELAY {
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
            // If the token has a leader, make the store a replica of its own engine, and not a
            // primary. As a primary it would expire keys by its own clock, outside the leader's
            // log.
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
            Some(cut) => (
                after(until, COMMIT_TIMEOUT),
                Some(cut.received.into()),
                true,
            ),
            None => (until, None, false),
        };
        Outcome::Copied(OpeningCause::Copy { resume_by, commit }, is_exact)
    }

    /// Handles the donor's cut point (the offset at which the copy ends), or the reason why the
    /// donor cannot provide it.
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
                let why = "its store changed its replication id during the copy".to_owned();
                Outcome::Fail(reason::DONOR_CHANGED, why)
            }
            CutObservation::Cut(cut) => {
                self.donor_keys = cut.keys;
                self.check_writes_in_flight(&cut.received);
                Outcome::Advance(Step::Check { until, cut })
            }
        }
    }

    /// Schedules a request for a later cut point (the offset at which the copy ends). Until then
    /// the engine keeps buffering writes, and the donor's stream continues.
    pub(super) fn ask_for_later_cut(
        &mut self,
        cx: &mut Context,
        until: Timestamp,
        why: Why,
    ) -> Outcome {
        self.trouble = Some(why);
        cx.outbox.open_stream();
        let at = after(cx.now, LATER_CUT_DELAY);
        Outcome::Advance(Step::Again { until, at })
    }

    /// Whether the switch to live writes (the cut) has failed, because it has timed out or the
    /// engine has stopped buffering writes.
    pub(super) fn hold_has_ended(&self, cx: &Context) -> bool {
        let released = matches!(cx.engine_state(), Some(it) if it != EngineState::WritesOnly);
        let is_late = self.step.cut_until().is_some_and(|until| until <= cx.now);
        is_late || (self.step.holds_writes() && released)
    }

    /// Goes back to following the donor's stream after a failed cut. If no further attempt is
    /// allowed, returns why the node abandons this donor.
    pub(super) fn undo_cut(&mut self, cx: &mut Context) -> Option<Why> {
        cx.outbox.withdraw();
        cx.outbox.abandon();
        cx.outbox.open_stream();
        self.cuts += 1;
        self.exposed_at = None;
        let detached = matches!(self.step, Step::Detach { .. });
        let (cuts, trouble) = (self.cuts, self.trouble.clone());
        let (limit, pause) = match &trouble {
            _ if cuts < SHORT_CUTS => (CUTS_LIMIT, SHORT_CUT_BACKOFF),
            None => (CUTS_LIMIT, CUT_BACKOFF),
            Some(_) => (
                TROUBLED_CUTS_LIMIT,
                doubled(CUT_BACKOFF, cuts - SHORT_CUTS, MAX_CUT_BACKOFF),
            ),
        };
        let pause = if cx.numbers_writes() {
            pause
        } else {
            // Wait until an engine without sequence numbers has dropped its buffered writes, which
            // it does at its timeout. Otherwise it would apply them over newer writes after the
            // next attempt.
            let timeout = cx.desired.get().map_or(0, |d| d.engine.timeout_ms);
            Duration::from_millis(timeout.into()) + DROP_MARGIN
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

    /// Handles the answer to `Command::AskPeers`. `unaware` lists the nodes that do not know this
    /// node's address.
    pub(crate) fn handle_peers(&mut self, cx: &mut Context, unaware: Vec<String>) -> Outcome {
        let Step::Introduce { since, .. } = self.step else {
            return Outcome::Stay;
        };
        self.introduced = unaware.is_empty() || elapsed(cx.now, since) >= INTRODUCE_TIMEOUT;
        self.unaware = unaware;
        if !self.introduced {
            return ask_peers_later(cx, since);
        }
        if !self.unaware.is_empty() {
            let names = self.unaware.join(", ");
            let message = format!(
                "{names} did not learn this node's address within {} s; \
                 their writes during that time may be missing here",
                INTRODUCE_TIMEOUT.as_secs()
            );
            cx.warn(reason::NOT_INTRODUCED, message);
        }
        // Catch up again before the switch to live writes, because the donor has accepted more
        // writes meanwhile.
        Outcome::Advance(Step::follow(cx.now, cx.now))
    }
}

pub(super) fn ask_peers_later(cx: &Context, since: Timestamp) -> Outcome {
    let ask_at = after(cx.now, INTRODUCE_POLL_INTERVAL);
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
    // Accept either key count. A donor whose engine does not support multiple databases counts only
    // the keys in database 0.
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

/// Detaches the store from its donor, once the copy has reached the offset at which live writes
/// take over. That cannot be undone, so this also extends the deadline. Buffering writes for longer
/// costs less than a new copy.
fn leave(cx: &Context, until: Timestamp, cut: Option<Box<CutPoint>>) -> Outcome {
    let until = after(until, hold_limit(cx, u32::MAX) / 2);
    Outcome::Advance(Step::Detach { until, cut })
}

/// How long the engine may buffer writes in the next switch to live writes (cut), after `cuts`
/// failed attempts. A cut that is not `exact` waits for writes in flight, so it starts with a
/// longer timeout. An engine without sequence numbers gets the longest timeout at once, because
/// each of its failed attempts needs a long backoff.
fn hold_for_cut(cx: &Context, cuts: u32, exact: bool) -> Duration {
    if cx.numbers_writes() {
        let long_cuts = (cuts + 1).saturating_sub(SHORT_CUTS);
        hold_limit(cx, long_cuts + u32::from(!exact))
    } else {
        RECONNECT_DELAY + hold_limit(cx, u32::MAX)
    }
}

/// How long the engine may buffer writes in a cut, after the limit was doubled `doublings` times.
///
/// A quarter of a second is enough unless the machine or the network is slow. A client whose quorum
/// needs this node waits no longer than that. The limit grows to half of the engine's `timeout`,
/// because the engine drops buffered writes after that `timeout`. This maximum is kept between 0.5
/// s and 2 s.
fn hold_limit(cx: &Context, doublings: u32) -> Duration {
    const FIRST_HOLD_TIMEOUT: Duration = Duration::from_millis(250);
    const HIGHEST_MAX_HOLD_TIMEOUT: Duration = Duration::from_secs(2);
    const LOWEST_MAX_HOLD_TIMEOUT: Duration = Duration::from_millis(500);
    let timeout_ms = cx.desired.get().map_or(0, |it| it.engine.timeout_ms);
    let most = Duration::from_millis(u64::from(timeout_ms) / 2)
        .clamp(LOWEST_MAX_HOLD_TIMEOUT, HIGHEST_MAX_HOLD_TIMEOUT);
    doubled(FIRST_HOLD_TIMEOUT, doublings, most)
}
