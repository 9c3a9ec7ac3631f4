//! A clean shutdown with connection draining: leave the endpoints, hand over, finish open requests,
//! stand by, pass on the writes that no other replica has, stop the engine, stop the store, save the account.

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

/// After this long without a new or open request, the clients have gone.
const QUIET: Duration = Duration::from_secs(1);
/// The longest wait for clients to go. The remaining ones keep their connections until the engine
/// ends.
const QUIET_LIMIT: Duration = Duration::from_secs(6);
/// The longest wait for a leader that still serves to hand over. Its engine hears of the shutdown within a second, and
/// gives open watches another second.
const YIELD_LIMIT: Duration = Duration::from_secs(3);
/// The longest wait for a fresh copy to reach the files. Until then the volume has no account, and a
/// recovery would pass over its writes.
const REWRITE_LIMIT: Duration = Duration::from_secs(15);
/// After this long, an engine that does not go to standby is stopped anyway.
const STANDBY_LIMIT: Duration = Duration::from_secs(1);
/// The longest shutdown before writes at `DC_ONE` are given up. The store needs the rest of the pod's grace period.
const MERGE_LIMIT: Duration = Duration::from_secs(30);
/// After this long, a leader on standby has handed over, and has heard which entries its successor has.
const HANDOVER: Duration = Duration::from_secs(2);
/// The operator reads the report of a pod that leaves within this time.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// The engine's time to exit. It has nothing to save.
pub(crate) const ENGINE_GRACE: Duration = Duration::from_secs(3);
/// The store's time to save its data. Its launcher shortens it to the rest of the pod's grace
/// period.
const STORE_GRACE: Duration = Duration::from_mins(2);

#[derive(Clone, Debug)]
pub(crate) struct Drain {
    begun: Timestamp,
    /// Whether the sidecar itself ends afterwards.
    exit: bool,
    /// The time of the proof that the node had when the shutdown began.
    proven_since: Option<Timestamp>,
    /// Whether a container has restarted meanwhile. Then only that container was terminated, and
    /// the node continues after both processes have ended.
    back: bool,
    /// The last account, kept until the store has ended.
    account: Option<Account>,
    step: DrainStep,
}

/// The steps of a shutdown, in order.
#[derive(Clone, Debug)]
enum DrainStep {
    /// Clients go elsewhere and open requests finish, under this proof.
    Quiet(ClientDrain, ProofRecord),
    /// The sidecar has restarted, and has no proof. Its engine may still serve, and await a merge.
    Resumed,
    /// The engine is ordered to standby.
    Standby {
        since: Timestamp,
    },
    /// The engine serves again, because only then can a leader merge its writes.
    Merge {
        since: Timestamp,
    },
    Engine,
    Store,
    /// The last account of its files is written to disk.
    Account,
    /// Both processes have ended.
    Stopped,
}

impl Drain {
    /// Starts the shutdown. Only a node that serves has clients to wait for.
    pub(crate) fn begin(cx: &mut Context, proof: Option<&ProofRecord>, serves: bool) -> Self {
        let (step, account) = match proof {
            Some(proof) if serves => (DrainStep::Quiet(ClientDrain::new(cx), proof.clone()), None),
            Some(proof) => (DrainStep::Engine, last_account(cx, proof.since)),
            None if serves => (DrainStep::Resumed, None),
            None => (DrainStep::Engine, None),
        };
        cx.outbox.abandon();
        cx.outbox.open_stream();
        cx.record.end_proof(&mut cx.outbox);
        cx.inform(reason::TERMINATING, "the node leaves".to_owned());
        Self {
            exit: false,
            begun: cx.now,
            proven_since: proof.map(|it| it.since),
            back: false,
            account,
            step,
        }
    }

    /// A container was told to end. With `exit`, it is the sidecar's own container.
    pub(crate) fn handle_termination(&mut self, cx: &mut Context, exit: bool) {
        if self.is_stopped() && exit && !self.exit {
            cx.outbox.push(NodeEffect::Exit);
        }
        self.exit |= exit;
        self.back = false;
    }

    /// Only one container was terminated, and it has restarted in the same pod. The node
    /// continues, at the latest when its store has saved.
    pub(crate) fn handle_launcher(&mut self) -> Option<Next> {
        self.back = true;
        (self.is_stopped() && !self.exit).then_some(Next::Restart)
    }

    pub(crate) fn is_stopped(&self) -> bool {
        matches!(self.step, DrainStep::Stopped)
    }

    /// The proof under which the last requests are answered.
    pub(crate) fn proof(&self) -> Option<&ProofRecord> {
        match &self.step {
            DrainStep::Quiet(_, proof) => Some(proof),
            _ => None,
        }
    }

