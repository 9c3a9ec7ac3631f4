//! When a copy is close enough to its donor for the cut.

use std::time::Duration;

use dynomite_api::contract::EngineState;
use jiff::Timestamp;

use crate::event::DonorSight;
use crate::lifecycle::Lifecycle;
use crate::time::{after, elapsed};
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};
use crate::warm_up::{FOLLOW_PAUSE, Turn};

/// With a lag this small, the rest arrives while the engine holds writes.
const NEAR_BYTES: u64 = 1 << 20;
/// After following for this long, the cut is tried at any lag. Under constant writes, some lag
/// always remains.
const FOLLOW_LIMIT: Duration = Duration::from_secs(20);

impl Lifecycle {
    pub(super) fn may_cut(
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
}
