//! Shuts the node down gracefully, with connection draining.
//!
//! The node leaves the endpoints, hands over leadership, and finishes open requests. It puts the
//! engine on standby, and passes its unreplicated writes to another replica. Then it stops the
//! engine and the store. Last, it saves the *account*: the checkpoint of which writes the store's
//! files hold.

use std::time::Duration;

use dynomite_api::contract::{Account, ConsistencyLevel, EngineState, OrderFacts, Persistence};
use dynomite_protocol::order::{LoneWrites, Loss};
use jiff::Timestamp;

use crate::context::Context;
use crate::effect::{Command, NodeEffect};
use crate::event::ProcessName;
use crate::proof::{Next, breach, last_account};
use crate::reason;
use crate::record::ProofRecord;
use crate::time::elapsed;

/// The clients count as drained after this long without a new or open request.
const QUIET_WINDOW: Duration = Duration::from_secs(1);
/// The longest wait for clients to drain. Remaining clients keep their connections until the engine
/// exits.
const CLIENT_DRAIN_TIMEOUT: Duration = Duration::from_secs(6);
/// The longest wait for a leader to hand over leadership while it still serves. Its engine learns
/// of the shutdown within a second, and then gives open `WATCH` transactions another second.
const YIELD_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest wait for the store to write freshly copied data to its files. Until then, nothing on
/// the volume records which writes the node has, so a recovery after a loss of all replicas would
/// ignore them.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// After this long, an engine that does not go to standby is stopped anyway. The shutdown then
/// counts as a crash, so this must allow for a machine on which many pods stop at once.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(5);
/// This long after the shutdown begins, the node stops trying to pass its unreplicated `DC_ONE`
/// writes to another replica. The store needs the rest of the pod's grace period to save.
const MERGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a leader needs on standby to hand over leadership, and to learn which log entries its
/// successor has.
const HANDOVER_DURATION: Duration = Duration::from_secs(2);
/// How long the operator may need to read the status report of a terminating pod.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// How long the engine gets to exit. It has nothing to save.
pub(crate) const ENGINE_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// How long the store gets to save its data. The launcher (the store's parent process) caps this at
/// the rest of the pod's grace period.
const STORE_GRACE_PERIOD: Duration = Duration::from_mins(2);

#[derive(Clone, Debug)]
pub(crate) struct Drain {
    begun: Timestamp,
    /// Whether the sidecar itself exits afterwards.
    exit: bool,
    /// When the node got the proof that it had at the start of the shutdown.
    proven_since: Option<Timestamp>,
    /// Whether a container has come back during the shutdown. That shows that only the container
    /// was terminated, and not the pod. The node then starts again after the store and the engine
    /// have exited.
    back: bool,
    /// The final checkpoint of which writes the store's files hold. It is saved after the store has
    /// exited.
    account: Option<Account>,
    step: DrainStep,
}

/// The steps of a shutdown, in order.
#[derive(Clone, Debug)]
enum DrainStep {
    /// Clients move to other nodes, and open requests finish. The node still serves, so it keeps
    /// its proof here.
    Quiet {
        clients: ClientDrain,
        proof: ProofRecord,
        /// Whether the clients have left, and the node has kept serving only to merge writes.
        lingers: bool,
    },
    /// The sidecar has restarted during the shutdown, and has no proof. The engine may still be
    /// serving, while it waits for a leader to take over its unreplicated writes.
    Resumed,
    /// The sidecar puts the engine on standby.
    Standby {
        since: Timestamp,
    },
    /// The engine serves again, so that the leader can merge this node's unreplicated writes into
    /// its log. That is possible only while the node serves.
    Merge {
        since: Timestamp,
    },
    Engine,
    Store,
    /// The final checkpoint of which writes the store's files hold is being saved to disk.
    Account,
    /// Both processes have exited.
    Stopped,
}

impl Drain {
    /// Starts the shutdown. The node waits for its clients to leave only if it is serving.
    pub(crate) fn begin(cx: &mut Context, proof: Option<&ProofRecord>, serves: bool) -> Self {
        let (step, account) = match proof {
            Some(proof) if serves => {
                let (clients, proof, lingers) = (ClientDrain::new(cx), proof.clone(), false);
                (
                    DrainStep::Quiet {
                        clients,
                        proof,
                        lingers,
                    },
                    None,
                )
            }
            Some(proof) => (DrainStep::Engine, last_account(cx, proof.since)),
            None if serves => (DrainStep::Resumed, None),
            None => (DrainStep::Engine, None),
        };
        cx.outbox.abandon();
        cx.outbox.open_stream();
        cx.record.end_proof(&mut cx.outbox);
        cx.inform(reason::TERMINATING, "the node is shutting down".to_owned());
        Self {
            exit: false,
            begun: cx.now,
            proven_since: proof.map(|it| it.since),
            back: false,
            account,
            step,
        }
    }

