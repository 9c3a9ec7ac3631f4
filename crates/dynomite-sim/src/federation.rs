//! Simulates several linked datacenters, of which one is the home. Each datacenter is a [`World`]
//! with its own Kubernetes, operator and oracles (correctness checks).
//!
//! All nodes are in one [`Ring`], so they share the clock and the network, and the requests of all
//! clients form one history. The ring, the application and the list of acknowledged writes (the
//! ledger) exist only once. [`Federation::at`] lends them to one `World` at a time.

use std::mem::swap;

use dynomite_api::crd::{DynomiteClusterStatus, HomeSpec, HomeStatus};
use dynomite_protocol::home::{DatacenterId, HomeRole};
use serde_json::json;

use crate::application::Application;
use crate::history::check;
use crate::oracle::Ledger;
use crate::random::Random;
use crate::ring::{Node, Ring};
use crate::scenario::SETTLE_TIMEOUT_MS;
use crate::time::ms;
use crate::world::{DATACENTERS, STEP_MS, World, WorldConfig, new_ring};

pub(crate) struct Federation {
    pub(crate) seed: u64,
    /// Simulated milliseconds since the first datacenter was created.
    pub(crate) now: u64,
    pub(crate) random: Random,
    pub(crate) ring: Ring,
    pub(crate) application: Application,
    pub(crate) ledger: Ledger,
    worlds: Vec<World>,
    lent_to: Option<usize>,
}

impl Federation {
    /// Reserves nodes for `datacenters` datacenters, each with the tokens of `config`. `salt` makes
    /// the same seed give different random choices.
    pub(crate) fn new(seed: u64, salt: u64, config: &WorldConfig, datacenters: usize) -> Self {
        let mixed = seed ^ (salt << 32);
        let mut ring = new_ring(mixed, config, datacenters);
        let mut application = Application::new(config);
        if datacenters > 1 {
            ring.spread_over(datacenters);
            // Do not append to shared lists and streams, because the checks of linked datacenters
            // count writes by key, and so need a separate key for each write.
            application.sequences = None;
        }
        Self {
            seed,
            now: 0,
            random: Random::new(mixed),
            ring,
            application,
            ledger: Ledger::default(),
            worlds: Vec::new(),
            lent_to: None,
        }
    }

    /// Adds the next datacenter, as if an administrator had applied its `DynomiteCluster`.
    pub(crate) fn add(&mut self, mut config: WorldConfig) {
        config.datacenter = self.worlds.len();
        self.ring.say(format!("{config:?}"));
        let seed = self.random.below(u64::MAX);
        let mut world = World::around(new_ring(seed, &config, 0), seed, config);
        world.now = self.now;
        self.worlds.push(world);
    }

    pub(crate) fn at<T>(&mut self, datacenter: usize, act: impl FnOnce(&mut World) -> T) -> T {
        self.swap_shared(datacenter);
        self.lent_to = Some(datacenter);
        let result = act(&mut self.worlds[datacenter]);
        self.return_shared();
        result
    }

    /// Takes back the shared state that `at` has lent to a datacenter: the ring, the application
    /// and the list of acknowledged writes. This also works after a panic inside `at`.
    pub(crate) fn return_shared(&mut self) {
        if let Some(datacenter) = self.lent_to.take() {
            self.swap_shared(datacenter);
        }
    }

    fn swap_shared(&mut self, datacenter: usize) {
        let world = &mut self.worlds[datacenter];
        swap(&mut self.ring, &mut world.ring);
        swap(&mut self.application, &mut world.application);
        swap(&mut self.ledger, &mut world.oracle.ledger);
    }

    pub(crate) fn all(&self) -> std::ops::Range<usize> {
        0..self.worlds.len()
    }

    pub(crate) fn home(&self) -> usize {
        self.ring.home
    }

    pub(crate) fn config(&mut self, datacenter: usize) -> &mut WorldConfig {
        &mut self.worlds[datacenter].config
    }

    /// The nodes of a datacenter that have a running pod.
    pub(crate) fn nodes(&self, datacenter: usize) -> impl Iterator<Item = &Node> {
        self.ring.nodes[self.worlds[datacenter].own()]
            .iter()
            .filter(|node| node.has_pod())
    }

    pub(crate) fn status(&self, datacenter: usize) -> Option<&DynomiteClusterStatus> {
        self.worlds[datacenter].server.resource.status.as_ref()
    }

    pub(crate) fn has_condition(&self, datacenter: usize, kind: &str) -> bool {
        let mut conditions = self
            .status(datacenter)
            .into_iter()
            .flat_map(|it| &it.conditions);
        conditions.any(|it| it.type_ == kind && it.status == "True")
    }

    /// Links all datacenters: each spec sets the first datacenter as the home, and lists the others
    /// as remotes.
    pub(crate) fn link(&mut self) {
        for own in self.all() {
            self.list_remotes(own);
            self.name_home(own, 0, 1, false);
        }
    }

