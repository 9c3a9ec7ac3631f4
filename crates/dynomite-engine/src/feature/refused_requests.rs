//! Counts the requests that a ring refuses although a single server would accept them. An
//! application may only log such an error and continue with a wrong result, so the ring's status
//! reports these refusals too.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_protocol::acl::AclCommand;
use dynomite_protocol::refusals::{REFUSAL_RETENTION, RefusedRequests};
use dynomite_protocol::resp::Request;

use super::Features;
use super::context::Context;
use crate::answer::{RingLimit, ring_limit};
use crate::command::Class;
use crate::interface::{Now, SessionId};
use crate::session::Mode;

/// Statistics of the requests that the ring has refused. For each reason and command, it holds
/// their count and the time of the last refusal.
#[derive(Debug, Default)]
pub(super) struct Refused(BTreeMap<(RingLimit, &'static str), (u64, Duration)>);

/// The command name to show in the status. It comes from a list of known commands, so that no text
/// from a client reaches the status.
pub(super) fn name_for_status(cx: &Context<'_>, id: SessionId, request: &Request) -> &'static str {
    let Some(command) = cx.catalog.find(request.arg(0)) else {
        return "sentinel";
    };
    let parent = AclCommand::named(command.name.as_bytes()).filter(|it| it.has_subcommands);
    match parent.and_then(|it| it.subcommand(request.arg(1))) {
        Some(subcommand) => subcommand.name,
        None if cx.sessions.is_in(id, Mode::Transaction)
            && !matches!(command.class, Class::Refused(_)) =>
        {
            "multi"
        }
        None => command.name,
    }
}

impl Refused {
    #[inline]
    pub(super) fn note(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        answer: &[u8],
        name: impl FnOnce(&Context<'_>) -> &'static str,
    ) {
        let Some(limit) = ring_limit(answer) else {
            return;
        };
        // Do not count trusted connections. An administrator who tries a command by hand sees the
        // error anyway.
        if cx
            .sessions
            .client(id)
            .is_none_or(|it| it.is_in(Mode::Trusted))
        {
            return;
        }
        match limit {
            RingLimit::SeveralNodes => cx.counters.refused_for_several_nodes += 1,
            RingLimit::Unsupported => cx.counters.refused_as_unsupported += 1,
        }
        let (count, last) = self.0.entry((limit, name(cx))).or_default();
        (*count, *last) = (*count + 1, cx.now.since_start);
    }

    pub(super) fn tick(&mut self, now: Now) {
        self.0
            .retain(|_, (_, last)| now.since_start < *last + REFUSAL_RETENTION);
    }
}

impl Features {
    pub(crate) fn refused_requests(&self) -> Vec<RefusedRequests> {
        let report = |(&(limit, name), &(count, _)): (&(_, &str), &(u64, _))| RefusedRequests {
            command: match name {
                SCRIPT => name.to_owned(),
                _ => name.replace('|', " ").to_ascii_uppercase(),
            },
            spans_nodes: limit == RingLimit::SeveralNodes,
            count,
        };
        self.refused.0.iter().map(report).collect()
    }
}

/// The name shown in place of a command if the store has aborted a script at a refused call.
pub(super) const SCRIPT: &str = "a call in a script";
