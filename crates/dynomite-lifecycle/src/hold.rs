//! Implements a *hold*, which is a maintenance mode. A held node leaves the Service's endpoints,
//! puts its engine on standby, and keeps its data.
//!
//! ```text
//!            hold requested              clients drained          engine on standby
//!   Open ----------------------> Quiet ------------------> Standby ------> Held
//!     ^                            |                          |             |
//!     +------- released -----------+      released, no write missed         |
//!     +--------------- (by way of Opening) ---------------------------------+
//!   Unproven <----------- released, but writes were missed -----------------+
//! ```
//!
//! The operator holds a node through the node's desired state. An administrator holds one pod
//! through the legacy REST calls that stop its store or engine.
//!
//! When all nodes of the datacenter are held together, no node takes a write. The proof stays
//! valid, and the node may be copied. A node that was held alone has missed writes and comes back
//! through a warm-up, unless it has no replicas. A hold also keeps an unproven node out of service.
//!
//! For example, a restore holds all three racks and is cancelled before it loads: each node reopens
//! at once. If only one node was held, the other two racks took writes, and that node warms up.

use std::time::Duration;

use crate::context::Context;
use crate::drain::{ClientDrain, ENGINE_GRACE_PERIOD};
use crate::event::{ProcessCall, ProcessName};
use crate::proof::{Next, OpeningCause, breach};
use crate::reason;
use crate::record::{ProofRecord, Stopped};
use crate::warm_up::give_up_proof;

/// How long the store gets to save its data when it is stopped.
const STORE_GRACE_PERIOD: Duration = Duration::from_secs(20);

/// The steps by which a node goes out of service, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
enum HoldStep {
    /// Clients move to other nodes, and open requests finish.
    Quiet(ClientDrain),
    /// The sidecar puts the engine on standby.
    Standby,
    Held,
}

#[derive(Clone, Debug)]
pub(crate) struct Hold {
    proof: ProofRecord,
    step: HoldStep,
    /// Whether the node is still in sync, because no other node can have accepted writes since this
    /// engine went to standby.
    in_sync: bool,
}

impl Hold {
    /// Begins to take a serving node out of service, if the operator or an administrator has
    /// requested that.
    pub(crate) fn begin(cx: &mut Context, proof: &ProofRecord) -> Option<Self> {
        let (reason, message) = cx.hold_why()?;
        cx.outbox.abandon();
        cx.inform(reason, message);
        Some(Self {
            proof: proof.clone(),
            step: HoldStep::Quiet(ClientDrain::new(cx)),
            in_sync: !cx.is_held_alone(),
        })
    }

    pub(crate) fn without_clients(proof: ProofRecord, in_sync: bool) -> Self {
        Self {
            proof,
            step: HoldStep::Standby,
            in_sync,
        }
    }

    pub(crate) fn proof(&self) -> &ProofRecord {
        &self.proof
    }

    pub(crate) fn is_in_sync(&self) -> bool {
        self.in_sync
    }

    /// Whether the clients have drained, and the engine was seen on standby.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.step == HoldStep::Held
    }

    pub(crate) fn allows_load(&self, cx: &Context) -> bool {
        self.is_at_rest() && cx.hold_request().is_some_and(|it| it.store_runs)
    }

    /// Ends the hold (the time out of service) if the node has lost its proof, or if nobody
    /// requests the hold any more.
    pub(crate) fn try_end(&self, cx: &mut Context) -> Option<Next> {
        if let Some((reason, message)) = breach(cx, &self.proof) {
            return Some(Next::Unproven(reason, message));
        }
        if let Some(distrust) = cx.desired.distrust(&self.proof) {
            // Drop the proof at once, without waiting for a donor, because the node serves no
            // client anyway.
            return Some(give_up_proof(cx, &distrust.why));
        }
        if cx.hold_request().is_some() {
            return None;
        }
        cx.record.end_hold(&mut cx.outbox);
        let missed = "it was held while the other nodes took writes";
        Some(match self.step {
            HoldStep::Quiet(_) => Next::Open(self.proof.clone()),
            _ if self.in_sync => Next::Opening(self.proof.clone(), OpeningCause::InSync),
            _ => Next::Unproven(reason::HELD, missed.to_owned()),
        })
    }

    pub(crate) fn advance(&mut self, cx: &mut Context) -> Option<Next> {
        let next = match &mut self.step {
            HoldStep::Quiet(clients) => clients.poll(cx).then_some(HoldStep::Standby),
            HoldStep::Standby if cx.stands_by() => Some(HoldStep::Held),
            HoldStep::Standby | HoldStep::Held => {
                cx.command_standby();
                None
            }
        };
        let in_sync = self.in_sync && !cx.is_held_alone();
        if in_sync != self.in_sync || next == Some(HoldStep::Standby) {
            cx.record.hold(&mut cx.outbox, self.proof.since, in_sync);
        }
        self.in_sync = in_sync;
        self.step = next?;
        Some(Next::Step)
    }
}

/// Saves a REST call that stops or starts a process in the node record (the sidecar's state file).
/// `Lifecycle::supervise` reads it there, and stops or starts the process.
pub(crate) fn handle_rest_call(cx: &mut Context, call: ProcessCall, by: String) {
    let caller = Stopped { by, at: cx.now };
    if cx.record.apply_call(cx.desired.pod_uid(), call, caller) {
        cx.record.save(&mut cx.outbox);
        let message = match cx.hold_why() {
            Some((_, why)) => why,
            None => "nothing is stopped by REST any more".to_owned(),
        };
        cx.inform(reason::STOPPED_BY_REST, message);
    }
}

pub(crate) fn keep_down(cx: &mut Context, name: ProcessName) {
    let grace = match name {
        ProcessName::Store => STORE_GRACE_PERIOD,
        ProcessName::Engine => ENGINE_GRACE_PERIOD,
    };
    cx.stop(name, grace);
}