    pub(crate) fn advance(&mut self, cx: &mut Context) -> Option<Next> {
        let may_merge = cx.engine_process.is_up() && elapsed(cx.now, self.begun) < MERGE_LIMIT;
        let lone = lone_writes(cx).filter(|_| may_merge);
        self.step = match &mut self.step {
            DrainStep::Quiet(_, proof) if breach(cx, proof).is_some() => {
                cx.outbox.withdraw();
                DrainStep::Standby { since: cx.now }
            }
            DrainStep::Quiet(clients, _) => {
                let may_wait = elapsed(cx.now, clients.since) < REWRITE_LIMIT;
                let awaits_merge = may_merge && awaits_merge(cx);
                let yields = may_yield(cx) && elapsed(cx.now, clients.since) < YIELD_LIMIT;
                if !clients.poll(cx)
                    || (cx.record.awaits_rewrite() && may_wait)
                    || awaits_merge
                    || yields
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
                if may_run && is_unknown && elapsed(cx.now, self.begun) < QUIET_LIMIT
                    || serves && may_merge && awaits_merge(cx)
                {
                    return None;
                }
                // A store that was catching up has no proof, and must not serve for a merge.
                if cx.order_facts().is_none_or(|it| it.resumption.is_some()) {
                    DrainStep::Engine
                } else {
                    DrainStep::Standby { since: cx.now }
                }
            }
            DrainStep::Standby { since } if lone.is_some() && cx.stands_by() => {
                if elapsed(cx.now, *since) < HANDOVER || !lone?.hears_taker {
                    return None;
                }
                DrainStep::Merge { since: cx.now }
            }
            DrainStep::Merge { since } => {
                // A leader with clients always has some lone writes.
                let is_in_step = cx.order_facts().is_some_and(OrderFacts::is_in_step);
                if lone.is_some() && (!is_in_step || elapsed(cx.now, *since) < HANDOVER) {
                    if cx.engine_state() == Some(EngineState::Standby) {
                        cx.command(Command::EngineState(EngineState::Normal));
                    }
                    return None;
                }
                DrainStep::Standby { since: cx.now }
            }
            DrainStep::Standby { since } => {
                if !cx.stands_by() && (lone.is_some() || elapsed(cx.now, *since) < STANDBY_LIMIT) {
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
            DrainStep::Engine if cx.stop(ProcessName::Engine, ENGINE_GRACE) => DrainStep::Store,
            DrainStep::Store => {
                cx.outbox.withdraw();
                if !cx.stop(ProcessName::Store, STORE_GRACE) {
                    return None;
                }
                cx.outbox.abandon();
                let has_saved = cx.store_process.has_stopped_cleanly();
                // An unfinished snapshot leaves the previous snapshot, whose account is on disk.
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

/// Whether the node leads, and another replica could take over.
fn may_yield(cx: &Context) -> bool {
    let voters = cx.order_facts().and_then(|it| it.voters.as_ref());
    cx.engine_process.is_up() && voters.is_some_and(|it| it.len() > 1)
}

fn writes_at_one(cx: &Context) -> bool {
    cx.desired
        .get()
        .is_some_and(|it| it.consistency.write == ConsistencyLevel::DcOne)
}

/// The entries that the node should pass on. Even without an acknowledged write in them, its next log would begin
/// after the entry from which the other replicas go on, and could not merge their writes.
fn lone_writes(cx: &Context) -> Option<LoneWrites> {
    let lone = cx.order_facts()?.lone_writes;
    lone.filter(|it| it.has_taker && (it.count > 0 || writes_at_one(cx)))
}

/// During a partition, each side may have writes at `DC_ONE` of its own. They are merged only while both serve.
fn awaits_merge(cx: &Context) -> bool {
    cx.order_facts().is_some_and(|it| {
        it.awaits_writes && writes_at_one(cx) || lone_writes(cx).is_some() && !it.is_in_step()
    })
}

/// The wait for clients to go elsewhere, after the node has left the endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientDrain {
    since: Timestamp,
    /// The last request count, and since when it is unchanged.
    still: Option<(u64, Timestamp)>,
}

impl ClientDrain {
    pub(crate) fn new(cx: &Context) -> Self {
        Self {
            since: cx.now,
            still: None,
        }
    }

    /// Whether clients have stopped sending requests. The request count must stand still for
    /// [`QUIET`]. An engine that counts open requests must also have none.
    pub(crate) fn poll(&mut self, cx: &Context) -> bool {
        if elapsed(cx.now, self.since) >= QUIET_LIMIT || !cx.engine_process.is_up() {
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
        matches!(self.still, Some((_, at)) if elapsed(cx.now, at) >= QUIET)
    }
}

/// The record of a loss lives only in the engines, and all of them may be stopping, as for a hibernation.
fn has_fresh_loss(cx: &Context) -> bool {
    let losses = cx.order_facts().and_then(|it| it.losses.as_ref());
    let age = |loss: &Loss| cx.now.as_millisecond().abs_diff(loss.at.cast_signed());
    let mut ages = losses.into_iter().flatten().map(age);
    writes_at_one(cx) && ages.any(|it| Duration::from_millis(it) < REPORT_DELAY)
}
