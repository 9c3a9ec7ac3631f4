//! Routes a request: answers it at once, or splits it into parts and picks their nodes.
//! Also holds the setters of the consistency levels.

use bytes::Bytes;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::resp::Request;
use smallvec::{SmallVec, smallvec};

use crate::command::{self, Access, Class, Command, Compare, Keys};
use crate::config_and_command_info;
use crate::engine::Engine;
use crate::error_text::{not_for_netflix, wrong_arity};
use crate::job_and_merge::{JobPart, Merge, Numbering};
use crate::now::Now;
use crate::output::{LinkId, SessionId};
use crate::quorum_verdict::{Question, Rule};
use crate::remote_datacenters::copies;
use crate::script_routing_and_cache::is_digest;
use crate::transaction;

pub(crate) enum RequestPlan {
    Answer(Bytes),
    AnswerAndClose(Bytes),
    /// Ask stores or peers.
    Ask(JobPlan),
    /// The engine has kept the request, and answers it later.
    Later,
}

#[derive(Debug)]
pub(crate) struct JobPlan {
    pub(crate) access: Access,
    /// On the heap: a part is large, and a plan is moved many times.
    pub(crate) parts: Vec<JobPart>,
    pub(crate) merge: Merge,
    /// For each part the segment of its keys, when other datacenters must get it too.
    pub(crate) copies: SmallVec<[usize; 1]>,
}

impl JobPlan {
    /// A plan without copies for other datacenters.
    pub(crate) fn new(command: &Command, parts: Vec<JobPart>, merge: Merge) -> Self {
        Self {
            access: command.access,
            parts,
            merge,
            copies: SmallVec::new(),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(|part| part.payload.len()).sum()
    }
}

/// How far a request travels, and at which consistency level.
#[derive(Clone, Copy)]
pub(crate) struct Reach {
    pub(crate) level: Consistency,
    /// The client that has sent it. Only a client's write goes to other datacenters too.
    pub(crate) client: Option<SessionId>,
}

impl Reach {
    /// One replica of this datacenter answers.
    pub(crate) const LOCAL: Self = Self {
        level: Consistency::DcOne,
        client: None,
    };
}

pub(crate) type JobOrAnswer = Result<JobPlan, Bytes>;

impl From<JobOrAnswer> for RequestPlan {
    fn from(planned: JobOrAnswer) -> Self {
        planned.map_or_else(Self::Answer, Self::Ask)
    }
}

impl Engine {
    pub(crate) fn command_of_peer(&self, request: &Request) -> Result<&'static Command, Bytes> {
        if transaction::is_block(request.raw()) {
            return Ok(transaction::command_of_block(request));
        }
        self.command_to_pass_on(request)
    }

    pub(crate) fn plan_for_client(
        &mut self,
        now: Now,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        if let Some(error) = self.refuse_other_protocol(id, request) {
            return RequestPlan::AnswerAndClose(error);
        }
        let too_large = self.enforced.refuse_size(request);
        let command = match too_large.map_or_else(|| self.command_of(request), Err) {
            Ok(command) => command,
            Err(answer) => {
                self.note_refused_debugger(id, request);
                self.fail_transaction(id);
                return RequestPlan::Answer(answer);
            }
        };
        let has_mode = self.client_mut(id).is_some_and(|client| {
            client.note_command(command, request);
            client.has_mode()
        });
        if has_mode {
            if let Some(answer) = self.answer_forbidden(now, id, command, request) {
                return RequestPlan::Answer(answer);
            }
            if let Some(answer) = self.answer_after_refusal(now, id, command) {
                self.fail_transaction(id);
                return RequestPlan::Answer(answer);
            }
            if let Some(answer) = self.answer_subscriber(id, command, request) {
                return RequestPlan::Answer(answer);
            }
            if let Some(plan) = self.plan_in_transaction(now, id, command, request) {
                return plan;
            }
            self.track_request(id, command, request);
        }
        if let Some(plan) = self.wait_before_publish(id, command, request) {
            return plan;
        }
        self.plan_by_class(now, id, command, request)
    }

