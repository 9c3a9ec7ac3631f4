//! Simulates the replicas of one token and the connections between them, and injects faults into
//! both.

use std::collections::VecDeque;
use std::time::Duration;

use dynomite_protocol::home::{DatacenterId, DesiredHome};
use dynomite_protocol::order::{BacklogSize, DesiredOrder, OrderFacts, OrderPosition, OrderRole};

use super::disk::Disk;
use super::extension::Inert;
use super::judge::{Judge, Violation, is_settled, require};
use super::store::ListStore;
use crate::interface::millis;
use crate::limits::{SECOND, TICK};
use crate::log::Entry;
use crate::state::Life;
use crate::{
    Beginning, CallerId, Config, Member, Membership, Message, Now, Output, PeerId, Protection,
    Replica, Reply, Store as _, Waiter,
};

/// Simulation rounds per timer tick. In one round, each message travels one hop, and each store
/// finishes its pending work.
const ROUNDS_PER_TICK: u32 = 2;
/// The number of rounds within which an unresponsive leader is replaced, by an election or by a
/// replica that leads without a majority.
pub(super) const FAILOVER_DURATION_ROUNDS: u32 = 40 * ROUNDS_PER_TICK;

const CONFIG: Config = Config {
    desired: Some(DesiredOrder {
        wait: None,
        backlog: BacklogSize::OnVolume(1 << 20),
        yields: false,
        drains: false,
        is_unlinked: false,
        home: None,
        local_writes: None,
        is_durable: false,
        first_group: None,
        archives: false,
    }),
    is_opposed: false,
    timeout: Duration::from_secs(5),
    serves: true,
    leaves: false,
    reads_at_leader: true,
    writes_at_quorum: true,
};
const STANDBY: Config = Config {
    serves: false,
    ..CONFIG
};

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// The messages from one replica to another are held back.
    Delay(usize, usize),
    /// Two replicas lose their connections, and the messages in flight on them.
    Cut(usize, usize),
    Isolate(usize),
    Freeze(usize),
    FreezeStore(usize),
    Standby(usize),
    /// The replica restarts at once. With a volume, this is a power cut.
    Restart(usize),
    /// The replica shuts down gracefully as soon as it has finished its pending work, and restarts.
    Stop(usize),
    /// The replica restarts with a stale volume from an earlier start.
    OldVolume(usize),
    CrashStore(usize),
    /// Each leader corrupts the key of the next command that it replicates, so that the followers'
    /// stores reject the command.
    LoseKey,
    /// The replica's store rejects the next entries.
    Abort(usize),
    /// The replica's store rejects the values that are next sent to repair its damaged keys, so the
    /// replica abandons that repair.
    RejectValues(usize),
    /// Heals two replicas: both run, and can reach each other.
    Mend(usize, usize),
    MendAll,
}

#[derive(Clone, Default)]
struct Connection {
    is_up: bool,
    is_delayed: bool,
    messages: VecDeque<Message>,
    /// How many messages at the end of the queue are not urgent. They are delivered only once
    /// another message is sent.
    deferred: usize,
}

#[derive(Clone)]
struct Node {
    replica: Replica<ListStore, Inert>,
    is_frozen: bool,
    is_store_frozen: bool,
    incoming: Vec<Connection>,
    disk: Option<Disk>,
    old_disk: Option<Disk>,
    home: Option<DesiredHome>,
    archives: bool,
}

#[derive(Clone)]
pub(super) struct World {
    size: usize,
    nodes: Vec<Node>,
    judge: Judge,
    round: u32,
    starts: u64,
    datacenter: DatacenterId,
    /// The first number from which the ids of this world's processes and clients are counted.
    first_id: u64,
    remote_outputs: Vec<Output>,
    /// The round in which the clock was stopped. After that, no heartbeat or timer flushes deferred
    /// messages.
    stopped_at: Option<u32>,
    /// Whether the stores report their version, which lets followers acknowledge entries before
    /// their stores have executed them.
    has_receipts: bool,
    without: Option<Protection>,
}

