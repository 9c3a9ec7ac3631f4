//! Runs one key migration on the leader of the range's old owner (the source), from copying the
//! first key to the end. The leader completes the migration by renaming the *ticket*, a marker key
//! in the store of the new owner (the target).

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::{FailureCause, Progress};
use dynomite_protocol::resp::reply;

use super::assignment::Assignment;
use super::internal_client::InternalClient;
use super::transfer::{Transfer, cause_of};
use super::work::{Failure, Work as _};
use super::worker::Worker;
use super::{Context, ticket};
use crate::guard::{KeyScope, guarded_dump};
use crate::interface::{Now, Protection};
use crate::link::Step;
use crate::store::{SideConnection, carrier};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Copying,
    /// The target has the ticket key, and all data except the latest changes.
    Copied,
    /// The source has asked all engines to hold back their requests for the range.
    Calling,
    /// The source adds checks to its Redis function libraries, so that functions cannot touch keys
    /// of other nodes. This happens only if it has owned all keys so far, and so has not needed the
    /// checks.
    Guarding,
    /// The last client request for the range is committed, and the last changes are being sent to
    /// the target.
    Finishing,
    Completed,
}

#[derive(Debug)]
pub(super) struct Source {
    worker: Worker<Transfer>,
    stage: Stage,
    /// Sends the request that ends a stage. Each request is tagged with the stage that follows if
    /// it succeeds.
    client: InternalClient<Stage>,
}

impl Source {
    pub(super) fn new(cx: &Context<'_>, of: &Assignment, term: Term) -> Self {
        let transfer = Transfer::new(cx.lower.now, of.range.clone(), of.is_target_new);
        Self {
            worker: Worker::new(cx, transfer, of.epoch, term, Some(of.target_in_its_term())),
            stage: Stage::Copying,
            client: InternalClient::default(),
        }
    }

    pub(super) fn stage(&self) -> Stage {
        self.stage
    }

    pub(super) fn progress(&self, now: Now) -> Progress {
        self.worker.work().progress(now)
    }

    pub(super) fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        self.worker.work_mut().set_rate(bytes_per_second);
    }

    pub(super) fn take_answer(&mut self, number: u64, answer: &Bytes) {
        self.worker.take_answer(number, answer);
        self.client.take_answer(number, answer);
    }

    /// Advances the key migration. `reached` is the handover step that all engines of the ring have
    /// reached, including this engine.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        store: &mut SideConnection,
        of: &Assignment,
        reached: Step,
    ) -> Result<(), Failure> {
        for effects in cx.replication.moves().take_tapped_effects() {
            if self.stage < Stage::Calling || cx.protections.has(Protection::LastChanges) {
                self.worker
                    .work_mut()
                    .take_effects(cx.lower.now, &effects)?;
            }
        }
        if let Some((next, answer)) = self.client.next_answer() {
            if next == Stage::Guarding {
                self.guard_libraries(cx, &answer)?;
            } else {
                check(&answer)?;
            }
            self.stage = next;
            if next == Stage::Finishing {
                self.worker.work_mut().finish();
            }
        }
        // Send no more values once the final `RENAME` is on its way. That command completes the
        // migration, and clients may then write to the target.
        let is_last = self.stage == Stage::Finishing && !self.client.is_idle();
        if is_last || self.stage == Stage::Completed {
            return Ok(());
        }
        self.worker.advance(cx, store)?;
        if self.client.is_idle() {
            self.begin_next_stage(cx, of, reached);
        }
        Ok(())
    }

    /// Replaces the Redis function libraries with versions that check which keys they touch. This
    /// overwrites no change by a client, because such changes are held back at this stage. The
    /// migration then copies the new libraries to the target.
    fn guard_libraries(&mut self, cx: &mut Context<'_>, answer: &Bytes) -> Result<(), Failure> {
        if answer.starts_with(b"-ERR unknown command") {
            return Ok(());
        }
        check(answer)?;
        let dump = reply::string(answer).unwrap_or_default();
        let scope = KeyScope::Declared(cx.lower.settings.placement.hash_tag);
        let guarded = guarded_dump(&dump, scope);
        let advice =
            "the function libraries exceed 8 MiB: delete some, and load them again afterwards";
        let guarded = guarded.ok_or_else(|| Failure::new(FailureCause::UnmovableKey, advice))?;
        if guarded != dump {
            let write = carrier::restore_libraries(&guarded);
            self.client
                .send(cx, self.worker.own_address(), &write, Stage::Finishing);
        }
        Ok(())
    }

    fn begin_next_stage(&mut self, cx: &mut Context<'_>, of: &Assignment, reached: Step) {
        let (transfer, target) = (self.worker.work(), of.target_in_its_term());
        match self.stage {
            Stage::Copying if transfer.is_caught_up() => {
                let [ticket, _] = ticket::names(of.epoch);
                self.client
                    .ask(cx, target, &[b"SET", &ticket, b"1"], Stage::Copied);
            }
            Stage::Copied if reached >= Step::Prepared && transfer.is_caught_up() => {
                self.stage = Stage::Calling;
            }
            Stage::Calling if reached == Step::Closed && of.is_source_alone => {
                self.client.ask(
                    cx,
                    self.worker.own_address(),
                    &[b"FUNCTION", b"DUMP"],
                    Stage::Guarding,
                );
            }
            // Send a `PING` through the log. Its answer proves that this replica is still the
            // leader, and arrives after the effects of all earlier requests.
            Stage::Calling | Stage::Guarding if reached == Step::Closed => {
                self.client
                    .ask(cx, self.worker.own_address(), &[b"PING"], Stage::Finishing);
            }
            Stage::Finishing if transfer.is_done() => {
                let [ticket, given] = ticket::names(of.epoch);
                self.client
                    .ask(cx, target, &[b"RENAME", &ticket, &given], Stage::Completed);
            }
            _ => {}
        }
    }
}

fn check(answer: &[u8]) -> Result<(), Failure> {
    if !reply::is_error(answer) {
        return Ok(());
    }
    let cause = if answer.starts_with(b"-OOM") {
        FailureCause::TargetFull
    } else {
        cause_of(answer)
    };
    let message = if answer.starts_with(b"-ERR no such key") {
        "a node has given up waiting for the handover, or the target evicts keys".to_owned()
    } else {
        format!("the handover has failed: {}", Gist::of_answer(answer))
    };
    Err(Failure::new(cause, message).quoting(answer.trim_ascii_end()))
}
