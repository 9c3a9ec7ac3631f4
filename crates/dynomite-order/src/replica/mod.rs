//! Defines [`Replica`], which owns all components of the consensus and passes events between them.

mod channels;
mod idleness;
#[cfg(any(test, feature = "mutations"))]
mod invariants;
mod life;
mod pace;
mod queries;
mod rejection;
mod replication;
mod restart;
mod roles;

use std::time::Duration;

use dynomite_protocol::order::{LogIndex, LossCause, Term};

use crate::announced::Announced;
use crate::driver::Driver;
use crate::election::Election;
use crate::extension::{Context, Event, Extension};
use crate::follower::{Backfill, Lag};
use crate::group::{Group, Peer, has_jumped};
use crate::interface::{
    Attempt, CallerId, Config, CutId, Incarnation, Membership, NodeId, Now, PeerId, Protections,
    Recipient,
};
use crate::layout::{self, Layout};
use crate::leader::{Application, Progress};
use crate::limits::{LOG_BYTES, SECOND};
use crate::log::Log;
use crate::losses::Losses;
use crate::message::{Body, Message, Status};
use crate::output::{Outbox, Output};
use crate::pace::{Meter, Pace};
use crate::remote::Remotes;
use crate::report::Observations;
use crate::request::{Ancestry, Pending};
use crate::rules::{announcement, election, merging, slowness};
use crate::state::{Admission, Life, Resume, Role, Source};
use crate::store::{DumpLimit, Store, StoreEvent};
use crate::view::View;
use crate::volume::Volume;
use crate::workload::Workload;

/// Builds the read-only `View`. Unlike a method, this borrows only the fields in the view, so the
/// other fields can be changed meanwhile.
macro_rules! view {
    ($replica:ident) => {
        View {
            id: $replica.incarnation.id(),
            now: $replica.now,
            config: &$replica.config,
            group: &$replica.group,
            remotes: &$replica.remotes,
            life: &$replica.life,
            source: &$replica.source,
            role: &$replica.role,
            admission: &$replica.admission,
            election: &$replica.election,
            lag: &$replica.lag,
            backfill: &$replica.backfill,
            workload: &$replica.workload,
            pace: &$replica.pace,
            volume: $replica.volume.as_ref(),
            resume: $replica.resume,
            phase: $replica.driver.store().phase(),
            health: $replica.driver.store().health(),
            is_leader_pinned: $replica.is_leader_pinned,
            applied: $replica.driver.applied(),
            confirmed: $replica.driver.confirmed(),
            deviates: $replica.driver.deviates(),
            is_damaged: $replica.driver.damage().is_some(),
            protections: $replica.protections,
        }
    };
}

/// One replica of a Raft group, with its store `S` as the state machine. `E` is the layer above the
/// consensus, such as [`LocalWrites`](crate::LocalWrites).
///
/// The caller (the *host*, normally the engine) runs it in a loop. One iteration is a *turn*:
///
/// 1. Call [`set_time`](Self::set_time), and pass any number of inputs. The operations of one turn
///    share a batch. Call [`tick`](Self::tick) every [`TICK`](crate::limits::TICK).
/// 2. Call [`advance`](Self::advance), and carry out all that [`poll_output`](Self::poll_output)
///    returns. Repeat this while [`is_due`](Self::is_due).
///
/// Messages to a peer may take any time, but must arrive in order and at most once. They may be lost
/// only with their connection, which the host reports by [`set_connected`](Self::set_connected) and
/// [`set_callers`](Self::set_callers).
#[derive(Debug, Clone)]
pub struct Replica<S, E> {
    // Identity, time and settings
    /// Raft's server id, except that it is new at each start of the process. It also generates
    /// unique numbers.
    incarnation: Incarnation,
    /// The current time, which the engine passes in because this crate reads no clock.
    now: Now,
    /// The number of ticks since the start, which schedules periodic work such as heartbeats.
    ticks: u32,
    /// The settings from the engine: whether leader-based replication is on, whether the node
    /// serves, and the request timeout.
    config: Config,

