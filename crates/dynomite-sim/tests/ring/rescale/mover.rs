//! Plays the operator during one key migration, which moves a token range between two replica
//! groups. Clients send racing requests all the time.

use std::time::Duration;

use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::rescale::{DesiredRescale, Move, RescaleFacts, RescaleTask};
use dynomite_protocol::ring_map::{Owner, Owners, RingMap};
use dynomite_protocol::token::Token;
use dynomite_sim::history::{check, judge};
use dynomite_sim::ring::{Freeze, Reply};
use dynomite_sim::time::ms;

use crate::load::Load;
use crate::testbed::{Plan, Testbed, token};

/// The replica groups of the key migration: one gives keys, one receives them, and one takes no
/// part. Each number is also the index of the group's node in the first rack.
pub(super) const SOURCE: usize = 0;
pub(super) const TARGET: usize = 1;
pub(super) const BYSTANDER: usize = 2;
const GROUPS: usize = 3;

/// The number of keys that are written before the key migration, and never again.
pub(super) const OLD_KEYS: usize = 60;
const PASS_INTERVAL: Duration = ms(40);
/// For this long after any node has reached a new step of the key migration, clients send requests
/// almost without a delay.
const BURST_DURATION: Duration = ms(60);

/// Builds the list of token ranges and their owners. Each pair has a replica group and the end of
/// its range, in tenths of the token space.
fn owners(ends: &[(usize, u32)]) -> Owners {
    let owner = |&(group, tenths): &(usize, u32)| Owner {
        token: Token(u32::MAX / 10 * tenths),
        group: Token(token(group, GROUPS)),
    };
    ends.iter()
        .map(owner)
        .collect::<Vec<_>>()
        .try_into()
        .unwrap()
}

pub(super) struct Mover {
    pub(super) world: Testbed,
    pub(super) load: Load,
    pub(super) desired: DesiredRescale,
    /// Whether the operator advances the key migration. It keeps sending its current desired state
    /// in any case.
    pub(super) decides: bool,
    /// The nodes that the operator cannot reach.
    pub(super) unreached: Vec<usize>,
    goal: Owners,
    pass_at: Duration,
    /// For each engine, the version number of its ring map, and whether it is delaying requests
    /// while the token range changes its owner.
    steps: Vec<(Option<u64>, bool)>,
    rush_until: Duration,
}

impl Mover {
    /// The seed selects one of three key migrations. The target replica group gets its first token
    /// range, or a boundary between two ranges shifts, or the source group gives all its keys away.
    pub(super) fn new(plan: &Plan) -> Self {
        let three = |end| owners(&[(BYSTANDER, 3), (SOURCE, end), (TARGET, 1)]);
        let two = |group| owners(&[(BYSTANDER, 3), (group, 1)]);
        let (before, goal) = match plan.seed % 3 {
            0 => (two(SOURCE), three(5)),
            1 => (three(10), three(4)),
            _ => (three(9), two(TARGET)),
        };
        let desired = DesiredRescale {
            map: RingMap::first(before),
            task: None,
            bytes_per_second: None,
        };
        let mut world = Testbed::new(Plan {
            tokens: GROUPS,
            rescale: Some(desired.clone()),
            ..*plan
        });
        world.copies_when_apart = world.plan.level == Consistency::DcOne;
        let client = world.client(0);
        for key in 0..OLD_KEYS {
            world.call(client, &format!("SET old{key} {key}"));
        }
        world.expect_no_errors(&[client]);
        // Let time pass if the nodes have volumes, because a sidecar needs a health check to learn
        // that its node may resume from its files after a restart.
        world.run(ms(if world.plan.lasting { 1000 } else { 0 }));
        let mut mover = Self {
            load: Load::wide(&mut world),
            world,
            desired,
            decides: true,
            unreached: Vec::new(),
            goal,
            pass_at: Duration::ZERO,
            steps: Vec::new(),
            rush_until: Duration::ZERO,
        };
        mover.rush();
        mover
    }

    pub(super) fn facts(&self, node: usize) -> RescaleFacts {
        self.world.nodes[node].rescale_facts()
    }

    pub(super) fn holds(&self, node: usize) -> bool {
        self.facts(node).holding_ms.is_some()
    }

    pub(super) fn any_holds(&self) -> bool {
        self.world.all().any(|node| self.holds(node))
    }

    pub(super) fn copies(&self) -> bool {
        matches!(self.desired.task, Some(RescaleTask::Copy(_)))
    }

    pub(super) fn hands_over(&self) -> bool {
        matches!(self.desired.task, Some(RescaleTask::HandOver(_)))
    }

    pub(super) fn rush(&mut self) {
        self.rush_until = self.world.now + BURST_DURATION;
    }

    fn step(&mut self) {
        let facts = self.world.all().map(|node| self.facts(node));
        let steps = facts
            .map(|it| (it.map.map(|map| map.epoch), it.holding_ms.is_some()))
            .collect();
        if self.steps != steps {
            self.steps = steps;
            self.world
                .say(format!("epochs and holds: {:?}", self.steps));
            self.rush();
        }
        if self.world.now >= self.pass_at {
            self.pass_at = self.world.now + PASS_INTERVAL;
            if self.decides {
                self.decide();
            }
            self.send_desired();
        }
        let rushes = self.world.now < self.rush_until;
        self.load
            .poll_all(&mut self.world, if rushes { 8 } else { 120 });
        self.world.run(ms(if rushes { 1 } else { 5 }));
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.world.now + time;
        while self.world.now < end {
            self.step();
        }
    }

    pub(super) fn until(
        &mut self,
        what: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let end = self.world.now + ms(60_000);
        while !holds(self) {
            check(self.world.now < end, || format!("not within 60 s: {what}"))?;
            self.step();
        }
        Ok(())
    }