    /// Handles the SIGTERM of a container. `exit` is true for the sidecar's own container.
    pub(crate) fn handle_termination(&mut self, cx: &mut Context, exit: bool) {
        if self.is_stopped() && exit && !self.exit {
            cx.outbox.push(NodeEffect::Exit);
        }
        self.exit |= exit;
        self.back = false;
    }

    /// Handles a launcher (the parent process of the store or the engine) that connects during the
    /// shutdown. This means that only its container was terminated, and has restarted in the same
    /// pod. The node starts again, at the latest once its store has saved.
    pub(crate) fn handle_launcher(&mut self) -> Option<Next> {
        self.back = true;
        (self.is_stopped() && !self.exit).then_some(Next::Restart)
    }

    pub(crate) fn is_stopped(&self) -> bool {
        matches!(self.step, DrainStep::Stopped)
    }

    /// The node's proof, as long as the node still answers its last requests.
    pub(crate) fn proof(&self) -> Option<&ProofRecord> {
        match &self.step {
            DrainStep::Quiet { proof, .. } => Some(proof),
            _ => None,
        }
    }

    /// Whether the node waits for other replicas before it stops. They may have to copy it before
    /// they can take over its writes.
    pub(crate) fn lingers(&self) -> bool {
        matches!(self.step, DrainStep::Quiet { lingers: true, .. })
    }

    pub(crate) fn advance(&mut self, cx: &mut Context) -> Option<Next> {
        let may_merge = cx.engine_process.is_up() && elapsed(cx.now, self.begun) < MERGE_TIMEOUT;
        let lone = lone_writes(cx).filter(|_| may_merge);
        self.step = match &mut self.step {
            DrainStep::Quiet { proof, .. } if breach(cx, proof).is_some() => {
                cx.outbox.withdraw();
                DrainStep::Standby { since: cx.now }
            }
            DrainStep::Quiet {
                clients, lingers, ..
            } => {
                let may_wait = elapsed(cx.now, clients.since) < REWRITE_TIMEOUT;
                let awaits_merge = may_merge && awaits_merge(cx);
                let yields = may_yield(cx) && elapsed(cx.now, clients.since) < YIELD_TIMEOUT;
                let is_drained = clients.poll(cx);
                *lingers |= is_drained && awaits_merge;
                if !is_drained || (cx.record.awaits_rewrite() && may_wait) || awaits_merge || yields
                {
                    return None;
                }
                DrainStep::Standby { since: cx.now }
            }
            DrainStep::Resumed => {
                let may_run = !cx.engine_process.is_down();
                let is_unknown = cx.engine.last().is_none() || !cx.engine_process.is_known();
                let facts = cx.engine.last().map(|it| &it.facts);
                let serves = facts.is_some_and(|it| it.state == EngineState::Normal);
                if may_run && is_unknown && elapsed(cx.now, self.begun) < CLIENT_DRAIN_TIMEOUT
                    || serves && may_merge && awaits_merge(cx)
                {
                    return None;
                }
                // Stop the engine at once if the store was still catching up. Such a store has no
                // proof, so it must not serve again to pass on unreplicated writes.
                if cx.order_facts().is_none_or(|it| it.resumption.is_some()) {
                    DrainStep::Engine
                } else {
                    DrainStep::Standby { since: cx.now }
                }
            }
            DrainStep::Standby { since } if lone.is_some() && cx.stands_by() => {
                if elapsed(cx.now, *since) < HANDOVER_DURATION || !lone?.hears_taker {
                    return None;
                }
                DrainStep::Merge { since: cx.now }
            }
            DrainStep::Merge { since } => {
                // Stop waiting once the node is in sync with its replicas, even if it has
                // unreplicated writes. A leader with clients always has some.
                let is_in_step = cx.order_facts().is_some_and(OrderFacts::is_in_step);
                if lone.is_some() && (!is_in_step || elapsed(cx.now, *since) < HANDOVER_DURATION) {
                    if cx.engine_state() == Some(EngineState::Standby) {
                        cx.command(Command::EngineState(EngineState::Normal));
                    }
                    return None;
                }
                DrainStep::Standby { since: cx.now }
            }
            DrainStep::Standby { since } => {
                if !cx.stands_by() && (lone.is_some() || elapsed(cx.now, *since) < STANDBY_TIMEOUT)
                {
                    cx.command_standby();
                    return None;
                }
                if may_merge && has_fresh_loss(cx) {
                    return None;
                }
                cx.outbox.abandon();
                self.account = self.proven_since.and_then(|since| last_account(cx, since));
                DrainStep::Engine
            }
            DrainStep::Engine if cx.stop(ProcessName::Engine, ENGINE_GRACE_PERIOD) => {
                DrainStep::Store
            }
            DrainStep::Store => {
                cx.outbox.withdraw();
                if !cx.stop(ProcessName::Store, STORE_GRACE_PERIOD) {
                    return None;
                }
                cx.outbox.abandon();
                let has_saved = cx.store_process.has_stopped_cleanly();
                // Save the final checkpoint only if the files have the last writes. If the store
                // did not finish its last RDB snapshot, the previous snapshot remains, and the
                // checkpoint on disk already describes it.
                let is_in_files = has_saved || cx.record.persistence() != Persistence::Rdb;
                if let Some(mut account) = self.account.take().filter(|_| is_in_files) {
                    account.complete &= has_saved && !cx.volume.has_flaw();
                    cx.record.close_account(cx.now, account);
                    cx.command(cx.record.sync());
                }
                DrainStep::Account
            }
            DrainStep::Account if !cx.outbox.is_busy() => {
                if self.exit {
                    cx.outbox.push(NodeEffect::Exit);
                } else if self.back {
                    return Some(Next::Restart);
                }
                DrainStep::Stopped
            }
            DrainStep::Engine | DrainStep::Account | DrainStep::Stopped => return None,
        };
        Some(Next::Step)
    }
}