    // Terms, elections and the role
    /// Raft's `currentTerm` and `votedFor`, as one promised term, with the candidacy and the election
    /// timers.
    election: Election,
    /// Raft's server state: leader, follower, reader of another datacenter's log, or waiting for a
    /// leader. A leader's state has `nextIndex` and `matchIndex` for each follower.
    role: Role,
    /// Whether this replica counts towards a majority. After a restart it may not, because it may
    /// have forgotten entries or votes. Raft has no such state, because it syncs its log.
    admission: Admission,
    /// Whether an input may have changed who should lead or follow, so that the rules for roles must
    /// run again.
    must_review: bool,
    /// Whether the engine has suspended the transfer of leadership back to the preferred replica.
    is_leader_pinned: bool,

    // Membership and heartbeats
    /// Raft's cluster configuration: the voters and non-voters in this datacenter, with each peer's
    /// last heartbeat and failure detector.
    group: Group,
    /// The connections to this token's replicas in other datacenters. Replicas outside the home are
    /// like Raft learners.
    remotes: Remotes,
    /// What this replica's heartbeats have last reported, so that a change is sent at once.
    announced: Announced,

    // The log
    /// Whether the replica takes part in leader-based replication, and if so Raft's `log` and
    /// `commitIndex`.
    life: Life,
    /// The term for entries that this replica appends while it does not lead. A deposed leader's
    /// store may still finish writes, and their changes must enter the log. No election has created
    /// this term.
    late_term: Term,
    /// The monotonic time from which this replica's wall clock is sure to be past the moment when
    /// the last entry was written, as its leader's clock saw it. A new leader may have to wait
    /// until then, so that expired data does not reappear.
    log_time: Duration,
    /// The capacity of the log in memory, beyond which it is compacted even if a replica still needs
    /// the entries. It is [`LOG_BYTES`], unless a test has lowered it.
    log_bytes: u64,
    /// Where the latest terms began, which the log forgets when it is compacted. The engines that
    /// send requests use this to tell whether a replica has the entry of a write.
    ancestry: Ancestry,

    // The state machine and client requests
    /// The store, which is Raft's state machine, with `lastApplied` and the work in flight.
    driver: Driver<S>,
    /// The operations that were submitted to this replica and wait for their answers.
    pending: Pending,

    // Catching up and restarts
    /// How far this replica is behind its leader, and whether it can join that leader's log.
    lag: Lag,
    /// The search in the peers' log files (backlogs) for entries that the leader has compacted.
    /// Raft would send `InstallSnapshot` instead.
    backfill: Backfill,
    /// Whether the store's data is this replica's own or a copy, as after `InstallSnapshot`. A new copy
    /// has no request ids, so it cannot detect duplicates yet.
    source: Source,
    /// Raft's persistent state: the hard state with the promised term, and the backlog of committed
    /// entries. `None` if the node has no volume.
    volume: Option<Volume>,
    /// The progress of a restarted node that catches up from its own files, instead of copying a donor.
    resume: Resume,
    /// The previous log, kept if the store died before it had executed all entries that this
    /// replica had confirmed. The restarted store loads its files, and gets those entries from
    /// here.
    kept_log: Option<Box<Log>>,
    /// Whether the current log has taken over the entries of `kept_log`.
    has_continued_log: bool,

    // Load and slow leaders
    /// When a replica last worked on a slow or large request. Timeouts are longer for a while after that.
    workload: Workload,
    /// Measures the delays of this replica's engine, store and network.
    meter: Meter,
    /// Whether those delays make this replica count as slow, and the backoff between the leadership
    /// transfers that follow from that.
    pace: Pace,

    // For the host, and for reports
    /// The messages, replies and volume jobs that the host has yet to poll, like `Ready` in raft-rs.
    out: Outbox,
    /// The layer above the consensus. It is created on first use, so a ring with a single datacenter
    /// has none.
    extension: Option<Box<E>>,
    /// The version of the engine's ring map (which token owns which keys), and when the next
    /// timestamp for point-in-time recovery is due.
    layout: Layout,
    /// The latest information about the other datacenters, and the end of the previous log, for reports.
    observations: Observations,
    /// Records of the latest losses of acknowledged writes, which the replicas exchange and report.
    losses: Losses,

