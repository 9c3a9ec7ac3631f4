//! Stores that lack writes: reads go to a replica that has them.
//!
//! Every engine reports with each probe how many writes its store lacks. A store is stale while a
//! serving replica lacks fewer. A write that all replicas lack therefore moves no read.

use std::collections::BTreeMap;

use crate::engine::Engine;
use crate::limits::BEHIND_MAX;
use crate::now::Now;
use crate::output::LinkId;

impl Engine {
    /// How many writes the local store lacks. With one order, its leader sends them.
    pub(crate) fn missing_writes(&self) -> u64 {
        if self.replica.holds_store() {
            return 0;
        }
        self.numbers.missing()
    }

    pub(crate) fn note_stale_stores(&mut self, now: Now) {
        let missing = self.missing_writes();
        if missing > self.lacks.0 {
            self.lacks.1 = now.since_start;
        }
        self.lacks.0 = missing;
        // Engines of an earlier release report nothing: for a while they are presumed better.
        let since = now.since_start.saturating_sub(self.lacks.1);
        let has_replicas = self.topology.racks().len() > 1;
        self.is_behind = has_replicas && missing > 0 && since < BEHIND_MAX;
        if let Some(store) = self.link_mut(LinkId::STORE) {
            store.missing = Some(missing);
        }
        let reports = || {
            self.link_ids()
                .filter_map(|id| Some((id, self.token_of(id)?, self.link(id)?.missing?)))
        };
        let mut fewest = BTreeMap::new();
        for (_, token, missing) in reports().filter(|(id, ..)| self.is_trusted(*id)) {
            let least = fewest.entry(token).or_insert(missing);
            *least = missing.min(*least);
        }
        let stale = reports()
            .filter(|(_, token, missing)| fewest.get(token).is_some_and(|least| least < missing));
        self.stale = stale.map(|(id, ..)| id).collect();
    }
}
