//! A simulated application. It uses the ring through its Service, and reports the replies to the
//! *oracles*, which check the ring's guarantees.
//!
//! The application increments each key `w1`, `w2`, ... exactly once and reads it back, which
//! reveals a lost or a duplicated write in any mode. Where the ring promises linearizability, the
//! application also sends *races*: concurrent requests for shared keys. If the ring has leaders and
//! writes at `DC_ONE`, the application appends to shared lists and streams (*sequences*) instead.

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::contract::{ConsistencyLevel, OrderRole};
use dynomite_api::crd::WriteOrder;
use dynomite_protocol::consistency::Consistency;

use crate::history::regions::{Origin, Regions};
use crate::history::{Mix, Sequences, Watches, Write, send_pipeline};
use crate::oracle::Promise;
use crate::ring::{Node, Reply};
use crate::world::{World, WorldConfig};

pub(crate) struct Application {
    /// The generator of concurrent requests for shared keys; `None` while the ring does not promise
    /// linearizability.
    pub(crate) races: Option<Mix>,
    pub(crate) sequences: Option<Sequences>,
    /// Generates and checks the requests for linked datacenters that acknowledge writes locally. If
    /// this is set, it also checks the write-once keys `w…`.
    pub(crate) regions: Option<Regions>,
    /// Clients that use `WATCH`. Only the scenarios of planned operations, such as a roll, have
    /// them.
    watches: Option<Watches>,
    /// The ids of the open client connections, by the index of the node.
    pools: BTreeMap<usize, Vec<usize>>,
    open: Vec<Call>,
    /// How many of the write-once keys `w1`, `w2`, ... have been written so far.
    pub(crate) writes: usize,
}

/// A request that has no reply yet. It reads or writes a write-once key `w…`, or appends to a
/// shared list or stream.
struct Call {
    operation: usize,
    node: usize,
    promise: Promise,
}

fn mix(config: &WorldConfig) -> Mix {
    config.grows_to.map_or_else(Mix::default, |_| Mix::wide())
}

impl Application {
    pub(crate) fn new(config: &WorldConfig) -> Self {
        Self {
            races: (config.quorum && !config.classical).then(|| mix(config)),
            sequences: (!config.quorum && !config.classical).then(Sequences::default),
            regions: None,
            watches: None,
            pools: BTreeMap::new(),
            open: Vec::new(),
            writes: 0,
        }
    }
}

impl World {
    /// Does the application's work for one step of the simulation: collects replies, and sends new
    /// requests.
    pub(crate) fn run_application(&mut self) {
        for call in std::mem::take(&mut self.application.open) {
            self.take_reply(call);
        }
        self.watch_keys();
        if self.config.write_every > 0 && self.random.one_in(self.config.write_every) {
            self.send_requests();
        }
        if self.config.write_every > 0
            && self.application.regions.is_some()
            && let Some((_, client)) = self.connection()
            && let Some(regions) = &mut self.application.regions
            && let Some(request) = regions.any_request(&mut self.ring, self.config.datacenter)
        {
            self.call(client, &request);
        }
    }

    /// Starts the clients that use `WATCH`, unless the ring is in the classical (leaderless) mode.
    /// Call this only when the ring has settled.
    pub(crate) fn begin_watches(&mut self, has_faults: bool) {
        self.application.watches = (!self.config.classical).then(|| Watches::new(has_faults));
    }

    fn watch_keys(&mut self) {
        let Some(mut watches) = self.application.watches.take() else {
            return;
        };
        let mut endpoints = self.endpoints();
        endpoints.retain(|_| self.config.write_every > 0);
        let side = (self.config.datacenter, self.config.quorum);
        if let Err(what) = watches.advance(&mut self.ring, &endpoints, side) {
            self.oracle.fail(what);
        }
        self.application.watches = Some(watches);
    }

    /// Starts a new history for the linearizability check, with new keys. Call this when the data
    /// may stop reflecting the earlier requests, as after a restore.
    pub(crate) fn begin_history(&mut self) {
        self.ring.end_history();
        self.application.races.iter_mut().for_each(Mix::forget_keys);
    }

    /// Stops the concurrent requests for shared keys, because the spec is about to change to
    /// settings that do not promise linearizability.
    pub(crate) fn pause_races(&mut self) {
        self.application.races = None;
        self.begin_history();
    }

    /// Restarts the concurrent requests for shared keys, if the spec promises linearizability. The
    /// ring must have settled.
    pub(crate) fn resume_races(&mut self) {
        let levels = &self.server.resource.spec.consistency;
        let is_promised = levels.write != Some(ConsistencyLevel::DcOne)
            && levels.order != Some(WriteOrder::Classical);
        if is_promised && self.application.races.is_none() {
            self.application.races = Some(mix(&self.config));
        }
    }

    pub(crate) fn call(&mut self, client: usize, request: &str) -> usize {
        let operation = self.ring.call(client, request);
        if let Some(regions) = &mut self.application.regions {
            let origin = Origin {
                datacenter: self.config.datacenter,
                is_quorum: self.config.quorum,
                writes_locally: self.config.follows && self.config.writes_locally,
            };
            regions.note(operation, origin);
        }
        operation
    }

