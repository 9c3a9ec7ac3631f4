//! Sets a request's *execution hints*. They say whether the store should answer in RESP3 itself,
//! and whether the request runs on a separate store connection instead of the shared one.

use dynomite_protocol::dnode::ExecutionHints;

use super::context::Context;
use crate::answer::{Merge, resp3};
use crate::command::{Class, Command, IndexUse, StoreAbility};
use crate::interface::SessionId;
use crate::job::JobPlan;
use crate::session::Mode;

/// Whether a store runs this read in a background thread, while it keeps serving other connections.
/// `COMMAND` has no flag for that.
fn is_threaded(command: &Command) -> bool {
    command.name == "vsim" || command.class == Class::Search(IndexUse::Query)
}

/// Adds the execution hints to the plan of a client's request.
#[inline]
pub(super) fn give(cx: &Context<'_>, id: SessionId, command: &Command, plan: &mut JobPlan) {
    let takes_resp3 = match &plan.merge {
        Merge::Only => cx.sessions.is_in(id, Mode::Resp3) && !resp3::is_frequent(command),
        Merge::Transaction(layout) => layout.takes_store_resp3(),
        // Set no hints for other requests, because the engine parses their answers and needs them
        // in RESP2.
        _ => return,
    };
    let hints = ExecutionHints {
        takes_resp3,
        runs_aside: is_threaded(command),
    };
    set(cx, hints, plan);
}

/// Sets the hints if the plan has a single part, so that the request is not split across nodes.
/// RESP3 is requested only if the store supports it.
#[inline]
pub(super) fn set(cx: &Context<'_>, hints: ExecutionHints, plan: &mut JobPlan) {
    if hints != ExecutionHints::NONE
        && let [only] = &mut plan.parts[..]
    {
        only.hints = ExecutionHints {
            takes_resp3: hints.takes_resp3 && cx.catalog.has(StoreAbility::Resp3),
            ..hints
        };
    }
}
