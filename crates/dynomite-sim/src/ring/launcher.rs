//! Simulates the containers of a pod. The store's and the engine's container each have a
//! *launcher*: a parent process that starts and stops the store or the engine at the sidecar's
//! request.

use std::time::Duration;

use dynomite_api::contract::{NodeDesired, Persistence};
use dynomite_lifecycle::{Event, KILLED_BY, Lifecycle, ProcessEvent, ProcessName};

use super::network::Part;
use super::{Freeze, Node, Ring};
use crate::mutation::Without;
use crate::store::Store;

const PROCESSES: [ProcessName; 2] = [ProcessName::Store, ProcessName::Engine];

#[derive(Default)]
pub(super) struct Launcher {
    runs: bool,
    /// If the container is down, the time at which it restarts.
    back_at: Duration,
    starts: u64,
}

impl Node {
    fn launcher(&mut self, name: ProcessName) -> &mut Launcher {
        &mut self.launchers[usize::from(name == ProcessName::Engine)]
    }

    /// Whether the store's container and the engine's container run.
    pub(crate) fn containers(&self) -> [bool; 2] {
        self.launchers.each_ref().map(|it| it.runs)
    }
}

impl Ring {
    /// Starts a pod on a node's volume. Each container takes up to `delay_ms` to start.
    pub fn start_pod(&mut self, node: usize, uid: String, address: String, delay_ms: u64) {
        let pod = &mut self.nodes[node];
        (pod.uid, pod.address) = (uid, address);
        pod.sidecar_at = self.now + self.random.millis(delay_ms);
        for launcher in &mut pod.launchers {
            launcher.back_at = pod.sidecar_at + self.random.millis(delay_ms / 3);
        }
        self.start_containers(node);
    }

    /// Removes the whole pod at once. Only its volume remains.
    pub fn remove_pod(&mut self, node: usize) {
        self.close_all(node, Part::Sidecar);
        for name in PROCESSES {
            self.note_crash(node, name);
            self.end_process(node, name);
        }
        let Node {
            name,
            datacenter,
            disk,
            clock_ms,
            ..
        } = std::mem::take(&mut self.nodes[node]);
        self.nodes[node] = Node {
            datacenter,
            disk,
            clock_ms,
            ..Node::new(name)
        };
    }

    /// Terminates a pod as the kubelet does: first the store and the engine, then the sidecar.
    /// Returns whether the pod has exited; call it again until then.
    pub(crate) fn terminate_pod(&mut self, node: usize, grace: Duration) -> bool {
        if self.nodes[node].terminating.is_none() {
            for name in PROCESSES {
                self.tell(node, Event::Process(name, ProcessEvent::Terminating));
            }
        }
        let since = *self.nodes[node].terminating.get_or_insert(self.now);
        let stopped = !PROCESSES.iter().any(|name| self.nodes[node].runs(*name));
        if stopped && !self.nodes[node].exited {
            if self.nodes[node].containers() != [false; 2] {
                for name in PROCESSES {
                    self.kill_container(node, name, grace);
                }
            }
            self.tell(node, Event::Terminate);
        }
        let pod = &self.nodes[node];
        pod.exited || self.now >= since + grace || (stopped && pod.sidecar.is_none())
    }

    /// Starts the sidecar and the containers whose start time has come. A container also waits
    /// until the sidecar has written its configuration files.
    pub(super) fn start_containers(&mut self, node: usize) {
        let pod = &self.nodes[node];
        let is_new =
            pod.has_pod() && pod.sidecar.is_none() && self.now >= pod.sidecar_at && !pod.exited;
        if is_new {
            self.start_sidecar(node);
        }
        for name in PROCESSES {
            let pod = &mut self.nodes[node];
            let may_start =
                pod.life().is_some_and(Lifecycle::is_prepared) && pod.terminating.is_none();
            let launcher = pod.launcher(name);
            let starts = !launcher.runs && may_start && self.now >= launcher.back_at;
            launcher.runs |= starts;
            if starts || (is_new && launcher.runs) {
                self.greet_sidecar(node, name);
            }
        }
    }

