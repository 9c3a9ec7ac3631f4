//! Implements Dynomite's classical, leaderless replication. The coordinator (the node that received
//! a request) sends the request straight to the store of each rack, and compares the replies. Under
//! leader-based replication, only reads at `DC_ONE` and questions about a store take this path.
//! This module never writes to a store that leader-based replication controls.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | sending a part, and counting the replies |
//! | `gate`, `held_reads`, `held_writes`, `cuts` | which requests reach this node's store; the exact cutover of a warm-up |
//! | `numbers`, `late_writes` | detecting missed and late writes |
//! | `staleness` | which replica answers a read |
//! | `deciders` | which memcached replica executes a write first, and so decides its result |

mod cuts;
mod deciders;
mod gate;
mod held_reads;
mod held_writes;
mod late_writes;
mod numbers;
mod staleness;

use bytes::Bytes;
use dynomite_order::{Ending, identify};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::dnode::{ExecutionHints, Introduction, Kind};
use dynomite_protocol::received::{Received, Source};
use dynomite_protocol::token::Token;

use self::cuts::Cuts;
use self::held_reads::HeldReads;
use self::held_writes::HeldWrites;
use self::late_writes::RecentWrites;
use self::numbers::{Numbers, RECONNECT_WINDOW};
use self::staleness::Staleness;
use super::context::Context;
use super::ordered::{Replica, StoreUse};
use crate::answer::is_lost_write;
use crate::command::{Access, StoreAbility, is_heavy, without_pxat};
use crate::error_text;
use crate::interface::{LinkId, Now, Protection, Protections, RunState, SessionId, Settings};
use crate::job::{JobPart, JobPlan, Numbering, Rule, Verdict, Vote};
use crate::limits::{MIN_RECONNECT_TIMEOUT, PROBE_INTERVAL};
use crate::link::{InFlight, Leg, Link, Links, Message, PartId, Purpose, SourceId, WriteNumber};
use crate::session::{PeerSpeaks, Sessions};
use crate::store::memcached::WriteStamp;

pub(crate) use self::numbers::Capture;

#[derive(Debug)]
pub(crate) struct Classical {
    state: RunState,
    held: HeldWrites,
    reads: HeldReads,
    numbers: Numbers,
    newest: RecentWrites,
    staleness: Staleness,
    cuts: Cuts,
    /// The newest timestamp that a memcached replica has assigned to a write, as far as this node
    /// knows. New writes get later timestamps.
    newest_stamp: WriteStamp,
    /// See [`StoreUse::has_distributed`].
    has_distributed: bool,
    protections: Protections,
}