    pub(crate) fn list_remotes(&mut self, own: usize) {
        let others = self.all().filter(|it| *it != own).map(|it| DATACENTERS[it]);
        let remotes = others
            .map(|name| json!({"name": name, "linkSecret": name}))
            .collect();
        let remotes = serde_json::from_value(remotes).expect("a field of the schema");
        self.at(own, |world| {
            world.edit(|spec| spec.remote_datacenters = remotes);
        });
    }

    /// Sets `spec.home` in the datacenter `within`. The specs of the other datacenters stay as they
    /// are.
    pub(crate) fn name_home(&mut self, within: usize, home: usize, epoch: u16, is_forced: bool) {
        let named = json!({
            "datacenter": DATACENTERS[home], "epoch": epoch, "forceEpoch": is_forced.then_some(epoch),
        });
        self.ring.say(format!(
            "the spec of {} names the home {named}",
            DATACENTERS[within]
        ));
        let mut named: HomeSpec = serde_json::from_value(named).expect("a field of the schema");
        self.at(within, |world| {
            world.edit(|spec| {
                if let Some(old) = spec.home.take() {
                    (named.local_writes, named.journal_size) = (old.local_writes, old.journal_size);
                }
                spec.home = Some(named);
            });
        });
        self.ring.home = home;
        for world in &mut self.worlds {
            world.config.follows = world.config.datacenter != home;
        }
    }

    pub(crate) fn separate(&mut self, pair: [usize; 2]) {
        let ([a, b], resets) = (pair.map(|it| DATACENTERS[it]), self.random.one_in(2));
        self.ring
            .say(format!("{a} and {b} are separated, with resets: {resets}"));
        self.ring.separate_datacenters(pair, resets);
    }

    pub(crate) fn cut_off(&mut self, datacenter: usize) {
        for other in self.all().filter(|it| *it != datacenter) {
            self.separate([datacenter, other]);
        }
    }

    pub(crate) fn step(&mut self) -> Result<(), String> {
        self.now += STEP_MS;
        self.ring.run(ms(self.now).saturating_sub(self.ring.now));
        self.all().try_for_each(|datacenter| {
            self.at(datacenter, World::follow_ring)
                .map_err(|what| format!("in {}: {what}", DATACENTERS[datacenter]))
        })
    }

    pub(crate) fn home_status(&self, datacenter: usize) -> Option<&HomeStatus> {
        self.status(datacenter)?.home.as_ref()
    }

    /// Whether a datacenter's status has the condition `Stalled` with this reason.
    pub(crate) fn is_stalled(&self, datacenter: usize, reason: &str) -> bool {
        let mut conditions = self
            .status(datacenter)
            .into_iter()
            .flat_map(|it| &it.conditions);
        conditions.any(|it| it.type_ == "Stalled" && it.status == "True" && it.reason == reason)
    }

    pub(crate) fn steps(&mut self, millis: u64) -> Result<(), String> {
        (0..millis.div_ceil(STEP_MS)).try_for_each(|_| self.step())
    }

    pub(crate) fn pause(&mut self, least: u64, most: u64) -> Result<(), String> {
        let pause = self.random.between(least, most);
        self.steps(pause)
    }

    /// Runs the simulation until `holds` is true. Fails if that takes more than `bound`
    /// milliseconds.
    pub(crate) fn until(
        &mut self,
        what: &str,
        bound: u64,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), String> {
        let limit = self.now + bound;
        while !holds(self) {
            check(self.now < limit, || {
                format!("not within {} s: {what}\n{}", bound / 1000, self.describe())
            })?;
            self.step()?;
        }
        Ok(())
    }

    pub(crate) fn describe(&mut self) -> String {
        let mut lines = Vec::new();
        for datacenter in self.all() {
            lines.extend(self.nodes(datacenter).map(Node::describe));
            lines.push(self.at(datacenter, |world| world.lacks()));
        }
        lines.join("\n")
    }

    /// Whether all replicas of a datacenter are in sync, know `home` as their home, and have the
    /// matching role (home or follower).
    pub(crate) fn has_home(&self, datacenter: usize, home: usize) -> bool {
        let role = if datacenter == home {
            HomeRole::Home
        } else {
            HomeRole::Following
        };
        let expected = (role, DatacenterId::of(DATACENTERS[home]));
        self.nodes(datacenter).map(Node::facts).all(|facts| {
            facts.majority
                && facts.admitted
                && !facts.needs_copy
                && facts
                    .home
                    .is_some_and(|it| (it.role, it.epoch.home) == expected)
        })
    }

    pub(crate) fn is_settled(&mut self, datacenter: usize) -> bool {
        let world = &self.worlds[datacenter];
        world.operator.idle >= 2
            && self.has_condition(datacenter, "Ready")
            && (world.server.resource.spec.home.is_none() || self.has_home(datacenter, self.home()))
            && self.at(datacenter, |it| it.all_ready() && !it.has_leaving_pod())
    }

    /// Runs until every datacenter is ready and in sync, and every operator has nothing left to do.
    /// No administrator intervenes.
    pub(crate) fn settle(&mut self) -> Result<(), String> {
        for world in &mut self.worlds {
            world.operator.idle = 0;
        }
        self.until("settled", SETTLE_TIMEOUT_MS, |it| {
            it.all().all(|datacenter| it.is_settled(datacenter))
        })
    }
}
