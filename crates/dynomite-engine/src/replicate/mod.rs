//! Delivers a job (a routed request) to the stores that must execute it. There are four paths,
//! called *ways*. [`Replication::way_of`] is the only place that chooses the way, and
//! [`Replication::launch`] sends the job along it:
//!
//! | way | for | folder |
//! |---|---|---|
//! | through the token's leader | writes and quorum reads, by default | `ordered/` |
//! | to the replica in the local rack | simple requests in a follower datacenter that has local writes enabled | `ordered/` |
//! | straight to the stores | reads at `DC_ONE`, and all requests of a classical ring | `classical/` |
//! | one copy to each other datacenter | writes of a ring without a home datacenter, in addition to their normal way | `remote/` |
//!
//! The module of one way never changes the state of another. [`Replication`] passes information
//! between them.
//!
//! Higher layers never get [`Ordered`] itself. Features and reports read an [`OrderView`], events
//! from the IO loop enter through [`ReplicaIo`], and a rescale uses [`MoveSupport`].
//!
//! | files | contents |
//! |---|---|
//! | `mod` | choosing the way, and handling the events of links |
//! | `lanes` | a connection's requests stay in order, although they take several ways |
//! | `timeout` | request timeouts |
//! | `earlier_jobs` | jobs that were routed before a rescale reassigned their keys |
//! | `peers` | other coordinators that have connected to this node |
//! | `warm_up` | the run states, the copy and the cutover of a warm-up |
//! | `context` | the lower layers that this folder may use |

mod classical;
mod context;
mod earlier_jobs;
mod lanes;
mod ordered;
mod peers;
mod remote;
mod timeout;
mod warm_up;

use dynomite_order::{Holding, Reply};
use dynomite_protocol::dnode::OrderState;
use dynomite_protocol::order::{DesiredOrder, OrderFacts, OrderRole};
use dynomite_protocol::resp::Request;
use dynomite_protocol::token::Token;

use self::classical::Classical;
use self::lanes::{Lanes, Waiting, Way};
use self::ordered::{Handling, MoveSupport, OrderEvent, OrderView, Ordered, ReplicaIo};
use self::remote::{Remote, note_outcome};
use crate::answer::Merge;
use crate::command::{Access, Command, StreamClock, rewrite, rewrite_encoded};
use crate::error_text;
#[cfg(any(test, feature = "mutations"))]
use crate::interface::Protection;
use crate::interface::{LinkId, Now, Output, RunState, SessionId, Settings};
use crate::job::{JobPart, JobPlan, Vote};
use crate::link::{Link, LinkEvent, Links, OrderMessage, PartId};
use crate::ring::Ring;
use crate::session::Mode;
use crate::store::ChangedKeys;

pub(crate) use self::context::{Context, View};
pub(crate) use self::earlier_jobs::EarlierJobs;
pub(crate) use self::ordered::{Reached, Uncounted};

#[derive(Debug)]
pub(crate) struct Replication {
    lanes: Lanes,
    ordered: Ordered,
    classical: Classical,
    remote: Remote,
    stream_clock: StreamClock,
}

