//! The two processes of a pod: a store that can copy another, and an engine in its four states.

use dynomite_api::contract::{EngineState, StoreFacts, StoreRole};
use dynomite_lifecycle::{DonorSight, ReplicaLink, StoreSight};

use crate::client_writes::WriteSet;
use crate::write_numbers::Numbers;

/// Bytes of the replication stream for one write.
pub const WRITE_BYTES: u64 = 100;
/// The engine's `timeout`, milliseconds: it drops writes that it has held for longer.
pub const HOLD_MS: u64 = 5000;

/// One incarnation of a store.
#[derive(Clone, Debug)]
pub struct SimulatedStore {
    /// Its name.
    pub run_id: String,
    /// The writes it has.
    pub has: WriteSet,
    /// Whether it takes writes of its own.
    pub role: StoreRole,
    /// The link to its donor, while it is a replica.
    pub link: Option<Link>,
    /// The name of the history its offset counts in.
    pub history: String,
    /// The writes of that history since it began.
    pub log: Vec<usize>,
    /// Until when it reads its files, milliseconds.
    pub loading_until: u64,
    /// The content of its files until it has rewritten them after a copy, and that time,
    /// milliseconds.
    pub old_files: Option<(WriteSet, u64)>,
    /// Whether its volume is full: it refuses writes, and answers reads.
    pub full: bool,
}

/// A replica's copy of a donor.
#[derive(Clone, Debug)]
pub struct Link {
    /// The donor's incarnation.
    pub run_id: String,
    /// The donor's history.
    pub history: String,
    /// The donor's data when the copy began.
    pub snapshot: WriteSet,
    /// How much of the donor's log was in it.
    pub begins: usize,
    /// When the copy will have arrived, milliseconds.
    pub copied_at: u64,
    /// When the files will hold it, milliseconds.
    pub written_at: u64,
    /// How much of the donor's log has been applied.
    pub applied: usize,
    /// Until when nothing of the stream arrives, milliseconds.
    pub stalls_until: u64,
    /// Whether the stream runs.
    pub up: bool,
}

impl SimulatedStore {
    /// A store that starts with what its files hold.
    pub fn new(run_id: String, has: WriteSet, loading_until: u64) -> Self {
        Self {
            history: format!("history-of-{run_id}"),
            run_id,
            has,
            role: StoreRole::Primary,
            link: None,
            log: Vec::new(),
            loading_until,
            old_files: None,
            full: false,
        }
    }

    pub fn files(&self, now: u64) -> &WriteSet {
        match &self.old_files {
            Some((old, until)) if now < *until => old,
            _ => &self.has,
        }
    }

    /// Applies a write of its own; `false` when it may not.
    pub fn apply(&mut self, write: usize, now: u64) -> bool {
        if self.role != StoreRole::Primary || now < self.loading_until || self.full {
            return false;
        }
        self.has.insert(write);
        self.log.push(write);
        true
    }

    /// Becomes a primary of a history of its own.
    pub fn detach(&mut self) {
        self.role = StoreRole::Primary;
        self.link = None;
        self.log.clear();
        self.history = format!("{}+", self.history);
    }

    /// Applies at most `writes` writes of the donor's stream.
    pub fn follow(&mut self, donor: &Self, now: u64, writes: usize) {
        let Some(link) = &mut self.link else { return };
        if now < link.copied_at || now < link.stalls_until {
            return;
        }
        if !link.up {
            link.up = true;
            let old = match self.old_files.take() {
                Some((old, until)) if now < until => old,
                _ => self.has.clone(),
            };
            self.old_files = Some((old, link.written_at));
            self.has = link.snapshot.clone();
            self.history = link.history.clone();
            link.applied = link.begins;
        }
        let until = donor.log.len().min(link.applied + writes);
        for write in &donor.log[link.applied..until] {
            self.has.insert(*write);
        }
        link.applied = until;
    }

    /// Its offset in its history, bytes.
    pub fn offset(&self) -> u64 {
        match &self.link {
            Some(link) => link.applied as u64 * WRITE_BYTES,
            None => self.log.len() as u64 * WRITE_BYTES,
        }
    }

