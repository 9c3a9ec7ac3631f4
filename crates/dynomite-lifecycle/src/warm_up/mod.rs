//! Runs a node's warm-up: the store copies a snapshot of a donor, and then follows the donor's
//! replication stream.
//!
//! [`WarmUp`] is one attempt, and answers each event with an [`Outcome`]. [`WarmUps`] chooses the
//! donor, and turns that outcome into a proof or a retry.
//!
//! - `attempt`: the steps of one attempt
//! - `copy`, `cut`: the running copy, and the cut-over to live writes
//! - `fill`: the key-by-key copy of a store without a replication stream
//! - `resumption`: catching up from the node's own files instead of copying
//! - `rejoin`: serving those files in a leaderless ring, if no donor has all their writes
//! - `renewal`: dropping a proof and resyncing after missed writes

mod attempt;
mod copy;
mod cut;
mod fill;
mod rejoin;
mod renewal;
mod resumption;

use std::time::Duration;

use dynomite_api::contract::{ProofKind, REASON_COPIED, REASON_RESUMED, Remedy};
use dynomite_protocol::backoff::doubled;
use jiff::Timestamp;

use crate::context::Context;
use crate::donor_search::round_backoff;
use crate::process::CopyProgress;
use crate::proof::{Next, OpeningCause, Prover, Rejoin, new_proof, usable_grant};
use crate::reason;
use crate::record::ProofRecord;
use crate::time::elapsed;
use attempt::Step;
use copy::STALL_TIMEOUT;
use rejoin::{RenewalOrder, account_to_protect};
use resumption::{resuming_why, source_of_resumption};

pub(crate) use attempt::WarmUp;
pub(crate) use fill::{FillStep, fills_by_key};
pub(crate) use renewal::{Renewal, give_up_proof};
pub(crate) use resumption::{check_resumable, track_resumable};

/// The backoff after an attempt in which the store kept restarting the full sync. Such an attempt
/// costs the donor several forks, so the backoff doubles each time.
const NOT_TAKEN_BACKOFF: Duration = Duration::from_secs(10);
/// The cap on that backoff, so that the node retries soon after its store has enough space again.
const MAX_NOT_TAKEN_BACKOFF: Duration = Duration::from_mins(2);

/// The delay before a lagging donor is checked again. A donor reports its position about this
/// often.
const LAGGING_DONOR_BACKOFF: Duration = Duration::from_secs(1);