impl Node {
    /// Changes the settings, unless the process is shutting down: a shutdown cannot be cancelled.
    fn configure(&mut self, config: Config) {
        if !self.replica.config().leaves {
            let desired = config.desired.map(|it| DesiredOrder {
                home: self.home,
                archives: self.archives,
                ..it
            });
            self.replica.configure(Config { desired, ..config });
        }
    }
}

fn peer(index: usize) -> PeerId {
    PeerId(index.try_into().unwrap())
}

impl World {
    /// Creates replicas without volumes, which all follow one leader.
    pub(super) fn new(size: usize, without: Option<Protection>) -> Self {
        Self::of_datacenter("dc", 0, size, false, without)
    }

    /// Like `new`, but with volumes. Each replica has restarted once.
    pub(super) fn lasting(size: usize, without: Option<Protection>) -> Self {
        let mut world = Self::of_datacenter("dc", 0, size, true, without);
        for index in 0..size {
            world.inject(Fault::Stop(index));
            world
                .run(FAILOVER_DURATION_ROUNDS)
                .and_then(|()| world.recover())
                .unwrap();
        }
        world
    }

    pub(super) fn with_receipts(mut self) -> Self {
        // Raise the followers' store version first. A leader with a newer store would hand over to
        // a follower with an older store.
        for index in 1..self.size {
            self.replica(index).store_mut().rank = 1;
        }
        self.run(4).unwrap();
        self.has_receipts = true;
        self.run(8).unwrap();
        self
    }

    pub(super) fn of_datacenter(
        name: &str,
        first_id: u64,
        size: usize,
        has_volumes: bool,
        without: Option<Protection>,
    ) -> Self {
        let mut world = Self::unconnected(name, first_id, size, has_volumes, without);
        world.recover().unwrap();
        world
    }

    /// Creates new replicas that are not connected to each other yet.
    pub(super) fn unconnected(
        name: &str,
        first_id: u64,
        size: usize,
        has_volumes: bool,
        without: Option<Protection>,
    ) -> Self {
        let mut world = Self {
            size,
            nodes: Vec::new(),
            judge: Judge::default(),
            round: 0,
            starts: first_id,
            datacenter: DatacenterId::of(name),
            first_id,
            remote_outputs: Vec::new(),
            stopped_at: None,
            has_receipts: false,
            without,
        };
        for index in 0..size {
            let mut replica = world.start(index);
            let mut disk = has_volumes.then(Disk::default);
            if let Some(disk) = &mut disk {
                disk.mount(&mut replica);
            }
            replica.begin(Beginning::default());
            world.nodes.push(Node {
                replica,
                disk,
                old_disk: None,
                home: None,
                archives: false,
                is_frozen: false,
                is_store_frozen: false,
                incoming: vec![Connection::default(); size],
            });
        }
        world
    }

    fn start(&mut self, index: usize) -> Replica<ListStore, Inert> {
        self.starts += 1;
        let mut replica = Replica::new(self.starts, ListStore::default(), CONFIG.timeout);
        replica.set_time(self.now());
        replica.set_membership(self.membership(index));
        replica.configure(CONFIG);
        if let Some(protection) = self.without {
            replica.take_out(protection);
        }
        replica
    }

    pub(super) fn membership(&self, index: usize) -> Membership {
        let member = |other| Member {
            id: peer(other),
            rack: other.to_string(),
            votes: true,
        };
        Membership {
            datacenter: self.datacenter,
            peers: self.others(index).map(member).collect(),
            votes: true,
            voters: self.size,
            preference: index as u64,
        }
    }

    pub(super) fn others(&self, index: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.size).filter(move |other| *other != index)
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn replica(&mut self, index: usize) -> &mut Replica<ListStore, Inert> {
        &mut self.nodes[index].replica
    }

    pub(super) fn is_frozen(&self, index: usize) -> bool {
        self.nodes[index].is_frozen
    }

    /// Slows a replica down for this many seconds, by letting it run in only one tick of nine.
    pub(super) fn throttle(&mut self, index: usize, seconds: u32) -> Result<(), Violation> {
        for tick in 0..seconds * SECOND {
            self.nodes[index].is_frozen = !tick.is_multiple_of(9);
            self.run(ROUNDS_PER_TICK)?;
        }
        self.nodes[index].is_frozen = false;
        Ok(())
    }

