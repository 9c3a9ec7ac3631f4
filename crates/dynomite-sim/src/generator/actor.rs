//! Applies the faults and operations of a test schedule to the simulated ring. Also simulates an
//! administrator who follows the advice in the ring's status.

use std::time::Duration;

use dynomite_api::annotations::ANNOTATION_REPLACE;
use dynomite_api::contract::OrderRole;
use dynomite_api::crd::WriteOrder;
use dynomite_lifecycle::ProcessName;

use super::action::{Action, Victim, Who};
use super::schedule::{Schedule, Step};
use super::shape::Shape;
use crate::federation::Federation;
use crate::mutation::Without;
use crate::oracle::MAX_REPLICATION_LATENCY_MS;
use crate::ring::Node;
use crate::scenario::{SETTLE_TIMEOUT_MS, set_zone};
use crate::store::FAULTY_KEY;
use crate::time::ms;
use crate::world::World;

/// The maximum number of nodes in a rack.
const LARGEST: u32 = 3;

pub(super) struct Actor {
    pub(super) all: Federation,
    pub(super) shape: Shape,
    /// The number of the schedule's actions that had an effect. An action without a suitable target
    /// is skipped.
    pub(super) actions: usize,
    /// The racks in whose zones no pod can be scheduled, each with the index of its datacenter.
    closed_zones: Vec<(usize, &'static str)>,
    epoch: u16,
}

impl Actor {
    pub(super) fn new(schedule: &Schedule, without: Without) -> Self {
        let shape = schedule.shape.clone();
        let actions = || schedule.steps.iter().map(|it| it.action);
        let mut config = shape.config(without);
        config.misses_writes = shape.datacenters > 1 || actions().any(Action::hides_writes);
        config.grows_to = actions()
            .any(|it| matches!(it, Action::SetSize(_)))
            .then_some(LARGEST);
        let mut all = Federation::new(schedule.seed, 0, &config, shape.datacenters);
        for datacenter in 0..shape.datacenters {
            all.add(config.clone());
            all.at(datacenter, |world| shape.equip(world));
        }
        if shape.datacenters > 1 {
            all.link();
        }
        Self {
            all,
            shape,
            actions: 0,
            closed_zones: Vec::new(),
            epoch: 1,
        }
    }

    pub(super) fn act(&mut self, step: &Step) -> Result<(), String> {
        let (datacenter, ordinal) = (step.place[0] % self.shape.datacenters, step.place[1]);
        self.all.ring.say(format!("next: {:?}", step.action));
        // These actions destroy a volume. Apply them only to a replica that its token can spare,
        // even in a run that may otherwise kill a majority (`is_reckless`). The ring would wait for
        // an administrator after losing its last volume.
        let is_final = matches!(
            step.action,
            Action::Kill(_, Victim::Volume) | Action::Replace(_)
        );
        let is_alone = self
            .all
            .at(datacenter, |it| it.server.resource.spec.racks.len() == 1);
        if is_alone && step.action.needs_replicas() {
            return Ok(());
        }
        if self.shape.has_search {
            self.all.at(datacenter, World::send_index_changes);
        }
        let is_reckless = self.shape.is_reckless && !is_final;
        let victim = |all: &mut Federation, who| {
            all.at(datacenter, |world| {
                let node = world.find(who, ordinal);
                node.filter(|it| is_reckless || world.can_spare(*it))
            })
        };
        let went = match step.action {
            Action::Kill(who, what) => match victim(&mut self.all, who) {
                Some(node) => self.kill(datacenter, node, what).map(Some)?,
                None => None,
            },
            Action::KillAllBut(who, what) => {
                let victims = self.all.at(datacenter, |world| {
                    let (spared, mut all) = (world.find(who, ordinal), world.replicas_at(ordinal));
                    all.retain(|it| Some(*it) != spared);
                    all
                });
                for node in &victims {
                    self.kill(datacenter, *node, what)?;
                }
                victims.first().map(drop)
            }
            Action::Delete(who) => victim(&mut self.all, who).map(|node| {
                let name = self.all.ring.nodes[node].name.clone();
                self.all.at(datacenter, |it| it.begin_deletion(&name));
            }),
            Action::Replace(who) => victim(&mut self.all, who).map(|node| {
                let name = self.all.ring.nodes[node].name.clone();
                self.all.at(datacenter, |it| it.annotate_replace(&name));
            }),
            Action::Blackout => {
                let nodes: Vec<_> = self.all.ring.all().collect();
                self.cut_power(&nodes).map(Some)?
            }
            Action::CutDatacenter => {
                self.all.cut_off(datacenter);
                Some(())
            }
            Action::Switchover => self.switch_over(datacenter),
            Action::Heal => {
                self.heal_except(&[]);
                None
            }
            Action::Settle => self.settle().map(|()| None)?,
            action => self.all.at(datacenter, |it| it.suffer(action, ordinal)),
        };
        self.actions += usize::from(went.is_some());
        Ok(())
    }