    pub(crate) fn send_requests(&mut self) {
        self.application.writes += 1;
        let key = self.ring.numbered_key("w", self.application.writes);
        let Some(token) = self.ring.group_of(&key) else {
            return;
        };
        self.send(&format!("INCR {key}"), token);
        if let Some(earlier) = self.key_to_read(token) {
            self.send(&format!("GET {earlier}"), token);
        }
        self.append();
        // Send two requests at the same moment, so that they race.
        for _ in 0..2 {
            if let Some((_, client)) = self.connection()
                && self.config.quorum
                && let Some(races) = &mut self.application.races
            {
                let request = races.request(&mut self.ring);
                self.ring.call(client, &request);
            }
        }
        if self.config.grows_to.is_some()
            && self.application.races.is_some()
            && let Some((_, client)) = self.connection()
        {
            send_pipeline(&mut self.ring, client);
        }
    }

    /// Creates or drops a search index through each node, so that the next fault may hit while only
    /// one store has that change.
    pub(crate) fn send_index_changes(&mut self) {
        for node in self.endpoints() {
            let verb = self.random.choose(&["CREATE", "CREATE", "DROPINDEX"]);
            let request = format!("FT.{verb} index{}", self.random.below(8));
            let client = self.idle_client(node);
            self.ring.call(client, &request);
        }
    }

    fn append(&mut self) {
        let endpoints = self.endpoints();
        let sequences = self.application.sequences.as_mut();
        if let Some((node, request)) =
            sequences.and_then(|it| it.request(&mut self.ring, &endpoints))
        {
            self.send_to(node, &request);
        }
    }

    pub(crate) fn endpoints(&self) -> Vec<usize> {
        let listed = |node: &usize| self.in_endpoints(&self.ring.nodes[*node].name);
        self.own().filter(listed).collect()
    }

    fn any_endpoint(&mut self) -> Option<usize> {
        let endpoints = self.endpoints();
        self.random.pick(&endpoints).copied()
    }

    /// A random node of the Service, and an idle connection to that node.
    pub(crate) fn connection(&mut self) -> Option<(usize, usize)> {
        let node = self.any_endpoint()?;
        Some((node, self.idle_client(node)))
    }

    fn idle_client(&mut self, node: usize) -> usize {
        let pool = self.application.pools.entry(node).or_default();
        if let Some(idle) = pool.iter().find(|client| self.ring.is_idle(**client)) {
            return *idle;
        }
        let client = self.ring.client(node);
        pool.push(client);
        client
    }

    fn send(&mut self, request: &str, token: Token) {
        match self.any_endpoint() {
            Some(node) => self.send_to(node, request),
            None => self.oracle.experience.note(token, self.now, false),
        }
    }

    fn send_to(&mut self, node: usize, request: &str) {
        let pod = &self.ring.nodes[node];
        let level = pod.engine().map(|it| it.report().write_consistency);
        let is_quorum = level.is_some_and(|it| it != Consistency::DcOne);
        let is_told = (pod.disk.desired.as_ref()).is_some_and(|it| it.order.is_classical());
        // While the ring switches to the classical (leaderless) mode, a write may be handled in
        // either mode. So check the write against the weaker of the two guarantees.
        let is_classical = is_told && (is_quorum || pod.facts().role == OrderRole::Classical);
        // Also treat the write as leaderless shortly after the spec has switched to leaders,
        // because the ring stays leaderless until its replicas can start an election.
        let has_no_order = |it: &Node| it.facts().role == OrderRole::Classical;
        let is_classical = is_classical
            || self.oracle.switched_until > self.ring.now && self.nodes().all(has_no_order);
        let promise = Promise {
            is_quorum,
            is_classical,
        };
        let client = self.idle_client(node);
        let operation = self.call(client, request);
        self.application.open.push(Call {
            operation,
            node,
            promise,
        });
    }

    fn take_reply(&mut self, call: Call) {
        let operation = &self.ring.operations[call.operation];
        let is_own = self.own().contains(&call.node);
        let Some(reply) = operation.reply.as_ref().filter(|_| is_own) else {
            return self.application.open.push(call);
        };
        let (is_write, key) = (operation.word(0) != "GET", operation.word(1).to_owned());
        let Some(token) = self.ring.group_of(&key) else {
            return;
        };
        // Ignore writes through a rack that was removed from the spec, because the status says
        // nothing about such a rack.
        let is_declared = || self.declared().contains(&self.ring.nodes[call.node].name);
        if is_write && (self.config.racks == self.server.resource.spec.racks.len() || is_declared())
        {
            self.oracle
                .experience
                .note(token, self.now, operation.is_acknowledged());
        }
        match reply {
            Reply::Text(count) if key.starts_with('w') && count != "1" => self
                .oracle
                .fail(format!("one write of {key} was executed {count} times")),
            Reply::Text(_) if is_write && self.application.regions.is_none() => {
                let write = Write::of(&self.ring, operation);
                self.note_acknowledged(token, write, call.promise);
            }
            Reply::Nil => self.check_missed_read(call.node, token, &key),
            _ => {}
        }
    }
}
