//! Implements the simulated Redis's part in a warm-up: snapshots, the donor's replication stream,
//! and the facts that sidecars read.

use bytes::BytesMut;
use dynomite_api::contract::{StoreFacts, StoreRole};
use dynomite_lifecycle::{DonorObservation, ReplicaLink, StoreInfo};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::RequestParser;

use super::{Feed, Keys, Store, StoreFiles, VOLUME_FULL};

/// A donor's data at one offset of its replication stream.
#[derive(Clone)]
pub(crate) struct Snapshot {
    files: StoreFiles,
    history: String,
    offset: usize,
    selected: Option<usize>,
}

impl Snapshot {
    pub(crate) fn of(keys: Keys, history: String) -> Self {
        Self {
            files: StoreFiles::of(keys),
            history,
            offset: 0,
            selected: None,
        }
    }
}

impl Store {
    pub(crate) fn history(&self) -> &str {
        &self.id
    }

    pub(crate) fn follows_tunnel(&self) -> bool {
        self.feed == Some(Feed::Tunnel)
    }

    pub(crate) fn follow_tunnel(&mut self) {
        self.promote();
        self.feed = Some(Feed::Tunnel);
    }

    pub(crate) fn snapshot(&mut self) -> Snapshot {
        self.stream.get_or_insert_default();
        if self.is_primary() {
            self.selected = None;
        }
        Snapshot {
            files: self.files(),
            history: self.id.clone(),
            offset: self.offset(),
            selected: self.selected,
        }
    }

    /// Replaces the data with a snapshot. Clients stay connected, and replicas are disconnected.
    pub(crate) fn load(&mut self, snapshot: Snapshot) {
        (self.data, self.selected) = (snapshot.files, snapshot.selected);
        (self.id, self.start) = (snapshot.history, snapshot.offset);
        (self.old_id, self.stream) = (None, Some(Vec::new()));
        for id in self.replicas().collect::<Vec<_>>() {
            self.close(id);
        }
    }

    /// The part of a donor's replication stream that this store is missing. `None` if the store
    /// needs a full copy.
    pub(crate) fn backlog<'a>(&self, donor: &'a Self) -> Option<&'a [u8]> {
        self.stream.as_ref()?;
        donor.stream_from(&self.id, self.offset() + 1)
    }

    /// Executes a piece of a donor's replication stream.
    pub(crate) fn catch_up(&mut self, history: String, mut piece: BytesMut) {
        let mut parser = RequestParser::default();
        while let Some(request) = parser
            .parse(&mut piece, &Limits::REQUEST)
            .expect("a stream is RESP")
        {
            self.repeat(None, &[request]);
        }
        assert!(piece.is_empty(), "the cut lies between two commands");
        self.id = history;
    }

    /// Executes the commands of one entry of the archived log. Each entry begins in database 0.
    pub(crate) fn replay(&mut self, effects: &[u8]) {
        self.selected = None;
        self.catch_up(String::new(), effects.into());
    }

    /// Makes the store report a lower replication offset than its data has reached. The mutation
    /// test [`Without::Cut`](crate::mutation::Without) uses this to hide that the store has
    /// replicated too far.
    pub(crate) fn understate_offset(&mut self, offset: usize) {
        if let Some(stream) = &mut self.stream {
            stream.truncate(offset - self.start);
        }
    }

    /// The facts that a health check reads. A store that replicates from its own engine is reported
    /// as a primary.
    pub(crate) fn sight(&self, link: ReplicaLink) -> StoreInfo {
        let (keys, offset) = (self.data.keys.len() as u64, self.offset() as u64);
        let left = self.old_id.clone().filter(|_| self.is_primary());
        StoreInfo {
            facts: StoreFacts {
                run_id: self.run_id.clone(),
                role: if self.follows_tunnel() {
                    StoreRole::Replica
                } else {
                    StoreRole::Primary
                },
                keys,
                other_keys: self.data.other_keys(),
                replication_offset: offset,
                complaint: self.refusal.map(str::to_owned),
                ..StoreFacts::default()
            },
            empty: keys == 0,
            all_keys: keys,
            is_fed: !self.is_primary() && !self.follows_tunnel(),
            changes: self.changes,
            rejected_effects: self.rejected as u64,
            replication_id: self.id.clone(),
            link: self
                .follows_tunnel()
                .then_some(ReplicaLink { offset, ..link }),
            left: left.map(|(history, next)| (history, next as u64 - 1)),
            ..StoreInfo::default()
        }
    }

    /// The facts that another node's sidecar reads when it copies this store.
    pub(crate) fn donor_sight(&self) -> DonorObservation {
        let refuses = self.refusal.filter(|error| *error == VOLUME_FULL);
        DonorObservation {
            run_id: self.run_id.clone(),
            replication_id: self.id.clone(),
            offset: self.offset() as u64,
            keys: self.data.keys.len() as u64,
            primary: !self.follows_tunnel(),
            data_bytes: 0,
            refuses: refuses.map(str::to_owned),
            accepted: None,
            order: None,
            reports: Vec::new(),
        }
    }
}