    fn kill(&mut self, datacenter: usize, node: usize, what: Victim) -> Result<(), String> {
        let ring = &mut self.all.ring;
        let (name, away) = (ring.nodes[node].name.clone(), ring.random.millis(3000));
        match what {
            Victim::Store => ring.kill_process(node, ProcessName::Store),
            Victim::Engine => ring.kill_process(node, ProcessName::Engine),
            Victim::StoreContainer => ring.kill_container(node, ProcessName::Store, away),
            Victim::EngineContainer => ring.kill_container(node, ProcessName::Engine, away),
            Victim::Power => self.cut_power(&[node])?,
            Victim::Pod => self.all.at(datacenter, |it| it.remove_pod(&name)),
            Victim::Volume => self.all.at(datacenter, |it| it.volume_is_lost(&name)),
            Victim::Zone => {
                let rack = self.all.at(datacenter, |world| {
                    let rack = world.rack_of(node);
                    set_zone(world, rack, false);
                    world.remove_pod(&name);
                    rack
                });
                self.closed_zones.push((datacenter, rack));
            }
        }
        Ok(())
    }

    /// Cuts the power of these nodes after a random delay of less than a second. A store that does
    /// not sync each write loses what it has written during that delay.
    fn cut_power(&mut self, nodes: &[usize]) -> Result<(), String> {
        let ring = &self.all.ring;
        let files = |node: &usize| {
            let pod = &ring.nodes[*node];
            (*node, pod.files(ring.now), pod.uid.clone())
        };
        let synced: Vec<_> = nodes.iter().map(files).collect();
        self.all.pause(0, 1000 - MAX_REPLICATION_LATENCY_MS)?;
        for (node, files, uid) in synced {
            let ring = &mut self.all.ring;
            let pod = &ring.nodes[node];
            let (name, datacenter) = (pod.name.clone(), pod.datacenter);
            // Keep the newest contents of the files if they were synced during the delay. A node
            // syncs a donor's copy before the copy counts as complete, and a pod syncs when it
            // terminates.
            let is_newer = pod.syncs() || pod.uid != uid || pod.durable_at + ms(1000) > ring.now;
            let files = if is_newer { pod.files(ring.now) } else { files };
            if pod.has_pod() {
                ring.cut_power(node, files);
                self.all.at(datacenter, |it| it.remove_pod(&name));
            }
        }
        Ok(())
    }

    /// Makes the datacenter `heir` the home, but only if it is in sync with the current home, as
    /// the manual requires for a switchover.
    fn switch_over(&mut self, heir: usize) -> Option<()> {
        let all = &mut self.all;
        let home = all.home();
        (heir != home && all.has_home(home, home) && all.has_home(heir, home)).then(|| {
            self.epoch += 1;
            all.name_home(heir, heir, self.epoch, false);
        })
    }

    pub(super) fn is_broken(&mut self, datacenter: usize, node: usize) -> bool {
        let rack = self.all.at(datacenter, |it| it.rack_of(node));
        self.all.ring.is_troubled(node) || self.closed_zones.contains(&(datacenter, rack))
    }

    /// Ends all faults, except those of the nodes in `broken`.
    pub(super) fn heal_except(&mut self, broken: &[usize]) {
        self.all.ring.say("the faults end");
        self.all.ring.heal_except(broken);
        for (datacenter, rack) in std::mem::take(&mut self.closed_zones) {
            let stays = self.all.at(datacenter, |world| {
                let mut own = broken.iter().filter(|it| world.own().contains(it));
                let stays = own.any(|it| world.rack_of(*it) == rack);
                set_zone(world, rack, !stays);
                stays
            });
            self.closed_zones
                .extend(stays.then_some((datacenter, rack)));
        }
        for datacenter in self.all.all() {
            self.all.at(datacenter, |world| {
                world.operator.mute.clear();
                world.operator.pass_at = world.operator.pass_at.min(world.now + 1000);
            });
        }
    }

