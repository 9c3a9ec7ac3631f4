//! Sends the parts of a request to their nodes, and builds the answer from the replies.

use bytes::Bytes;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::dnode::Kind;
use dynomite_protocol::token::Token;

use crate::command::Access;
use crate::deterministic_writes::without_pxat;
use crate::engine::Engine;
use crate::error_text;
use crate::job_and_merge::{Job, JobId, Leg, Merge, Numbering};
use crate::link::{InFlight, Purpose};
use crate::now::Now;
use crate::output::{Conn, LinkId, SessionId};
use crate::quorum_verdict::{Rule, Verdict, Vote};
use crate::request_plan::{JobPlan, RequestPlan};
use crate::session::Session;
use crate::store_greeting::StoreRelease;
use crate::transaction::is_block;
use crate::write_numbers::WriteNumber;

#[derive(Clone, Copy)]
pub(crate) struct Message<'a> {
    pub(crate) purpose: Purpose,
    pub(crate) access: Access,
    pub(crate) kind: Kind,
    pub(crate) payload: &'a Bytes,
    pub(crate) tag: Option<WriteNumber>,
}

impl Engine {
    pub(crate) fn follow(&mut self, now: Now, id: SessionId, sequence: u64, plan: RequestPlan) {
        match plan {
            RequestPlan::Answer(answer) => self.answer(id, sequence, answer),
            RequestPlan::AnswerAndClose(answer) => {
                self.answer(id, sequence, answer);
                self.stop_reading(id);
            }
            RequestPlan::Later => {}
            RequestPlan::Ask(plan) => self.start_in_lane(now, id, sequence, plan),
        }
    }

    pub(crate) fn start(
        &mut self,
        now: Now,
        session: SessionId,
        sequence: u64,
        plan: JobPlan,
        through_leader: bool,
    ) {
        let bytes = plan.bytes();
        let JobPlan {
            access,
            parts,
            merge,
            copies,
        } = plan;
        // A client that has left must not take an element.
        if matches!(merge, Merge::Attempt(ticket) if !self.blocked.has(ticket)) {
            return;
        }
        if self.refuses_job(bytes) {
            self.counters.client_dropped_requests += 1;
            for part in &parts {
                if let Numbering::Given(tag) = part.numbering {
                    self.numbers.passed(tag);
                }
            }
            let answer = error_text::reply(error_text::OVERLOADED);
            return self.conclude(now, session, sequence, merge, answer);
        }
        self.send_abroad(now, &parts, &copies);
        let count = parts.len();
        let from_client = self.sessions.get(session).is_some_and(Session::is_client);
        let job = self.jobs.insert(Job {
            session,
            from_client,
            sequence,
            access,
            parts,
            merge,
            started: now.since_start,
            bytes,
        });
        self.job_bytes += bytes;
        self.client_jobs += usize::from(from_client);
        self.forget_finished_jobs();
        self.jobs_by_age.push_back((now.since_start, job));
        let repeatable = self.enter_lane(session, through_leader, access);
        if through_leader {
            self.touch_order(now);
        }
        for part in 0..count {
            if !(through_leader && self.launch_in_order(now, job, part, repeatable)) {
                self.distribute(now, job, part);
            }
        }
    }

    fn forget_finished_jobs(&mut self) {
        while let Some((_, job)) = self.jobs_by_age.front()
            && !self.jobs.contains_key(*job)
        {
            self.jobs_by_age.pop_front();
        }
    }

    /// Sends a part to the racks, without a leader.
    pub(crate) fn distribute(&mut self, now: Now, job: JobId, index: usize) {
        let part = self.job_part(job, index);
        if part.is_some_and(|part| !self.may_distribute(part)) {
            return self.finish_part(now, job, index, error_text::reply(error_text::NO_DECIDER));
        }
        let Some(part) = self.job_part_mut(job, index) else {
            return;
        };
        part.is_submitted = false;
        let one_by_one = part.question.access == Access::Read
            && part.question.rule == Rule::Level(Consistency::DcOne);
        let votes = part.racks_asked();
        let numbering = part.numbering;
        match numbering {
            _ if one_by_one => {}
            Numbering::None => {
                for vote in 0..votes {
                    self.ask(now, job, index, vote, None);
                }
            }
            Numbering::Given(tag) => {
                for vote in 0..votes {
                    self.ask(now, job, index, vote, Some(tag));
                }
            }
            Numbering::Home(token) => self.ask_numbered(now, job, index, token),
        }
        self.settle_part(now, job, index);
    }

    /// The token of a node in the local datacenter.
    pub(crate) fn token_of(&self, target: LinkId) -> Option<Token> {
        if target == LinkId::STORE {
            return Some(self.settings.token);
        }
        let link = self.link(target).filter(|link| link.is_counted())?;
        link.peer.as_ref().map(|peer| peer.token)
    }

    /// Sends one node its part of a request and records the vote. Returns whether the message was
    /// accepted.
    pub(crate) fn ask(
        &mut self,
        now: Now,
        job: JobId,
        index: usize,
        vote: usize,
        tag: Option<WriteNumber>,
    ) -> bool {
        let Some(part) = self.job_part(job, index) else {
            return false;
        };
        let (target, payload) = (part.targets[vote], part.payload.clone());
        let access = part.question.access;
        let leg = Leg {
            job,
            part: number(index),
            vote: number(vote),
        };
        let message = Message {
            purpose: Purpose::Leg(leg),
            access,
            kind: Kind::Request,
            payload: &payload,
            tag,
        };
        let outcome = if part.is_urgent && target == LinkId::STORE {
            self.ask_urgently(leg, &payload)
        } else if target == LinkId::STORE {
            self.admit_to_store(now, message)
        } else {
            self.transmit(now, target, message)
        };
        let taken = !matches!(outcome, Vote::Gone(_));
        if let Some(part) = self.job_part_mut(job, index) {
            part.votes[vote] = outcome;
        }
        taken
    }