impl Classical {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            state: settings.start_state,
            held: HeldWrites::default(),
            reads: HeldReads::default(),
            numbers: Numbers::new(&settings.incarnation),
            newest: RecentWrites::default(),
            staleness: Staleness::default(),
            cuts: Cuts::default(),
            newest_stamp: WriteStamp::default(),
            has_distributed: false,
            protections: Protections::default(),
        }
    }

    /// Sends one part of a client's request straight to the stores of the racks, without a leader.
    pub(super) fn distribute(&mut self, cx: &mut Context<'_>, replica: &Replica, id: PartId) {
        let Some(part) = cx.jobs.launch(id, false) else {
            return;
        };
        if part.deciding().is_some() {
            return self.ask_decider(cx, id, 0);
        }
        if !may_distribute(cx.links, part) {
            return cx.fail_part(id, error_text::NO_DECIDER);
        }
        let one_by_one = part.question.access == Access::Read
            && part.question.rule == Rule::Level(Consistency::DcOne);
        let legs = (0..part.racks_asked()).map(|vote| Leg::new(id, vote));
        let numbering = part.numbering;
        // If this node has missed writes, prefer another replica's reply. Otherwise the stale local
        // reply would win when only two replicas answer a quorum read.
        if part.question.access == Access::Read
            && part.needs_quorum()
            && self.lacks_writes()
            && let Some(vote) = self.best_unasked(Some(LinkId::STORE), cx.links, replica, part)
        {
            cx.jobs.prefer(Leg::new(id, vote));
        }
        match numbering {
            _ if one_by_one => {}
            Numbering::None => {
                for leg in legs {
                    self.ask(cx, replica, leg, None);
                }
            }
            Numbering::Given(tag) => {
                for leg in legs {
                    self.ask(cx, replica, leg, Some(tag));
                }
            }
            Numbering::Group(token) => self.ask_numbered(cx, replica, id, token),
        }
        self.settle_part(cx, replica, id);
    }

    /// Gives a write the next sequence number for the token `group`, and sends it to every replica
    /// of that token. A node of another token gets the write without a number, because it only
    /// substitutes for a missing node. If no replica accepts the write, the number is reused.
    fn ask_numbered(&mut self, cx: &mut Context<'_>, replica: &Replica, id: PartId, group: Token) {
        let Some(part) = cx.jobs.part(id) else {
            return;
        };
        let (tag, mut taken) = (self.numbers.next(group), false);
        for (vote, target) in part.targets.clone().into_iter().enumerate() {
            let leg = Leg::new(id, vote);
            if cx.links.token_of(target) == Some(group) {
                taken |= self.ask(cx, replica, leg, Some(tag));
            } else {
                self.ask(cx, replica, leg, None);
            }
        }
        if taken {
            self.has_distributed = true;
            self.numbers.use_up(group, tag);
            if group == cx.settings.token {
                // Record the number locally too, so that the write counts as missed if the local
                // store has refused it.
                self.numbers.passed(tag);
            }
        }
    }

    /// Sends one part of a request to one node, and records whether to expect its reply. Returns
    /// whether the message was accepted.
    fn ask(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        leg: Leg,
        tag: Option<WriteNumber>,
    ) -> bool {
        let Some(part) = cx.jobs.part(leg.part()) else {
            return false;
        };
        let (target, payload) = (part.targets[leg.vote as usize], part.payload.clone());
        let message = Message {
            purpose: Purpose::Leg(leg),
            access: part.question.access,
            kind: Kind::Request,
            payload: &payload,
            tag,
            // Send no execution hints, such as the client's RESP version, if the replies of several
            // racks are compared. All replies must then use the same protocol version.
            hints: if part.has_one_reply() {
                part.hints
            } else {
                ExecutionHints::NONE
            },
        };
        let vote = if target != LinkId::STORE {
            self.transmit(cx, replica, target, message)
        } else if part.is_urgent {
            cx.links
                .ask_urgently(leg, &payload)
                .map_or_else(Vote::gone, |()| Vote::Pending)
        } else {
            let reads_keys = part.reads_keys;
            self.admit_to_store(cx, replica, message, reads_keys)
        };
        let taken = !matches!(vote, Vote::Gone(_));
        cx.jobs.set_vote(leg, vote);
        taken
    }

    /// Sends a message to the local store or to a peer. The result says whether to expect an
    /// answer.
    fn transmit(
        &self,
        cx: &mut Context<'_>,
        replica: &Replica,
        target: LinkId,
        message: Message<'_>,
    ) -> Vote {
        let translated = (target == LinkId::STORE && !cx.catalog.has(StoreAbility::AbsoluteExpiry))
            .then(|| without_pxat(message.payload, &cx.settings.peer_limits(), cx.now))
            .flatten();
        let payload = translated.as_ref().unwrap_or(message.payload);
        match cx
            .links
            .send(cx.now, target, Message { payload, ..message }, cx.counters)
        {
            Err(text) => Vote::gone(text),
            Ok(()) if self.is_trusted(cx.links, replica, target) => Vote::Pending,
            Ok(()) => Vote::Doubtful,
        }
    }

    pub(super) fn take_answer(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        link: LinkId,
        message: &InFlight,
        answer: Bytes,
    ) {
        if message.write && is_lost_write(&answer) {
            self.note_lost(link, message);
        }
        match message.purpose {
            Purpose::Leg(leg) => self.vote(cx, replica, leg, Vote::from_reply(answer)),
            Purpose::Cut(cut) => self.cuts.finish(cut, &answer),
            Purpose::Probe => self.take_probe(&answer),
            Purpose::Copy { .. } | Purpose::Use => {}
        }
    }

    /// Handles a message that will never be answered.
    pub(super) fn take_loss(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        link: LinkId,
        message: &InFlight,
    ) {
        if message.write {
            self.note_lost(link, message);
        }
        match message.purpose {
            Purpose::Leg(leg) => {
                let part = cx.jobs.part(leg.part());
                let vote = if link != LinkId::STORE {
                    Vote::gone(error_text::PEER_REFUSED)
                } else if !message.write
                    && part.is_some_and(|it| it.reads_keys && is_heavy(&it.payload))
                {
                    // This expensive read may have crashed the store. Do not retry it, or it could
                    // crash the next replica's store too.
                    Vote::Bad(error_text::reply(error_text::NOT_SENT_AGAIN))
                } else {
                    Vote::gone(error_text::STORE_REFUSED)
                };
                self.vote(cx, replica, leg, vote);
            }
            Purpose::Cut(cut) => self.cuts.abandon(cut),
            Purpose::Copy { .. } | Purpose::Probe | Purpose::Use => {}
        }
    }

    /// Records a node's reply to one part of a request, or that no reply will come.
    pub(super) fn vote(&mut self, cx: &mut Context<'_>, replica: &Replica, leg: Leg, vote: Vote) {
        if leg.attempt().is_some() {
            return self.take_decision(cx, replica, leg, vote);
        }
        cx.jobs.set_vote(leg, vote);
        self.settle_part(cx, replica, leg.part());
    }

    /// Evaluates the replicas' replies to one part of a request. Finishes the part if they suffice,
    /// and asks further replicas if necessary.
    pub(super) fn settle_part(&mut self, cx: &mut Context<'_>, replica: &Replica, id: PartId) {
        while let Some(part) = cx.jobs.part(id).filter(|part| part.is_open()) {
            match part.verdict() {
                Verdict::Wait => return,
                Verdict::Done(answer) => return cx.finish_part(id, answer),
                Verdict::AskAnother => {
                    let Some(vote) = self.best_unasked(None, cx.links, replica, part) else {
                        return;
                    };
                    cx.counters.read_failover_requests += u64::from(vote != part.question.own);
                    self.ask(cx, replica, Leg::new(id, vote), None);
                }
            }
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>, replica: &Replica) {
        self.numbers.prune(cx.now.since_start);
        // Close the connections of unresponsive peers, so that their delayed writes cannot arrive
        // later. A comparison of replicas may soon copy the affected keys to this node, and the
        // writes would then take effect twice.
        if !replica.holds_store() {
            cx.sessions.abort_silent_peers(cx.now, RECONNECT_WINDOW);
        }
        if cx.links.is_idle() {
            return;
        }
        if self.protections.has(Protection::Given) {
            cx.links.tell_given(|token| self.numbers.given(token));
        }
        self.note_stale_stores(cx, replica);
        self.watch_reads(cx, replica);
    }

    /// On a new connection to a peer, tells the peer the number of the last write that this node
    /// has sent to the replicas of the peer's token. The peer can then detect missed writes.
    pub(super) fn introduce(&self, cx: &mut Context<'_>, peer: LinkId) {
        if let Some(token) = cx.links.token_of(peer) {
            cx.links
                .introduce(cx.settings, peer, self.numbers.given(token));
        }
    }

    /// See [`Numbers::introduced`].
    pub(super) fn take_introduction(
        &mut self,
        id: SessionId,
        who: &Introduction,
    ) -> (SourceId, Option<SessionId>) {
        self.numbers.introduced(&who.incarnation, id, who.given)
    }

    pub(super) fn note_session_ended(&mut self, now: Now, source: SourceId, id: SessionId) {
        self.numbers.session_ended(now.since_start, source, id);
    }

    /// Records that another node has numbered its writes up to `number`. Those that have not
    /// arrived here count as missed.
    pub(super) fn note_given(&mut self, number: WriteNumber) {
        self.numbers.passed(number);
    }

    /// Called for a request that was refused before it started. If the request is a peer's write,
    /// records that the store has missed it.
    pub(super) fn note_refused(&mut self, plan: &JobPlan) {
        for part in &plan.parts {
            if let Numbering::Given(number) = part.numbering {
                self.note_given(number);
            }
        }
    }

    pub(super) fn store_use(&self) -> StoreUse {
        StoreUse {
            takes_writes: matches!(self.state, RunState::Normal | RunState::Resuming),
            held_writes: self.held.len(),
            has_distributed: self.has_distributed,
            missing_writes: self.numbers.missing(),
        }
    }

    pub(super) fn note_beginning_of_order(&mut self) {
        self.has_distributed = false;
    }

    /// Called when leader-based replication is switched off. Records the entries of the replicated
    /// log as if they were numbered writes from nodes that have since stopped. A replica whose log
    /// was shorter then counts as having missed writes.
    pub(super) fn note_end_of_order(&mut self, now: Now, ending: &Ending) {
        let at = &ending.position;
        let mut note = |prefix: &str, id: &[u64], last: u64, may_lack_more: bool| {
            let mut source = Source {
                last,
                ..Source::default()
            };
            // This replica may have missed log entries, and no node will ever tell it which. Record
            // one missed write, so that reads prefer other replicas.
            if may_lack_more {
                source.lost(last + 1);
            }
            let name = format!("{prefix}{:x}", identify(id));
            self.numbers.restart_account(now.since_start, &name, source);
        };
        // Replicas that began with different data (`base`) still have the same entries, once their
        // log has an id. Only a shared name shows that a majority has those entries.
        let log = if at.history == 0 { at.base } else { at.history };
        let (order, term) = ([log], [at.base, at.term.counter, at.term.leader]);
        if ending.is_complete {
            note(Received::ENDED_ORDER, &order, at.last.0, false);
            // A deposed leader may have ended a log of the same length with other entries.
            note(Received::ENDED_ORDER, &[log, at.term.leader], 1, false);
            // Also record the entries under a name derived from the base, because release 0.5 knows
            // only that name.
            note(Received::ENDED_ORDER, &term, at.last.0, false);
        } else {
            // Record committed and uncommitted entries separately, because only committed entries
            // have the same numbers on all replicas.
            note(
                Received::ENDED_ORDER,
                &order,
                at.committed.0,
                at.history != 0,
            );
            note("uncommitted-", &term, ending.uncommitted, false);
        }
        self.has_distributed = true;
    }

    pub(super) fn state(&self) -> RunState {
        self.state
    }

    pub(super) fn received(&self, now: Now) -> Received {
        self.numbers.received(now.since_start)
    }

    /// Marks each unresponsive sender of writes as disconnected in `received`. A partition that
    /// drops packets closes no connection for minutes. Without the mark, the operator and a node
    /// that warms up would mistake the sender's missed writes for writes in flight.
    pub(super) fn mark_silent_sources(
        &self,
        now: Now,
        sessions: &Sessions,
        received: &mut Received,
    ) {
        let unpaused = sessions.iter().filter(|(_, it)| !it.is_paused());
        for (id, peer) in unpaused.filter_map(|(id, it)| Some((id, it.peer()?))) {
            if let PeerSpeaks::Source(source) = peer.speaks()
                && self.protections.has(Protection::AbsentCoordinator)
                && sessions.takes_input(id)
                && peer.silence(now) >= PROBE_INTERVAL + MIN_RECONNECT_TIMEOUT
            {
                let source = received.source_mut(self.numbers.name(source));
                source.closed_seconds = Some(peer.silence(now).as_secs());
            }
        }
    }

    pub(crate) fn held_writes(&self) -> usize {
        self.held.len()
    }

    pub(crate) fn sources(&self) -> usize {
        self.numbers.sources()
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(super) fn take_out(&mut self, protection: Protection) {
        self.protections.without = Some(protection);
    }
}

/// Whether one part of a request may be sent without a leader. The check is needed because
/// leader-based replication may have been switched off since the request was routed.
fn may_distribute(links: &Links, part: &JobPart) -> bool {
    let understands = |target: LinkId| !links.get(target).is_some_and(Link::is_earlier_engine);
    !part.needs_decider || matches!(part.targets[..], [only] if understands(only))
}