    /// Ends all faults, and runs until every datacenter is ready and its operator has nothing left
    /// to do.
    pub(super) fn settle(&mut self) -> Result<(), String> {
        self.heal_except(&[]);
        for datacenter in self.all.all() {
            self.all.at(datacenter, |it| it.operator.idle = 0);
        }
        self.all.until("settled", SETTLE_TIMEOUT_MS, |all| {
            follow_advice(all);
            all.all().all(|it| all.is_settled(it))
        })?;
        if has_its_mode(&mut self.all) {
            self.all.at(0, |world| {
                world.resume_races();
                world.oracle.switched_until = world.oracle.switched_until.min(world.ring.now);
            });
        }
        Ok(())
    }
}

/// Whether all engines run in the replication mode that the spec sets: with leaders, or classical
/// (leaderless).
pub(super) fn has_its_mode(all: &mut Federation) -> bool {
    let (is_classical, has_replicas) = all.at(0, |it| {
        (it.config.classical, it.server.resource.spec.racks.len() > 1)
    });
    let mut roles = all.nodes(0).map(|it| it.facts().role);
    !has_replicas || roles.all(|it| (it == OrderRole::Classical) == is_classical)
}

/// Plays the administrator: every 500 ms, does what the status of each datacenter asks for.
pub(super) fn follow_advice(all: &mut Federation) {
    if all.now.is_multiple_of(500) {
        for datacenter in all.all() {
            all.at(datacenter, |world| {
                world.accept_proposals();
                world.synchronise_clocks();
                world.follow_refusals();
            });
        }
    }
}

impl World {
    /// Acts as an administrator would when the operator refuses a change. If the operator refuses
    /// to rescale a classical (leaderless) ring, switches the ring to leaders. If it refuses to
    /// restart a pod whose memory has the only copy of the data, deletes the pods by hand.
    fn follow_refusals(&mut self) {
        let waits = self.operator.last.waits.iter();
        let reasons: Vec<_> = waits.map(|it| it.wait.reason()).collect();
        if reasons.contains(&"RescaleUnsupported") && self.config.classical {
            self.switch_order();
        } else if reasons.contains(&"WouldLoseData") && self.all_ready() {
            for name in self.running() {
                self.begin_deletion(&name);
            }
        }
        // Withdraw the requests to replace a node once only one rack is left, because the new node
        // would have no donor.
        if self.server.objects.stateful_sets.len() == 1
            && self.declared().len() == self.running().len()
        {
            self.withdraw_replacements();
        }
    }

    fn withdraw_replacements(&mut self) {
        let pods = self.server.objects.pods.iter_mut();
        let withdrawn = pods.filter_map(|(name, pod)| {
            pod.metadata
                .annotations
                .as_mut()?
                .remove(ANNOTATION_REPLACE)?;
            Some(name.clone())
        });
        for name in withdrawn.collect::<Vec<_>>() {
            let version = Some(self.server.bump());
            let pod = self.server.objects.pods.entry(name);
            pod.and_modify(|it| it.metadata.resource_version = version);
        }
    }

    pub(super) fn rack_of(&self, node: usize) -> &'static str {
        self.config.letters()[(node - self.own().start) / self.config.most_nodes() as usize]
    }

    /// The running replicas of the token whose pods have this ordinal.
    fn replicas_at(&self, ordinal: usize) -> Vec<usize> {
        let size = self.server.resource.spec.nodes_per_rack as usize;
        let all = self.own().skip(ordinal % size);
        let all = all.step_by(self.config.most_nodes() as usize);
        all.filter(|it| self.ring.nodes[*it].has_pod()).collect()
    }

    fn find(&self, who: Who, ordinal: usize) -> Option<usize> {
        let mut replicas = self.replicas_at(ordinal);
        replicas.sort_by_cached_key(|node| {
            let facts = self.ring.nodes[*node].facts();
            (
                facts.role != OrderRole::Leader,
                !facts.majority && facts.role == OrderRole::Leader,
            )
        });
        match (who, &replicas[..]) {
            (Who::Other(number), [_, others @ ..]) if !others.is_empty() => {
                Some(others[number % others.len()])
            }
            _ => replicas.first().copied(),
        }
    }

