//! Tracks which keys have an *overlay*, and whether it is up to date. An overlay is a temporary
//! copy of a key: the home's value, plus the local writes that the home has not confirmed yet. The
//! store keeps overlays in `StoreDatabase::OVERLAYS`.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;

use super::chain::Chain;
use super::journal::Journal;
use super::store::{Expiry, KeyWrite, Step};
use crate::interface::Now;

/// Estimates of a store's speed, for the cost of building an overlay.
const MICROS_PER_WRITE: u64 = 2;
const BYTES_PER_MICRO: u64 = 100;
/// An overlay that costs less than this to build is rebuilt after each write that it has missed,
/// instead of being patched.
const CHEAP_BUILD_THRESHOLD: Duration = Duration::from_micros(20);
/// A patched overlay is used for this many times its build cost before it is rebuilt. That limits
/// the share of the store's time that rebuilds take.
const LASTS: u32 = 50;
const OVERLAY_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Default)]
struct Overlay {
    /// The overlay's size, which is unknown until the store has built it.
    bytes: Option<u64>,
    /// The number of writes since the key's last complete value. `open` counts those that are still
    /// in flight to the store.
    writes: usize,
    open: usize,
    is_stale: bool,
    /// Whether the store may have a value for this overlay.
    is_stored: bool,
    /// A write that does not depend on the old value, such as a plain `SET`, with its expiry time.
    /// It is sent to the store only when a request uses the overlay.
    unsent: Option<(Bytes, Expiry)>,
    /// Since when the overlay may have had its writes applied in the wrong order.
    mixed_at: Option<Duration>,
    used_at: Duration,
}

impl Overlay {
    fn cost(&self, chain: Option<&Chain>) -> Duration {
        let writes = self.writes.min(chain.map_or(0, Chain::len)) as u64;
        Duration::from_micros(writes * MICROS_PER_WRITE + self.bytes.unwrap_or(0) / BYTES_PER_MICRO)
    }
}

/// Folds `next` into `earlier` if both run the same command, and returns whether it did. In a long
/// partition, a counter gets many equal writes.
fn absorb(earlier: &mut Step, next: &Step) -> bool {
    match (&mut *earlier, next) {
        (Step::Run(command), Step::Run(same)) if command == same => {
            *earlier = Step::Repeat(same.clone(), 2);
        }
        (Step::Repeat(command, times), Step::Run(same)) if command == same => *times += 1,
        _ => return false,
    }
    true
}

#[derive(Debug, Clone, Default)]
pub(super) struct Overlays {
    by_key: HashMap<Bytes, Overlay>,
    /// The commands that bring the overlays (temporary key copies) up to date. The store must
    /// execute them before it uses an overlay again.
    upkeep: Vec<Step>,
}

impl Overlays {
    pub(super) fn take_upkeep(&mut self) -> Vec<Step> {
        std::mem::take(&mut self.upkeep)
    }

    pub(super) fn has_open_write(&self, key: &[u8]) -> bool {
        self.by_key.get(key).is_some_and(|it| it.open > 0)
    }

    pub(super) fn bytes_of(&self, key: &[u8]) -> Option<u64> {
        self.by_key.get(key)?.bytes
    }

    /// Prepares the key's overlay for a request. Returns false if the overlay must be built first.
    /// Otherwise the overlay is up to date once the store has executed `upkeep`.
    pub(super) fn try_use(&mut self, now: Now, key: &Bytes, chain: Option<&Chain>) -> bool {
        let Some(it) = self.by_key.get_mut(key).filter(|it| !it.is_stale) else {
            return false;
        };
        if let Some((command, expiry)) = it.unsent.take() {
            self.upkeep.push(Step::Run(command));
            self.upkeep
                .extend((expiry != Expiry::NEVER).then(|| Step::SetExpiry(key.clone(), expiry)));
        }
        (it.used_at, it.is_stored) = (now.since_start, true);
        it.mixed_at
            .is_none_or(|at| now.since_start < at + it.cost(chain) * LASTS)
    }

