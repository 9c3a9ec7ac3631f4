//! Decides how often the sidecar checks the health of the store and the engine, and records their
//! answers.

use std::time::Duration;

use super::{BusyEngine, SlowRequest};
use crate::access::refuse_open_engine;
use crate::context::Context;
use crate::effect::Addressee;
use crate::event::{EngineObservation, PingAnswer, StoreInfo};
use crate::proof::Prover;
use crate::state::State;

/// How soon store and engine should be checked again.
pub(crate) fn check_interval(cx: &Context, state: &State, prover: &Prover) -> Duration {
    /// The interval while the node is starting, warming up or stopping, when each check may allow
    /// its next step.
    const BUSY_INTERVAL: Duration = Duration::from_millis(50);
    /// The interval while the node waits for something outside the pod.
    const IDLE_INTERVAL: Duration = Duration::from_millis(200);
    /// The interval at the end of a warm-up, while the engine buffers writes and their clients
    /// wait.
    const CUT_INTERVAL: Duration = Duration::from_millis(10);
    match state {
        State::WarmUp(attempt) if attempt.is_cutting() => CUT_INTERVAL,
        State::Recording(opening) | State::Opening(opening) if opening.follows_cut() => {
            CUT_INTERVAL
        }
        State::Open(_) => {
            Duration::from_millis(cx.desired.health().interval_ms.into()).max(BUSY_INTERVAL)
        }
        State::Draining(drain) if drain.is_stopped() => IDLE_INTERVAL,
        State::Held(hold) if hold.is_at_rest() => IDLE_INTERVAL,
        State::Unproven if prover.failure().is_some() => IDLE_INTERVAL,
        _ => BUSY_INTERVAL,
    }
}

pub(crate) fn observe_store(cx: &mut Context, mut store: StoreInfo) {
    // In a ring with a home datacenter, count a store without clients' keys as empty. The engine
    // keeps bookkeeping keys of its own there, which are not data.
    let has_home = cx.desired.get().is_some_and(|it| it.log.home.is_some());
    store.empty |= has_home && store.facts.keys == 0;
    let settled = cx.outbox.is_settled(Addressee::Store);
    cx.store.saw(cx.now, store, settled);
}

pub(crate) fn observe_engine(
    cx: &mut Context,
    observation: EngineObservation,
    slow_request: &SlowRequest,
    busy: &BusyEngine,
) {
    let is_excused = busy.is_excused(cx.now) && !cx.engine.is_gone();
    let settled = cx.outbox.is_settled(Addressee::Engine);
    match refuse_open_engine(cx.desired.get(), observation) {
        EngineObservation::Facts(info) => match info.ping.clone() {
            // Ignore a failed `PING` while the store runs a slow request. The engine forwards
            // `PING` to the store, so the failure is not the engine's fault.
            _ if slow_request.is_running() => cx.engine.saw(cx.now, *info, settled),
            PingAnswer::Slow if !is_excused => cx.engine.saw_slow_port(cx.now, *info, settled),
            PingAnswer::Refused { why } => {
                cx.engine.saw(cx.now, *info, settled);
                cx.engine.port_is_closed(why);
            }
            PingAnswer::Pong | PingAnswer::NotAsked | PingAnswer::Slow => {
                cx.engine.saw(cx.now, *info, settled);
            }
        },
        EngineObservation::Slow if is_excused => cx.engine.saw_working(cx.now),
        EngineObservation::Slow => cx.engine.was_slow(),
        EngineObservation::Unreachable { why } => cx.engine.saw_unreachable(why),
    }
}
