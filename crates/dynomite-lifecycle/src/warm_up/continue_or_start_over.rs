//! Whether a copy continues or starts over, after the sidecar or the donor's store has restarted.

use jiff::Timestamp;

use crate::event::DonorSight;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::time::after;
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};
use crate::warm_up::{Turn, exact_or_plain_cut};

impl Lifecycle {
    pub(super) fn donor_turn(&self, now: Timestamp, copy: &mut WarmUp, donor: &DonorSight) -> Turn {
        if !donor.primary {
            let why = "its store is a replica itself".to_owned();
            return Turn::Fail(reason::DONOR_UNAVAILABLE, why);
        }
        if !copy.donor_run.is_empty() && copy.donor_run != donor.run_id {
            let why = "its store started again during the copy".to_owned();
            return Turn::Fail(reason::DONOR_CHANGED, why);
        }
        copy.donor_run.clone_from(&donor.run_id);
        copy.donor_history.clone_from(&donor.replication_id);
        copy.donor_keys = donor.keys;
        copy.donor_seen = now;
        match copy.step.clone() {
            WarmUpStep::Connect => {
                copy.donor_bytes = donor.data_bytes;
                if self.follows_already(donor) {
                    copy.progress.at = now;
                    copy.copies_since = Some(now);
                    return Turn::Advance(WarmUpStep::Copy);
                }
                // A replica begins with `PING`, and after an error it retries for ever.
                if let Some(error) = donor
                    .refuses
                    .as_ref()
                    .filter(|it| it.starts_with("MISCONF"))
                {
                    let why = format!(
                        "its store refuses copies: {error}; if its volume is full, raise spec.storage.size"
                    );
                    return Turn::Fail(reason::DONOR_CANNOT_SAVE, why);
                }
                if self.may_have_more(donor.accepted) {
                    return Turn::KeepFiles;
                }
                Turn::Advance(WarmUpStep::Attach)
            }
            WarmUpStep::Follow { since, .. } => self.may_cut(now, copy, donor, since),
            WarmUpStep::First { until, held_at } => Turn::Advance(WarmUpStep::Second {
                until,
                read_at: after(held_at, exact_or_plain_cut::SETTLE),
            }),
            WarmUpStep::Second { until, .. } => Turn::Advance(WarmUpStep::Reach {
                until,
                target: donor.offset,
            }),
            _ => Turn::Stay,
        }
    }

    /// Whether the store already replicates this donor's history, as ordered before a sidecar
    /// restart. Then the copy continues: donor and store agree on an offset or on a full copy, and
    /// the cut checks history, offset and keys. After any failure seen by this sidecar, the copy
    /// starts over, because it may be wrong.
    fn follows_already(&self, donor: &DonorSight) -> bool {
        let fresh = self.store.fresh().filter(|_| self.failure.is_none());
        fresh.is_some_and(|sight| {
            sight.link.is_some() && sight.replication_id == donor.replication_id
        })
    }
}