    /// Whether the node's token can lose this node safely. That needs enough other voting replicas
    /// with complete data that every majority contains one of them.
    fn can_spare(&self, node: usize) -> bool {
        let own = &self.ring.nodes[node];
        let counts = |it: &&Node| {
            let facts = it.facts();
            it.token() == own.token()
                && it.name != own.name
                && it.terminating.is_none()
                && it.is_proven()
                && !facts.needs_copy
                && (facts.admitted || facts.role == OrderRole::Classical)
        };
        let racks = self.server.resource.spec.racks.len();
        self.nodes().filter(counts).count() >= (racks / 2 + 1).min(racks - 1)
    }

    fn racks_in(&self, bits: u8) -> Vec<&'static str> {
        let racks = self.config.letters()[..self.config.racks].iter().zip(0..);
        let chosen = racks.filter(|(_, bit)| bits >> bit & 1 == 1);
        chosen.map(|(rack, _)| *rack).collect()
    }

    /// Applies an action that concerns one datacenter and takes no simulated time. Returns `None`
    /// if the action has no target.
    fn suffer(&mut self, action: Action, ordinal: usize) -> Option<()> {
        let find = |who| self.find(who, ordinal);
        let pair = |a, b| find(a).zip(find(b)).filter(|(a, b)| a != b);
        let name = |who| Some(self.ring.nodes[find(who)?].name.clone());
        match action {
            Action::KillSidecar(who) => {
                let (node, away) = (find(who)?, self.random.millis(3000));
                self.ring.crash_sidecar(node, away);
            }
            Action::Freeze(who, what) => self.ring.freeze(find(who)?, what),
            Action::Slow(who, how) => self.ring.slow_down(find(who)?, Some(how)),
            Action::FailVolume(who) => {
                let node = find(who)?;
                self.ring.nodes[node].disk.fails = true;
            }
            Action::SetClock(who, offset) => {
                let node = find(who)?;
                self.ring.nodes[node].clock_ms = offset;
            }
            Action::Isolate(who) => {
                let node = find(who)?;
                self.send_requests_in_flight();
                self.ring.isolate(node);
            }
            Action::CutRacks(bits) => self.cut_racks(&self.racks_in(bits)),
            Action::Separate(a, b) => pair(a, b).map(|(a, b)| self.ring.separate(a, b))?,
            Action::Block(a, b) => pair(a, b).map(|(a, b)| self.ring.block(a, b))?,
            Action::BlockDials(a, b) => pair(a, b).map(|(a, b)| self.ring.block_dials(a, b))?,
            Action::Reset => self.ring.break_blocked_connections(),
            Action::LosePackets(percent) => self.ring.network.loss_percent = percent,
            Action::Reject => self.send_once(&format!("DECRBY {FAULTY_KEY} -1"))?,
            Action::Flush => {
                self.ring.evidence.note_flush(self.ring.now);
                self.send_once("FLUSHDB SYNC@5")?;
            }
            Action::KillOperator(away) => self.operator_dies(away),
            Action::Mute(who, time) => drop(self.operator.mute.insert(name(who)?, self.now + time)),
            Action::Roll => self.change_settings(self.now),
            Action::SetRacks(bits) => {
                let (racks, least) = (self.racks_in(bits), if self.config.durable { 3 } else { 1 });
                // Change the racks only after the ring has served clients. A ring that shrinks to
                // one rack keeps its databases other than 0 only if it has already served with
                // them.
                let has_served = self.nodes().any(Node::has_serve_order);
                (racks.len() >= least && has_served).then(|| self.set_racks(&racks))?;
            }
            Action::SetSize(size) => self.set_size(size),
            Action::SwitchOrder => self.switch_order(),
            other => unreachable!("the actor carries out {other:?}"),
        }
        Some(())
    }

    fn send_once(&mut self, request: &str) -> Option<()> {
        let (_, client) = self.connection()?;
        self.ring.call(client, request);
        Some(())
    }

    fn switch_order(&mut self) {
        self.config.classical ^= true;
        self.oracle.switched_until = Duration::MAX;
        let order = if self.config.classical {
            WriteOrder::Classical
        } else {
            WriteOrder::One
        };
        self.pause_races();
        // Stop appending to shared lists and streams, because a leaderless ring guarantees nothing
        // for a key with concurrent writers.
        self.application.sequences = None;
        let open = self.ring.operations.iter().filter(|it| it.reply.is_none());
        let raced = open.map(|it| it.word(1)).filter(|it| !it.starts_with('w'));
        self.oracle.raced_keys.extend(raced.map(str::to_owned));
        self.edit(|spec| spec.consistency.order = Some(order));
    }
}