/// Whether the node is the leader, and another replica could take over.
fn may_yield(cx: &Context) -> bool {
    let voters = cx.order_facts().and_then(|it| it.voters.as_ref());
    cx.engine_process.is_up() && voters.is_some_and(|it| it.len() > 1)
}

fn writes_at_one(cx: &Context) -> bool {
    cx.desired
        .get()
        .is_some_and(|it| it.consistency.write == ConsistencyLevel::DcOne)
}

/// The unreplicated log entries that the node should pass on before it stops. They matter even if
/// no client got an acknowledgement for them. After a restart, this node's log would begin after
/// the last entry that it shares with the other replicas. It could then not merge their writes.
fn lone_writes(cx: &Context) -> Option<LoneWrites> {
    let lone = cx.order_facts()?.lone_writes;
    lone.filter(|it| it.has_taker && (it.count > 0 || writes_at_one(cx)))
}

/// Whether the node must keep serving until diverged logs are merged. During a partition, each side
/// may accept its own `DC_ONE` writes. The leader can merge these writes only while both sides
/// serve.
fn awaits_merge(cx: &Context) -> bool {
    cx.order_facts().is_some_and(|it| {
        it.awaits_writes && writes_at_one(cx) || lone_writes(cx).is_some() && !it.is_in_step()
    })
}

/// Tracks whether clients have moved to other nodes, after this node has left the Service's
/// endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientDrain {
    since: Timestamp,
    /// The engine's last count of client requests, and since when that count is unchanged.
    still: Option<(u64, Timestamp)>,
}

impl ClientDrain {
    pub(crate) fn new(cx: &Context) -> Self {
        Self {
            since: cx.now,
            still: None,
        }
    }

    /// Whether clients have stopped sending requests. The request count must be unchanged for
    /// [`QUIET_WINDOW`]. If the engine counts open requests, there must also be none.
    pub(crate) fn poll(&mut self, cx: &Context) -> bool {
        if elapsed(cx.now, self.since) >= CLIENT_DRAIN_TIMEOUT || !cx.engine_process.is_up() {
            return true;
        }
        let Some(info) = cx.engine.last() else {
            return false;
        };
        self.still = match self.still {
            _ if info.in_flight.is_some_and(|open| open > 0) => None,
            Some((count, at)) if count == info.client_requests => Some((count, at)),
            _ => Some((info.client_requests, cx.now)),
        };
        matches!(self.still, Some((_, at)) if elapsed(cx.now, at) >= QUIET_WINDOW)
    }
}

/// Whether the engine has just recorded lost writes, which the operator may not have read yet. The
/// shutdown then waits, because the loss is recorded only in the engines' memory. All engines may
/// be stopping at once, as when the ring hibernates.
fn has_fresh_loss(cx: &Context) -> bool {
    let losses = cx.order_facts().and_then(|it| it.losses.as_ref());
    let age = |loss: &Loss| cx.now.as_millisecond().abs_diff(loss.at.cast_signed());
    let mut ages = losses.into_iter().flatten().map(age);
    writes_at_one(cx) && ages.any(|it| Duration::from_millis(it) < REPORT_DELAY)
}