/// How long a former leader waits for its followers to elect a new leader. After that it resumes
/// from its own files, and the other replicas must copy it.
const ELECTION_WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// What an event means for the running warm-up attempt.
pub(crate) enum Outcome {
    Stay,
    Advance(Step),
    /// The store has loaded the snapshot, and follows the donor's stream.
    Loaded,
    /// The attempt with this donor has failed.
    Fail(&'static str, String),
    /// The attempt ends through no fault of the donor.
    Abort(&'static str, String),
    /// The donor does not yet have all the writes in this node's files.
    DonorLags,
    /// The node was the leader before a power cut. It should wait, because its followers can elect
    /// a new leader without it.
    FollowersElect,
    /// The store's files must be moved aside before the copy, because they may hold writes that the
    /// donor does not have.
    KeepFiles,
    /// The store has caught up from its own files, by fetching this many log entries.
    Resumed(u64),
    NotResumed(String),
    /// No donor has all the writes in this node's data, so the node serves its own data again.
    Rejoined(Box<Rejoin>),
    CutFailed,
    /// The copy is complete. The flag is `true` if the cut-over to live writes was exact, so that
    /// each write was applied once.
    Copied(OpeningCause, bool),
}

/// The state that is kept from one warm-up attempt to the next.
#[derive(Clone, Debug, Default)]
pub(crate) struct WarmUps {
    /// The number of attempts that have failed since the node last had a proof.
    failed: u32,
    /// How many of those attempts failed because the copied data differed from the donor's.
    differing_copies: u32,
    /// The number of consecutive copies that the store did not finish loading.
    not_taken: u32,
    /// Since when this former leader has been waiting for its followers to elect a new leader.
    awaits_election_since: Option<Timestamp>,
    last: Option<Remedy>,
    /// Set while the operator tells the node to drop its proof and resync.
    order: Option<Box<RenewalOrder>>,
}

impl WarmUps {
    /// Starts a warm-up from the best donor that has not failed in this round of attempts. Returns
    /// `None` while the node is backing off, or waits for its turn to copy.
    pub(crate) fn begin(&self, cx: &mut Context, prover: &Prover) -> Option<WarmUp> {
        // Only a full copy waits for its turn, because resuming from the node's own files costs the
        // donor nothing.
        let copies = cx.record.why_copy(&cx.desired).is_some();
        let not_before = cx.desired.get()?.copy_not_before.filter(|_| copies);
        if prover.pauses(cx.now) || not_before.is_some_and(|turn| cx.now < turn) {
            return None;
        }
        let (donor, step) = match source_of_resumption(cx) {
            Some(home) => (home, Step::Resume { is_asked: false }),
            None => (
                // Stay with the same donor after a copy that this node's store failed to load. The
                // fault is this node's, and a refusal from another donor would hide that fault.
                cx.desired
                    .donor_in_turn(self.failed.saturating_sub(self.not_taken))?
                    .clone(),
                Step::Connect,
            ),
        };
        let (reason, message) = if copies {
            (reason::COPYING, format!("copying {}", donor.name))
        } else {
            resuming_why(cx)
        };
        cx.inform(reason, message);
        Some(WarmUp {
            own_account: account_to_protect(cx, prover, self.order.as_deref()).map(Box::new),
            order: self.order.clone().filter(|it| it.names(&donor)),
            donor,
            attempt: self.failed.saturating_add(1),
            differing_copies: self.differing_copies,
            began: cx.now,
            donor_run: String::new(),
            donor_history: String::new(),
            donor_keys: 0,
            progress: CopyProgress::new(cx.now),
            lag: None,
            least_lag: None,
            donor_bytes: 0,
            copies_since: None,
            copies_before: None,
            stall_timeout: STALL_TIMEOUT,
            donor_seen: cx.now,
            followed: false,
            exposed_at: None,
            cuts: 0,
            trouble: None,
            unaware: Vec::new(),
            introduced: false,
            plain: false,
            is_ahead: false,
            is_partial: false,
            replicas_had: Vec::new(),
            rejected_effects: 0,
            step,
        })
    }

    pub(crate) fn handle_outcome(
        &mut self,
        cx: &mut Context,
        prover: &mut Prover,
        attempt: &mut WarmUp,
        outcome: Outcome,
    ) -> Option<Next> {
        Some(match outcome {
            Outcome::Stay => return None,
            Outcome::Advance(step) => {
                attempt.step = step;
                Next::Step
            }
            Outcome::Loaded => {
                self.not_taken = 0;
                attempt.step = Step::follow(cx.now, cx.now);
                Next::Step
            }
            Outcome::Fail(reason, why) => self.give_up_donor(cx, attempt, reason, &why),
            Outcome::Abort(reason, message) => Next::Unproven(reason, message),
            Outcome::CutFailed => {
                let (reason, why) = attempt.undo_cut(cx)?;
                self.give_up_donor(cx, attempt, reason, &why)
            }
            Outcome::DonorLags => {
                let message = format!(
                    "the copy begins when {} has all writes of this node's files",
                    attempt.donor.name
                );
                Next::Backoff(LAGGING_DONOR_BACKOFF, reason::COPYING, message)
            }
            Outcome::FollowersElect => {
                let since = *self.awaits_election_since.get_or_insert(cx.now);
                if elapsed(cx.now, since) < ELECTION_WAIT_TIMEOUT {
                    let message = "the node was the leader, so it copies once its followers have elected a new leader";
                    return Some(Next::Backoff(
                        LAGGING_DONOR_BACKOFF,
                        reason::COPYING,
                        message.to_owned(),
                    ));
                }
                attempt.step = Step::Resume { is_asked: false };
                Next::Step
            }
            Outcome::KeepFiles => {
                let message = "the files of the store are kept aside, because they may hold writes \
                               that the copy lacks";
                Next::KeepFiles(message.to_owned())
            }
            Outcome::Copied(cause, is_exact) => {
                let proof = new_proof(cx, ProofKind::WarmUp, Some(is_exact))?;
                cx.record.set_partial(attempt.is_partial);
                let next = prover.prove(cx, proof, cause)?;
                if let Some(why) = cx.record.why_copy(&cx.desired) {
                    let message = format!("has copied {}, because {why}", attempt.donor.name);
                    self.report_success(cx, REASON_COPIED, message);
                }
                cx.outbox.open_stream();
                next
            }
            Outcome::Resumed(entries) => {
                let proof = new_proof(cx, ProofKind::WarmUp, Some(true))?;
                let message = format!(
                    "has resumed from its own files, which lacked only {entries} entries of the log"
                );
                self.report_success(cx, REASON_RESUMED, message);
                prover.prove(cx, proof, OpeningCause::Resumption)?
            }
            Outcome::Rejoined(rejoin) => {
                let proof = new_proof(cx, ProofKind::WarmUp, None)?;
                let next = prover.prove(cx, proof, OpeningCause::Rejoin(rejoin))?;
                let message = "has kept its own data, because no donor is known to have all of its \
                               writes; it lacks the writes made while it was down until it warms up again";
                self.report_success(cx, REASON_RESUMED, message.to_owned());
                next
            }
            Outcome::NotResumed(why) => {
                cx.record.require_copy(&mut cx.outbox, &why);
                if attempt.is_ahead {
                    let why = format!(
                        "it may lack writes that this node has on its disk, and this node cannot resume, because {why}"
                    );
                    return Some(self.give_up_donor(cx, attempt, reason::DONOR_UNAVAILABLE, &why));
                }
                // Reset the failure count, because a failed resumption is no refusal by a donor.
                self.failed = 0;
                let message = format!("the node copies a replica, because {why}");
                Next::Unproven(reason::COPYING, message)
            }
        })
    }

    /// Abandons this donor. The next donor is tried, after a backoff if all donors have failed.
    fn give_up_donor(
        &mut self,
        cx: &Context,
        attempt: &WarmUp,
        reason: &'static str,
        why: &str,
    ) -> Next {
        let message = format!("copying {}: {why}", attempt.donor.name);
        self.failed = self.failed.saturating_add(1);
        self.differing_copies += u32::from(reason == reason::COPY_DIFFERS);
        let donors = cx.desired.donors_in_round();
        let grant = cx.store.last().and_then(|store| usable_grant(cx, store));
        let pause = if grant.is_some() {
            // Do not back off, because the operator has meanwhile permitted the node to serve
            // without a donor. The token may be down until the node uses that permission.
            Duration::ZERO
        } else if reason == reason::COPY_NOT_TAKEN {
            // Back off at once, because the store would fail to load any other donor's copy too.
            self.not_taken = self.not_taken.saturating_add(1);
            doubled(NOT_TAKEN_BACKOFF, self.not_taken - 1, MAX_NOT_TAKEN_BACKOFF)
        } else if self.failed.is_multiple_of(donors) {
            let rounds = (self.failed / donors).min(10);
            round_backoff(rounds)
        } else {
            Duration::ZERO
        };
        Next::Backoff(pause, reason, message)
    }

    fn report_success(&mut self, cx: &mut Context, reason: &'static str, message: String) {
        cx.inform(reason, format!("the node {message}"));
        self.last = Some(Remedy {
            reason: reason.to_owned(),
            message,
            at: cx.now,
        });
    }

    /// Records which writes the node has at the moment when the operator tells it to drop its proof
    /// and resync.
    pub(crate) fn track_order(&mut self, cx: &Context, proof: &ProofRecord) {
        match cx.desired.distrust(proof) {
            None => self.order = None,
            Some(_) if self.order.is_some() => {}
            Some(distrust) => self.order = RenewalOrder::new(cx, &distrust).map(Box::new),
        }
    }

    /// Forgets the last successful warm-up, because its proof could not be saved.
    pub(crate) fn forget_success(&mut self) {
        self.last = None;
    }

    pub(crate) fn failed(&self) -> u32 {
        self.failed
    }

    /// Resets the failure counts once the node has its data, so that the next warm-up starts
    /// without a backoff.
    pub(crate) fn reset(&mut self, cx: &mut Context, prover: &mut Prover) {
        (self.failed, self.differing_copies) = (0, 0);
        (self.not_taken, self.awaits_election_since) = (0, None);
        prover.forget_failure();
        cx.record.forget_why_copy();
    }

    /// How the last warm-up got the data.
    pub(crate) fn last(&self) -> Option<&Remedy> {
        self.last.as_ref()
    }
}
