//! Implements the state machine's transitions. Only this file replaces the node's state.

use std::time::Duration;

use super::Lifecycle;
use crate::drain::Drain;
use crate::durability;
use crate::effect::Why;
use crate::hold::Hold;
use crate::process::complains;
use crate::proof::{
    Next, Opening, OpeningCause, Remembered, breach, check_open_engine, command_spent_bootstrap,
    end_account, remembered, usable_grant,
};
use crate::reason;
use crate::state::State;
use crate::warm_up::{WarmUp, check_resumable};

impl Lifecycle {
    /// Lets the component that is active in the node's current state take one step.
    pub(super) fn step(&mut self) -> Option<Next> {
        let cx = &mut self.cx;
        if let Some(proof) = self.state.proof() {
            self.warm_ups.track_order(cx, proof);
        }
        match &mut self.state {
            State::Unproven => self.seek_proof(),
            State::WarmUp(_) => self.pass_to_warm_up(WarmUp::advance),
            State::Recording(_) => None,
            State::Opening(opening) => opening.advance(cx, &mut self.prover, &self.settings),
            State::Open(_) => self.stay_open(),
            State::Held(hold) => {
                if let Some(next) = hold.try_end(cx) {
                    return Some(next);
                }
                if hold.allows_load(cx)
                    && let Some(load) = self.restore.begin(cx, Some(hold.proof()))
                {
                    return Some(self.enter(State::Loading(Box::new(load))));
                }
                hold.advance(cx)
            }
            State::Loading(load) => {
                let next = self.restore.advance(cx, &mut self.prover, load);
                if let Some(Next::Recording(_)) = next {
                    self.warm_ups.reset(cx, &mut self.prover);
                }
                next
            }
            State::Draining(drain) => drain.advance(cx),
        }
    }

    /// Looks for a way to get a proof. It tries, in this order, the proof on disk, a restore, the
    /// operator's permission to serve without a copy (a grant), and a donor.
    fn seek_proof(&mut self) -> Option<Next> {
        let cx = &mut self.cx;
        cx.desired.get()?;
        let store = cx.store.fresh().filter(|it| !it.facts.loading)?.clone();
        match remembered(cx, &store) {
            Remembered::WaitForProcesses => return None,
            Remembered::Valid(next) => return Some(next),
            Remembered::NewEngine(it) => return self.prover.prove(cx, it, OpeningCause::InSync),
            Remembered::Nothing => {}
        }
        cx.outbox.withdraw();
        cx.record.forget_stale_proof(&mut cx.outbox);
        if cx.volume.has_loaded_flaw() {
            cx.record
                .prefer_copy("its files were repaired, or a write to them had failed");
        }
        let awaits_position = durability::awaits_position(cx);
        if !awaits_position {
            check_resumable(cx, &store);
        }
        let can_prove = !complains(&store) && cx.store_process.is_up() && !cx.is_held_alone();
        if can_prove && let Some(load) = self.restore.begin(cx, None) {
            return Some(self.enter(State::Loading(Box::new(load))));
        }
        if !can_prove || awaits_position || cx.awaits_home_facts() {
            cx.command_standby();
            return None;
        }
        if let Some(grant) = usable_grant(cx, &store) {
            return self.prover.use_grant(cx, &grant);
        }
        cx.command_standby();
        if cx.store.is_slow(&cx.desired.health()) {
            // Wait, because a store that does not answer cannot be told to copy a donor.
            return None;
        }
        let attempt = self.warm_ups.begin(cx, &self.prover)?;
        Some(self.enter(State::WarmUp(Box::new(attempt))))
    }

    /// Checks each reason why a serving node must leave service. If there is none, applies any
    /// changed settings.
    fn stay_open(&mut self) -> Option<Next> {
        let (cx, renewal, proof) = (&mut self.cx, &mut self.renewal, self.state.proof()?);
        if let Some((reason, message)) = breach(cx, proof) {
            return Some(Next::Unproven(reason, message));
        }
        // If the engine has lost track of its store, the node normally keeps its proof until a
        // donor agrees to a copy. Drop it at once in a ring that does not serve yet, because no
        // donor would agree there.
        let awaits_start = cx.desired.get().is_some_and(|it| !it.serve);
        if durability::must_return_to_files(cx) || awaits_start && cx.has_engine_lost_store() {
            let message = "the engine has lost its connection to the store";
            let next = Next::Unproven(reason::WRITES_MISSED, message.to_owned());
            return Some(next);
        }
        if let Some(hold) = Hold::begin(cx, proof) {
            renewal.cancel();
            return Some(self.enter(State::Held(hold)));
        }
        let next = renewal.advance(cx, &mut self.search, &mut self.warm_ups, proof);
        if next.is_some() || renewal.is_leaving() {
            return next;
        }
        let next = check_open_engine(cx, proof);
        if next.is_none() && !cx.outbox.is_busy() && !command_spent_bootstrap(cx) {
            self.settings.apply(cx, self.slow_request.is_running());
        }
        next
    }

    /// Applies the state change that a component asks for. Returns whether another step may follow
    /// at once. After a failure, the next attempt waits for another event.
    pub(super) fn apply(&mut self, next: Option<Next>) -> bool {
        let Some(next) = next else { return false };
        let has_failed = matches!(
            next,
            Next::Unproven(..) | Next::Backoff(..) | Next::KeepFiles(_)
        );
        match next {
            Next::Step => {}
            Next::Recording(opening) => self.state = State::Recording(opening),
            Next::Opening(proof, cause) => self.state = State::Opening(Opening::new(proof, cause)),
            Next::Open(proof) => {
                self.warm_ups.reset(&mut self.cx, &mut self.prover);
                self.state = State::Open(proof);
            }
            Next::Held(proof, in_sync) => {
                self.state = State::Held(Hold::without_clients(proof, in_sync));
            }
            Next::Unproven(reason, message) => self.unprove(Duration::ZERO, (reason, message)),
            Next::Backoff(backoff, reason, message) => self.unprove(backoff, (reason, message)),
            Next::KeepFiles(message) => {
                self.unprove(Duration::ZERO, (reason::FILES_KEPT, message));
                self.files.begin_keep_aside(&mut self.cx);
            }
            Next::Restart => self.state = State::Unproven,
        }
        !has_failed
    }

    /// Enters the state of a component that has just begun its work.
    fn enter(&mut self, state: State) -> Next {
        self.state = state;
        Next::Step
    }

    fn unprove(&mut self, backoff: Duration, why: Why) {
        if let Some(proof) = self.state.accounted_proof() {
            end_account(&mut self.cx, proof);
        }
        self.renewal.cancel();
        self.prover.revoke(&mut self.cx, backoff, why);
        self.state = State::Unproven;
    }

    /// Starts the shutdown, from any state. With `exit`, the sidecar exits too.
    pub(super) fn shut_down(&mut self, exit: bool) {
        if !self.state.is_draining() {
            self.renewal.cancel();
            // A running sidecar cuts the engine off from the store as soon as the proof is lost. If
            // the engine can still reach an unproven store, the sidecar must have just restarted.
            // So assume that the engine is serving.
            let is_unfenced = matches!(self.state, State::Unproven) && self.cx.outbox.is_exposed();
            let serves = self.state.is_open() || is_unfenced;
            let drain = Drain::begin(&mut self.cx, self.state.numbered_proof(), serves);
            self.state = State::Draining(Box::new(drain));
        }
        if let State::Draining(drain) = &mut self.state {
            drain.handle_termination(&mut self.cx, exit);
        }
    }
}