    fn greet_sidecar(&mut self, node: usize, name: ProcessName) {
        let started = self.started(node, name);
        let running = started.is_some();
        self.tell(
            node,
            Event::Process(name, ProcessEvent::LauncherUp { running }),
        );
        if let Some(started) = started {
            self.tell(node, started);
        }
        if self.nodes[node].terminating.is_some() {
            self.tell(node, Event::Process(name, ProcessEvent::Terminating));
        }
    }

    pub(super) fn start_process(&mut self, node: usize, name: ProcessName) -> Option<Event> {
        let pod = &mut self.nodes[node];
        if !pod.launcher(name).runs {
            return None;
        }
        pod.launcher(name).starts += 1;
        match name {
            _ if pod.runs(name) => {}
            ProcessName::Store => {
                let mut store = Store::new(self.random.below(u64::MAX), pod.disk.files.clone());
                store.is_upgraded = pod.has_newer_image;
                let desired = pod.disk.desired.as_ref();
                for (name, value) in desired.iter().flat_map(|it| &it.store.settings) {
                    store.configure(name, value);
                }
                if desired.is_some_and(NodeDesired::keeps_position) {
                    store.start_as_replica();
                }
                if self.without == Without::Proof {
                    pod.socket = Some(store.run_id.clone());
                }
                pod.store = Some(store);
                pod.loaded_at = self.now + self.random.millis(self.pace.load);
                pod.durable_at = self.now;
            }
            ProcessName::Engine => self.start_server(node),
        }
        self.started(node, name)
    }

    fn started(&mut self, node: usize, name: ProcessName) -> Option<Event> {
        let pod = &mut self.nodes[node];
        let event = ProcessEvent::Started {
            pid: 7,
            incarnation: pod.incarnation(name)?.to_owned(),
            starts: pod.launcher(name).starts,
        };
        Some(Event::Process(name, event))
    }

    /// Stops the store as `SIGTERM` does: the store writes its files, and then exits.
    pub(super) fn stop_store(&mut self, node: usize) -> Option<Event> {
        self.nodes[node].durable_at = self.now;
        self.note_orderly_end(node);
        self.exit(node, ProcessName::Store, "exit status 0")
    }

    /// Makes the store or the engine exit, and returns the event that reports the exit to the
    /// sidecar.
    pub(super) fn exit(&mut self, node: usize, name: ProcessName, how: &str) -> Option<Event> {
        self.nodes[node].incarnation(name)?;
        self.end_process(node, name);
        let how = how.to_owned();
        Some(Event::Process(name, ProcessEvent::Exited { how }))
    }

    fn end_process(&mut self, node: usize, name: ProcessName) {
        let pod = &mut self.nodes[node];
        if name == ProcessName::Engine {
            pod.server = None;
            return self.close_all(node, Part::Engine);
        }
        let desired = pod.disk.desired.as_ref();
        if desired.is_some_and(|it| it.store.persistence != Persistence::None) {
            pod.disk.files = pod.files(self.now);
        }
        pod.store = None;
        if pod.freeze != Freeze::Pod {
            pod.freeze = Freeze::Nothing;
        }
        self.close_all(node, Part::Store);
    }

    fn note_crash(&mut self, node: usize, name: ProcessName) {
        if self.nodes[node].runs(name) {
            self.note_failure(node);
        }
    }

    /// Kills the store or the engine, and reports the exit to the sidecar. The container keeps
    /// running.
    pub fn kill_process(&mut self, node: usize, name: ProcessName) {
        self.say(format!(
            "the {} of {} is killed",
            name.name(),
            self.nodes[node].name
        ));
        self.note_crash(node, name);
        if let Some(event) = self.exit(node, name, &format!("{KILLED_BY} 9")) {
            self.tell(node, event);
        }
    }

    /// Kills the container of the store or the engine. The container stays down for the time
    /// `away`.
    pub(crate) fn kill_container(&mut self, node: usize, name: ProcessName, away: Duration) {
        self.note_crash(node, name);
        self.end_process(node, name);
        let launcher = self.nodes[node].launcher(name);
        (launcher.runs, launcher.back_at) = (false, self.now + away);
        self.tell(node, Event::Process(name, ProcessEvent::LauncherGone));
    }
}
