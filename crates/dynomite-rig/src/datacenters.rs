//! Runs two linked rings: a home datacenter, and a datacenter that replicates from the home. In
//! production, the sidecars carry the traffic between datacenters. Here, test proxies ([`Relay`])
//! carry it.

use std::path::Path;
use std::time::Duration;

use dynomite_protocol::home::HomeRole;

use crate::{Engine, Relay, Ring, Shape, eventually};

pub struct Datacenters {
    channels: Vec<Relay>,
    pub home: Ring,
    pub following: Ring,
    epoch: u16,
    delay: Duration,
}

impl Datacenters {
    /// Starts both rings, with `dc1` as the home. A message between the datacenters takes `delay`.
    pub fn start(engine: &Engine, store: &Path, shape: Shape, delay: Duration) -> Self {
        Self::start_mixed(engine, [store; 2], shape, delay)
    }

    /// Like [`Self::start`], with one store program for the home and another for the following
    /// datacenter.
    pub fn start_mixed(engine: &Engine, stores: [&Path; 2], shape: Shape, delay: Duration) -> Self {
        let shape = shape.with_home("dc1");
        let home = Ring::start(engine, stores[0], shape);
        let following = Ring::start(engine, stores[1], shape.in_datacenter("dc2"));
        let channels = channels(&home, &following, delay);
        for node in following.nodes() {
            eventually("the engine is asked for the order", || {
                following.facts(node).wanted
            });
            following.copy(node, &home, node);
        }
        let both = Self {
            channels,
            home,
            following,
            epoch: 1,
            delay,
        };
        both.wait_until_settled();
        both
    }

    /// Waits until each token of the home has a leader, and the other datacenter replicates from
    /// the home. Panics if a node needs a full copy.
    pub fn wait_until_settled(&self) {
        for (ring, role) in [
            (&self.home, HomeRole::Home),
            (&self.following, HomeRole::Following),
        ] {
            for node in ring.nodes() {
                eventually("the replica has its role in the epoch", || {
                    let facts = ring.facts(node);
                    assert!(!facts.needs_copy, "{facts:?}");
                    facts.majority
                        && facts
                            .home
                            .is_some_and(|it| (it.role, it.epoch.number) == (role, self.epoch))
                });
            }
        }
        for replicas in self.home.replicas() {
            self.home.leader_among(&replicas);
        }
    }

    /// Makes the follower datacenter the home.
    pub fn switch_over(&mut self) {
        self.epoch += 1;
        self.following.name_as_home(self.epoch);
        std::mem::swap(&mut self.home, &mut self.following);
        self.wait_until_settled();
    }

    pub fn wait_until_equal(&self) {
        self.home.wait_until_equal_to(&[&self.following]);
    }

    /// Closes the replication connections between the datacenters. After a node has restarted, call
    /// this and then [`Self::connect`].
    pub fn disconnect(&mut self) {
        self.channels.clear();
    }

    pub fn connect(&mut self) {
        self.channels = channels(&self.home, &self.following, self.delay);
    }

    pub fn cut(&self) {
        self.channels.iter().for_each(Relay::cut);
    }

    pub fn mend(&self) {
        self.channels.iter().for_each(Relay::mend);
    }
}

fn channels(home: &Ring, following: &Ring, delay: Duration) -> Vec<Relay> {
    let mut channels = Vec::new();
    for (readers, sources) in following.replicas().zip(home.replicas()) {
        for reader in readers {
            let open = |&source: &usize| {
                Relay::channel(
                    following.channel_end(reader),
                    home.channel_end(source),
                    delay,
                )
            };
            channels.extend(sources.iter().map(open));
        }
    }
    channels
}
