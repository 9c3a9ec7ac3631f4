//! Moves the store's files aside before a copy, when they may hold writes that the donor does not
//! have.
//!
//! When no replica of a token has a proof, the operator *accepts* the data of the freshest replica
//! and lets it serve. The other replicas copy it, but their files may hold writes that it does not
//! have. After a crash, the checkpoints that the operator compares are incomplete. A node that
//! returned late was not compared at all. The same risk exists when a node copies the home
//! datacenter after its own datacenter has taken writes.
//!
//! ```text
//! the donor's data was accepted after this node had stopped -> stop the store -> move its files -> copy
//!                                                                      no free space `-> copy over them
//! ```
//!
//! For example, node A crashes at 10:00 and stays down. The operator accepts B's data at 10:05, and
//! A returns at 10:10. Nobody has compared A's files with B's, so A keeps them.
//!
//! If the move fails for another reason than free space, the store starts with its files, and the
//! warm-up tries again.

use std::time::Duration;

use dynomite_api::contract::DatacenterId;
use jiff::Timestamp;

use super::StoreFiles;
use crate::context::Context;
use crate::effect::{Command, Why};
use crate::event::ProcessName;
use crate::proof::Prover;
use crate::reason;
use crate::time::after;

const STORE_GRACE_PERIOD: Duration = Duration::from_secs(20);
/// How long the store stays down after its files could not be moved aside. The backoff is needed
/// because each attempt restarts the store.
const FAILED_MOVE_BACKOFF: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum KeepAside {
    /// There is no reason to keep the files.
    #[default]
    Nothing,
    /// The files should be kept, because the donor may be missing some of this node's writes. That
    /// is so if the operator has ordered a merge of diverged replicas, the store was hung or
    /// crashing, or its files are damaged.
    Wanted,
    /// The sidecar is stopping the store and moving its files aside.
    Moves,
    /// The volume has too little free space, so the copy replaces the files.
    NoRoom,
}

impl StoreFiles {
    /// Whether this node's files may hold writes that the donor does not have. `accepted` is when
    /// the operator let the donor's data serve without a proof.
    pub(crate) fn may_have_more(
        &self,
        cx: &Context,
        prover: &Prover,
        accepted: Option<Timestamp>,
    ) -> bool {
        if may_have_more_than_home(cx) {
            return self.keep_aside != KeepAside::NoRoom;
        }
        let (Some(accepted), Some(account)) = (accepted, &cx.record.account) else {
            return false;
        };
        // Compare with the time at which this node's data began to serve, and not when it stopped.
        // A node that was only partitioned may have kept serving after the operator chose the
        // donor.
        let began_before = cx.record.before && account.since.unwrap_or(account.until()) < accepted;
        // The donor has all of this node's writes if the operator compared the two when it chose
        // the donor. That requires a complete checkpoint of this node's writes, and no other reason
        // to keep the files.
        let was_compared = prover.was_unproven_before(accepted);
        let donor_has_all =
            was_compared && account.complete && self.keep_aside != KeepAside::Wanted;
        began_before && !donor_has_all && self.keep_aside != KeepAside::NoRoom
    }

    /// Remembers a reason to keep the store's files, until the data is proven again. The reasons
    /// are a merge of diverged replicas, damaged files, and a store that hangs or crashes. The last
    /// one counts because the operator does not compare such a store's files with those of its
    /// replicas.
    pub(crate) fn track_reason_to_keep(&mut self, cx: &Context, is_proven: bool, is_stuck: bool) {
        let order = cx
            .desired
            .get()
            .and_then(|desired| desired.compare.as_ref());
        let merges = order.is_some_and(|order| order.merge.is_some());
        self.keep_aside = match (self.keep_aside, is_proven) {
            (KeepAside::Wanted | KeepAside::NoRoom, true) => KeepAside::Nothing,
            (KeepAside::Nothing, false) if merges || is_stuck || cx.volume.has_loaded_flaw() => {
                KeepAside::Wanted
            }
            (keeping, _) => keeping,
        };
    }

    pub(crate) fn begin_keep_aside(&mut self, cx: &mut Context) {
        let why = "the ring has recovered without its files";
        cx.record.require_copy(&mut cx.outbox, why);
        self.keep_aside = KeepAside::Moves;
    }

    /// Stops the store and has its files moved aside, if that is due. Returns whether the store
    /// must stay down.
    pub(crate) fn keep_aside(&mut self, cx: &mut Context) -> bool {
        self.failed_move.take_if(|(_, until)| *until <= cx.now);
        if self.keep_aside != KeepAside::Moves {
            return self.failed_move.is_some();
        }
        if cx.stop(ProcessName::Store, STORE_GRACE_PERIOD) && cx.store_process.is_down() {
            cx.command(Command::KeepFiles);
        }
        true
    }

    /// Called when the files have been moved aside. The store then starts empty.
    pub(crate) fn handle_kept(&mut self, cx: &mut Context) {
        self.keep_aside = KeepAside::Nothing;
        cx.record.files_gone();
        cx.record.save(&mut cx.outbox);
        cx.store_process.reset_backoff(cx.now);
        let message = "the store's files were moved into kept-aside on the data volume: they may hold \
                       writes that the serving replica lacks. They are removed after a week, \
                       after this node's next backup, or when the volume is full";
        cx.outbox
            .remedied(cx.now, reason::FILES_KEPT, message.to_owned());
    }

    pub(crate) fn handle_not_kept(&mut self, cx: &mut Context, why: &str) {
        self.keep_aside = KeepAside::Wanted;
        let message = format!(
            "no copy begins, because the store's files may hold unique writes and cannot be moved \
             aside ({why}): check the data volume"
        );
        cx.warn(reason::FILES_KEPT, message.clone());
        self.failed_move = Some((message, after(cx.now, FAILED_MOVE_BACKOFF)));
    }

    pub(crate) fn failed_move_why(&self) -> Option<Why> {
        let (message, _) = self.failed_move.as_ref()?;
        Some((reason::FILES_KEPT, message.clone()))
    }

    pub(crate) fn handle_no_room(&mut self, cx: &mut Context, why: &str) {
        self.keep_aside = KeepAside::NoRoom;
        let message = format!("the store's files cannot be kept beside a copy: {why}");
        cx.warn(reason::FILES_KEPT, message);
    }
}

/// Whether this node's files may hold writes that the home datacenter does not have, when the home
/// is another datacenter.
fn may_have_more_than_home(cx: &Context) -> bool {
    let has_files = cx.record.before && cx.store.last().is_some_and(|it| !it.empty);
    has_files
        && (cx.follows_home() || cx.desired.has_remote_donors())
        && (cx.home_facts().is_some_and(|it| it.has_own_data) || was_written_here(cx))
}

/// Whether this datacenter was the home when the last write in the store's files was made. This
/// uses the checkpoint on disk, because a restarted engine may not know.
fn was_written_here(cx: &Context) -> bool {
    let (Some(desired), Some(account)) = (cx.desired.get(), &cx.record.account) else {
        return false;
    };
    let position = account.received.as_ref().and_then(|it| it.position);
    let epoch = position.unwrap_or_default().elected.term.epoch();
    !epoch.is_named() || epoch.home == DatacenterId::of(&desired.node.datacenter)
}
