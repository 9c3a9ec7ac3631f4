//! Dispatches each request of a memcached ring to the code that decides which stores get it.

use bytes::Bytes;
use dynomite_protocol::dnode::Header;
use dynomite_protocol::memcached::{self, Command};
use dynomite_protocol::resp::Request;

use super::context::Context;
use super::used_items::UsedItems;
use crate::answer::Merge;
use crate::command::Access;
use crate::error_text;
use crate::interface::SessionId;
use crate::job::{JobOrAnswer, RequestPlan};
use crate::route::own_memcached;
use crate::session::Mode;
use crate::store::memcached::{Decision, Envelope, Operation};

const VERSION: Bytes = Bytes::from_static(b"version\r\n");
const NO_RIGHTS: &str = "CLIENT_ERROR Dynomite: this ring has users, and memcached's protocol has no \
                         login: connect with the certificate of a user who has all permissions\r\n";

pub(super) fn plan(
    cx: &mut Context<'_>,
    used: &mut UsedItems,
    id: SessionId,
    request: memcached::Request,
) -> RequestPlan {
    let is_in = |mode| cx.sessions.is_in(id, mode);
    let (is_anonymous, is_restricted) = (is_in(Mode::Anonymous), is_in(Mode::Restricted));
    if !is_anonymous && !is_restricted {
        used.note(cx, id, &request.command);
    }
    let router = cx.router();
    let mut planned = match request.command {
        Command::Close(answer) => return RequestPlan::AnswerAndClose(answer),
        _ if is_anonymous => {
            cx.counters.refused_anonymous += 1;
            return RequestPlan::AnswerAndClose(NO_RIGHTS.into());
        }
        _ if is_restricted => {
            cx.counters.refused_permissions += 1;
            return RequestPlan::AnswerAndClose(NO_RIGHTS.into());
        }
        Command::Answer(answer) => Err(answer.into()),
        Command::Refusal(answer) => Err(answer),
        Command::Get(line) => router.plan_get(id, line),
        Command::Gets(line) => router.plan_gets(id, line),
        Command::Inspect(inspection) => router.plan_inspection(id, *inspection),
        Command::GetAndTouch(changes) => router.plan_touches(id, changes),
        Command::Change(change) => router.plan_change(id, Decision::of(*change)),
        Command::OversizedSet(key) => router.plan_change(id, Decision::of_oversized_set(&key)),
        Command::Flush => router.plan_flush_all(id),
        Command::Stats(line) => Ok(own_memcached(Access::Read, line)),
        Command::Version => Ok(router.plan_any_replica(VERSION)),
    };
    if let Ok(plan) = &mut planned {
        if let Some(form) = request.form {
            plan.merge = Merge::Meta(form);
        }
        cx.count_request(plan.access);
    }
    planned.into()
}

/// Prepares a request that a peer has sent for this node's memcached store.
pub(super) fn plan_for_peer(
    cx: &mut Context<'_>,
    id: SessionId,
    header: &Header,
    request: &Request,
) -> JobOrAnswer {
    let (replication, mut lower) = cx.replication();
    // Pass no command, so that only the write's sequence number is checked. That is enough, because
    // in a memcached ring timestamps already order the writes of a key.
    let number = replication.check_arrival(&mut lower, id, header, None, request)?;
    let planned = plan_own_store(cx, request);
    cx.replication.with_number(planned, number)
}

fn plan_own_store(cx: &Context<'_>, request: &Request) -> JobOrAnswer {
    let probe = || request.arg_is(0, "ping").then(|| request.raw().clone());
    let payload = Envelope::open(request)
        .or_else(probe)
        .ok_or(Envelope::UNKNOWN)?;
    let access = match Operation::read(&payload) {
        Some((operation, _)) if !operation.action.is_for_decider() => Access::Write,
        Some((operation, _))
            if !cx
                .replication
                .classical()
                .may_decide(cx.links, operation.insists) =>
        {
            return Err(error_text::reply(error_text::STATE));
        }
        _ => Access::Read,
    };
    Ok(own_memcached(access, payload))
}
