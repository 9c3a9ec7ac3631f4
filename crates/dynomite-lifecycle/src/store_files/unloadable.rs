//! Handles files that the store cannot load. The sidecar moves them aside once the data can come
//! from elsewhere, and otherwise leaves them for an administrator.
//!
//! A store with damaged files does not start. It must not start empty while no other node has the
//! data. The files are moved aside, never deleted, once a donor has agreed to a copy or a backup is
//! about to replace them. The store then starts empty and unproven. Until then it keeps trying to
//! load its files, because an administrator may have repaired them.

use dynomite_protocol::store::{Ability, log};
use jiff::Timestamp;

use super::StoreFiles;
use crate::context::Context;
use crate::donor_search::DonorSearch;
use crate::effect::{Command, Why};
use crate::event::{ProcessName, StoreInfo, Unmended};
use crate::reason;
use crate::time::after;
use crate::volume::mebibytes;

/// The backoff before a failed attempt to move the files aside is repeated.
const FAILED_MOVE_BACKOFF: std::time::Duration = std::time::Duration::from_secs(30);

const LAST_RESORTS: &str = "restore a backup, which loses the later writes, or remove the files from \
                            the data volume, which loses all their keys";

#[derive(Clone, Debug)]
pub(super) struct UnloadableFiles {
    said: String,
    /// Why the files could not be moved aside, if that was tried.
    stuck: Option<String>,
    /// Why no replica can be copied, if a donor was asked.
    refusal: Option<String>,
    retry_at: Timestamp,
}

impl StoreFiles {
    /// Checks whether the store exited because it cannot load its files.
    pub(crate) fn handle_store_exit(&mut self, cx: &mut Context) {
        let said = cx.store_process.last_exit();
        if !log::cannot_load(said) {
            return;
        }
        let said = said.to_owned();
        if let Some(files) = &mut self.unloadable {
            files.said = said;
            return;
        }
        let message = format!("the store cannot load its files: {said}");
        cx.warn(reason::FILES_SPOILT, message);
        self.unloadable = Some(UnloadableFiles {
            said,
            stuck: None,
            refusal: None,
            retry_at: cx.now,
        });
    }

    pub(crate) fn handle_check(&mut self, unmended: Option<Unmended>) {
        self.unmended = unmended;
    }

    /// Handles a health check of the store. Once the store has finished loading, its files count as
    /// intact again.
    pub(crate) fn handle_store(&mut self, store: &StoreInfo) {
        self.unloadable.take_if(|_| !store.facts.loading);
        self.modules.handle_store(store);
    }

    /// Has unloadable files moved aside once a donor agrees to a copy, or a restore is about to
    /// replace them. Returns whether the store must stay down.
    pub(crate) fn set_aside(
        &mut self,
        cx: &mut Context,
        search: &mut DonorSearch,
        is_replaced: bool,
    ) -> bool {
        if cx.outbox.is_in_flight(&Command::SetAside) {
            // Keep the store down while the files are being moved, or they would vanish under it.
            return true;
        }
        let Some(files) = &mut self.unloadable else {
            return false;
        };
        let others = !cx.desired.donors().is_empty();
        // Move the files only if the store is known to be down, because it may otherwise be reading
        // them.
        if !cx.store_process.is_down() || !(is_replaced || (others && cx.desired.has_replicas())) {
            return false;
        }
        if files.retry_at > cx.now {
            return true;
        }
        if is_replaced || search.poll(cx).is_some() {
            cx.command(Command::SetAside);
            return true;
        }
        if let Some(refusal) = search.refusal() {
            files.refusal = Some(refusal.to_owned());
        }
        // Another attempt to load the files may take long, so keep the store down until all donors
        // have refused.
        !search.all_refused(cx)
    }

    pub(crate) fn handle_set_aside(&mut self, cx: &mut Context) {
        self.unloadable = None;
        cx.record.files_set_aside(&mut cx.outbox);
        cx.store_process.reset_backoff(cx.now);
        let message = "the store's files were moved aside, into set-aside on the data volume; \
                       the store restarts with the data of a peer or of a backup"
            .to_owned();
        cx.outbox.remedied(cx.now, reason::FILES_SPOILT, message);
    }

    pub(crate) fn handle_not_set_aside(&mut self, cx: &Context, why: &str) {
        if let Some(files) = &mut self.unloadable {
            files.stuck = Some(why.to_owned());
            files.retry_at = after(cx.now, FAILED_MOVE_BACKOFF);
        }
    }

    /// Why the store does not start, if its files are the cause.
    pub(crate) fn unloadable_why(&self, cx: &Context) -> Option<Why> {
        let files = self.unloadable.as_ref()?;
        let said = &files.said;
        let name = ProcessName::Store.name();
        let refusal = files.refusal.as_ref().map(|why| format!(", {why}"));
        let refusal = refusal.unwrap_or_default();
        let dropped = match self.unmended {
            Some(Unmended::NoRoom { needed, free }) if files.stuck.is_none() => {
                let message = format!(
                    "the store's files have a hole, and repairing it needs {} of free space, but the \
                     volume has {}: raise spec.storage.size. The node then starts by itself",
                    mebibytes(needed),
                    mebibytes(free),
                );
                return Some((reason::FILES_SPOILT, message));
            }
            Some(Unmended::Damaged { dropped, total }) => {
                format!("; a repair would drop the last {dropped} of {total} bytes")
            }
            _ => String::new(),
        };
        let message = match &files.stuck {
            Some(why) => format!(
                "the store cannot load its files ({said}) and they cannot be moved aside: {why}"
            ),
            None if log::is_newer_format(said) => format!(
                "the store is older than its files ({said}) and no replica can be copied{refusal}: set \
                 spec.store.image to the store that wrote them, or a later one"
            ),
            None if said.contains(log::UNKNOWN_DATA) => format!(
                "{}, and no replica can be copied{refusal}: give spec.store the modules and the image \
                 that wrote them",
                log::UNKNOWN_DATA
            ),
            None if cx.desired.has_replicas() => format!(
                "the store cannot load its files ({said}{dropped}) and no replica can be copied{refusal}: bring \
                 a replica back; if none can return, see docs/runbooks/node-fails.md"
            ),
            None if !cx.desired.store_has(Ability::RedisReplication) => format!(
                "the store cannot load its files ({said}) and has no replica: {LAST_RESORTS}"
            ),
            None => format!(
                "the store cannot load its files ({said}{dropped}) and has no replica: copy them, and repair \
                 them in the container {name} with redis-check-rdb or redis-check-aof --fix, which \
                 loses the writes after the damage. Otherwise {LAST_RESORTS}"
            ),
        };
        Some((reason::FILES_SPOILT, message))
    }
}
