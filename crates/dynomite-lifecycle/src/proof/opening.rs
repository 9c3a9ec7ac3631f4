//! Brings a node into service (*opens* it) once its proof is on disk. The sidecar lets the engine
//! connect to the store, and takes the engine to the state `NORMAL`.
//!
//! | engine state | writes for this store | reads of this store |
//! |---|---|---|
//! | `STANDBY` | refused | refused |
//! | `WRITES_ONLY` | held in the engine | refused |
//! | `RESUMING` | applied once the store is connected | refused |
//! | `NORMAL` | applied | answered |

use std::time::Duration;

use dynomite_api::contract::{EngineState, Received};
use dynomite_protocol::order::Resumption;
use jiff::Timestamp;

use super::validity::{breach, engine_state_changed};
use super::{Next, Prover};
use crate::context::Context;
use crate::effect::Command;
use crate::event::PingAnswer;
use crate::process::complains;
use crate::reason;
use crate::record::{ProofRecord, Rejoined};
use crate::settings::Settings;

/// How long a running engine may take to start resuming its log from the store's files. It must
/// connect to its peers first.
pub(crate) const RESUME_TIMEOUT: Duration = Duration::from_secs(10);

/// How a node reached the state `Opening`. That decides which engine states are acceptable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpeningCause {
    /// The node has missed no write, so any engine state is acceptable.
    InSync,
    /// A copy from a donor has just ended with its cutover (the *cut*). The engine buffers live
    /// writes, until `resume_by` at the latest.
    Copy {
        resume_by: Timestamp,
        /// The writes that the copy already contains, according to the donor. Present only if the
        /// engines number their writes, and only until this engine has marked them as received.
        commit: Option<Box<Received>>,
    },
    /// The store has loaded its own files and caught up. It follows its leader while the engine is
    /// on standby.
    Resumption,
    /// In a leaderless ring, the node returns to service with its own data. Its engine has yet to
    /// adopt the sequence numbers of the writes in that data.
    Rejoin(Box<Rejoin>),
    /// Like `Rejoin`, after the engine has adopted the sequence numbers.
    Rejoined,
    /// The operator lets the node serve without a copy, and the engine continues the log from the
    /// position in the store's files. If the engine has not found that position by `until`, it
    /// starts a new log instead.
    Continuation { until: Timestamp, is_asked: bool },
    /// Only the sidecar has restarted, so the engine must still be NORMAL. Without replicas, any
    /// engine state is acceptable.
    SidecarRestart,
}

/// Describes the data with which a node of a leaderless ring returns to service. The node keeps its
/// own data because no donor has all of its writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rejoin {
    pub rejoined: Rejoined,
    pub received: Received,
}

#[derive(Clone, Debug)]
pub(crate) struct Opening {
    proof: ProofRecord,
    cause: OpeningCause,
}

impl Opening {
    pub(crate) fn new(proof: ProofRecord, cause: OpeningCause) -> Self {
        Self { proof, cause }
    }

    pub(crate) fn proof(&self) -> &ProofRecord {
        &self.proof
    }

    /// Called once the proof is on disk. Moves the node to the state `Opening`.
    pub(crate) fn recorded(&self, cx: &mut Context) -> Next {
        let message = format!("the data is proven by {:?}", self.proof.kind);
        cx.inform(reason::PROVEN, message);
        Next::Opening(self.proof.clone(), self.cause.clone())
    }

    pub(crate) fn follows_cut(&self) -> bool {
        matches!(self.cause, OpeningCause::Copy { .. })
    }

    pub(crate) fn is_rejoin(&self) -> bool {
        matches!(self.cause, OpeningCause::Rejoin(_) | OpeningCause::Rejoined)
    }

    pub(crate) fn is_continuation(&self) -> bool {
        matches!(self.cause, OpeningCause::Continuation { .. })
    }