impl Replication {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            lanes: Lanes::default(),
            ordered: Ordered::new(settings),
            classical: Classical::new(settings),
            remote: Remote::default(),
            stream_clock: StreamClock::default(),
        }
    }

    /// Starts a job (a routed request), or makes it wait for the earlier jobs of its connection.
    pub(crate) fn start(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        sequence: u64,
        plan: JobPlan,
    ) {
        let way = self.way_of(cx, id, &plan);
        if let Some(plan) = self.lanes.admit(id, sequence, plan, way) {
            self.launch(cx, id, sequence, plan, way);
        }
    }

    fn way_of(&self, cx: &Context<'_>, id: SessionId, plan: &JobPlan) -> Way {
        let is_local = plan.may_be_local
            && !cx.sessions.is_in(id, Mode::Watch)
            && !(self.lanes.awaits_leader(id) && self.ordered.replica().has_quorum());
        if is_local {
            return Way::Local;
        }
        // A read after `WATCH`, or behind an unanswered write, must go to the leader too: a
        // follower may still have an older value.
        let needs_leader = plan.access == Access::Write
            || self.lanes.open_way(id) == Some(Way::Leader)
            || cx.sessions.is_in(id, Mode::Watch);
        let through_leader = plan.parts.iter().any(|part| {
            (needs_leader || part.needs_quorum() || part.needs_decider)
                && self.leaders_token(cx, part).is_some()
        });
        if through_leader {
            Way::Leader
        } else {
            Way::Direct
        }
    }

    /// The token that owns the keys of this part of a request, if that token has a leader.
    fn leaders_token(&self, cx: &Context<'_>, part: &JobPart) -> Option<Token> {
        part.group
            .filter(|token| self.is_ordered(cx.ring, cx.links, *token))
    }

    /// Sends each part of a request along the path `way`: through a leader, or straight to the
    /// stores.
    fn launch(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        sequence: u64,
        mut plan: JobPlan,
        way: Way,
    ) {
        let Some(charge) = cx.jobs.reserve(&plan) else {
            cx.counters.client_dropped_requests += 1;
            self.classical.note_refused(&plan);
            return cx.jobs.refuse(id, sequence, plan, error_text::OVERLOADED);
        };
        let has_remotes = cx.ring.topology().datacenters().len() > 1;
        let copies = std::mem::take(&mut plan.copies);
        let handling = Handling {
            is_repeatable: self.lanes.enter(id, way, &plan),
            is_local: way == Way::Local,
            // Allow a follower read only if the client has no write in flight and no `WATCH`. A
            // follower is unlikely to have writes that are still in flight. After `WATCH`, the
            // leader's clock must decide whether a key has expired, as it did for the `WATCH`.
            is_in_rack: self.lanes.only_reads(id) && !cx.sessions.is_in(id, Mode::Watch),
        };
        let from_client = cx.sessions.client(id).is_some();
        if !from_client && way == Way::Direct && plan.access == Access::Write {
            self.ordered.note_classical_write(id);
        }
        let job = cx
            .jobs
            .insert(cx.now, id, sequence, from_client, plan, charge);
        for part in cx.jobs.part_ids(job) {
            let found = cx.jobs.part(part).filter(|_| way != Way::Direct);
            let token = found.and_then(|it| self.leaders_token(cx, it));
            match (copies.get(part.index).filter(|_| has_remotes), token) {
                (Some(_), Some(token)) => {
                    self.remote.hold(cx, token, self.ordered.next_id(), part);
                }
                (Some(&segment), None) => self.remote.send(cx, part, segment),
                (None, _) => {}
            }
            match token {
                Some(token) => self.ordered.submit(cx, token, part, handling),
                None => self.distribute(cx, part),
            }
        }
    }

    fn distribute(&mut self, cx: &mut Context<'_>, part: PartId) {
        self.ordered.holders().note_distributed(cx, part);
        self.classical.distribute(cx, self.ordered.replica(), part);
    }

    /// Counts the replicas that are known to have a client's acknowledged writes, for `WAIT`. Call
    /// it at each tick while the client waits. If `listens` is true, the next report from a replica
    /// also wakes the client.
    pub(crate) fn count_holders(
        &mut self,
        cx: &mut Context<'_>,
        client: SessionId,
        listens: bool,
    ) -> Result<Reached, Uncounted> {
        self.ordered.count_holders(cx, client, listens)
    }

    /// Records that `WAIT` has told a client that the replicas of its writes cannot be counted. The
    /// client's next write starts a new count.
    pub(crate) fn note_uncounted(&mut self, client: SessionId) {
        self.ordered.holders().note_told(client);
    }

    /// Records that a request has been answered. Returns whether later requests of its connection
    /// may start now.
    pub(crate) fn note_finished(&mut self, id: SessionId) -> bool {
        self.lanes.leave(id)
    }

    pub(crate) fn start_waiting(&mut self, cx: &mut Context<'_>, id: SessionId) {
        while let Some(way) = self
            .lanes
            .first_waiting(id)
            .map(|plan| self.way_of(cx, id, plan))
            && let Some((sequence, plan)) = self.lanes.take_first(id, way)
        {
            self.launch(cx, id, sequence, plan, way);
        }
    }

    pub(crate) fn open_lane(&mut self, id: SessionId, is_client: bool) {
        self.lanes.open(id, is_client);
        if is_client {
            self.ordered.holders().open(id);
        }
    }

    /// Starts the queued requests of a connection that has closed. A client may disconnect right
    /// after it sends a write, and that write must still be executed.
    pub(crate) fn close_lane(&mut self, cx: &mut Context<'_>, id: SessionId) {
        self.ordered.holders().close(id);
        for Waiting { sequence, plan, .. } in self.lanes.close(id) {
            // Skip blocking commands such as `BLPOP`: they would remove an element that no client
            // receives.
            if !matches!(plan.merge, Merge::Attempt(_)) {
                self.start(cx, id, sequence, plan);
            }
        }
    }

    /// The size in bytes of a connection's requests that are queued behind its earlier requests.
    pub(crate) fn waiting_bytes(&self, id: SessionId) -> usize {
        self.lanes.waiting_bytes(id)
    }

    /// The time of the last event, if leader-based replication has work for
    /// [`advance`](Self::advance).
    pub(crate) fn due_at(&self) -> Option<Now> {
        self.ordered
            .due_at()
            .or_else(|| self.classical.reads_due_at())
    }

    /// Does all the work of leader-based replication that the latest events have made possible.
    /// Returns the keys that the store has changed.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> ChangedKeys {
        if self.classical.take_direct_read() {
            self.replica_io().note_direct_read();
        }
        self.ordered.advance(cx);
        while let Some(event) = self.ordered.next_event(cx) {
            self.take_own_progress();
            match event {
                OrderEvent::Reply(reply) => {
                    let holding = self.ordered.replica().holding(1);
                    self.take_reply(cx, LinkId::STORE, reply, holding.as_ref());
                }
                OrderEvent::Cut(id, cut) => self.classical.finish_ordered_cut(cx.now, id, cut),
                OrderEvent::Ended(ending) => self.classical.note_end_of_order(cx.now, &ending),
            }
        }
        self.take_own_progress();
        self.remote.release(cx);
        self.classical.release_reads(cx, self.ordered.replica());
        self.classical.release_held(cx, self.ordered.replica());
        self.close_when_handed_over(cx);
        self.ordered.take_changed_keys()
    }

    fn take_own_progress(&mut self) {
        if let Some(progress) = self.ordered.take_own_progress() {
            self.remote.take_progress(LinkId::STORE, progress);
        }
    }

    /// Whether any writes are still waiting to be committed before this node copies them to other
    /// datacenters.
    pub(crate) fn holds_copies(&self) -> bool {
        !self.remote.is_empty()
    }

    /// Handles a replica's reply to the client requests that this node sent it.
    fn take_reply(
        &mut self,
        cx: &mut Context<'_>,
        from: LinkId,
        mut reply: Reply,
        holding: Option<&Holding>,
    ) {
        if let Reply::Answers(answers) = &mut reply {
            self.remote.take_answers(cx, from, answers);
        }
        if let Some(returned) = self.ordered.take_reply(cx, from, reply, holding) {
            self.remote.note_returned(&returned);
            for part in returned {
                self.make_returned_deterministic(cx, part);
                self.distribute(cx, part);
            }
            self.review_order(cx);
        }
    }

    /// Rewrites a write that was meant for a leader, and that several stores must now execute
    /// themselves. See [`Self::made_deterministic`].
    fn make_returned_deterministic(&mut self, cx: &mut Context<'_>, id: PartId) {
        let applies = |it: &&JobPart| {
            cx.settings.deterministic_writes
                && it.question.access == Access::Write
                && it.targets.len() > 1
        };
        if let Some(part) = cx.jobs.part(id).filter(applies)
            && let Some(payload) = rewrite_encoded(&part.payload, cx.now, &mut self.stream_clock)
        {
            cx.jobs.replace_payload(id, payload);
        }
    }

    pub(crate) fn set_order(
        &mut self,
        cx: &mut Context<'_>,
        desired: Option<DesiredOrder>,
        feed: Option<(String, u16)>,
    ) {
        self.ordered.set_desired(desired, feed);
        self.review_order(cx);
    }

    pub(crate) fn note_new_ring(&mut self, cx: &mut Context<'_>) {
        self.ordered.note_new_ring(cx.settings, cx.ring);
        self.review_order(cx);
    }

    pub(crate) fn note_new_racks(&mut self, settings: &Settings, ring: &Ring, former: Vec<String>) {
        self.ordered.note_new_racks(settings, ring, former);
    }

    /// Takes the next step towards switching leader-based replication on or off. Call it after any
    /// event that can affect the switch.
    fn review_order(&mut self, cx: &mut Context<'_>) {
        if self.ordered.review(cx, self.classical.store_use()) {
            self.classical.note_beginning_of_order();
        }
    }

    /// Closes the remaining connections of an engine that shuts down. Waits until the clients have
    /// their answers and another replica is the leader, because this node's replica must run until
    /// then.
    fn close_when_handed_over(&mut self, cx: &mut Context<'_>) {
        if !cx.is_leaving() {
            return;
        }
        if !self.ordered.replica().config().leaves {
            self.review_order(cx);
        } else if self.ordered.replica().is_at_rest() {
            for id in cx.sessions.ids() {
                cx.sessions.close_after_answers(id);
            }
        }
    }

    /// Closes each connection once its requests are answered. The exceptions are clients in a
    /// transaction, and the connections that the replica needs to hand over leadership.
    pub(crate) fn drain(&mut self, cx: &mut Context<'_>) {
        self.ordered.touch(cx.now);
        for id in cx.sessions.ids() {
            if !self.ordered.needs_session(cx.sessions, id) && !cx.sessions.finishes_transaction(id)
            {
                cx.sessions.close_after_answers(id);
            }
        }
    }

    pub(crate) fn take_link_event(&mut self, cx: &mut Context<'_>, event: LinkEvent) {
        let Self {
            ordered,
            classical,
            remote,
            ..
        } = self;
        match event {
            LinkEvent::Answered(id, message, answer) => {
                note_outcome(cx, id, &message, Some(&answer));
                classical.take_answer(cx, ordered.replica(), id, &message, answer);
            }
            LinkEvent::Lost(id, message) => {
                note_outcome(cx, id, &message, None);
                classical.take_loss(cx, ordered.replica(), id, &message);
            }
            LinkEvent::Overdue(leg) => classical.vote(cx, ordered.replica(), leg, Vote::Doubtful),
            LinkEvent::Overtaken(leg, answer) => {
                classical.vote(cx, ordered.replica(), leg, Vote::from_reply(answer));
            }
            LinkEvent::Order(id, OrderMessage::Reply(reply, holding)) => {
                ordered.touch(cx.now);
                self.take_reply(cx, id, reply, holding.as_ref());
            }
            LinkEvent::Order(id, OrderMessage::Progress(progress)) => {
                ordered.touch(cx.now);
                remote.take_progress(id, progress);
            }
            LinkEvent::Order(id, OrderMessage::Holding(epoch, holding)) => {
                ordered.holders().take_report(cx, id, epoch, holding);
            }
            LinkEvent::Order(id, OrderMessage::Working) => cx.links.note_work(cx.now, id),
            LinkEvent::OrderState => ordered.review_routes(cx.now),
            LinkEvent::StoreWorks => ordered.note_store_works(cx),
            LinkEvent::Greeted(id) => {
                remote.forget_replica(id);
                classical.introduce(cx, id);
                ordered.note_link(cx, id);
            }
            LinkEvent::Gap(id) | LinkEvent::Down(id) => {
                // If a peer's connection fails, its commit reports may be lost, so stop waiting for
                // them. The link to the store is exempt, because the local replica's reports do not
                // use it.
                if id != LinkId::STORE {
                    remote.forget_replica(id);
                }
                ordered.note_link(cx, id);
            }
            LinkEvent::Order(..) | LinkEvent::Notice(..) => {}
        }
    }

    pub(crate) fn note_store_up(&mut self, cx: &mut Context<'_>) {
        self.classical.release_held(cx, self.ordered.replica());
        self.review_order(cx);
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.classical.tick(cx, self.ordered.replica());
        self.expire(cx);
        self.classical.release_held(cx, self.ordered.replica());
        self.ordered.tick(cx);
        self.review_order(cx);
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.ordered
            .poll_output()
            .or_else(|| self.classical.poll_output())
    }

    pub(crate) fn order(&self) -> OrderView<'_> {
        self.ordered.view()
    }

    pub(crate) fn replica_io(&mut self) -> ReplicaIo<'_> {
        self.ordered.replica_io()
    }

    pub(crate) fn moves(&mut self) -> MoveSupport<'_> {
        self.ordered.moves()
    }

    /// Read access to state that concerns only classical (leaderless) replication.
    pub(crate) fn classical(&self) -> &Classical {
        &self.classical
    }

    pub(crate) fn state(&self) -> RunState {
        self.classical.state()
    }

    pub(crate) fn order_facts(&self, view: View<'_>) -> OrderFacts {
        let has_distributed = self.classical.store_use().has_distributed;
        let mut facts = self.ordered.facts(view, has_distributed);
        let is_own_serving = self.ordered.replica().state() != OrderState::Unavailable;
        facts.misses_token = misses_token(view, is_own_serving);
        if facts.role == OrderRole::Classical {
            facts.refuses_quorum = !reaches_quorum(view, view.ring.own_segment());
            let config = self.ordered.replica().config();
            let mut segments = 0..view.ring.topology().segments();
            facts.misses_token |= (config.writes_at_quorum || config.reads_at_leader)
                && segments.any(|it| !reaches_quorum(view, it));
        }
        facts
    }

    /// Whether a token's writes go through its leader.
    pub(crate) fn is_ordered(&self, ring: &Ring, links: &Links, token: Token) -> bool {
        self.ordered.covers(ring, links, token)
    }

    /// The racks to which this node forwards the pub/sub messages of its store, when no leader
    /// forwards them. `token` is this node's token.
    pub(crate) fn served_racks<'a>(
        &self,
        ring: &'a Ring,
        links: &Links,
        token: Token,
    ) -> Vec<&'a str> {
        let topology = ring.topology();
        let owners = &topology.segment(ring.own_segment()).local;
        let has_home = self.order().has_home();
        let serves = |id: &LinkId| match *id {
            LinkId::STORE if has_home => self.ordered.replica().state() == OrderState::Serving,
            LinkId::STORE => {
                self.state() == RunState::Normal
                    && !self.ordered.replica().holds_store()
                    && !self.is_ordered(ring, links, token)
            }
            _ => links.get(*id).is_some_and(|it| {
                it.takes_requests() && it.order_state() == Some(OrderState::Serving)
            }),
        };
        // The first serving replica substitutes for replicas that do not serve. All nodes choose
        // the same one, because they list the racks in the same order.
        let substitute = owners.iter().copied().find(serves).filter(|_| has_home);
        let racks = topology.racks().iter().zip(owners);
        racks
            .filter(|(_, owner)| Some(**owner).filter(serves).or(substitute) == Some(LinkId::STORE))
            .map(|(rack, _)| rack.name.as_str())
            .collect()
    }

    /// Whether a node can be expected to answer a read soon.
    pub(crate) fn is_trusted(&self, links: &Links, node: LinkId) -> bool {
        self.classical
            .is_trusted(links, self.ordered.replica(), node)
    }

    pub(crate) fn missing_writes(&self) -> u64 {
        self.classical.missing_writes(self.ordered.replica())
    }

    /// Rewrites a request so that it has the same result in every rack. Returns `None` if it can be
    /// sent unchanged.
    pub(crate) fn made_deterministic(
        &mut self,
        now: Now,
        settings: &Settings,
        ring: &Ring,
        command: &Command,
        request: &Request,
    ) -> Option<Request> {
        // With a leader no rewrite is needed, because only the leader's store executes the request.
        // `XADD` differs in two ways. With several datacenters the engine chooses the entry's id,
        // because each datacenter has its own leaders and all need the same id. With a single rack
        // the store chooses the id even without a leader, as it does in transactions and scripts.
        let is_decided = if command.name == "xadd" {
            let has_decider = self.ordered.is_agreed() || ring.topology().racks().len() == 1;
            has_decider && ring.topology().datacenters().len() == 1
        } else {
            self.ordered.is_agreed()
        };
        let rewrites = settings.deterministic_writes && !is_decided;
        rewrites.then(|| rewrite(command.name, request, now, &mut self.stream_clock))?
    }

    /// Records a write that this node sends to the racks itself, without a leader.
    pub(crate) fn note_own_write(
        &mut self,
        cx: &Context<'_>,
        command: &Command,
        request: &Request,
    ) {
        if !self.ordered.is_agreed() {
            self.classical.note_own_write(cx, command, request);
        }
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(crate) fn take_out(&mut self, protection: Protection) {
        self.classical.take_out(protection);
        self.ordered.take_out(protection);
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(crate) fn replica_mut(&mut self) -> &mut ordered::Replica {
        self.ordered.replica_mut()
    }
}

/// Whether there is a token for which this node can reach no replica.
fn misses_token(View { ring, links, .. }: View<'_>, is_own_serving: bool) -> bool {
    let answers = |id: &LinkId| match *id {
        LinkId::STORE => is_own_serving,
        _ => (links.get(*id))
            .is_some_and(|it| it.answers() && it.order_state() != Some(OrderState::Unavailable)),
    };
    let topology = ring.topology();
    let mut segments = (0..topology.segments()).map(|it| topology.segment(it));
    segments.any(|it| !it.local.iter().any(answers))
}

/// Whether enough replicas of a key range (`segment`) are responsive for a quorum of leaderless
/// replication.
fn reaches_quorum(View { ring, links, .. }: View<'_>, segment: usize) -> bool {
    let voters = ring.voters();
    let owners = voters.arrange(&ring.topology().segment(segment).local);
    let is_reached = |id: &&LinkId| links.get(**id).is_some_and(Link::answers);
    let reached = owners[..voters.count].iter().filter(is_reached);
    reached.count() >= voters.needed
}