    /// The store's answer to a health check.
    pub fn sight(&self, now: u64) -> StoreSight {
        StoreSight {
            facts: StoreFacts {
                run_id: self.run_id.clone(),
                role: self.role,
                loading: now < self.loading_until,
                keys: self.has.len(),
                replication_offset: self.offset(),
                complaint: self.complaint(),
                ..StoreFacts::default()
            },
            empty: self.has.is_empty(),
            all_keys: self.has.len(),
            durable: self
                .old_files
                .as_ref()
                .is_none_or(|(_, until)| *until <= now),
            changes: self.log.len() as u64,
            saving: false,
            saved_at: None,
            log_failed: false,
            replication_id: self.history.clone(),
            left: None,
            link: (self.role == StoreRole::Replica).then(|| {
                let up = self.link.as_ref().is_some_and(|link| link.up);
                ReplicaLink {
                    up,
                    copying: self.link.is_some() && !up,
                    bytes_done: 0,
                    bytes_total: None,
                    copies: 0,
                    offset: self.offset(),
                }
            }),
        }
    }

    /// The error that it returns for writes.
    fn complaint(&self) -> Option<String> {
        let full = "MISCONF Errors writing to the AOF file: No space left on device";
        self.full.then(|| full.to_owned())
    }

    /// The store's answer to a replica's sidecar.
    pub fn donor_sight(&self) -> DonorSight {
        DonorSight {
            run_id: self.run_id.clone(),
            replication_id: self.history.clone(),
            offset: self.offset(),
            keys: self.has.len(),
            primary: self.role == StoreRole::Primary,
            data_bytes: 0,
            refuses: self.complaint(),
            accepted: None,
        }
    }
}

/// One incarnation of an engine.
#[derive(Clone, Debug)]
pub struct SimulatedEngine {
    /// Its name.
    pub incarnation: String,
    pub state: EngineState,
    /// The writes it holds, and since when, milliseconds.
    pub held: Vec<(u64, usize)>,
    pub requests: u64,
    pub numbers: Numbers,
}

/// The engine's handling of an arriving write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It goes to the store.
    Pass,
    Held,
    Refused,
}

impl SimulatedEngine {
    /// An engine that starts in a state: Netflix's is NORMAL at once.
    pub fn new(incarnation: String, state: EngineState) -> Self {
        Self {
            incarnation,
            state,
            held: Vec::new(),
            requests: 0,
            numbers: Numbers::default(),
        }
    }

    /// Takes a write in, with its coordinator's incarnation and number.
    pub fn take(&mut self, write: usize, of: (&str, u64), now: u64) -> Arrival {
        self.requests += 1;
        match self.state {
            EngineState::WritesOnly => {
                self.held.push((now, write));
                Arrival::Held
            }
            // Writes without a number are all new.
            EngineState::Resuming | EngineState::Normal
                if of.1 > 0 && !self.numbers.arrives(of.0, of.1) =>
            {
                Arrival::Refused
            }
            EngineState::Resuming | EngineState::Normal => Arrival::Pass,
            EngineState::Standby | EngineState::Other => Arrival::Refused,
        }
    }

    /// Drops and returns the writes that were held for too long.
    pub fn expire(&mut self, now: u64) -> Vec<usize> {
        let over = |(since, _): &(u64, usize)| now - since >= HOLD_MS;
        let expired = self.held.iter().filter(|held| over(held));
        let expired = expired.map(|(_, write)| *write).collect();
        self.held.retain(|held| !over(held));
        expired
    }

    /// The held writes that go to the store now.
    pub fn flush(&mut self) -> Vec<usize> {
        match self.state {
            EngineState::Resuming | EngineState::Normal => {
                self.held.drain(..).map(|(_, write)| write).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Whether it takes or holds writes.
    pub fn is_open(&self) -> bool {
        !matches!(self.state, EngineState::Standby | EngineState::Other)
    }
}
