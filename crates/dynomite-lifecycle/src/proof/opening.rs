//! A node whose proof is on disk: it exposes the store, brings the engine to NORMAL, and opens.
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

/// How long a running engine may take to begin a resumption. It needs its peers first.
pub(crate) const RESUME_TIMEOUT: Duration = Duration::from_secs(10);

/// How a node reached the state `Opening`. That decides which engine states are acceptable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpeningCause {
    /// The node has missed no write, so any engine state is acceptable.
    InSync,
    /// A copy has just ended with a cut. The engine buffers live writes, until `resume_by` at the
    /// latest.
    Copy {
        resume_by: Timestamp,
        /// The writes that the donor had received at the cut. Present only after an exact cut, and
        /// only until the engine has marked them as received.
        commit: Option<Box<Received>>,
    },
    /// The store has caught up from its own files, and follows its leader on standby.
    Resumption,
    /// The node serves its own data again. Its engine has yet to adopt the sequence numbers of the
    /// writes in that data.
    Rejoin(Box<Rejoin>),
    /// Like `Rejoin`, after the engine has adopted the sequence numbers.
    Rejoined,
    /// The node has a grant, and its engine continues the log from the position in the store's
    /// files. If the engine has not found that position by `until`, it starts a new history, as
    /// with any other grant.
    Continuation { until: Timestamp, is_asked: bool },
    /// The sidecar restarted, and the engine stayed NORMAL. Without replicas, any engine state is
    /// acceptable.
    SidecarRestart,
}

/// The data that a node of a classical ring keeps, because no donor has all of its writes.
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

    /// The proof is on disk.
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

    /// The next state of a node that is proven and not open yet.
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
            // The store would refuse the writes that the engine has buffered. The donor has them
            // too, so failing here loses nothing.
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
            // Without a position in its token's log, a node on standby misses writes.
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
        // A node that stayed open during a sidecar restart first drains its clients.
        let was_open = self.cause == OpeningCause::SidecarRestart && state == EngineState::Normal;
        if cx.hold_request().is_some() && !was_open {
            return self.open_to_hold(cx);
        }
        self.bring_to_normal(cx, settings)
    }

    /// Opens the node once a fresh observation shows the engine NORMAL, the engine has the desired
    /// consistency, a `PING` has passed through it, and both processes are healthy.
    fn bring_to_normal(&self, cx: &mut Context, settings: &Settings) -> Option<Next> {
        let info = cx.engine.fresh()?;
        let has_store = info.facts.store_connected.unwrap_or(true);
        let (state, ping) = (info.facts.state, info.ping.clone());
        match state {
            EngineState::Normal => {}
            EngineState::Resuming => {
                // RESUMING holds writes until the store is connected. NORMAL would lose them.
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

    /// Takes a newly proven node to `Held` instead of NORMAL. Its engine first releases the writes
    /// that it buffered during the cut.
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

    /// The engine has begun to read the position in the store's files.
    pub(crate) fn handle_resume(&mut self) {
        if let OpeningCause::Continuation { is_asked, .. } = &mut self.cause {
            *is_asked = true;
        }
    }

    /// The engine has adopted the sequence numbers of the writes in the store, and releases the
    /// later writes that it has buffered.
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

/// Takes the next step towards continuing the log from the store's files. Returns how the node
/// opens, once that is known.
fn continue_log(cx: &mut Context, until: Timestamp, is_asked: bool) -> Option<OpeningCause> {
    let is_fed = cx.store.fresh()?.is_fed;
    // Reports from before the `Resume` command may describe an earlier attempt that failed for lack
    // of a leader.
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
