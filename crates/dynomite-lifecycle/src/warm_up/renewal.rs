//! Prepares the resync of a stale replica, which is called a *renewal*. The node finds a donor,
//! leaves the Service's endpoints, puts its engine on standby, and drops its proof.
//!
//! ```text
//!   Open --writes missed--> Ask --a donor agrees--> Quiet --clients drained--> Standby --> Unproven
//!                           ^  `--no donor agrees: keep serving, ask again later--'
//! ```
//!
//! The operator tells a node that it has missed writes, including writes that its store refused.
//! Such a node is worse than its replicas, but better than nothing. So it keeps serving until a
//! complete donor has agreed to a copy. For example, the volumes of replicas fill at about the same
//! time. If each replica dropped its proof for that, no replica would be left to read or to copy.
//! The operator lets only one replica of a token leave at a time.
//!
//! If the engines give writes no sequence numbers, the operator does not learn of missed writes.
//! Then a node whose store refuses writes drops its proof by itself, but only when every replica
//! agrees to be copied. That agreement shows that no replica is out of service, or about to leave
//! for the same reason. The node does not wait for its clients to drain, because they get errors
//! here and another rack would serve them.
//!
//! The operator's instruction to resync (`Distrust`) refers to one specific proof, so it does not
//! apply to the proof from the next copy.

use std::time::Duration;

use dynomite_api::contract::EngineState;
use jiff::Timestamp;

use super::WarmUps;
use crate::context::Context;
use crate::donor_search::DonorSearch;
use crate::drain::ClientDrain;
use crate::effect::{Command, Why};
use crate::process::complains;
use crate::proof::Next;
use crate::reason;
use crate::record::ProofRecord;
use crate::time::elapsed;

/// After this long, the node drops its proof even if the engine is not on standby. Dropping the
/// proof fences the store from the engine.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(1);

/// The progress of a serving node that is dropping its proof in order to resync.
#[derive(Clone, Debug, Default)]
pub(crate) struct Renewal {
    /// Why the node has missed writes; `None` while it keeps its proof.
    why: Option<String>,
    step: RenewalStep,
    /// How many donors refused before one agreed.
    refusals: u32,
}

#[derive(Clone, Debug, Default)]
enum RenewalStep {
    #[default]
    Ask,
    /// Clients move to other nodes, and open requests finish. Other racks answer reads.
    Quiet(ClientDrain),
    /// The engine has been told to go on standby.
    Standby { since: Timestamp },
}

impl Renewal {
    /// Cancels the resync, whatever step it has reached.
    pub(crate) fn cancel(&mut self) {
        *self = Self::default();
    }

    /// Whether the node has begun to leave the Service's endpoints.
    pub(crate) fn is_leaving(&self) -> bool {
        !matches!(self.step, RenewalStep::Ask)
    }

    pub(crate) fn why(&self, search: &DonorSearch) -> Option<Why> {
        let why = self.why.as_ref()?;
        if self.is_leaving() {
            let message = format!("leaves the endpoints to warm up again: {why}");
            return Some((reason::WRITES_MISSED, message));
        }
        let refusal = match search.refusal() {
            None => "a donor is being asked".to_owned(),
            Some(refusal) => format!("no donor yet: {refusal}"),
        };
        let message =
            format!("serves what it has until a complete replica can be copied: {why}; {refusal}");
        Some((reason::WRITES_MISSED, message))
    }

    /// Takes one step towards dropping the proof, if the node has missed writes.
    pub(crate) fn advance(
        &mut self,
        cx: &mut Context,
        search: &mut DonorSearch,
        warm_ups: &mut WarmUps,
        proof: &ProofRecord,
    ) -> Option<Next> {
        let complaint = refused_writes(cx);
        let alone = complaint.is_some();
        let distrusted = cx.desired.distrust(proof).map(|distrust| distrust.why);
        let Some(why) = complaint.or(distrusted) else {
            let engine = cx.engine.fresh().map(|info| &info.facts);
            let resumes = engine.filter(|facts| facts.state == EngineState::Resuming);
            if self.is_leaving()
                && let Some(facts) = resumes
            {
                // The resync was called off. Return the engine to NORMAL, because it has accepted
                // every write meanwhile. But wait until it is connected to its store, because it
                // buffers writes until then.
                if facts.store_connected.unwrap_or(true) {
                    cx.command(Command::EngineState(EngineState::Normal));
                }
            } else {
                self.cancel();
            }
            return None;
        };
        let gives_up = match &mut self.step {
            RenewalStep::Ask => search.poll(cx).is_some_and(|refusals| {
                self.refusals = refusals;
                if !alone {
                    self.step = RenewalStep::Quiet(ClientDrain::new(cx));
                }
                alone && search.all_agreed(cx)
            }),
            RenewalStep::Quiet(clients) => {
                redirect_reads(cx);
                if clients.poll(cx) && !is_merging(cx) {
                    self.step = RenewalStep::Standby { since: cx.now };
                }
                false
            }
            RenewalStep::Standby { since } => {
                let is_over = cx.stands_by() || elapsed(cx.now, *since) >= STANDBY_TIMEOUT;
                if !is_over {
                    cx.command_standby();
                }
                is_over
            }
        };
        if gives_up {
            // Start the warm-up with the donor that agreed.
            warm_ups.failed = self.refusals;
            if let Some(order) = &mut warm_ups.order {
                order.note_last_writes(cx);
            }
            return Some(give_up_proof(cx, &why));
        }
        self.why = Some(why);
        None
    }
}

/// The error with which the store refuses writes, if the node must act on it by itself. That is so
/// if the node has replicas and writes have no sequence numbers, because the operator then cannot
/// detect missed writes.
fn refused_writes(cx: &Context) -> Option<String> {
    let unheard = cx.desired.has_replicas() && !cx.numbers_writes();
    let store = cx.store.last().filter(|it| unheard && complains(it))?;
    let complaint = store.facts.complaint.as_ref()?;
    Some(format!("its store refuses writes: {complaint}"))
}

/// Whether a replica is about to take over this node's unreplicated writes. The node may have
/// accepted them in a partition, after it was told to resync.
fn is_merging(cx: &Context) -> bool {
    cx.order_facts().is_some_and(|facts| {
        let lone = facts
            .lone_writes
            .filter(|it| it.count > 0 && it.hears_taker);
        lone.is_some() && !facts.is_in_step() && !facts.apart
    })
}

/// Tells the engine to send reads to another rack, which has the missed writes. The engine keeps
/// accepting writes.
fn redirect_reads(cx: &mut Context) {
    if cx.numbers_writes() && cx.engine_state() == Some(EngineState::Normal) {
        cx.command(Command::EngineState(EngineState::Resuming));
    }
}

/// Drops the proof of a node that has missed writes. Only a copy brings those writes back.
pub(crate) fn give_up_proof(cx: &mut Context, why: &str) -> Next {
    cx.record.require_copy(&mut cx.outbox, why);
    Next::Unproven(reason::WRITES_MISSED, format!("gave up its proof: {why}"))
}
