//! How the simulated pod carries out commands and answers health checks.

use std::collections::BTreeSet;

use dynomite_api::contract::{EngineFacts, EngineState, StoreFacts, StoreRole, StoredPosition};
use dynomite_lifecycle::{
    Command, CommandId, DonorObservation, EngineInfo, EngineObservation, Event, PingAnswer,
    Provided, ReplicaLink, SettingFault, StoreInfo, StoreObservation, WhichData,
};

use super::{COORDINATOR, TYPO, World, is_bad};

impl World {
    pub(super) fn obey(&mut self, id: CommandId, command: Command) -> Event {
        let failed = |why: &str| Event::Failed(id, why.to_owned());
        match command {
Command::Resume => assert!(self.is_fed, "only a store that its engine feeds can resume"),
            Command::Record(record) => {
                if self.disk_full {
                    return failed("no space");
                }
                self.record = *record;
            }
            Command::SaveStore if !self.disk_full => self.saved_at = Some(self.step),
            Command::Expose | Command::SaveStore | Command::RewriteFiles | Command::SavePrevious { .. } => {}
            Command::KeepFiles if self.disk_full => return Event::NoRoomToKeep(id, "no room".to_owned()),
            Command::KeepFiles if self.moves_fail => return failed("input/output error"),
            Command::KeepFiles => {
                assert!(self.store.is_none(), "files are moved from under a store");
                self.kept = self.files.replace(BTreeSet::new());
            }
            Command::SetAside if self.set_aside.len() >= 3 => {
                return failed("3 sets lie there already");
            }
            Command::SetAside => {
                assert!(self.store.is_none(), "files are moved from under a store");
                let files = self.files.replace(BTreeSet::new());
                self.set_aside.push(files.unwrap_or_default());
                self.files_spoilt = false;
            }
            Command::Fill { .. } => return self.begin_fill(id),
            Command::EmptyStore => self.empty_store(),
            Command::CopyDonor => {
                let Some(store) = &mut self.store else {
                    return failed("no store");
                };
                store.role = StoreRole::Replica;
                store.copied_at = None;
            }
            Command::Detach | Command::FollowFeed => {
                let history = self.fresh_name("history-of");
                let Some(store) = &mut self.store else {
                    return failed("no store");
                };
                store.role = StoreRole::Primary;
                store.copied_at = None;
                store.history = history;
                self.is_fed &= command != Command::Detach;
            }
            Command::Provide { which, .. } => {
                let data = match which {
                    WhichData::Staged => self.staged.clone(),
                    WhichData::Previous => self.previous.clone().map(|(_, has)| has),
                };
                let Some(has) = data else {
                    return failed("there is no such file");
                };
                let history = self.fresh_name("given");
                self.given = Some((history.clone(), has));
                return Event::Provided(id, Provided { history, bytes: 9 });
            }
            Command::ReadDonor => {
                if !self.ring.reachable {
                    return failed("connection refused");
                }
                let asked = self.life.donor().map(|donor| &donor.name);
                if asked.is_some_and(|asked| self.ring.unproven.contains(asked)) {
                    return failed("this node does not serve");
                }
                let observation = DonorObservation {
                    run_id: format!("donor-{}", self.ring.run),
                    replication_id: self.donor_history(),
                    offset: self.donor_offset(),
                    keys: self.ring.applied.len() as u64,
                    primary: true,
                    data_bytes: 1000,
                    refuses: self.ring.refuses.clone(),
                    accepted: self.ring.accepted,
order: None,
                    reports: self.ring.reports.clone(),
                };
                return Event::Donor(id, observation);
            }
            Command::EngineState(_) | Command::CommitCapture(_) if self.engine_deaf => {
                return failed("no answer");
            }
            Command::EngineState(EngineState::Normal)
                // Check this only while the store is running and reachable. The lifecycle cannot
                // know yet of a store that has just exited, so that is not its mistake.
                if self.engine.is_some()
                    && !self.foreign
                    && self.exposed_at.is_some()
                    && !self.has_link() =>
            {
                panic!("the engine is to be NORMAL without its store, and misses writes");
            }
            Command::EngineState(state) => match &mut self.engine {
                Some(engine) => {
                    engine.state = state;
                    engine.capture =
                        (state == EngineState::WritesOnly).then_some((self.step, None));
                }
                None => return failed("no engine"),
            },
            Command::AskPeers => return Event::Introduced(id, self.unaware.clone()),
            Command::PauseStream => match &self.store {
                Some(store) if store.role == StoreRole::Replica && self.ring.reachable => {
                    self.limit = Some(store.offset);
                }
                _ => return failed("there is no stream"),
            },
            Command::ReadCut if !self.ring.reachable => return failed("connection refused"),
            Command::ReadCut => return Event::Cut(id, self.donor_cut()),
            Command::LetThrough { history, offset } => {
                let is = self.store.as_ref().map_or(u64::MAX, |store| store.offset);
                if history != self.donor_history() || is > offset {
                    return failed("the stream is past that");
                }
                self.limit = Some(offset);
            }
            Command::CheckCapture(received) => {
                if let Err(why) = self.covers(&received) {
                    return Event::Failed(id, why);
                }
            }
            Command::CommitCapture(received) => {
                if let Err(why) = self.covers(&received) {
                    return Event::Failed(id, why);
                }
                if let Some(engine) = &mut self.engine {
                    engine
                        .held
                        .retain(|(_, write)| !received.is_past(COORDINATOR, *write));
                    engine.state = EngineState::Resuming;
                    engine.received = *received;
                }
            }
            Command::Consistency(_) | Command::Timeout(_) => {
                if self.engine.is_none() {
                    return failed("no engine");
                }
            }
            Command::KillScript if self.script_has_written => return failed("UNKILLABLE it wrote"),
            Command::KillScript => self.occupied = None,
            Command::StoreSetting { .. } if self.settings_time_out => return failed("no answer"),
            Command::StoreSetting { name, value } => {
                if is_bad(&name, &value) {
                    let fault = if name == TYPO {
                        SettingFault::Unknown
                    } else {
                        SettingFault::Value
                    };
                    let why = format!("ERR no {name} {value}");
                    return Event::SettingRefused(id, fault, why);
                }
                if name == "databases" {
                    let why = "ERR can't set immutable config".to_owned();
                    return Event::SettingRefused(id, SettingFault::AtStart, why);
                }
            }
        }
        Event::Done(id)
    }

