//! How long a node may hold writes at the end of a copy, and when that hold has failed. How often
//! a failed cut is tried again with one donor, and after which pause.

use std::time::Duration;

use dynomite_api::contract::{CutPoint, EngineState};
use jiff::Timestamp;

use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::State;
use crate::time::after;
use crate::warm_up::Turn;
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};

/// How many cuts use the shortest hold before longer holds are tried. A short peak of load may have
/// delayed them.
const SHORT_CUTS: u32 = 5;
/// How long Netflix's engine may take to reconnect to the store. It tries once a second, and holds
/// no writes while it is not connected.
pub(super) const CONNECTS: Duration = Duration::from_millis(1500);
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

impl Lifecycle {
    /// The limit after `cuts` failed cuts. The plain cut waits for writes in flight, so it starts
    /// with a longer hold. It gets the longest hold when a failed cut would need a long pause.
    pub(super) fn hold_for_cut(&self, cuts: u32, exact: bool) -> Duration {
        if self.numbers_writes() {
            self.hold_limit((cuts + 1).saturating_sub(SHORT_CUTS) + u32::from(!exact))
        } else {
            CONNECTS + self.hold_limit(u32::MAX)
        }
    }

    /// How long the engine may hold writes in a cut, after `doubled` doublings.
    ///
    /// A quarter of a second is enough unless the machine or the network is slow. A client that waits
    /// for this node's vote notices no more than that. The limit is always below the engine's
    /// `timeout`, after which the engine drops held writes.
    fn hold_limit(&self, doubled: u32) -> Duration {
        const FIRST: Duration = Duration::from_millis(250);
        const LONGEST: Duration = Duration::from_secs(2);
        const SHORTEST: Duration = Duration::from_millis(500);
        let timeout_ms = self.desired.as_ref().map_or(0, |it| it.engine.timeout_ms);
        let most = Duration::from_millis(u64::from(timeout_ms) / 2).clamp(SHORTEST, LONGEST);
        FIRST.saturating_mul(1 << doubled.min(8)).min(most)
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
        self.orders.abandon();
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
                CUT_PAUSE
                    .saturating_mul(1 << (cuts - SHORT_CUTS).min(10))
                    .min(CUT_PAUSE_LIMIT),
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
}
