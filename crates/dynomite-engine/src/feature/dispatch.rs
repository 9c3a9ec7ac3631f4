//! Dispatches each request to the code that *plans* it. A plan is either an immediate answer, or
//! says which stores must get the request.

use bytes::BytesMut;
use dynomite_protocol::dnode::Header;
use dynomite_protocol::resp::{Request, RequestParser};

use super::client_list::asks_other_nodes;
use super::context::Context;
use super::description::store_question;
use super::pubsub::answer_subscriber;
use super::refusals::refuse_other_protocol;
use super::refused_requests::name_for_status;
use super::script::{is_digest, note_refused_debugger, plan_function};
use super::wait::is_wait;
use super::{Features, hints};
use crate::command;
use crate::command::{Access, Class, Command, Gather, may_send, split_database};
use crate::error_text::not_for_netflix;
use crate::interface::SessionId;
use crate::job::{JobOrAnswer, RequestPlan};
use crate::route::{Reach, plan_question, store_only};
use crate::session::Peer;
use crate::store::{command_of_block, is_block};

fn uses_database(command: &Command) -> bool {
    let is_for_ring = matches!(
        command.class,
        Class::Own | Class::PubSub | Class::Store | Class::Function | Class::Everywhere
    );
    !is_for_ring && command.name != "flushall"
}

impl Features {
    pub(super) fn plan_for_client(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        let plan = self.plan_request(cx, id, request);
        if let RequestPlan::Answer(answer) = &plan {
            self.refused
                .note(cx, id, answer, |cx| name_for_status(cx, id, request));
        }
        plan
    }

    #[inline]
    fn plan_request(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        if let Some(error) = refuse_other_protocol(cx, id, request) {
            return RequestPlan::AnswerAndClose(error);
        }
        let too_large = cx.sessions.refuse_size(request);
        let command = match too_large.map_or_else(|| cx.catalog.command_of(request), Err) {
            Ok(command) => command,
            Err(answer) => {
                note_refused_debugger(cx, id, request);
                return RequestPlan::Answer(self.transactions.reject(cx, id, request, answer));
            }
        };
        cx.database = cx.sessions.database(id);
        let mut plan = self.plan_command(cx, id, command, request);
        if let RequestPlan::Ask(job) = &mut plan {
            hints::give(cx, id, command, job);
        }
        match plan {
            RequestPlan::Ask(plan) if !cx.database.is_zero() && uses_database(command) => {
                RequestPlan::Ask(plan.in_database(cx.database))
            }
            plan => plan,
        }
    }