    /// Evaluates the votes of a part until it has an answer or must wait.
    pub(crate) fn settle_part(&mut self, now: Now, job: JobId, index: usize) {
        while let Some(part) = self.job_part_mut(job, index)
            && part.answer.is_none()
        {
            match part.verdict() {
                Verdict::Wait => return,
                Verdict::Done(answer) => {
                    part.answer = Some(answer);
                    self.finish_if_answered(now, job);
                    return;
                }
                Verdict::AskAnother => {
                    let Some(vote) = self.best_unasked(job, index) else {
                        return;
                    };
                    self.ask(now, job, index, vote, None);
                }
            }
        }
    }

    /// Sends a message over a link. The vote says whether to expect an answer.
    pub(crate) fn transmit(&mut self, now: Now, target: LinkId, message: Message<'_>) -> Vote {
        let (purpose, access, payload) = (message.purpose, message.access, message.payload);
        let translated = (self.store_release < StoreRelease::Redis6_2 && target == LinkId::STORE)
            .then(|| without_pxat(payload, &self.peer_limits, now))
            .flatten();
        let payload = translated.as_ref().unwrap_or(payload);
        let trusted = self.is_trusted(target);
        let id = self.next_message;
        let usable = self.link_mut(target).filter(|link| {
            // The probe is the first message: it identifies the peer.
            let first = link.is_up() && purpose == Purpose::Probe;
            (first || link.takes_requests()) && !link.is_congested()
        });
        let Some(link) = usable else {
            if target == LinkId::STORE {
                self.counters.server_dropped_requests += 1;
                return self.refused(target, access, error_text::STORE_REFUSED);
            }
            self.counters.forward_error += 1;
            return self.refused(target, access, error_text::PEER_NOT_CONNECTED);
        };
        let in_flight = InFlight {
            purpose,
            write: access == Access::Write,
            id,
            sent: now.since_start,
            tag: message.tag,
        };
        link.send(in_flight, message.kind, payload);
        let attempt = link.attempt;
        self.next_message += 1;
        self.note_load(now, target);
        self.list(Conn::Link(target, attempt));
        if target == LinkId::STORE && is_block(payload) {
            self.flush_store_pipe();
        }
        if trusted {
            Vote::Pending
        } else {
            Vote::Doubtful
        }
    }

    pub(crate) fn refused(&mut self, target: LinkId, access: Access, text: &'static [u8]) -> Vote {
        if access == Access::Write {
            self.count_missed_write(target);
        }
        Vote::Gone(error_text::reply(text))
    }

    pub(crate) fn count_missed_write(&mut self, target: LinkId) {
        if let Some(link) = self.link_mut(target) {
            link.counters.missed_writes += 1;
        }
    }

    /// Records a node's reply to a part, or that no reply will come.
    pub(crate) fn vote(&mut self, now: Now, leg: Leg, vote: Vote) {
        let index = leg.part as usize;
        let place = self
            .job_part_mut(leg.job, index)
            .and_then(|part| part.votes.get_mut(leg.vote as usize));
        let Some(place) = place else {
            return;
        };
        if vote == Vote::Doubtful && *place != Vote::Pending {
            return;
        }
        *place = vote;
        self.settle_part(now, leg.job, index);
    }

    /// Gives a part the answer of its leader.
    pub(crate) fn finish_part(&mut self, now: Now, job: JobId, index: usize, answer: Bytes) {
        if let Some(part) = self.job_part_mut(job, index) {
            part.answer.get_or_insert(answer);
            self.finish_if_answered(now, job);
        }
    }

    fn finish_if_answered(&mut self, now: Now, id: JobId) {
        let Some(answer) = self.jobs.get_mut(id).and_then(Job::take_answer) else {
            return;
        };
        let Some(job) = self.jobs.remove(id) else {
            return;
        };
        self.job_bytes -= job.bytes;
        self.leave_lane(job.session);
        if job.from_client {
            self.client_jobs -= 1;
            self.latency
                .record_time(now.since_start.saturating_sub(job.started));
        }
        if answer.as_ref() == error_text::NO_QUORUM {
            match job.access {
                Access::Read => self.counters.client_non_quorum_r_responses += 1,
                Access::Write => self.counters.client_non_quorum_w_responses += 1,
            }
        }
        self.conclude(now, job.session, job.sequence, job.merge, answer);
    }

    /// Passes the result of a job on to its session.
    fn conclude(&mut self, now: Now, id: SessionId, sequence: u64, merge: Merge, answer: Bytes) {
        let answer = match merge {
            Merge::Transaction(layout) => self.finish_transaction(now, id, *layout, &answer),
            Merge::Info(_) => self.with_client_counts(answer),
            Merge::Attempt(ticket) => return self.take_attempt(ticket, answer),
            _ => answer,
        };
        self.answer(id, sequence, answer);
    }
}

fn number(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}