    // For tests
    /// The safety rules that are enabled: all of them, unless a mutation test has disabled one.
    protections: Protections,
    /// The promised term at the last check of the invariants, to show that it never decreases.
    #[cfg(any(test, feature = "mutations"))]
    checked_promise: Term,
}

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// A replica without a log. `id` must differ for each start of each replica, and must not be 0.
    pub fn new(id: u64, store: S, timeout: Duration) -> Self {
        Self {
            incarnation: Incarnation::new(id),
            now: Now::default(),
            ticks: 0,
            is_leader_pinned: false,
            layout: Layout::new(),
            config: Config {
                timeout,
                ..Config::default()
            },
            group: Group::of_one(),
            remotes: Remotes::default(),
            observations: Observations::default(),
            losses: Losses::default(),
            life: Life::Off,
            source: Source::Copy,
            admission: Admission::Awaited,
            election: Election::default(),
            role: Role::Waiting,
            late_term: Term::default(),
            log_time: Duration::ZERO,
            must_review: false,
            lag: Lag::default(),
            backfill: Backfill::default(),
            driver: Driver::new(store),
            volume: None,
            resume: Resume::Off,
            kept_log: None,
            has_continued_log: false,
            pending: Pending::default(),
            ancestry: Ancestry::default(),
            extension: None,
            workload: Workload::default(),
            meter: Meter::default(),
            pace: Pace::default(),
            announced: Announced::default(),
            out: Outbox::default(),
            protections: Protections::default(),
            log_bytes: LOG_BYTES,
            #[cfg(any(test, feature = "mutations"))]
            checked_promise: Term::default(),
        }
    }

    /// Does all work that the last inputs have made possible.
    ///
    /// Each step checks its own conditions. Where a comment below says "must", correctness depends
    /// on the sequence of the steps. Elsewhere the sequence only lets a step use an earlier step's
    /// result in the same turn.
    pub fn advance(&mut self) {
        // 1. Read the store's events, and only then its progress. A store that has rejected entry 7
        // still reports 7 as applied, and only the event keeps this replica from confirming 7. The
        // events must also come before steps 3 and 5, because snapshots and key repairs need all
        // changes of an idle store in the log.
        while let Some(event) = self.store_mut().poll_event() {
            self.handle_store_event(event);
        }
        self.driver.read_progress();

        // 2. Vote, win or step down. All later steps act in the resulting role, so a leader that is deposed
        // now starts no further batch.
        self.review_roles();

        // 3. Apply the log to the store. Finish a key repair first, because it blocks further
        // entries. `take_receipts` confirms entries before the store has executed them. It must
        // come before `steer_store`, because it limits which entries the store may get. A replica
        // fetches entries or joins a leader only when its store has executed its whole log.
        self.advance_repair();
        self.take_receipts();
        self.steer_store();
        self.fetch();
        self.join_leader();

        // 4. Commit, and answer what has committed. The extension (local writes) must run after
        // step 3, so that it knows how far the store is. The operations that it releases are
        // handled in this same call.
        self.confirm();
        self.commit();
        self.notify(Event::Turn(self.driver.feed_state(self.life.last())));
        // Record which keys the new entries write. That must happen before this replica answers a
        // quorum read from its own store.
        self.review_rack_reads();
        self.answer_pending();

        // 5. Start new work. Step 4 has found the answers of retries in the log, so those are not forwarded.
        // A leader forwards to its own queue, which `execute` then empties.
        self.forward_pending();
        self.execute();
        self.meter
            .watch_store(self.now.since_start, self.driver.store().awaited_answer());

        // 6. Send the entries. To another datacenter, the answers of step 4 must go before their
        // entries. For a large answer the log holds only an error, and the remote replica would
        // otherwise pass that error to its client.
        self.send_entries();
        self.serve_channels();

        // 7. Save the entries to the volume, and only then compact, because a full log drops
        // entries even if they are not saved yet.
        self.update_volume(false);
        self.compact_log();

        // 8. Send the heartbeats last, so that they describe the result of all steps. A vote from
        // step 2 is announced only in a later call, once the volume has saved that vote. A replica
        // without a volume announces the vote now.
        self.send_statuses();
        self.send_losses(false);
    }

    /// Returns the next action for the engine to carry out, such as sending a message.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.out.pop()
    }

    /// Whether [`advance`](Self::advance) must be called again, even without new input.
    pub fn is_due(&self) -> bool {
        self.must_review || self.store().has_events()
    }

    /// Handles a message that has arrived on the connection `caller`. The message is ignored unless
    /// that is a peer's newest connection, or a connection to another datacenter.
    pub fn receive(&mut self, caller: CallerId, message: Message) {
        let Some(from) = self.group.index_of_caller(caller) else {
            self.handle_remote_message(caller, message.into_body());
            return self.review_roles();
        };
        let body = message.into_body();
        // A follower assumes that all the leader's entries are on the leader's volume. Ignore the
        // `Join` until that is true; the follower retries.
        if matches!(body, Body::Join(_)) && self.awaits_position() {
            return;
        }
        let peer = &mut self.group[from];
        match (body, &mut self.role) {
            (Body::Status(status), _) => self.handle_status(from, *status),
            (Body::Join(mut join), Role::Leader(leader)) => {
                // A follower assumes that the leader's store has executed all entries. Ignore the
                // `Join` until that is true; the follower retries.
                if let Some(log) = self.life.log()
                    && !log.has_effects_after(self.driver.applied())
                {
                    // A leader that has just made a full copy sends no request ids, because it
                    // knows only a few of them. The follower would treat the list as complete, and
                    // as the next leader could execute a retry twice.
                    if !self.source.detects_duplicates() {
                        join.copied_at = LogIndex::ZERO;
                    }
                    leader.handle_join(self.driver.store(), peer, *join, log, &mut self.out);
                }
            }
            (Body::Forward(attempt, operations), Role::Leader(leader))
                if leader.serves(peer.id(), attempt) =>
            {
                leader.enqueue(self.now, Some(attempt), operations);
            }
            (Body::Confirm(attempt, applied, echo), Role::Leader(leader)) => {
                leader.handle_confirmation(peer, attempt, applied, echo);
                // Commit at once, because the follower's next message may say that it has stopped
                // following.
                self.commit();
            }
            (Body::Wanted(attempt, keys), Role::Follower(follower))
                if follower.awaits_welcome(attempt).is_some() =>
            {
                self.driver
                    .store_mut()
                    .dump(attempt.0, keys.into_iter(), DumpLimit::Full);
            }
            (Body::Values(attempt, values), Role::Leader(leader)) => {
                leader.handle_values(self.driver.store().effect_format(), peer, attempt, &values);
            }
            (Body::Welcome(welcome), Role::Follower(_)) => self.handle_welcome(from, *welcome),
            (Body::Append(append), Role::Follower(follower))
                if follower.accepts(append.attempt) =>
            {
                if !append.is_unawaited
                    && let Some(last) = append.entries.last()
                {
                    follower.note_awaited(last.id.number);
                }
                self.handle_entries(from, append.committed, append.entries);
            }
            // Keep these answers until their entry arrives. They are dropped if a different entry
            // gets that index.
            (Body::Direct(attempt, number, answers), Role::Follower(follower))
                if follower.accepts(attempt) =>
            {
                self.pending.note_direct_answers(number, answers);
            }

            (Body::Losses(losses), _) => self.losses.learn(losses, peer.rack()),
            (Body::Fetch(after), _) => self.read_backlog(self.group[from].id(), after),
            (Body::Borrow(after, last), _) => {
                if let Some(earlier) = self.life.log().and_then(|it| it.earlier(after, last)) {
                    self.out.send(peer.id(), Body::Lent(Box::new(earlier)));
                }
            }
            (Body::Lent(earlier), Role::Leader(_)) => {
                self.prepend(from, *earlier);
                self.group.peers_mut().for_each(Peer::owe_status);
            }
            (Body::Fetched(run), Role::Waiting) => self.handle_fetched(from, run),
            (body, _) => {
                let (sender, shift) = (Recipient::Peer(peer.id()), peer.clock_shift());
                self.handle_from_anywhere(sender, shift, body);
            }
        }
        // Review the role after each message, because a vote must take effect before the next
        // message of a former leader is handled.
        self.review_roles();
    }

    /// Handles the messages that may come from any datacenter.
    fn handle_from_anywhere(&mut self, sender: Recipient, clock_shift: Option<i64>, body: Body) {
        match body {
            Body::Repair(request) => self.handle_repair_request(sender, request),
            Body::RepairRefused(request) => self.handle_refused_repair(request),
            Body::Extension(payload) => {
                self.extension.get_or_insert_default();
                self.notify(Event::Message(sender, clock_shift.unwrap_or(0), payload.0));
            }
            // Ignore the message, because it is for a role or a replication session that has ended.
            _ => {}
        }
    }

    fn handle_status(&mut self, from: usize, status: Status) {
        if status.echo_of == self.incarnation.id() {
            self.check_hard_state(status.earlier_serial);
        }
        let has_kept = |old: &Status| {
            old.state.id == status.state.id && (status.state.admitted || !old.state.admitted)
        };
        if !self.group[from].status().is_some_and(has_kept) {
            self.group.note_loss(self.now);
        }
        if status.state.is_slow() && status.state.successor != NodeId::NONE {
            self.pace.note_handover(self.now.since_start);
        }
        let has_ended_alone = merging::has_ended_alone(&self.view(), &self.group[from], &status);
        let (peer, overrun) = (&mut self.group[from], status.state.store.overrun);
        if has_ended_alone && let Some(last) = peer.last_word() {
            self.losses.note_end(self.now, last.state.id, peer.rack());
        }
        let has_restarted = peer.handle_status(self.now, self.incarnation.id(), status);
        match (&mut self.role, self.life.log_mut()) {
            (Role::Leader(leader), _) if has_restarted => leader.forget(peer.id()),
            (Role::Leader(leader), _) => leader.note_status(peer),
            (Role::Follower(follower), Some(log)) => {
                if overrun && follower.leader() == peer.id() {
                    self.pending.give_up_heavy::<S::Dialect>();
                }
                if follower.note_status(self.now, peer, log) {
                    self.note_admission();
                }
            }
            _ => {}
        }
        self.must_review = true;
    }

    /// Sends a heartbeat to each peer for which one is due, or to all peers if this replica's state
    /// has changed.
    fn send_statuses(&mut self) {
        let view = self.view();
        let (state, delays) = (announcement::own_state(&view), slowness::own_delays(&view));
        let (log, leader) = (self.life.based_log(), self.role.leader());
        let mut has_news = self.announced.note_state(state);
        has_news |= log.is_some_and(|it| self.announced.note_progress(it, self.driver.applied()));
        for peer in self.group.peers_mut() {
            let Some(common) = peer.next_status(self.now, has_news, log) else {
                continue;
            };
            let follower = leader.and_then(|it| it.progress(peer.id()));
            let status = Status {
                state,
                position: log.map(Log::position),
                joined: follower.map_or(Attempt::NONE, Progress::attempt),
                admits: follower.is_some_and(|it| it.application() == Application::Granted),
                takes_direct_answers: true,
                gives_read_index: true,
                unapplied: log.map_or(0, |it| it.committed().since(self.driver.applied())),
                delays,
                layout: layout::note(&self.config),
                ..common
            };
            self.out.send(peer.id(), Body::Status(Box::new(status)));
        }
    }

    fn note_loss(&mut self, cause: LossCause, writes: u64) {
        self.losses
            .add(self.now, self.incarnation.id(), cause, writes);
    }

    /// Sends the peers the records of lost writes, if there is a new record or `is_due` is set.
    fn send_losses(&mut self, is_due: bool) {
        match self.driver.take_unmerged_writes() {
            0 => {}
            writes => self.note_loss(LossCause::Conflict, writes),
        }
        if let Some(losses) = self.losses.take_news(is_due) {
            for peer in self.group.peers().filter(|it| it.is_connected()) {
                self.out.send(peer.id(), Body::Losses(losses.to_vec()));
            }
        }
    }

    /// Returns the store, so that the engine can pass it input. Call [`advance`](Self::advance)
    /// afterwards.
    pub fn store_mut(&mut self) -> &mut S {
        self.driver.store_mut()
    }

    fn handle_store_event(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::Executed(effects, answers) => self.log_batch(effects, answers),
            StoreEvent::Read(ticket, reply) => self.pending.note_own_answer(ticket, reply),
            StoreEvent::Attached { keys } => self.note_attached(keys),
            StoreEvent::Dumped(ticket, values) => self.handle_dump(ticket, values),
            StoreEvent::Transacted(ticket, outcomes) => {
                self.notify(Event::Transacted(ticket, outcomes));
            }
            StoreEvent::Cut(id, cut) => self.driver.finish_cut(id, cut, &mut self.out),
            StoreEvent::NotRepeated(why) => self.driver.note_not_repeated(&why),
            StoreEvent::Deviated(why) => self.deviate(why),
            StoreEvent::AppliedPosition(text) => self.handle_applied_position(text.as_deref()),
            StoreEvent::PositionErased => self.driver.note_erased_position(),
            StoreEvent::Rejected => self.handle_rejection(),
            StoreEvent::Lost { why, overrun } => self.lose_store(&why, overrun),
        }
    }

    /// Sets the time of the inputs that follow.
    pub fn set_time(&mut self, now: Now) {
        if has_jumped(std::mem::replace(&mut self.now, now), now) {
            self.deviate("its clock has jumped, so its expiry times are wrong");
        }
    }

    /// Sets the ring map's epoch (its version number), which starts at 0. Pass `None` while a
    /// rescale may move keys between tokens.
    pub fn set_map_epoch(&mut self, epoch: Option<u64>) {
        self.layout.set_map_epoch(epoch);
    }

    /// Counts one tick. After a stall, call it once, and do not make up for the missed ticks.
    pub fn tick(&mut self, now: Now) {
        self.set_time(now);
        self.ticks = self.ticks.wrapping_add(1);
        let is_in_sync = self.view().is_in_sync();
        self.store_mut().tick(is_in_sync);
        self.watch_slow_requests();
        self.watch_pace();
        self.backfill.tick();
        self.lag.tick();
        self.send_losses(self.ticks.is_multiple_of(SECOND));
        self.volume.iter_mut().for_each(Volume::tick);
        self.driver.tick();
        self.tick_channels();
        self.notify(Event::Tick);
        self.watch_resume();
        self.renew_serials();
        self.update_volume(true);
        if self.ticks.is_multiple_of(SECOND) {
            self.driver.refresh_position();
        }

        let beats = self.config.desired.is_some() || self.life.log().is_some();
        let is_beat = self.role.leader().is_some() || self.ticks.is_multiple_of(2);
        let heartbeat_timeout_ticks = self.view().heartbeat_timeout_ticks();
        for peer in self.group.peers_mut() {
            peer.tick(heartbeat_timeout_ticks, self.protections);
            if beats && is_beat {
                peer.owe_status();
            }
        }
        self.election.tick(election::outlook(&self.view()));

        let (is_busy, timeout) = (self.view().is_busy(), self.config.timeout);
        let timed_out = self.view().timed_out_before();
        if let Role::Leader(leader) = &mut self.role {
            leader.tick(now, &self.group, self.life.last(), timed_out, is_busy);
        }
        self.pending.reads_mut().tick();
        self.pending.expire(timed_out);
        if let Some(aged) = self.source.aged(now.since_start, timeout) {
            self.pending.give_up_copied::<S::Dialect>(self.source);
            self.reject_copied_requests();
            self.source = aged;
        }
        match &mut self.life {
            Life::Ordered(log) => {
                log.tick();
                if self.ticks.is_multiple_of(60 * SECOND) {
                    log.forget_origins(now.since_start);
                }
            }
            Life::Ended(_, at) if now.since_start > *at + timeout => self.life = Life::Off,
            _ => {}
        }
        self.must_review = true;
    }

    fn watch_slow_requests(&mut self) {
        let health = self.store().health();
        let is_home_busy =
            self.role.reader().is_some() && self.remotes.states().any(|it| it.store.busy);
        if self.view().is_busy()
            || (is_home_busy || self.group.states().any(|it| it.store.busy)) && !health.is_stuck
        {
            self.workload.note_work(self.now);
        }
        if health.is_endless && self.role.leader().is_some() {
            self.pending.give_up_heavy::<S::Dialect>();
        }
    }

    /// Sets which replicas this token has. Peers that stay keep their state.
    pub fn set_membership(&mut self, membership: Membership) {
        self.remotes.set_own(membership.datacenter);
        let stays = |peer: &&Peer| membership.peers.iter().any(|it| it.rack == peer.rack());
        for peer in self.group.peers().filter(|it| !stays(it)) {
            if let Some(run) = merging::run_that_is_alone(peer) {
                self.losses.note_end(self.now, run, peer.rack());
            }
        }
        self.group.set(membership);
        if let Role::Leader(leader) = &mut self.role {
            leader.forget_all_outside(&self.group);
        }
        self.must_review = true;
    }

    /// Reports that the last membership change has added or removed one voter. The caller must not
    /// change the voters again until every replica has the new membership, and
    /// [`has_settled_racks`](Self::has_settled_racks) returns true.
    pub fn note_new_racks(&mut self) {
        if self.role.elected_leader().is_some() {
            let number = self.write_empty_entry();
            if let Role::Leader(leader) = &mut self.role {
                leader.note_new_racks(number);
            }
        }
    }

    /// Reports that the outgoing connection to a peer was opened or closed.
    pub fn set_connected(&mut self, id: PeerId, connected: bool) {
        if let Some(index) = self.group.index_of(id) {
            self.group[index].set_connected(connected);
            self.start_over_with(index);
        }
    }

    /// Sets the newest incoming connection from each peer. `caller_of` looks it up by the peer's
    /// rack.
    pub fn set_callers(&mut self, caller_of: impl Fn(&str) -> Option<CallerId>) {
        for index in 0..self.group.peers().len() {
            let peer = &mut self.group[index];
            if peer.set_caller(caller_of(peer.rack())) {
                self.start_over_with(index);
            }
        }
    }

    /// Call this whenever bytes arrive on the connection `caller`. They show that the peer is
    /// alive, even if its heartbeat waits behind a large entry.
    pub fn note_bytes(&mut self, caller: CallerId) {
        if let Some(index) = self.group.index_of_caller(caller) {
            self.group[index].note_bytes();
        } else if let Some(channel) = self.remotes.get_mut(caller) {
            channel.note_bytes();
        }
    }

    /// Restarts replication with a peer after messages may have been lost. Whichever of the two is
    /// the follower must join its leader again.
    fn start_over_with(&mut self, index: usize) {
        self.notify(Event::Reconnected);
        let peer = &mut self.group[index];
        peer.owe_status();
        self.backfill.ask_again(peer.id());
        match &mut self.role {
            Role::Leader(leader) => leader.forget(peer.id()),
            Role::Follower(follower) if follower.leader() == peer.id() => follower.start_over(),
            _ => {}
        }
        self.must_review = true;
    }

    /// Asks for a *cut*: a point in the log at which the store can be copied. The result arrives as
    /// [`Output::Cut`]. The replica must have a [`position`](Self::position).
    pub fn request_cut(&mut self, id: CutId) {
        self.driver.request_cut(id);
    }

    /// Disables one safety rule, so that a test can show the failure that the rule prevents.
    #[cfg(any(test, feature = "mutations"))]
    pub fn take_out(&mut self, protection: crate::interface::Protection) {
        self.protections = Protections::without(protection);
    }

    /// Lowers the log's capacity, so that a short test can fill the log while a replica is down.
    #[cfg(any(test, feature = "mutations"))]
    pub fn limit_log(&mut self, bytes: u64) {
        self.log_bytes = bytes;
    }

    pub(crate) fn view(&self) -> View<'_> {
        view!(self)
    }

    pub(crate) fn extension(&self) -> Option<&E> {
        self.extension.as_deref()
    }

    /// Returns the extension (the layer for local writes), if it exists, with the parts of this
    /// replica that it may use.
    fn lend(&mut self) -> Option<(&mut E, Context<'_, S>)> {
        let extension = self.extension.as_deref_mut()?;
        let cx = Context {
            view: view!(self),
            store: self.driver.store_mut(),
            pending: &mut self.pending,
            out: &mut self.out,
        };
        Some((extension, cx))
    }

    fn notify(&mut self, event: Event) {
        if let Some((extension, mut cx)) = self.lend() {
            extension.handle(&mut cx, event);
        }
    }
}