    /// Takes the next step towards serving, for a node whose proof is on disk.
    pub(crate) fn advance(
        &mut self,
        cx: &mut Context,
        prover: &mut Prover,
        settings: &Settings,
    ) -> Option<Next> {
        if let Some((reason, message)) = breach(cx, &self.proof) {
            return Some(Next::Unproven(reason, message));
        }
        if let Some(store) = cx
            .store
            .last()
            .filter(|it| self.follows_cut() && complains(it))
        {
            // Fail the warm-up, because the store would refuse the writes that the engine has
            // buffered. That loses nothing, because the donor has those writes too.
            let complaint = store.facts.complaint.as_deref().unwrap_or_default();
            let message = format!("the store returns errors, so it misses writes: {complaint}");
            return Some(Next::Unproven(reason::STORE_COMPLAINS, message));
        }
        if let OpeningCause::Copy { resume_by, .. } = self.cause
            && resume_by <= cx.now
            && !engine_takes_writes(cx)
        {
            let message =
                "the engine held writes for too long and may have dropped them".to_owned();
            return Some(Next::Unproven(reason::ENGINE_SLOW_TO_RESUME, message));
        }
        cx.store.fresh()?;
        let incarnation = cx.engine_process.incarnation()?.to_owned();
        if cx.outbox.is_busy() {
            return None;
        }
        if self.proof.engine != incarnation {
            let mut proof = self.proof.clone();
            proof.engine = incarnation;
            return prover.prove(cx, proof, OpeningCause::InSync);
        }
        if !cx.outbox.is_exposed() {
            cx.command(Command::Expose);
            return None;
        }
        let state = cx.engine_state()?;
        let expected = match &self.cause {
            OpeningCause::InSync => true,
            OpeningCause::Continuation { until, is_asked } => {
                self.cause = continue_log(cx, *until, *is_asked)?;
                return Some(Next::Step);
            }
            // Accept standby only if the engine has a position in its token's log. Without one, a
            // node on standby misses writes.
            OpeningCause::Resumption => {
                state != EngineState::Standby
                    || cx.order_facts().is_some_and(|it| it.position.is_some())
            }
            OpeningCause::Copy {
                commit: Some(received),
                ..
            } => {
                if state == EngineState::WritesOnly {
                    let command = Command::CommitCapture(received.clone());
                    cx.command(command);
                    return None;
                }
                false
            }
            OpeningCause::Rejoin(rejoin) if state == EngineState::WritesOnly => {
                cx.command(Command::CommitCapture(Box::new(rejoin.received.clone())));
                return None;
            }
            OpeningCause::Rejoin(_) if state == EngineState::Standby => {
                cx.command(Command::EngineState(EngineState::WritesOnly));
                return None;
            }
            OpeningCause::Rejoin(_) => false,
            OpeningCause::Copy { commit: None, .. } | OpeningCause::Rejoined => {
                !matches!(state, EngineState::Standby | EngineState::Other)
            }
            OpeningCause::SidecarRestart => {
                state == EngineState::Normal || !cx.desired.has_replicas()
            }
        };
        if !expected {
            return Some(engine_state_changed());
        }
        // If the node should be out of service, take it there directly. The exception is a node
        // that kept serving during a sidecar restart, because it must first drain its clients.
        let was_open = self.cause == OpeningCause::SidecarRestart && state == EngineState::Normal;
        if cx.hold_request().is_some() && !was_open {
            return self.open_to_hold(cx);
        }
        self.bring_to_normal(cx, settings)
    }

    /// Moves the node to the state `Open` once it is ready for clients. The engine must have been
    /// seen NORMAL since the last command, have the desired consistency level, and have passed on a
    /// `PING`. Store and engine must both be healthy.
    fn bring_to_normal(&self, cx: &mut Context, settings: &Settings) -> Option<Next> {
        let info = cx.engine.fresh()?;
        let has_store = info.facts.store_connected.unwrap_or(true);
        let (state, ping) = (info.facts.state, info.ping.clone());
        match state {
            EngineState::Normal => {}
            EngineState::Resuming => {
                // Switch to NORMAL only once the engine is connected to the store. Until then,
                // RESUMING buffers writes, whereas NORMAL would lose them.
                if has_store {
                    cx.command(Command::EngineState(EngineState::Normal));
                }
                return None;
            }
            EngineState::Standby | EngineState::WritesOnly | EngineState::Other => {
                cx.command(Command::EngineState(EngineState::Resuming));
                return None;
            }
        }
        if settings.command_consistency(cx) || ping != PingAnswer::Pong {
            return None;
        }
        let limits = cx.desired.health();
        cx.store.health(cx.now, &limits).ok()?;
        cx.engine.health(cx.now, &limits).ok()?;
        Some(Next::Open(self.proof.clone()))
    }

    /// Takes a newly proven node to the state `Held` (out of service) instead of letting it serve.
    /// Its engine first applies the writes that it buffered at the end of the warm-up.
    fn open_to_hold(&self, cx: &mut Context) -> Option<Next> {
        let state = cx.engine_state()?;
        if state == EngineState::WritesOnly {
            cx.command(Command::EngineState(EngineState::Resuming));
            return None;
        }
        let in_sync = !cx.is_held_alone();
        cx.record.hold(&mut cx.outbox, self.proof.since, in_sync);
        Some(Next::Held(self.proof.clone(), in_sync))
    }

    /// Records that the engine has begun to read the log position in the store's files.
    pub(crate) fn handle_resume(&mut self) {
        if let OpeningCause::Continuation { is_asked, .. } = &mut self.cause {
            *is_asked = true;
        }
    }

    /// Records that the engine has adopted the sequence numbers of the writes in the store. The
    /// engine now applies the later writes that it has buffered.
    pub(crate) fn handle_commit(&mut self) {
        match &mut self.cause {
            OpeningCause::Copy { commit, .. } => *commit = None,
            OpeningCause::Rejoin(_) => self.cause = OpeningCause::Rejoined,
            _ => {}
        }
    }
}

fn engine_takes_writes(cx: &Context) -> bool {
    let state = cx.engine.last().map(|it| it.facts.state);
    matches!(state, Some(EngineState::Resuming | EngineState::Normal))
}

/// Takes the next step towards continuing the log from the store's files. Returns the new
/// `OpeningCause` once that has succeeded or failed.
fn continue_log(cx: &mut Context, until: Timestamp, is_asked: bool) -> Option<OpeningCause> {
    let is_fed = cx.store.fresh()?.is_fed;
    // Ignore the engine's reports from before the `Resume` command. They may describe an earlier
    // attempt that failed for lack of a leader.
    let facts = cx.order_facts().filter(|_| is_asked);
    if facts.is_some_and(|it| it.position.is_some()) {
        return Some(OpeningCause::Resumption);
    }
    let has_hope = cx.now < until && !cx.desired.is_classical();
    match facts.and_then(|it| it.resumption.as_ref()) {
        None if has_hope => cx.command(Command::Resume),
        Some(Resumption::Running { .. }) if has_hope => {}
        _ if is_fed => cx.command(Command::Detach),
        _ => return Some(OpeningCause::InSync),
    }
    None
}
