//! Files that the store cannot load: moved aside once the data can come from elsewhere, otherwise
//! left for a person.
//!
//! A store with damaged files does not start. It must not start empty while no other node has the
//! data. The files are moved aside, never deleted, once a donor has agreed to a copy or a backup is
//! about to replace them. The store then starts empty and unproven. Until then it keeps trying its
//! files, because a person may have repaired them.

use dynomite_protocol::store::{Ability, log};
use jiff::Timestamp;

use crate::effect::Command;
use crate::event::ProcessName;
use crate::health::readiness::Why;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::time::after;

/// The pause before a failed move is retried.
const PAUSE: std::time::Duration = std::time::Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct UnloadableFiles {
    said: String,
    /// Why the move failed, if it was tried.
    stuck: Option<String>,
    /// Why no replica can be copied, if a donor was asked.
    refusal: Option<String>,
    retry_at: Timestamp,
}

impl Lifecycle {
    /// Checks whether the store ended because it cannot load its files.
    pub(crate) fn note_spoilt_files(&mut self, now: Timestamp) {
        let said = self.store_process.last_exit();
        if !log::cannot_load(said) {
            return;
        }
        let said = said.to_owned();
        if let Some(spoilt) = &mut self.files.unloadable {
            spoilt.said = said;
            return;
        }
        let message = format!("the store cannot load its files: {said}");
        self.note(true, reason::FILES_SPOILT, message);
        self.files.unloadable = Some(UnloadableFiles {
            said,
            stuck: None,
            refusal: None,
            retry_at: now,
        });
    }

    /// Has the files moved aside once a donor agrees or a restore replaces them. Returns whether
    /// the store must stay down.
    pub(crate) fn rescue_files(&mut self, now: Timestamp) -> bool {
        if self.commands.is_in_flight(&Command::SetAside) {
            // The files would be moved from under a store that starts now.
            return true;
        }
        let Some(spoilt) = &self.files.unloadable else {
            return false;
        };
        let waits = spoilt.retry_at > now;
        let others = !self.donors().is_empty();
        let is_replaced = self.replaces_files();
        // A store that is not known to be down may be reading the files.
        if !self.store_process.is_down() || !(is_replaced || (others && self.has_replicas())) {
            return false;
        }
        if waits {
            return true;
        }
        if is_replaced || self.find_donor(now).is_some() {
            self.command(now, Command::SetAside);
            return true;
        }
        let refusal = self.search_refusal().map(str::to_owned);
        if let (Some(refusal), Some(spoilt)) = (refusal, &mut self.files.unloadable) {
            spoilt.refusal = Some(refusal);
        }
        // Reading the files again may take long, so all donors are asked first.
        !self.all_donors_refused()
    }

    pub(crate) fn files_set_aside(&mut self, now: Timestamp) {
        self.files.unloadable = None;
        // The volume now holds no data of this node. A node without replicas must not accept it as
        // its own.
        (self.record.set_aside, self.record.before) = (true, false);
        self.record.account = None;
        self.rule_out_resumption("its store could not load its files");
        self.save();
        self.store_process.reset_backoff(now);
        let message = "the store's files were moved aside, into set-aside on the data volume; \
                       the store restarts with the data of a peer or of a backup"
            .to_owned();
        self.remedied(now, reason::FILES_SPOILT, message);
    }

    pub(crate) fn files_not_set_aside(&mut self, now: Timestamp, why: &str) {
        if let Some(spoilt) = &mut self.files.unloadable {
            spoilt.stuck = Some(why.to_owned());
            spoilt.retry_at = after(now, PAUSE);
        }
    }

    /// Why the store does not start, if its files are the cause.
    pub(crate) fn spoilt_why(&self) -> Option<Why> {
        let spoilt = self.files.unloadable.as_ref()?;
        let name = ProcessName::Store.name();
        let refusal = spoilt.refusal.as_ref().map(|why| format!(", {why}"));
        let refusal = refusal.unwrap_or_default();
        let message = match &spoilt.stuck {
            Some(why) => format!(
                "the store cannot load its files ({}) and they cannot be moved aside: {why}",
                spoilt.said
            ),
            None if log::is_newer_format(&spoilt.said) => format!(
                "the store is older than its files ({}) and no replica can be copied{refusal}: set \
                 spec.store.image to the store that wrote them, or a later one",
                spoilt.said
            ),
            None if !self.store_has(Ability::RedisReplication) => format!(
                "the store cannot load its files ({}) and no replica can be copied{refusal}: bring \
                 a replica back, restore a backup, or remove them from the data volume to begin \
                 without them",
                spoilt.said
            ),
            None => format!(
                "the store cannot load its files ({}) and no replica can be copied{refusal}: repair \
                 them in the container {name} with redis-check-aof --fix or redis-check-rdb, bring \
                 a replica back, restore a backup, or remove them from the data volume to begin \
                 without them",
                spoilt.said
            ),
        };
        Some((reason::FILES_SPOILT, message))
    }
}
