//! An application that uses the ring through its Service, and tells the oracles what it sees.
//!
//! It increments each key `w…` once, so a lost write and a repeated write both show in any mode. It
//! reads those keys back. Where the ring promises linearizability, it also races for shared keys.

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_protocol::consistency::Consistency;

use crate::history::regions::{Origin, Regions};
use crate::history::{Mix, send_pipeline};
use crate::ring::Reply;
use crate::world::{World, WorldConfig};

pub(crate) struct Application {
    /// The racing requests; `None` once the ring does not promise a linearizable history.
    pub(crate) races: Option<Mix>,
    /// The requests of datacenters with local writes. Their judge also takes the keys `w…`.
    pub(crate) regions: Option<Regions>,
    /// The connections to each node.
    pools: BTreeMap<usize, Vec<usize>>,
    open: Vec<Call>,
    /// The keys `w…` so far.
    pub(crate) writes: usize,
}

/// A request for a key `w…` that has no reply yet.
struct Call {
    operation: usize,
    node: usize,
    is_quorum: bool,
}

impl Application {
    pub(crate) fn new(config: &WorldConfig) -> Self {
        let mix = config.grows_to.map_or_else(Mix::default, |_| Mix::wide());
        Self {
            races: (config.quorum && !config.classical).then_some(mix),
            regions: None,
            pools: BTreeMap::new(),
            open: Vec::new(),
            writes: 0,
        }
    }
}

impl World {
    /// The application's share of one step.
    pub(crate) fn run_application(&mut self) {
        for call in std::mem::take(&mut self.application.open) {
            self.take_reply(call);
        }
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
        self.send("INCR", &key, token);
        if let Some(earlier) = self.key_to_read(token) {
            self.send("GET", &earlier, token);
        }
        // Two requests at one moment race.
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

    /// A random node of the Service, and an idle connection to that node.
    pub(crate) fn connection(&mut self) -> Option<(usize, usize)> {
        let listed = |node: &usize| self.in_endpoints(&self.ring.nodes[*node].name);
        let endpoints: Vec<usize> = self.own().filter(listed).collect();
        let node = *self.random.pick(&endpoints)?;
        let pool = self.application.pools.entry(node).or_default();
        if let Some(idle) = pool.iter().find(|client| self.ring.is_idle(**client)) {
            return Some((node, *idle));
        }
        let client = self.ring.client(node);
        pool.push(client);
        Some((node, client))
    }

    fn send(&mut self, command: &str, key: &str, token: Token) {
        let Some((node, client)) = self.connection() else {
            return self.oracle.experience.note(token, self.now, false);
        };
        let engine = self.ring.nodes[node].engine();
        let is_quorum =
            engine.is_some_and(|it| it.report().write_consistency != Consistency::DcOne);
        let operation = self.call(client, &format!("{command} {key}"));
        self.application.open.push(Call {
            operation,
            node,
            is_quorum,
        });
    }

    fn take_reply(&mut self, call: Call) {
        let operation = &self.ring.operations[call.operation];
        let is_own = self.own().contains(&call.node);
        let Some(reply) = operation.reply.as_ref().filter(|_| is_own) else {
            return self.application.open.push(call);
        };
        let (is_write, key) = (operation.word(0) == "INCR", operation.word(1).to_owned());
        let Some(token) = self.ring.group_of(&key) else {
            return;
        };
        if is_write {
            self.oracle
                .experience
                .note(token, self.now, operation.is_acknowledged());
        }
        match reply {
            Reply::Text(count) if count != "1" => self
                .oracle
                .fail(format!("one write of {key} was executed {count} times")),
            Reply::Text(_) if is_write && self.application.regions.is_none() => {
                self.note_acknowledged(token, key, call.is_quorum);
            }
            Reply::Nil => self.check_missed_read(call.node, token, &key),
            _ => {}
        }
    }
}
