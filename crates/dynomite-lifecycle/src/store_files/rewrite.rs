//! When the store rewrites its append-only file, beside the rewrites that it begins by itself.
//!
//! A store that has failed to write keeps its offset in the file, so its next write leaves a hole. Only a rewrite
//! makes such files whole. A rewrite also frees space, but needs room for the new file first.

use std::time::Duration;

use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use super::StoreFiles;
use crate::context::Context;
use crate::effect::Command;
use crate::event::AppendFile;
use crate::process::complains;
use crate::time::after;

/// The pause after a rewrite has begun. It doubles until no rewrite is due, because each costs a fork.
const PAUSE: Duration = Duration::from_secs(3);
const PAUSE_LIMIT: Duration = Duration::from_mins(1);
/// A rewrite is not worth less than this.
const LEAST_GAIN: u64 = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct Rewrites {
    tries: u32,
    not_before: Timestamp,
}

impl StoreFiles {
    /// Begins a rewrite if the files have a flaw or the commands of a leaving module, or if it is the last
    /// chance to free space.
    pub(crate) fn rewrite(&mut self, cx: &mut Context) {
        let Some(store) = cx.store.fresh() else {
            return;
        };
        let Some(file) = store.append_file.filter(|it| !it.is_rewriting) else {
            return;
        };
        let rewrites = &mut self.rewrites;
        let is_due = cx.volume.has_flaw()
            || self.modules.await_rewrite()
            || cx.volume.is_tight_for(&file) && may_shrink(&file);
        if !is_due {
            *rewrites = Rewrites::default();
        } else if rewrites.not_before <= cx.now
            && !complains(store)
            && !cx.outbox.is_busy()
            && cx.lack_for_rewrite().is_none()
        {
            rewrites.not_before = after(cx.now, doubled(PAUSE, rewrites.tries, PAUSE_LIMIT));
            rewrites.tries = rewrites.tries.saturating_add(1);
            cx.command(Command::RewriteFiles);
        }
    }
}

/// Whether the file has grown by a quarter since its last rewrite, or is far larger than the data.
fn may_shrink(file: &AppendFile) -> bool {
    let grown = (file.base_bytes / 4).saturating_add(file.base_bytes);
    let worthwhile = grown.min(file.data_bytes.saturating_mul(2));
    file.bytes > worthwhile.saturating_add(LEAST_GAIN)
}
