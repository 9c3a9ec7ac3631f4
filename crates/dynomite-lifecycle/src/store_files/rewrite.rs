//! Decides when the sidecar has the store rewrite its append-only file, in addition to the store's
//! automatic rewrites.
//!
//! After a failed write, a store keeps its offset in the file, so its next write leaves a hole.
//! Only a rewrite repairs such a file. A rewrite also frees space, but first needs enough free
//! space for the new file.

use std::time::Duration;

use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use super::StoreFiles;
use crate::context::Context;
use crate::effect::Command;
use crate::event::AppendFile;
use crate::process::complains;
use crate::time::after;
use crate::volume::DataVolume;

/// The backoff after a rewrite has begun. It doubles as long as a rewrite is still needed, because
/// each rewrite costs a fork.
const REWRITE_BACKOFF: Duration = Duration::from_secs(3);
const MAX_REWRITE_BACKOFF: Duration = Duration::from_mins(1);
const GROWTH_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// How many bytes a rewrite must be expected to free, at least, to be worthwhile.
const LEAST_GAIN: u64 = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct Rewrites {
    tries: u32,
    not_before: Timestamp,
}

/// Tracks how fast the append-only file grows. Holds its size at the last two samples, and when the
/// next sample is due.
#[derive(Clone, Debug, Default)]
pub(super) struct Growth(Option<([u64; 2], Timestamp)>);

impl Growth {
    /// Records a sample. Returns how many bytes the file has grown by in the last one or two
    /// seconds.
    fn note(&mut self, now: Timestamp, bytes: u64) -> u64 {
        let (sizes, next) = self.0.get_or_insert(([bytes; 2], now));
        if *next <= now {
            (*sizes, *next) = ([sizes[1], bytes], after(now, GROWTH_SAMPLE_INTERVAL));
        }
        bytes.saturating_sub(sizes[0])
    }
}

impl StoreFiles {
    /// Begins a rewrite of the append-only file if it may be damaged, or contains commands of a
    /// Redis module that is being removed. Also begins one to free space, just before the volume
    /// gets too full for the new file.
    pub(crate) fn rewrite(&mut self, cx: &mut Context) {
        let Some(store) = cx.store.fresh() else {
            return;
        };
        let Some(file) = store.append_file.filter(|it| !it.is_rewriting) else {
            return;
        };
        let rewrites = &mut self.rewrites;
        // Allow for further growth: the volume was measured up to a second ago, and clients keep
        // writing during a rewrite.
        let growth = self.growth.note(cx.now, file.bytes);
        let soon = cx.volume.after_writes(growth.saturating_mul(2));
        let is_due = |volume: &DataVolume| {
            volume.has_flaw()
                || self.modules.await_rewrite()
                || volume.is_tight_for(&file) && may_shrink(&file)
        };
        if !is_due(&soon) {
            *rewrites = Rewrites::default();
        } else if rewrites.not_before <= cx.now
            && !complains(store)
            && !cx.outbox.is_busy()
            && cx.lack_for_rewrite().is_none()
            && soon.holds_rewritten(&file)
        {
            // Do not back off if only the projected growth calls for this rewrite. A fast-growing
            // file needs its next rewrite soon, even if this rewrite succeeds.
            let (pause, tries) = if is_due(&cx.volume) {
                (
                    doubled(REWRITE_BACKOFF, rewrites.tries, MAX_REWRITE_BACKOFF),
                    rewrites.tries.saturating_add(1),
                )
            } else {
                (GROWTH_SAMPLE_INTERVAL, 0)
            };
            *rewrites = Rewrites {
                tries,
                not_before: after(cx.now, pause),
            };
            cx.command(Command::RewriteFiles);
        }
    }
}

/// Whether a rewrite is likely to shrink the append-only file, because the file has grown by a
/// quarter since its last rewrite, or is far larger than the data.
fn may_shrink(file: &AppendFile) -> bool {
    let grown = (file.base_bytes / 4).saturating_add(file.base_bytes);
    let worthwhile = grown.min(file.data_bytes.saturating_mul(2));
    file.bytes > worthwhile.saturating_add(LEAST_GAIN)
}
