//! Tests datacenters that all write the same keys, and acknowledge those writes locally. The
//! datacenters must end with equal data, without help from an administrator.

mod changes;
mod crashes;
mod partitions;

use std::collections::BTreeSet;

use dynomite_protocol::home::LocalWriteFacts;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::{Configs, WRITE_EVERY};
use crate::federation::Federation;
use crate::history::check;
use crate::history::regions::{Call, Excuse, Regions, stored_reply};
use crate::random::Random;
use crate::time::ms;

const JOURNAL_BYTES: usize = 1 << 20;
/// The time within which settled datacenters must deliver their writes or apply a change of the
/// spec, in milliseconds.
const DELIVERY_TIMEOUT_MS: u64 = 15_000;
/// The number of consecutive seeds that together run each of the [`TROUBLES`] once.
const SEEDS_FOR_ALL: usize = 5;

type Trouble = (&'static str, fn(&mut Federation) -> Result<(), String>);

const TROUBLES: [Trouble; 15] = [
    ("a partition", partitions::partition),
    ("flapping links", partitions::flapping_links),
    ("a full backlog", partitions::full_backlog),
    ("a full journal", partitions::full_journal),
    ("killed leaders", crashes::killed_leaders),
    ("a crash at a side", crashes::side_crash),
    ("a lost volume", crashes::lost_volume),
    ("a power cut at a side", crashes::side_power_cut),
    ("a power cut at the home", crashes::home_power_cut),
    ("two troubles", crashes::two_troubles),
    ("rolls", changes::rolls),
    ("a restart", changes::restart),
    ("switching off and on", changes::switching),
    ("a switchover", changes::switchover),
    ("a forced promotion", changes::promotion),
];

/// The seeds with which the scenario `local_trouble` runs the fault of this name.
pub fn seeds_of_local_trouble(name: &str) -> impl Iterator<Item = u64> {
    let first = TROUBLES.iter().position(|it| it.0 == name);
    (first.expect("the trouble exists") as u64..).step_by(TROUBLES.len())
}

pub(super) fn one_trouble(all: &mut Federation, configs: Configs) -> Result<(), String> {
    let seed = usize::try_from(all.seed).unwrap_or(0);
    play(all, configs, &[TROUBLES[seed % TROUBLES.len()]])
}

pub(super) fn many_troubles(all: &mut Federation, configs: Configs) -> Result<(), String> {
    let (seed, mut troubles) = (usize::try_from(all.seed).unwrap_or(0), TROUBLES);
    Random::new(seed.div_ceil(SEEDS_FOR_ALL) as u64).shuffle(&mut troubles);
    let count = TROUBLES.len() / SEEDS_FOR_ALL;
    play(
        all,
        configs,
        &troubles[seed % SEEDS_FOR_ALL * count..][..count],
    )
}

fn play(all: &mut Federation, mut configs: Configs, troubles: &[Trouble]) -> Result<(), String> {
    (all.application.races, all.application.regions) = (None, Some(Regions::default()));
    for config in &mut configs {
        config.write_every = 0;
    }
    all.begin(configs)?;
    all.shrink_backlogs();
    for datacenter in all.all() {
        all.set_local_writes(datacenter, true);
    }
    all.recover()?;
    all.set_load(WRITE_EVERY);
    for (name, trouble) in troubles {
        all.pause(1000, 2000)?;
        all.ring.say(format!("next: {name}"));
        trouble(all)
            .and_then(|()| all.recover())
            .map_err(|what| format!("after {name}: {what}"))?;
    }
    Ok(())
}

impl Federation {
    fn set_local_writes(&mut self, datacenter: usize, is_on: bool) {
        self.at(datacenter, |world| {
            world.config.writes_locally = is_on;
            world.edit(|spec| {
                // By default the home is durable, and only the rings that write locally are not.
                spec.consistency.durability = None;
                let home = spec.home.as_mut().expect("the rings have a home");
                home.local_writes = is_on;
                home.journal_size = Some(Quantity(JOURNAL_BYTES.to_string()));
            });
        });
    }

    fn local_facts(&self, datacenter: usize) -> impl Iterator<Item = LocalWriteFacts> {
        self.nodes(datacenter).map(|node| {
            node.facts()
                .home
                .and_then(|it| it.local_writes)
                .unwrap_or_default()
        })
    }

    /// Heals the network. Then waits until all writes so far are delivered to the home, and all
    /// follower datacenters acknowledge writes locally.
    fn recover(&mut self) -> Result<(), String> {
        self.ring.heal_network();
        self.settle()?;
        let since = self.now;
        self.until(
            "the pending writes are delivered",
            DELIVERY_TIMEOUT_MS,
            |all| {
                all.all().all(|datacenter| {
                    all.local_facts(datacenter).all(|it| {
                        it.is_on == (datacenter != all.home())
                            && it.oldest_millis <= all.now - since
                    })
                })
            },
        )
    }

    /// Sends a request, and waits for the reply. Returns the index of the operation.
    fn ask(&mut self, datacenter: usize, request: &str) -> Result<usize, String> {
        let operation = self
            .at(datacenter, |world| {
                let (_, client) = world.connection()?;
                Some(world.call(client, request))
            })
            .ok_or("the Service has no endpoint")?;
        self.until("a reply comes", DELIVERY_TIMEOUT_MS, |all| {
            all.ring.operations[operation].reply.is_some()
        })?;
        Ok(operation)
    }

    fn calls(&self) -> impl Iterator<Item = Call<'_>> {
        self.application
            .regions
            .iter()
            .flat_map(|it| it.calls(&self.ring))
    }

    /// Allows the violation `excuse` for the recent requests for which `concerns` is true. A
    /// request is recent if it has no reply yet, or if its reply came at or after `since`, in
    /// milliseconds.
    fn excuse(&mut self, excuse: Excuse, since: u64, concerns: impl Fn(&Call) -> bool) {
        if let Some(regions) = &mut self.application.regions {
            regions.excuse(&self.ring, excuse, |it| {
                it.returned >= ms(since) && concerns(it)
            });
        }
    }

    /// Checks that all locally acknowledged writes have reached the home, and have the right
    /// results. Call this after the clients have stopped.
    pub(super) fn judge_local_writes(&mut self) -> Result<(), String> {
        if self.application.regions.is_none() {
            return Ok(());
        }
        let busy = |all: &Self| {
            all.all().flat_map(|it| all.local_facts(it)).find(|it| {
                it.pending + it.pending_bytes + it.waiting_keys > 0 || !it.obstacle.is_empty()
            })
        };
        // Wait, because writes can be pending even without clients. If the home changes its leader,
        // a follower datacenter resends the keys whose TTLs it has recently extended.
        self.until("no write is pending", DELIVERY_TIMEOUT_MS, |all| {
            busy(all).is_none()
        })
        .map_err(|what| format!("{what}: writes stay pending: {:?}", busy(self)))?;
        if let Some(regions) = &self.application.regions {
            regions.judge(&self.ring)?;
        }
        if let Some(difference) = self.ring.difference(true) {
            return Err(format!("expiry times differ: {difference}"));
        }
        self.expect_equal_reads()
    }

    /// Checks that reads through every node return what the stores have.
    fn expect_equal_reads(&mut self) -> Result<(), String> {
        let keys: BTreeSet<_> = self
            .calls()
            .map(|it| format!("DUMP {}", it.word(1)))
            .collect();
        let requests: Vec<_> = keys.iter().map(String::as_str).collect();
        let first = self.ring.operations.len();
        for node in self.ring.all() {
            if self.ring.nodes[node].has_pod() {
                let client = self.ring.client(node);
                self.ring.pipeline(client, &requests);
            }
        }
        self.until("the last reads are answered", DELIVERY_TIMEOUT_MS, |all| {
            all.ring.operations[first..]
                .iter()
                .all(|it| it.reply.is_some())
        })?;
        self.ring.operations[first..].iter().try_for_each(|read| {
            let stored = Some(stored_reply(&self.ring, read.word(1), &read.request));
            check(read.reply == stored, || {
                format!("the stores have {stored:?}, and a client reads {read:?}")
            })
        })
    }
}

/// Matches the requests that this datacenter has answered itself, without the home.
fn local_in(datacenter: usize) -> impl Fn(&Call) -> bool {
    move |call| call.is_local() && call.origin.datacenter == datacenter
}

fn at_home(call: &Call) -> bool {
    !call.is_local()
}