    pub(super) fn look_at_store(&self) -> StoreObservation {
        if self.store_slow {
            return StoreObservation::Slow;
        }
        if let Some(observation) = &self.occupied {
            return observation.clone();
        }
        let Some(store) = &self.store else {
            let why = "cannot be reached: refused".to_owned();
            return StoreObservation::Unreachable { why };
        };
        let up = store.copied_at.is_some_and(|at| at <= self.step);
        StoreObservation::Facts(Box::new(StoreInfo {
            is_fed: self.is_fed,
            facts: StoreFacts {
                run_id: store.run_id.clone(),
                role: store.role,
                loading: store.loading,
                keys: store.has.len() as u64 + self.other_keys,
                other_keys: self.other_keys,
                complaint: store.complaint.clone(),
                ..StoreFacts::default()
            },
            empty: store.has.is_empty() && !self.has_engine_keys,
            all_keys: store.has.len() as u64,
            durable: store.durable_at.is_none_or(|at| at <= self.step),
            changes: store.has.len() as u64,
            saving: false,
            needs_restart: false,
            saved_at: self.saved_at,
            log_failed: store.durable_at == Some(u64::MAX),
            append_file: self.append_file,
            refused_writes: 0,
            rejected_effects: 0,
            replication_id: store.history.clone(),
            link: (store.role == StoreRole::Replica).then(|| ReplicaLink {
                up,
                copying: store.copied_at.is_some() && !up,
                // Report a different byte count at each check, as a store does that keeps
                // restarting its copy.
                bytes_done: if self.no_room { self.step } else { 0 },
                bytes_total: None,
                copies: self.copies,
                offset: store.offset,
            }),
            left: None,
            applied_position: StoredPosition::Absent,
        }))
    }

    /// Whether the engine has connected to the store since the store's socket was moved to the path
    /// that the engine uses.
    pub(super) fn has_link(&self) -> bool {
        /// The number of simulation steps until the engine tries to reconnect.
        const RECONNECT_DELAY_STEPS: u64 = 3;
        let found = |at| self.step - at >= RECONNECT_DELAY_STEPS;
        self.exposed_at.is_some_and(found)
    }

    pub fn look_at_engine(&self) -> EngineObservation {
        if self.engine_slow {
            return EngineObservation::Slow;
        }
        let Some(engine) = &self.engine else {
            let why = "cannot be reached: refused".to_owned();
            return EngineObservation::Unreachable { why };
        };
        let answers = engine.state == EngineState::Normal && self.exposed && !self.ping_fails;
        let ping = if answers && self.occupied.is_some() {
            PingAnswer::Slow
        } else if answers {
            PingAnswer::Pong
        } else if !self.life.asks_client_port() {
            PingAnswer::NotAsked
        } else {
            PingAnswer::Refused {
                why: "answers PING with an error".to_owned(),
            }
        };
        EngineObservation::Facts(Box::new(EngineInfo {
            facts: EngineFacts {
                state: engine.state,
                incarnation: if self.foreign {
                    String::new()
                } else {
                    engine.incarnation.clone()
                },
                version: String::new(),
                uptime_seconds: 1,
                peers_connected: None,
                received: self.numbered.then(|| engine.received.clone()),
                quorum_racks: None,
                order: self.order_facts.clone(),
                store_connected: (!self.foreign).then(|| self.has_link()),
                unreached: Vec::new(),
                forwarding: None,
                refused: Vec::new(),
                access: None,
            },
            ping,
            client_requests: engine.requests,
            in_flight: None,
        }))
    }
}