    fn renew(&mut self, now: Now, key: Bytes) -> &mut Overlay {
        let overlay = self.by_key.entry(key).or_default();
        *overlay = Overlay {
            open: overlay.open,
            is_stored: overlay.is_stored,
            used_at: now.since_start,
            ..Overlay::default()
        };
        overlay
    }

    /// Returns the commands that build the key's overlay, which is the home's value with the
    /// pending local writes applied. The last command reads the overlay's size.
    pub(super) fn build(&mut self, now: Now, key: &Bytes, chain: Option<&Chain>) -> Vec<Step> {
        let overlay = self.renew(now, Bytes::copy_from_slice(key));
        let mut steps = chain.map_or_else(
            || vec![Step::Copy(key.clone())],
            |it| it.overlay(key, now.unix_millis),
        );
        if std::mem::replace(&mut overlay.is_stored, true) {
            steps.insert(0, Step::Delete(key.clone()));
        }
        steps.push(Step::ReadSize(key.clone()));
        overlay.writes = steps.len();
        steps.dedup_by(|next, earlier| absorb(earlier, next));
        steps
    }

    pub(super) fn note_blind_write(&mut self, now: Now, write: &KeyWrite, expiry: Expiry) {
        let overlay = self.renew(now, write.key.clone());
        overlay.bytes = Some(write.command.len() as u64);
        overlay.unsent = Some((write.command.clone(), expiry));
    }

    pub(super) fn note_bytes(&mut self, key: &[u8], bytes: u64) {
        if let Some(overlay) = self.by_key.get_mut(key) {
            overlay.bytes = Some(bytes);
        }
    }

    pub(super) fn begin_write(&mut self, key: &[u8]) {
        if let Some(overlay) = self.by_key.get_mut(key) {
            overlay.open += 1;
            overlay.writes += 1;
        }
    }

    pub(super) fn end_write(&mut self, key: &[u8]) {
        if let Some(overlay) = self.by_key.get_mut(key) {
            overlay.open -= 1;
        }
    }

    /// Records a write that is missing from the key's overlay (its temporary local copy). `step` is
    /// the command that applies the write, if a single command can. The overlay is either patched
    /// with `step`, or marked as stale.
    pub(super) fn note_missing(
        &mut self,
        now: Now,
        key: &[u8],
        chain: Option<&Chain>,
        step: Option<Step>,
    ) {
        let Some(overlay) = self.by_key.get_mut(key).filter(|it| !it.is_stale) else {
            return;
        };
        // Treat an overlay of unknown size as costly, because it may be too large to rebuild for
        // each write.
        let is_costly = overlay.bytes.is_none() || overlay.cost(chain) > CHEAP_BUILD_THRESHOLD;
        let Some(step) = step.filter(|_| is_costly && overlay.unsent.is_none()) else {
            overlay.is_stale = true;
            return;
        };
        overlay.writes += 1;
        if chain.is_some() || overlay.open > 0 {
            overlay.mixed_at.get_or_insert(now.since_start);
        }
        self.upkeep.push(step);
    }

    pub(super) fn make_all_stale(&mut self) {
        self.by_key.values_mut().for_each(|it| it.is_stale = true);
    }

    /// Deletes the overlays (temporary key copies) that were not used recently, to free memory in
    /// the store.
    pub(super) fn drop_unused(&mut self, now: Now, journal: &Journal) {
        let mut stored = Vec::new();
        self.by_key.retain(|key, it| {
            let idle = now.since_start.saturating_sub(it.used_at);
            let stays = it.open > 0
                || idle < OVERLAY_IDLE_TIMEOUT
                || !it.is_stale && idle < it.cost(journal.chain(key)) * LASTS;
            if !stays && it.is_stored {
                stored.push(key.clone());
            }
            stays
        });
        self.by_key.shrink_to(4 * self.by_key.len());
        // Sort the keys, so that a simulation is deterministic whatever the order of the hash
        // table.
        stored.sort_unstable();
        self.upkeep.extend(stored.into_iter().map(Step::Delete));
    }
}