    #[inline]
    fn plan_command(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> RequestPlan {
        if let Some(plan) = self.plan_held(cx, id, command, request) {
            return plan;
        }
        let has_mode = cx.sessions.client_mut(id).is_some_and(|client| {
            client.note_command(command, request);
            client.has_mode()
        });
        if has_mode && let Some(plan) = self.plan_in_mode(cx, id, command, request) {
            return plan;
        }
        // Make `PUBLISH` wait until the client's earlier requests are answered, because a message
        // often announces those writes. `WAIT` must also come after them.
        if (command.class == Class::PubSub && command.name.ends_with("publish") || is_wait(command))
            && let Some(plan) = cx.wait_for_turn(id, request)
        {
            return plan;
        }
        self.plan_by_class(cx, id, command, request)
    }

    /// Decides how to handle a request that depends on the connection's state, such as a restricted
    /// user, a subscription or an open transaction. Returns `None` if the state makes no
    /// difference.
    fn plan_in_mode(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Option<RequestPlan> {
        if let Some(answer) = self.answer_forbidden(cx, id, command, request) {
            return Some(RequestPlan::Answer(answer));
        }
        if let Some(answer) = self.answer_after_refusal(cx, id, command) {
            self.transactions.fail(id);
            return Some(RequestPlan::Answer(answer));
        }
        if let Some(answer) = answer_subscriber(cx, id, command, request) {
            return Some(RequestPlan::Answer(answer));
        }
        if command.name == "exec" {
            self.count_separable_transaction(cx, id);
        }
        let (scripts, tracker) = (&mut self.scripts, &mut self.tracker);
        let plan = self
            .transactions
            .plan_inside(cx, scripts, tracker, id, command, request);
        if plan.is_none() {
            tracker.track_request(cx, id, command, request);
        }
        plan
    }

    /// Decides by the command's class how to execute a client's request. The request has passed all
    /// checks and does not have to wait.
    fn plan_by_class(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> RequestPlan {
        self.used_keys.note(cx, id, command, request);
        self.count_separable(cx, command, request);
        cx.count_request(command.access);
        match command.class {
            Class::Own if command.name == "client" && asks_other_nodes(cx, request) => {
                self.plan_client_query(cx, id, request)
            }
            Class::Own if is_wait(command) => self.waits.plan(cx, id, request),
            Class::Own => match self.answer_own(cx, id, command, request) {
                RequestPlan::Answer(own) => match store_question(cx, command, request, &own) {
                    Some(question) => RequestPlan::Ask(plan_question(command, request, question)),
                    None => RequestPlan::Answer(own),
                },
                plan => plan,
            },
            Class::PubSub => self.topics.plan(cx, id, command, request),
            Class::Transaction => self.transactions.plan_outside(cx, id, command, request),
            Class::Store if command.name == "info" => {
                RequestPlan::Ask(cx.router().plan_info(command, request))
            }
            Class::Store => RequestPlan::Ask(store_only(command, request)),
            Class::WholeRing(Gather::OneNode) => {
                cx.router().plan_for_one_node(id, command, request).into()
            }
            Class::WholeRing(gather) => {
                cx.router().plan_whole_ring(command, gather, request).into()
            }
            Class::Search(_) => cx.router().plan_search(id, command, request).into(),
            Class::Flush => cx.router().plan_flush(id, command, request).into(),
            Class::Function => plan_function(cx, id, command, request).into(),
            Class::Scan(scanned) => cx.router().plan_scan(command, scanned, request).into(),
            _ if command.blocks(request) => self.blocking.plan(cx, id, command, request).into(),
            _ => {
                let reach = cx.router().reach_of(id, command.access);
                self.plan_by_keys(cx, command, request, reach).into()
            }
        }
    }

    fn plan_by_keys(
        &mut self,
        cx: &mut Context<'_>,
        command: &'static Command,
        request: &Request,
        reach: Reach,
    ) -> JobOrAnswer {
        if let Class::Refused(reason) = command.class {
            return Err(reason.reply(command.name));
        }
        cx.ring.check_known()?;
        if command.access == Access::Write {
            cx.router().check_datacenters()?;
        }
        let rewritten =
            cx.replication
                .made_deterministic(cx.now, cx.settings, cx.ring, command, request);
        let request = match &rewritten {
            Some(rewritten) if may_send(cx.settings, rewritten) => rewritten,
            _ if may_send(cx.settings, request) => request,
            _ => return Err(not_for_netflix(command.name)),
        };
        let mut job = match command.class {
            Class::Keyed(keys) => cx.router().plan_keyed(command, keys, request, reach),
            Class::Split(split) => cx.router().plan_split(command, split, request, reach),
            Class::Script => self.scripts.plan(cx, command, request, reach),
            Class::Everywhere => self.scripts.plan_everywhere(cx, command, request),
            _ => Err(cx.catalog.wording().unknown(request)),
        }?;
        job.may_be_local = cx.database.is_zero()
            && cx.replication.order().is_local(command.access)
            && command::may_be_local(command, request);
        if command.access == Access::Write {
            let (replication, cx) = cx.replication();
            replication.note_own_write(&cx, command, request);
        }
        Ok(job)
    }

    /// Decides how to execute a request that another datacenter has forwarded. The request is meant
    /// for all racks of this datacenter.
    pub(super) fn plan_for_forward(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        let command = match cx.catalog.command_to_pass_on(request) {
            Ok(command) => command,
            Err(answer) => return RequestPlan::Answer(answer),
        };
        if let Some(plan) = self.plan_held(cx, id, command, request) {
            return plan;
        }
        let plan = match command.class {
            Class::Store | Class::Own | Class::WholeRing(_) | Class::Scan(_) => {
                self.plan_own_store(cx, command, request)
            }
            _ => self.plan_by_keys(cx, command, request, Reach::LOCAL),
        };
        plan.into()
    }

    /// Prepares a request that a peer has sent for this node's store. The peer has routed it, so
    /// this does not check who owns the keys.
    pub(super) fn plan_for_peer(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        header: &Header,
        request: &Request,
    ) -> JobOrAnswer {
        let hints = cx.sessions.peer_mut(id).map(Peer::take_hints);
        let (database, inner) = split_database(request.raw());
        let parse = || {
            RequestParser::default().parse(&mut BytesMut::from(inner), &cx.settings.peer_limits())
        };
        let unpacked = (!database.is_zero()).then(parse).and_then(|it| it.ok()?);
        let request = unpacked.as_ref().unwrap_or(request);
        cx.database = database;
        let command = if is_block(request.raw()) {
            Ok(command_of_block(request))
        } else {
            cx.catalog.command_to_pass_on(request)
        };
        let (replication, mut lower) = cx.replication();
        let number =
            replication.check_arrival(&mut lower, id, header, command.as_deref().ok(), request)?;
        let mut planned = command.and_then(|command| self.plan_own_store(cx, command, request));
        if let Ok(job) = &mut planned {
            hints::set(cx, hints.unwrap_or_default(), job);
        }
        cx.replication
            .with_number(planned.map(|it| it.in_database(database)), number)
    }

    fn plan_own_store(
        &mut self,
        cx: &Context<'_>,
        command: &Command,
        request: &Request,
    ) -> JobOrAnswer {
        let (mut is_urgent, mut spelled_out) = (false, None);
        match command.class {
            Class::Refused(reason) => return Err(reason.reply(command.name)),
            Class::Own | Class::Transaction | Class::PubSub => {
                return Err(cx.catalog.wording().unknown(request));
            }
            Class::Flush => cx.router().check_flush(command)?,
            _ if cx.links.is_urgent(command, request) => is_urgent = true,
            Class::Function => cx
                .router()
                .check_decider(command.name, cx.ring.own_segment())?,
            // The result is ignored, because a script that is too long for the engine's cache is
            // still sent to the store.
            Class::Everywhere => drop(self.scripts.heed(request)),
            // Replace `EVALSHA` with the cached script's text here, because Netflix's Dynomite and
            // our older releases forward `EVALSHA` unchanged.
            Class::Script if is_digest(command) => spelled_out = self.scripts.spelled_out(request),
            _ => {}
        }
        let mut plan = store_only(command, spelled_out.as_ref().unwrap_or(request));
        plan.parts[0].is_urgent = is_urgent;
        Ok(plan)
    }
}
