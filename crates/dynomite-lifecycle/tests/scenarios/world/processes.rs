//! Simulates the pod's launchers, which start and stop the store and the engine.

use dynomite_api::contract::{EngineState, Received, StoreRole};
use dynomite_lifecycle::{Event, ProcessEvent, ProcessName};

use super::{Engine, Store, World, is_bad};

impl World {
    pub(super) fn fresh_name(&mut self, what: &str) -> String {
        self.incarnations += 1;
        format!("{what}-{}", self.incarnations)
    }

    pub(super) fn start(&mut self, name: ProcessName) -> Vec<Event> {
        let up = match name {
            ProcessName::Store => self.store_launcher,
            ProcessName::Engine => self.engine_launcher,
        };
        if !up {
            return Vec::new();
        }
        let bad = self.file.iter().find(|(name, value)| is_bad(name, value));
        let bad = bad.map(|(name, value)| {
            format!(
                "exit status 1: >>> '{name} {value}' Bad directive or wrong number of arguments"
            )
        });
        let spoilt = "exit status 1: # Internal error in RDB reading offset 0".to_owned();
        match name {
            ProcessName::Store if self.store.is_none() && (self.files_spoilt || bad.is_some()) => {
                let started = ProcessEvent::Started {
                    pid: 7,
                    incarnation: self.fresh_name("run"),
                    starts: 1,
                };
                let how = bad.unwrap_or(spoilt);
                return vec![
                    Event::Process(name, started),
                    Event::Process(name, ProcessEvent::Exited { how }),
                ];
            }
            ProcessName::Store if self.store.is_none() => {
                assert!(!self.exposed, "a store starts while its path is open");
                let run_id = self.fresh_name("run");
                self.store = Some(Store {
                    history: run_id.clone(),
                    run_id,
                    has: self.files.clone().unwrap_or_default(),
                    role: StoreRole::Primary,
                    copied_at: None,
                    offset: 0,
                    loading: false,
                    complaint: None,
                    durable_at: None,
                });
            }
            ProcessName::Engine if self.engine.is_none() => {
                assert!(!self.exposed, "an engine starts and finds the store");
                let incarnation = self.fresh_name("engine");
                // The engine starts in NORMAL, as Netflix's engine does.
                let state = EngineState::Normal;
                self.engine = Some(Engine {
                    incarnation,
                    state,
                    held: Vec::new(),
                    requests: 0,
                    capture: None,
                    received: Received::default(),
                });
            }
            _ => {}
        }
        vec![self.started(name)]
    }

    pub(super) fn started(&self, name: ProcessName) -> Event {
        let incarnation = match name {
            ProcessName::Store => self.store.as_ref().map(|store| store.run_id.clone()),
            ProcessName::Engine => self.engine.as_ref().map(|e| e.incarnation.clone()),
        };
        let event = ProcessEvent::Started {
            pid: 7,
            incarnation: incarnation.unwrap_or_default(),
            starts: 1,
        };
        Event::Process(name, event)
    }

    pub(super) fn stop(&mut self, name: ProcessName) -> Vec<Event> {
        if self.store_saves && name == ProcessName::Store {
            return Vec::new();
        }
        let how = "exit status 0".to_owned();
        self.drop_process(name);
        vec![Event::Process(name, ProcessEvent::Exited { how })]
    }

    pub(super) fn drop_process(&mut self, name: ProcessName) {
        self.occupied.take_if(|_| name == ProcessName::Store);
        match name {
            ProcessName::Store => {
                let step = self.step;
                if let (Some(store), Some(files)) = (self.store.take(), &mut self.files)
                    && store.durable_at.is_none_or(|at| at <= step)
                {
                    files.clone_from(&store.has);
                }
            }
            ProcessName::Engine => self.engine = None,
        }
    }

    /// Kills the process, but not the launcher that started it. The launcher reports the exit.
    pub fn kill(&mut self, name: ProcessName) {
        self.exit(name, format!("{} 9", dynomite_lifecycle::KILLED_BY));
    }

    pub fn exit(&mut self, name: ProcessName, how: String) {
        let runs = match name {
            ProcessName::Store => self.store.is_some(),
            ProcessName::Engine => self.engine.is_some(),
        };
        if runs {
            self.drop_process(name);
            self.send(Event::Process(name, ProcessEvent::Exited { how }));
        }
    }

    /// Kills the whole container, including its main process (the launcher).
    pub fn container_goes(&mut self, name: ProcessName) {
        self.drop_process(name);
        self.launcher_goes(name);
    }

    /// Breaks only the sidecar's connection to the launcher, the container's main process.
    pub fn launcher_goes(&mut self, name: ProcessName) {
        match name {
            ProcessName::Store => self.store_launcher = false,
            ProcessName::Engine => self.engine_launcher = false,
        }
        self.send(Event::Process(name, ProcessEvent::LauncherGone));
    }

    pub fn launchers_come(&mut self) {
        if !self.store_launcher {
            self.store_launcher = true;
            self.launcher_speaks(ProcessName::Store);
        }
        if !self.engine_launcher {
            self.engine_launcher = true;
            self.launcher_speaks(ProcessName::Engine);
        }
    }

    pub(super) fn launcher_speaks(&mut self, name: ProcessName) {
        let running = match name {
            ProcessName::Store => self.store.is_some(),
            ProcessName::Engine => self.engine.is_some(),
        };
        self.send(Event::Process(name, ProcessEvent::LauncherUp { running }));
        if running {
            let started = self.started(name);
            self.send(started);
        }
    }
}
