//! When a load fails: it stalls, keeps restarting, cannot be written, or has a wrong number of keys.

use std::time::Duration;

use jiff::Timestamp;

use super::{Fault, Load, LoadStep};
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::CopyProgress;
use crate::time::elapsed;

/// A load without progress for this long has failed. A store first flushes its data, and may not
/// answer during that time.
const STALL_LIMIT: Duration = Duration::from_mins(2);
/// How often a store may restart the transfer. A store that has no room for the data, or cannot
/// read it, would retry for ever.
const COPIES: u64 = 2;

impl Lifecycle {
    /// Watches the store load the data.
    pub(super) fn take_in(&mut self, now: Timestamp, load: &mut Load) -> Result<(), Fault> {
        if elapsed(now, load.progress.at) >= STALL_LIMIT {
            let why = format!("no progress for {} s", STALL_LIMIT.as_secs());
            return Err(Fault::new(reason::LOAD_STALLED, why));
        }
        let Some(sight) = self.store.fresh() else {
            return Ok(());
        };
        let Some(link) = sight.link else {
            let why = "the store stopped being a replica";
            return Err(Fault::new(reason::STORE_CHANGED, why));
        };
        load.bytes = (link.bytes_done, link.bytes_total);
        if link.copies > *load.copies_before.get_or_insert(link.copies) + COPIES {
            let why = "the store keeps restarting the load: its log says why; if the data \
                       volume is full, make it larger";
            return Err(Fault::lasting(load, why));
        }
        let seen = (
            link.bytes_done,
            sight.all_keys,
            sight.facts.used_memory_bytes,
            link.up,
        );
        let whole = link.up && !link.copying && !sight.facts.loading;
        if whole && sight.log_failed {
            let why = "the store has loaded the data, but cannot write its files: its log says \
                       why; if the data volume is full, make it larger";
            return Err(Fault::lasting(load, why));
        }
        // The rewrite of the store's files has no time limit.
        if load.progress.seen != seen || (whole && !sight.durable) {
            load.progress = CopyProgress { seen, at: now };
        }
        if !whole || sight.replication_id != load.history || !sight.durable {
            return Ok(());
        }
        let (most, expiring) = load.keys;
        let least = most.saturating_sub(expiring);
        if !(least..=most).contains(&sight.all_keys) {
            let why = format!(
                "the data has {most} keys, {expiring} of which expire, and the store took {}",
                sight.all_keys
            );
            return Err(Fault::new(reason::LOAD_DIFFERS, why));
        }
        load.step = LoadStep::Detach;
        Ok(())
    }
}