    fn reaches(&self, node: usize) -> bool {
        let pod = &self.world.nodes[node];
        pod.life().is_some() && pod.freeze() != Freeze::Pod && !self.unreached.contains(&node)
    }

    fn reports(&self, nodes: impl Iterator<Item = usize>) -> impl Iterator<Item = RescaleFacts> {
        nodes
            .filter(|node| self.reaches(*node))
            .map(|node| self.facts(node))
    }

    /// The rescale report of a replica group's latest leader, if that leader has the same ring map
    /// (the owners of the token ranges) as the operator.
    pub(super) fn leader(&self, group: usize) -> Option<RescaleFacts> {
        let latest = self
            .reports(self.world.replicas(group))
            .max_by_key(|it| it.term);
        latest.filter(|it| it.term.is_some() && it.map.as_ref() == Some(&self.desired.map))
    }

    /// Describes the key migration for the engines. It is valid only in the current Raft terms of
    /// the source's leader and the target's leader.
    pub(super) fn attempt(&self) -> Option<Move> {
        Some(Move {
            owners: self.goal.clone(),
            source_term: self.leader(SOURCE)?.term?,
            target_term: self.leader(TARGET)?.term?,
        })
    }

    pub(super) fn all_have_desired(&self) -> bool {
        self.world
            .all()
            .all(|node| self.world.nodes[node].desired_rescale() == Some(&self.desired))
    }

    fn is_healthy(&self) -> bool {
        self.world.all().all(|node| {
            let facts = self.world.facts(node);
            let links = self.world.nodes[node].engine().map(|it| it.report().links);
            let is_linked =
                links.is_some_and(|all| all.iter().all(|it| it.connected || it.peer.is_none()));
            is_linked
                && self.reaches(node)
                && self.world.keeps_data(node)
                && facts.majority
                && facts.admitted
        })
    }

    fn is_swept(&self) -> bool {
        (0..GROUPS).all(|group| self.leader(group).is_some_and(|it| it.is_swept))
    }

    fn decide(&mut self) {
        let maps = self.reports(self.world.all()).filter_map(|it| it.map);
        if let Some(map) = maps.max_by_key(RingMap::rank)
            && map.rank() > self.desired.map.rank()
        {
            return self.record(map);
        }
        match self.desired.task.clone() {
            None if self.all_have_desired() => self.order(Some(RescaleTask::Sweep)),
            Some(RescaleTask::Sweep) if self.is_swept() && self.desired.map.owners != self.goal => {
                self.order(self.attempt().map(RescaleTask::Copy));
            }
            Some(RescaleTask::Copy(attempt)) => {
                let source = self.leader(SOURCE).unwrap_or_default();
                let has_failed = source
                    .failure
                    .is_some_and(|it| it.epoch == self.desired.map.epoch);
                if has_failed || self.attempt().as_ref() != Some(&attempt) {
                    self.record(self.desired.map.abandoned());
                } else if source.is_copied && self.is_healthy() {
                    self.order(Some(RescaleTask::HandOver(attempt)));
                }
            }
            _ => {}
        }
    }

    pub(super) fn record(&mut self, map: RingMap) {
        self.desired.map = map;
        self.order(None);
    }

    pub(super) fn order(&mut self, task: Option<RescaleTask>) {
        self.world.say(format!(
            "the operator orders {task:?} with map {:?}",
            self.desired.map.rank()
        ));
        self.desired.task = task;
        self.world.plan.rescale = Some(self.desired.clone());
    }

    /// Sends the desired state to the nodes. Some nodes are skipped at random, and get it only in a
    /// later call.
    pub(super) fn send_desired(&mut self) {
        for node in self.world.all() {
            if !self.reaches(node) || self.world.random.one_in(5) {
                continue;
            }
            if self.world.nodes[node].desired_rescale() != Some(&self.desired) {
                self.world
                    .edit(node, |it| it.rescale = Some(self.desired.clone()));
                self.rush();
            }
            self.world.read_seeds(node);
        }
    }

    /// Runs until the key migration is complete, and the nodes have deleted the keys that they do
    /// not own. Retries the migration as often as needed.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        self.decides = true;
        self.until("the move is complete", |it| {
            it.desired.map.owners == it.goal && it.is_swept() && it.is_healthy() && !it.any_holds()
        })?;
        let world = &mut self.world;
        let is_answered = |it: &Testbed| it.operations.iter().all(|it| it.reply.is_some());
        check(world.reaches(ms(10_000), is_answered), || {
            format!(
                "no reply: {:?}",
                world.sent("").find(|it| it.reply.is_none())
            )
        })?;
        check(world.reaches(ms(10_000), Testbed::is_in_sync), || {
            "the ring does not recover".to_owned()
        })?;
        self.load.read_all(world)
    }

    /// Checks the replies and the data. At `DC_ONE` the replies are not checked, because a fault
    /// may undo a recent write.
    pub(super) fn judge(&mut self) -> Result<(), String> {
        let world = &mut self.world;
        let is_equal = world.reaches(ms(2000), |it| it.difference().is_none());
        if world.plan.level != Consistency::DcOne {
            judge(world)?;
        }
        let (keys, values): (Vec<_>, Vec<_>) = (0..OLD_KEYS)
            .map(|it| (format!("old{it}"), it.to_string()))
            .unzip();
        let found = world.ask(0, &format!("MGET {}", keys.join(" ")));
        check(found == Reply::of(values.join(",")), || {
            format!("old keys lost: {found:?}")
        })?;
        check(is_equal, || "the stores differ".to_owned())?;
        world.check_no_foreign_key()?;
        check(world.complaints.is_empty(), || world.complaints.join("; "))
    }
}
