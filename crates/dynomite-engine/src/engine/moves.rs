//! Passes events to [`Rescale`], and applies its results to the engine's other components. One
//! result is the *ring map*, which says who owns each key range. The other is the *hold*, a key
//! range whose requests must wait while its owner changes.

use dynomite_protocol::rescale::DesiredRescale;

use super::Engine;
use crate::interface::Now;
use crate::rescale::Rescale;
use crate::ring::Hold;
use crate::session::WatchEnd;
use crate::{replicate, rescale};

impl Engine {
    /// Sets the ring map and the operator's rescale task. Call this each time the engine has
    /// fetched its list of peers, before [`handle_seeds`](Self::handle_seeds). The engine keeps its
    /// current map until a newer map arrives.
    pub fn set_rescale(&mut self, now: Now, desired: Option<DesiredRescale>) {
        self.with_rescale(now, |rescale, cx| rescale.set_desired(cx, desired));
        self.settle(now);
    }

    /// Runs `act` on the rescale component, and applies the results. Returns whether waiting
    /// requests may continue, because the ring map has changed or a key range is no longer paused.
    pub(super) fn with_rescale(
        &mut self,
        now: Now,
        act: impl FnOnce(&mut Rescale, &mut rescale::Context<'_>),
    ) -> bool {
        let mut cx = rescale::Context {
            replication: &mut self.replication,
            last_own_request: &mut self.last_own_request,
            protections: self.protections,
            lower: replicate::Context {
                now,
                timeout: self.timeout,
                settings: &self.settings,
                catalog: &self.catalog,
                ring: &self.ring,
                links: &mut self.links,
                sessions: &mut self.sessions,
                jobs: &mut self.jobs,
                counters: &mut self.counters,
            },
        };
        act(&mut self.rescale, &mut cx);
        let epoch = self.rescale.resting_epoch();
        self.replication.moves().set_map_epoch(epoch);
        let has_moved = self.rescale.map().is_some_and(|it| self.ring.set_map(it));
        let hold = self.rescale.held().map(|(range, since)| Hold {
            range: range.clone(),
            is_overdue: now.since_start >= *since + self.timeout,
        });
        let former = self.ring.replace_hold(hold);
        let released = former.filter(|it| Some(it) != self.ring.hold());
        let moved = self.rescale.take_moved_range();
        let is_near = self.rescale.holds_new_watches(now);
        self.sessions.hold_new_watches(WatchEnd::Move, is_near);
        let (features, mut cx) = self.features(now);
        if has_moved {
            features.note_new_owners(&mut cx, moved.as_ref());
        }
        if let Some(hold) = &released {
            features.release(&mut cx, &hold.range);
        }
        has_moved || released.is_some()
    }
}
