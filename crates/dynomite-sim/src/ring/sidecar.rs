//! Simulates the sidecar's IO. The sidecar's real state machine (the lifecycle) makes all
//! decisions, and this module only executes them.

use std::collections::VecDeque;
use std::time::Duration;

use dynomite_api::contract::{DesiredLog, DesiredMark, Grant, NodeDesired, NodeReport};
use dynomite_lifecycle::{
    Addressee, Beginning, Command, CommandId, DesiredRefusal, Event, HaltedProcesses, Lifecycle,
    NodeEffect, Outline, ProcessName, Record, accept,
};
use jiff::Timestamp;

use super::archiver::Archiver;
use super::channels::add_remote_donors;
use super::comparison::Comparer;
use super::health::Checks;
use super::network::Part;
use super::snapshot::SnapshotJob;
use super::staging::Staging;
use super::tunnel::Tunnel;
use super::{Ring, Timer};
use crate::mutation::Without;
use crate::store::Store;
use crate::time::{ms, shown};

pub(super) struct Sidecar {
    pub(super) life: Lifecycle,
    /// The part of the node's status report that the state machine provides. It is updated after
    /// each action or health check.
    pub(super) outline: Outline,
    pub(super) checks: Checks,
    pub(super) tunnel: Tunnel,
    pub(super) comparer: Comparer,
    pub(super) archiver: Option<Archiver>,
    pub(super) snapshot: Option<SnapshotJob>,
    pub(super) staging: Option<Staging>,
    /// When the operator last contacted this sidecar.
    pub(super) heard_at: Option<Duration>,
    /// The offset of the sidecar's clock, in milliseconds. A sidecar reads the wall clock once at
    /// its start, and then uses a monotonic clock.
    pub(super) clock_ms: i64,
    /// Identifies the version of the configuration that the sidecar has got from the operator.
    mark: Option<DesiredMark>,
    /// The time at which the node entered its current phase.
    since: Timestamp,
    /// The IO operations in progress, each with the earliest time at which it completes.
    tasks: Vec<(Duration, Task)>,
    wake_at: Duration,
}

pub(super) enum Task {
    Command(CommandId, Command),
    Save(Box<Record>),
    /// An answer from another node, which is delivered to the state machine after a delay.
    Answer(Box<Event>),
}

impl Ring {
    pub(super) fn start_sidecar(&mut self, node: usize) {
        let pod = &mut self.nodes[node];
        let life = Lifecycle::new(Beginning {
            pod_uid: pod.uid.clone(),
            desired: pod.disk.desired.clone(),
            record: pod.disk.record.clone(),
            exposed: pod.socket.is_some(),
        });
        let since = shown(self.now, pod.clock_ms);
        pod.sidecar = Some(Box::new(Sidecar {
            outline: life.outline(since),
            life,
            checks: Checks::default(),
            tunnel: Tunnel::default(),
            comparer: Comparer::default(),
            archiver: None,
            snapshot: None,
            staging: None,
            heard_at: None,
            clock_ms: pod.clock_ms,
            mark: pod.disk.desired.as_ref().map(DesiredMark::of),
            since,
            tasks: Vec::new(),
            wake_at: Duration::MAX,
        }));
        self.take_snapshot(node, true);
        self.tell(node, Event::Tick);
    }

    /// Crashes the sidecar for the time `away`. Its unsaved state is lost, and the store and the
    /// engine keep running.
    pub fn crash_sidecar(&mut self, node: usize, away: Duration) {
        self.say(format!("the sidecar of {} crashes", self.nodes[node].name));
        self.close_all(node, Part::Sidecar);
        self.break_channels(node);
        let pod = &mut self.nodes[node];
        (pod.sidecar, pod.sidecar_at) = (None, self.now + away);
        if self.without == Without::HaltedProcesses {
            pod.disk.record.halted = HaltedProcesses::default();
        }
    }