    pub(super) fn name_home(&mut self, index: usize, home: Option<DesiredHome>) {
        let node = &mut self.nodes[index];
        node.home = home;
        node.configure(node.replica.config());
    }

    pub(super) fn begin_archive(&mut self) {
        for node in &mut self.nodes {
            node.archives = true;
            node.configure(node.replica.config());
        }
    }

    pub(super) fn saved_entries(&self) -> impl Iterator<Item = Entry> {
        self.nodes
            .iter()
            .flat_map(|it| &it.disk)
            .flat_map(Disk::entries)
    }

    pub(super) fn take_remote_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.remote_outputs)
    }

    /// Runs `act` with the given test oracle, so that the replicas of several datacenters can share
    /// one oracle.
    pub(super) fn judged_by<T>(
        &mut self,
        judge: &mut Judge,
        act: impl FnOnce(&mut Self) -> T,
    ) -> T {
        std::mem::swap(&mut self.judge, judge);
        let result = act(self);
        std::mem::swap(&mut self.judge, judge);
        result
    }

    pub(super) fn facts(&self, index: usize) -> OrderFacts {
        self.nodes[index].replica.facts("")
    }

    pub(super) fn is_leader(&self, index: usize) -> bool {
        self.facts(index).role == OrderRole::Leader
    }

    pub(super) fn faults(&self) -> Vec<Fault> {
        let mut faults = vec![Fault::MendAll];
        for a in 0..self.size {
            faults.extend(
                [
                    Fault::Isolate,
                    Fault::Freeze,
                    Fault::Standby,
                    Fault::Restart,
                    Fault::CrashStore,
                ]
                .map(|it| it(a)),
            );
            faults.extend(self.others(a).map(|b| Fault::Delay(a, b)));
            faults.extend((0..a).flat_map(|b| [Fault::Cut(a, b), Fault::Mend(a, b)]));
        }
        faults
    }

    /// The usual faults, and all kinds of restarts.
    pub(super) fn faults_with_stops(&self) -> Vec<Fault> {
        let restarts =
            (0..self.size).flat_map(|a| [Fault::Stop(a), Fault::Stop(a), Fault::OldVolume(a)]);
        self.faults().into_iter().chain(restarts).collect()
    }

    /// Whether replica `a` may lose its state without risk to committed writes. That guarantee ends
    /// when "too few replicas are admitted" (`docs/internals/consensus.md`), which means that too
    /// many have restarted.
    fn may_forget(&self, a: usize) -> bool {
        let forgets =
            |b: &usize| !self.facts(*b).admitted || self.nodes[*b].replica.config().leaves;
        self.others(a).filter(forgets).count() < self.size / 2
    }

    fn restart(&mut self, a: usize) {
        let reached: Vec<_> = self
            .others(a)
            .filter(|b| self.nodes[a].incoming[*b].is_up)
            .collect();
        self.inject(Fault::Isolate(a));
        self.nodes[a].replica = self.start(a);
        self.nodes[a].configure(CONFIG);
        if let Node {
            replica,
            disk: Some(disk),
            old_disk,
            ..
        } = &mut self.nodes[a]
        {
            old_disk.get_or_insert_with(|| disk.clone());
            disk.mount(replica);
            // Let the replica run at once. A real sidecar would keep it on standby until it has
            // caught up, but the consensus must not rely on that.
            replica.resume();
            replica.advance();
            replica.configure(replica.config());
        }
        for b in reached {
            self.connect(a, b, true);
        }
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Delay(from, to) => self.nodes[to].incoming[from].is_delayed = true,
            Fault::Cut(a, b) => self.connect(a, b, false),
            Fault::Isolate(a) => self.others(a).for_each(|b| self.connect(a, b, false)),
            Fault::Freeze(a) => self.nodes[a].is_frozen = true,
            Fault::FreezeStore(a) => self.nodes[a].is_store_frozen = true,
            Fault::Standby(a) => self.nodes[a].configure(STANDBY),
            Fault::Restart(a) | Fault::CrashStore(a) | Fault::Stop(a) | Fault::OldVolume(a)
                if !self.may_forget(a) => {}
            Fault::Restart(a) => self.restart(a),
            Fault::Stop(a) => self.nodes[a].configure(Config {
                leaves: true,
                ..STANDBY
            }),
            Fault::OldVolume(a) => {
                self.nodes[a].disk = self.nodes[a].old_disk.clone();
                self.restart(a);
            }
            Fault::CrashStore(a) => {
                self.nodes[a].replica.store_mut().crash();
                self.nodes[a].is_frozen = false;
            }
            Fault::LoseKey => {
                for a in 0..self.size {
                    self.replica(a).store_mut().loses_key = self.is_leader(a);
                }
            }
            Fault::Abort(a) => self.replica(a).store_mut().aborts = true,
            Fault::RejectValues(a) => self.replica(a).store_mut().rejects_values = 1,
            Fault::Mend(a, b) => {
                self.connect(a, b, true);
                for (own, other) in [(a, b), (b, a)] {
                    let node = &mut self.nodes[own];
                    (node.is_frozen, node.incoming[other].is_delayed) = (false, false);
                    node.is_store_frozen = false;
                    node.configure(CONFIG);
                }
            }
            Fault::MendAll => {
                for a in 0..self.size {
                    self.nodes[a].is_frozen = false;
                    self.nodes[a].configure(CONFIG);
                    (0..a).for_each(|b| self.inject(Fault::Mend(a, b)));
                }
            }
        }
    }

    fn connect(&mut self, a: usize, b: usize, is_up: bool) {
        for (own, other) in [(a, b), (b, a)] {
            let Node {
                replica, incoming, ..
            } = &mut self.nodes[own];
            if std::mem::replace(&mut incoming[other].is_up, is_up) != is_up {
                incoming[other].messages.clear();
                replica.set_connected(peer(other), is_up);
                replica.set_callers(|rack| {
                    let from: usize = rack.parse().unwrap();
                    incoming[from].is_up.then_some(CallerId(from as u64))
                });
            }
        }
    }

    pub(super) fn submit(&mut self, index: usize, write: bool, quorum: bool) -> u64 {
        // Use a separate sender id for each consistency level, so that requests at one level never
        // wait behind those at the other.
        let operation = self.judge.operation(
            self.now(),
            self.first_id + 1 + 2 * index as u64 + u64::from(quorum),
            write,
            quorum,
        );
        let id = operation.id;
        self.nodes[index].replica.submit(Waiter::Own, operation);
        id
    }

    /// Stops the clock, and completes a quorum write at each of these replicas. Returns how many messages are
    /// still deferred.
    pub(super) fn write_in_no_time(&mut self, replicas: &[usize]) -> Result<usize, Violation> {
        self.stopped_at.get_or_insert(self.round);
        let ids: Vec<_> = replicas
            .iter()
            .map(|it| self.submit(*it, true, true))
            .collect();
        self.run_until(|world| ids.iter().all(|id| world.judge.has_succeeded(*id)))?;
        Ok(self
            .nodes
            .iter()
            .flat_map(|it| &it.incoming)
            .map(|it| it.deferred)
            .sum())
    }

    /// Gives each replica a write at each consistency level, and a quorum read.
    pub(super) fn load(&mut self) {
        for index in 0..self.size {
            for (write, quorum) in [(false, true), (true, true), (true, false)] {
                self.submit(index, write, quorum);
            }
        }
    }

    pub(super) fn run(&mut self, rounds: u32) -> Result<(), Violation> {
        for _ in 0..rounds {
            self.round += 1;
            // Tell the oracle how many replicas count towards a majority. `may_forget` is not
            // enough, because it cannot foresee that a replica abandons a repair of its keys or
            // needs a full copy.
            let admissions = self.nodes.iter().map(|it| it.replica.view().admission);
            let admitted = admissions.filter(|it| it.is_granted()).count();
            self.judge.note_admitted(admitted, self.size);
            let mut sent = Vec::new();
            for index in 0..self.size {
                self.use_disk(index);
            }
            for index in 0..self.size {
                if self.nodes[index].is_frozen {
                    continue;
                }
                self.take_turn(index);
                let Node { replica, disk, .. } = &mut self.nodes[index];
                while let Some(output) = replica.poll_output() {
                    let waits = matches!(output, Output::Defer(..)) && self.stopped_at.is_some();
                    match output {
                        Output::Send(to, message) | Output::Defer(to, message) => {
                            sent.push((index, to.0 as usize, message, waits));
                        }
                        Output::Relay(..) | Output::HangUp(_) => self.remote_outputs.push(output),
                        Output::Volume(job) => disk.as_mut().unwrap().give(job),
                        Output::Reply(_, Reply::Answers(answers)) => {
                            for (id, answer) in answers {
                                self.judge.check_answer(id, answer)?;
                            }
                        }
                        _ => {}
                    }
                }
                self.judge.check_replica(replica)?;
                if self.round.is_multiple_of(8) {
                    self.copy_if_needed(index);
                }
            }
            self.recover_if_all_are_down();
            for (from, to, message, waits) in sent {
                let connection = &mut self.nodes[to].incoming[from];
                if connection.is_up {
                    connection.messages.push_back(message);
                    connection.deferred = if waits { connection.deferred + 1 } else { 0 };
                }
            }
        }
        Ok(())
    }

    /// Performs the pending disk IO of a replica, and ends its process if it has finished its
    /// shutdown.
    fn use_disk(&mut self, index: usize) {
        let Node { replica, disk, .. } = &mut self.nodes[index];
        let has_stopped =
            self.round.is_multiple_of(8) && replica.config().leaves && replica.is_at_rest();
        if let Some(disk) = disk.as_mut().filter(|_| self.round.is_multiple_of(2)) {
            disk.work(replica);
            if has_stopped || self.round.is_multiple_of(40) {
                disk.sync(replica.store());
            }
        }
        if has_stopped {
            self.restart(index);
        }
    }

    fn now(&self) -> Now {
        let since_start = TICK * self.stopped_at.unwrap_or(self.round) / ROUNDS_PER_TICK;
        Now {
            since_start,
            unix_millis: millis(since_start),
        }
    }

    fn take_turn(&mut self, index: usize) {
        let now = self.now();
        let Node {
            replica,
            incoming,
            is_store_frozen,
            ..
        } = &mut self.nodes[index];
        replica.set_time(now);
        for (from, connection) in (0..).zip(incoming).filter(|(_, it)| !it.is_delayed) {
            for message in connection
                .messages
                .drain(..connection.messages.len() - connection.deferred)
            {
                replica.note_bytes(CallerId(from));
                replica.receive(CallerId(from), message);
            }
        }
        let store = replica.store_mut();
        store.rank = store.rank.max(self.has_receipts.into());
        if !*is_store_frozen {
            store.work();
        }
        if self.round.is_multiple_of(ROUNDS_PER_TICK) && self.stopped_at.is_none() {
            replica.tick(now);
        }
        replica.advance();
        while replica.is_due() {
            replica.advance();
        }
        assert_eq!(replica.check_invariants(), Ok(()));
    }

    /// Simulates the full copies that the sidecar and the operator start. A replica without usable
    /// data copies any replica that it reaches, however stale. If two logs have diverged, the
    /// replica that is behind copies the other. A follower that began with different data copies
    /// its leader.
    fn copy_if_needed(&mut self, index: usize) {
        let own = self.facts(index);
        let rank = |facts: &OrderFacts| facts.position.map(|at| (at.elected, at.entry()));
        let helps = |donor: &usize| {
            let theirs = self.facts(*donor);
            let both = own.position.zip(theirs.position);
            let differs = own.leader == donor.to_string()
                && own.majority
                && both.is_some_and(|(a, b)| a.base != b.base);
            self.needs_copy(index) || own.apart && rank(&theirs) > rank(&own) || differs
        };
        let is_reached = |donor: &usize| self.nodes[index].incoming[*donor].is_up;
        let mut donors: Vec<_> = self
            .others(index)
            .filter(is_reached)
            .filter(helps)
            .collect();
        // Prefer donors that are ahead, as the operator does. Two replicas that are too far behind
        // would otherwise copy each other for ever.
        donors.sort_by_key(|it| rank(&self.facts(*it)) <= rank(&own));
        if let Some(copy) = donors.into_iter().find_map(|it| self.copy_of(it)) {
            self.load_copy(index, copy);
        }
    }

    /// Simulates the operator's recovery "after all replicas were down"
    /// (`docs/reference/recovery.md`): the replica with the most data continues. The operator
    /// records the possible loss itself.
    fn recover_if_all_are_down(&mut self) {
        let is_down = |it: &Node| matches!(it.replica.view().life, Life::Off) && it.home.is_none();
        if self.nodes.iter().all(is_down) {
            let replicas = self.nodes.iter_mut().map(|it| &mut it.replica);
            let freshest = replicas.max_by_key(|it| it.store().lists[0].len()).unwrap();
            freshest.begin(Beginning {
                may_differ: true,
                ..Beginning::default()
            });
            self.judge.note_recovery(freshest);
        }
    }

    pub(super) fn needs_copy(&self, index: usize) -> bool {
        let facts = self.facts(index);
        facts.needs_copy || facts.position.is_none()
    }

    pub(super) fn copy_of(&self, donor: usize) -> Option<(OrderPosition, ListStore)> {
        let replica = &self.nodes[donor].replica;
        // Outside the home, reject a donor that cannot replicate from the home. Otherwise replicas
        // that are all too far behind would copy each other for ever.
        let facts = self.facts(donor);
        let is_behind = facts.home.is_some_and(|it| it.follows()) && !facts.majority;
        let can_give = !is_behind && is_settled(replica) && !self.needs_copy(donor);
        Some((
            replica.position().filter(|_| can_give)?,
            replica.store().saved(),
        ))
    }

    /// Loads a full copy into a replica. The replica keeps its unanswered requests, as if their
    /// senders had retried them after the copy.
    pub(super) fn load_copy(&mut self, index: usize, (position, copy): (OrderPosition, ListStore)) {
        let replica = self.replica(index);
        replica.store_mut().load(copy);
        replica.adopt(&position);
    }

    /// How often the running replicas have recovered from a rejected command by repairing its keys,
    /// and how often by a full copy.
    pub(super) fn repairs_and_copies(&self) -> (u64, u64) {
        let all = (0..self.size).filter_map(|it| self.facts(it).rejections);
        all.fold((0, 0), |sum, it| (sum.0 + it.repaired, sum.1 + it.copied))
    }

    /// Completes a quorum write at this replica, without ending the current faults.
    pub(super) fn write(&mut self, index: usize) -> Result<(), Violation> {
        let id = self.submit(index, true, true);
        self.run_until(|world| world.judge.has_succeeded(id))
    }

    pub(super) fn open_requests(&self) -> usize {
        self.judge.open_requests()
    }

    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), Violation> {
        let limit = self.round + 10 * FAILOVER_DURATION_ROUNDS;
        while !is_done(self) {
            require(self.round < limit, Violation::NoRecovery)?;
            self.run(4)?;
        }
        Ok(())
    }

    /// Ends all faults. Then checks that all replicas count towards a majority again, reach the
    /// same entry, and serve a quorum read.
    pub(super) fn recover(&mut self) -> Result<(), Violation> {
        self.inject(Fault::MendAll);
        self.run(8)?;
        self.run_until(|world| {
            (0..world.size).all(|index| {
                let facts = world.facts(index);
                let entry = |facts: &OrderFacts| facts.position.map(|it| it.entry());
                facts.admitted
                    && facts.majority
                    && !world.nodes[index].replica.config().leaves
                    && entry(&facts) == entry(&world.facts(0))
                    && world.nodes[index].replica.store().is_idle()
            })
        })?;
        let id = self.submit(0, false, true);
        self.run_until(|world| world.judge.has_succeeded(id))
    }
}
