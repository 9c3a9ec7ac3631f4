//! How often a failed cut is tried again with one donor, and after which pause.

use std::time::Duration;

use jiff::Timestamp;

use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::State;
use crate::time::after;
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};
use crate::warm_up::held_writes_limit::SHORT_CUTS;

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