    pub(super) fn sidecar(&mut self, node: usize) -> Option<&mut Sidecar> {
        self.nodes[node].sidecar.as_deref_mut()
    }

    /// Passes an event to the sidecar's state machine, and executes the resulting actions. Events
    /// that those actions cause immediately are passed on too.
    pub fn tell(&mut self, node: usize, event: Event) {
        let mut is_news = matches!(event, Event::Tick);
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let pod = &mut self.nodes[node];
            let Some(sidecar) = &mut pod.sidecar else {
                return;
            };
            if self.without == Without::SteadyClock {
                sidecar.clock_ms = pod.clock_ms;
            }
            let effects = sidecar
                .life
                .handle(shown(self.now, sidecar.clock_ms), event);
            let interval = sidecar.life.interval();
            self.wake(node, interval);
            is_news |= !effects.is_empty();
            for effect in effects {
                events.extend(self.carry_out(node, effect));
            }
        }
        if is_news {
            self.note_outline(node);
        }
    }

    fn note_outline(&mut self, node: usize) {
        let pod = &mut self.nodes[node];
        let Some(sidecar) = &mut pod.sidecar else {
            return;
        };
        let clock = shown(self.now, sidecar.clock_ms);
        let before = std::mem::replace(&mut sidecar.outline, sidecar.life.outline(clock));
        let Outline { phase, message, .. } = &sidecar.outline;
        if *phase != before.phase {
            sidecar.since = clock;
            let line = format!("{} is {phase:?} {message}", pod.name);
            self.say(line);
        }
    }

    fn carry_out(&mut self, node: usize, effect: NodeEffect) -> Option<Event> {
        match effect {
            NodeEffect::Render => return Some(Event::Rendered(Ok(()))),
            NodeEffect::Start(name) => return self.start_process(node, name),
            NodeEffect::Stop {
                process: ProcessName::Store,
                ..
            } => return self.stop_store(node),
            NodeEffect::Stop { grace, .. } => self.stop_server(node, grace),
            NodeEffect::Withdraw if self.without != Without::Proof => {
                self.note_end_of_proof(node);
                self.nodes[node].socket = None;
            }
            NodeEffect::Withdraw => {}
            NodeEffect::EndProviding => self.sidecar(node)?.tunnel.provide(None),
            NodeEffect::OpenStream => self.sidecar(node)?.tunnel.open(),
            NodeEffect::Save(record) => self.begin(node, Task::Save(record)),
            // Execute these commands at once, because the real sidecar executes them synchronously
            // too.
            NodeEffect::Command(
                id,
                command @ (Command::Expose | Command::PauseStream | Command::KeepFiles),
            ) => return self.obey(node, id, command),
            NodeEffect::Command(id, command) => self.begin(node, Task::Command(id, command)),
            NodeEffect::Note(line) => {
                self.reach(line.reason);
                let name = &self.nodes[node].name;
                self.say(format!("{name} {}: {}", line.reason, line.message));
            }
            NodeEffect::Exit => {
                self.archive(node, true);
                self.nodes[node].exited = true;
            }
        }
        None
    }

    pub(super) fn begin(&mut self, node: usize, task: Task) {
        let crossings = match task {
            Task::Command(_, Command::ReadDonor) => 2,
            Task::Command(_, Command::ReadCut) | Task::Answer(_) => 1,
            _ => 0,
        };
        let due = self.now + self.distance_to_donor(node) * crossings;
        if let Some(sidecar) = self.sidecar(node) {
            sidecar.tasks.push((due, task));
        }
        let delay = ms(1) + self.random.millis(self.pace.command);
        self.wake(node, delay);
    }

    /// Schedules a step of the sidecar within `delay`.
    pub(super) fn wake(&mut self, node: usize, delay: Duration) {
        let (now, at) = (self.now, self.now + delay);
        if let Some(sidecar) = self.sidecar(node)
            && !(now..=at).contains(&sidecar.wake_at)
        {
            sidecar.wake_at = at;
            self.after(delay, Timer::Sidecar(node));
        }
    }

    /// Completes the IO that is due, and then runs the health checks of the store and the engine.
    pub(super) fn step_sidecar(&mut self, node: usize) {
        let (now, runs) = (self.now, !self.is_frozen(node, Part::Sidecar));
        let Some(sidecar) = self.sidecar(node).filter(|it| runs && it.wake_at == now) else {
            return;
        };
        sidecar.wake_at = Duration::MAX;
        let due: Vec<_> = sidecar.tasks.extract_if(.., |it| it.0 <= now).collect();
        if let Some(next) = sidecar.tasks.iter().map(|it| it.0).min() {
            self.wake(node, next.saturating_sub(now));
        }
        for (_, task) in due {
            match task {
                Task::Save(record) => self.nodes[node].disk.record = *record,
                Task::Answer(event) => self.tell(node, *event),
                // Delay the start of the copy while the store is slow. The store still has earlier
                // writes of the engine in its sockets, and executes those first.
                Task::Command(_, Command::CopyDonor)
                    if let Some(stall) = self.stall(node, Part::Store) =>
                {
                    let delay = stall + ms(1);
                    if let Some(sidecar) = self.sidecar(node) {
                        sidecar.tasks.push((now + delay, task));
                    }
                    self.wake(node, delay);
                }
                Task::Command(id, command) => {
                    if let Some(answer) = self.obey(node, id, command) {
                        self.tell(node, answer);
                    }
                }
            }
        }
        self.relay(node);
        self.check_health(node);
        self.tell(node, Event::Tick);
        self.archive(node, self.nodes[node].exited);
        self.take_snapshot(node, false);
        self.stage(node);
        self.compare(node);
    }

    /// Executes a command of the sidecar's state machine. Returns the resulting event, or `None` if
    /// that event comes later.
    fn obey(&mut self, node: usize, id: CommandId, command: Command) -> Option<Event> {
        let pod = &mut self.nodes[node];
        let outcome = match command {
            Command::Record(record) => {
                pod.disk.record = *record;
                Ok(())
            }
            Command::SetAside | Command::KeepFiles => {
                pod.disk.kept = Some(std::mem::take(&mut pod.disk.files));
                Ok(())
            }
            Command::Expose => {
                pod.socket = pod.incarnation(ProcessName::Store).map(str::to_owned);
                pod.is_exposed().then_some(()).ok_or("no socket".to_owned())
            }
            Command::ReadDonor => match self.read_donor(node) {
                Ok(sight) => return Some(Event::Donor(id, sight)),
                Err(why) => Err(why),
            },
            Command::ReadCut => match self.ask_for_cut(node, id) {
                Ok(()) => return None,
                failure => failure,
            },
            Command::SavePrevious { restore } => {
                self.save_previous(node, &restore);
                Ok(())
            }
            Command::Provide { which, .. } => match self.provide_data(node, which) {
                Some(provided) => return Some(Event::Provided(id, provided)),
                None => Err("the data is gone".to_owned()),
            },
            Command::PauseStream => self.pause_stream(node),
            Command::LetThrough { history, offset } => self.let_through(node, &history, offset),
            command if command.addressee() == Addressee::Store => {
                self.command_store(node, &command)
            }
            command if command.addressee() == Addressee::Engine => {
                // Drop a pending `PING`, because the next health check must show the state after
                // this command.
                self.abandon_ping(node);
                self.administer(node, &command)
            }
            _ => Err("the simulation has no plain cut".to_owned()),
        };
        Some(outcome.map_or_else(|why| Event::Failed(id, why), |()| Event::Done(id)))
    }

    fn command_store(&mut self, node: usize, command: &Command) -> Result<(), String> {
        if self.nodes[node].store.is_none() || self.is_frozen(node, Part::Store) {
            return Err("the store does not answer".to_owned());
        }
        match command {
            Command::CopyDonor => {
                self.copies += 1;
                self.distant_copies += usize::from(!self.distance_to_donor(node).is_zero());
                self.with_store(node, Store::follow_tunnel);
            }
            Command::Detach => self.with_store(node, Store::promote),
            Command::FollowFeed => self.with_store(node, |store| {
                store.promote();
                store.follow_feed();
            }),
            Command::StoreSetting { name, value } => {
                self.with_store(node, |store| store.configure(name, value));
                return Ok(());
            }
            // Ignore the other commands, such as killing a script, which the model store does not
            // have.
            _ => return Ok(()),
        }
        self.close_stream(node);
        Ok(())
    }

    /// Accepts or rejects a configuration from the operator, as a real sidecar does.
    pub fn assign(&mut self, node: usize, mut given: NodeDesired) -> Result<(), DesiredRefusal> {
        let pod = &mut self.nodes[node];
        if self.without != Without::OrderOfDocuments {
            accept(&pod.uid, pod.disk.desired.as_ref(), &given)?;
        }
        given.serve |= self.without == Without::ServeGate;
        if self.without == Without::Grants {
            let pod_uid = pod.uid.clone();
            given.grant = Some(Grant::AcceptLocal { pod_uid });
        }
        if let Some(sidecar) = &mut pod.sidecar {
            sidecar.heard_at = Some(self.now);
            sidecar.mark = Some(DesiredMark::of(&given));
        }
        if self.without == Without::Holds {
            given.hold = None;
        }
        add_remote_donors(&mut given);
        pod.disk.desired = Some(given.clone());
        self.tell(node, Event::Desired(Box::new(given)));
        Ok(())
    }

    /// The node's status report as the operator gets it; `None` while the sidecar does not answer.
    pub(crate) fn node_report(&mut self, node: usize) -> Option<NodeReport> {
        let mut report = self.own_report(node)?;
        self.nodes[node].sidecar.as_mut()?.heard_at = Some(self.now);
        self.without.hide_in(&mut report);
        for finding in &report.findings {
            self.reach(&finding.reason);
        }
        Some(report)
    }

    /// The node's status report as any caller gets it. Unlike `node_report`, this does not count as
    /// contact with the operator.
    pub(super) fn own_report(&self, node: usize) -> Option<NodeReport> {
        if self.is_frozen(node, Part::Sidecar) {
            return None;
        }
        let pod = &self.nodes[node];
        let compare = pod.compare_report();
        let sidecar = pod.sidecar.as_ref()?;
        let (life, clock) = (&sidecar.life, shown(self.now, sidecar.clock_ms));
        let outline = life.outline(clock);
        let mut report = NodeReport {
            desired: sidecar.mark.clone(),
            phase: outline.phase,
            since: sidecar.since,
            reason: outline.reason.to_owned(),
            message: outline.message,
            ready: life.is_ready(),
            proof: outline.proof,
            unproven: outline.unproven,
            awaiting: outline.awaiting,
            store: outline.store,
            engine: outline.engine,
            store_process: outline.store_process,
            engine_process: outline.engine_process,
            warm_up: outline.warm_up,
            copies: life.donor().map(|donor| donor.name.clone()),
            restart_required: life.restart_required(),
            findings: outline.findings,
            remedies: outline.remedies,
            last_warm_up: outline.last_warm_up,
            rescale: outline.rescale,
            saved_copy: outline.saved_copy,
            compare,
            archive: sidecar.archiver.as_ref().map(Archiver::report),
            snapshot: sidecar.snapshot.as_ref().map(|it| it.report.clone()),
            restore: outline
                .restore
                .or_else(|| Some(sidecar.staging.as_ref()?.report.clone())),
            ..NodeReport::new(&pod.name, &pod.uid, "1", clock)
        };
        if pod.is_earlier_release {
            report
                .features
                .retain(|it| it != DesiredLog::FEATURE_DATABASES);
            if let Some(facts) = report.engine.as_mut().and_then(|it| it.order.as_mut()) {
                facts.knows_databases = false;
            }
        }
        Some(report)
    }
}