    /// A client's request that may run now.
    fn plan_by_class(
        &mut self,
        now: Now,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> RequestPlan {
        self.note_used_keys(now, id, command, request);
        match command.access {
            Access::Read => self.counters.client_read_requests += 1,
            Access::Write => self.counters.client_write_requests += 1,
        }
        match command.class {
            Class::Own if command.name == "client" && request.arg_is(1, "list") => {
                return self.plan_client_list(now, id, request);
            }
            Class::Own => {
                return match self.answer_own(now, id, command, request) {
                    RequestPlan::Answer(own)
                        if config_and_command_info::is_for_store(command, request) =>
                    {
                        RequestPlan::Ask(self.plan_question(command, request, own))
                    }
                    plan => plan,
                };
            }
            Class::PubSub => return self.plan_pubsub(now, id, command, request),
            Class::Transaction => return self.plan_transaction_command(now, id, command, request),
            Class::Store if command.name == "info" => {
                return RequestPlan::Ask(self.plan_info(command, request));
            }
            Class::Store => return RequestPlan::Ask(store_only(command, request)),
            Class::WholeRing(gather) => {
                return self.plan_whole_ring(command, gather, request).into();
            }
            Class::Flush => return self.plan_flush(id, command, request).into(),
            Class::Function => return self.plan_function(id, command, request).into(),
            Class::Scan(scanned) => return self.plan_scan(command, scanned, request).into(),
            _ if command.blocks(request) => {
                let plan = self.plan_blocking(now, id, command, request);
                return plan.unwrap_or_else(RequestPlan::Answer);
            }
            _ => {}
        }
        let reach = self.reach_of(id, command.access);
        self.plan_by_keys(now, command, request, reach).into()
    }

    /// Sets the default consistency of reads. A client's own choice overrides it.
    pub fn set_read_consistency(&mut self, level: Consistency) {
        self.read_level = level;
    }

    /// Sets the default consistency of writes. A client's own choice overrides it.
    pub fn set_write_consistency(&mut self, level: Consistency) {
        self.write_level = level;
    }

    pub(crate) fn reach_of(&self, id: SessionId, access: Access) -> Reach {
        let own_level = self.client(id).and_then(|client| client.consistency);
        let ring_level = match access {
            Access::Read => self.read_level,
            Access::Write => self.write_level,
        };
        Reach {
            level: own_level.unwrap_or(ring_level),
            client: Some(id),
        }
    }

    pub(crate) fn plan_by_keys(
        &mut self,
        now: Now,
        command: &'static Command,
        request: &Request,
        reach: Reach,
    ) -> JobOrAnswer {
        if let Class::Refused(reason) = command.class {
            return Err(reason.reply(command.name));
        }
        self.check_topology()?;
        let rewritten = self.made_deterministic(now, command, request);
        let request = match &rewritten {
            Some(rewritten) if self.may_send(rewritten) => rewritten,
            _ if self.may_send(request) => request,
            _ => return Err(not_for_netflix(command.name)),
        };
        let job = match command.class {
            Class::Keyed(keys) => self.plan_keyed(command, keys, request, reach),
            Class::Script => self.plan_script(command, request, reach),
            Class::Split(split) => self.plan_split(command, split, request, reach),
            Class::Everywhere => self.plan_everywhere(command, request),
            _ => Err(command::unknown(request)),
        }?;
        if command.access == Access::Write && !self.switch.agreed {
            self.note_own_write(now, command, request);
        }
        Ok(job)
    }

    fn plan_keyed(
        &mut self,
        command: &'static Command,
        keys: Keys,
        request: &Request,
        reach: Reach,
    ) -> JobOrAnswer {
        let found =
            command::keys_of(keys, request).ok_or_else(|| command::key_error(command, request))?;
        if keys == Keys::Pairs && request.len().is_multiple_of(2) {
            return Err(wrong_arity(command.name));
        }
        let segment = self.common_segment(request, &found)?;
        let segment = segment.ok_or_else(|| self.cross_slot("this command"))?;
        self.check_sort_patterns(command, request)?;
        let mut plan = self.plan_one(command, request, segment, reach);
        if command.needs_decider {
            self.check_decider(command.name, segment)?;
            plan.parts[0].needs_decider = true;
        }
        Ok(plan)
    }

    pub(crate) fn part(
        &self,
        command: &Command,
        payload: Bytes,
        segment: usize,
        reach: Reach,
    ) -> JobPart {
        let question = Question {
            rule: Rule::Level(reach.level),
            access: command.access,
            own: self.voters.own,
            compare: command.compare,
            voters: self.voters.count,
            needed: self.voters.needed,
        };
        let segment = self.topology.segment(segment);
        let mut part = JobPart::new(payload, question, self.voters.arrange(&segment.local));
        (part.home, part.reads_keys) = (Some(segment.home), true);
        if command.access == Access::Write {
            part.numbering = Numbering::Home(segment.home);
        }
        part
    }

    pub(crate) fn plan_one(
        &self,
        command: &Command,
        request: &Request,
        segment: usize,
        reach: Reach,
    ) -> JobPlan {
        JobPlan {
            access: command.access,
            parts: vec![self.part(command, request.raw().clone(), segment, reach)],
            merge: Merge::Only,
            copies: copies(command, reach, &[segment]),
        }
    }

    pub(crate) fn plan_every_node(&self, command: &Command, request: &Request) -> JobPlan {
        let targets: SmallVec<[LinkId; 3]> = self.topology.nodes().collect();
        let own = targets.iter().position(|&target| target == LinkId::STORE);
        let question = Question {
            rule: Rule::Everyone,
            access: command.access,
            own: own.unwrap_or(0),
            compare: Compare::Bytes,
            voters: targets.len(),
            needed: targets.len(),
        };
        let mut part = JobPart::new(request.raw().clone(), question, targets);
        part.is_urgent = self.is_urgent(command, request);
        JobPlan::new(command, vec![part], Merge::Only)
    }

    pub(crate) fn plan_own_store(&mut self, command: &Command, request: &Request) -> JobOrAnswer {
        match command.class {
            Class::Refused(reason) => Err(reason.reply(command.name)),
            Class::Own | Class::Transaction | Class::PubSub => Err(command::unknown(request)),
            Class::Flush => self
                .check_flush(command)
                .map(|()| store_only(command, request)),
            _ if self.is_urgent(command, request) => {
                let mut plan = store_only(command, request);
                plan.parts[0].is_urgent = true;
                Ok(plan)
            }
            Class::Function => self
                .check_decider(command.name, self.own_segment())
                .map(|()| store_only(command, request)),
            Class::Everywhere => {
                // A script too long for our cache still goes to the store.
                let _ = self.scripts.heed(request);
                Ok(store_only(command, request))
            }
            // Netflix's engine, and older versions of ours, forward `EVALSHA` unchanged.
            Class::Script if is_digest(command) => {
                let text = self.scripts.spelled_out(request);
                Ok(store_only(command, text.as_ref().unwrap_or(request)))
            }
            _ => Ok(store_only(command, request)),
        }
    }
}

pub(crate) fn store_question(command: &Command) -> Question {
    Question {
        rule: Rule::Level(Consistency::DcOne),
        access: command.access,
        own: 0,
        compare: command.compare,
        voters: 1,
        needed: 1,
    }
}

pub(crate) fn store_only(command: &Command, request: &Request) -> JobPlan {
    let targets = smallvec![LinkId::STORE];
    let mut part = JobPart::new(request.raw().clone(), store_question(command), targets);
    part.reads_keys = matches!(
        command.class,
        Class::Keyed(_) | Class::Split(_) | Class::Script
    );
    JobPlan::new(command, vec![part], Merge::Only)
}
