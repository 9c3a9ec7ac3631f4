//! Decides which commands are allowed in a transaction, and whether the store or the engine answers
//! each of them.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, reply, write};

use crate::answer::{
    AnswerSource, ExecLayout, Shape, as_primary, resp3, with_clients_databases, with_counts,
};
use crate::command::{Access, Class, Command, Gather};
use crate::error_text;
use crate::feature::context::Context;
use crate::feature::script::{Scripts, libraries_to_send};
use crate::guard::without_guards;
use crate::interface::SessionId;
use crate::job::RequestPlan;
use crate::limits::MAX_OUTPUT_BYTES;
use crate::link::Ability;

/// Executed: no. This error is one element of the answer to `EXEC`, and the transaction's other
/// commands were executed. Read less in one transaction.
const TOO_LARGE: &str = "ERR Dynomite: not executed, because the answer to EXEC is too large";

fn not_in_transaction(command: &Command) -> Bytes {
    let text =
        "ERR Dynomite: COMMAND is not supported inside MULTI: send it outside the transaction";
    error_text::about(command.name, text)
}

/// Whether a command changes the protocol or the kind of messages that the client receives. That
/// must not happen in the middle of the answer to `EXEC`.
fn changes_answers(command: &Command, request: &Request) -> bool {
    let is = |word| request.arg_is(1, word);
    match command.name {
        "client" => is("reply") || is("tracking"),
        "hello" | "monitor" => true,
        name => name.ends_with("subscribe"),
    }
}

/// Returns where the answer to a queued command will come from, and the rewritten request for the
/// store, if it needs rewriting.
pub(super) fn prepare(
    cx: &mut Context<'_>,
    scripts: &mut Scripts,
    id: SessionId,
    command: &'static Command,
    request: &Request,
) -> Result<(AnswerSource, Option<Request>), Bytes> {
    let source = match command.class {
        Class::Refused(reason) => return Err(reason.reply(command.name)),
        Class::Script => {
            return Ok((
                AnswerSource::Store,
                scripts.script_to_send(cx, id, command, request)?,
            ));
        }
        Class::Own
            if command.name == "select" && cx.router().database_at(request, 1)? != cx.database =>
        {
            return Err(not_in_transaction(command));
        }
        _ if changes_answers(command, request) => {
            return Err(not_in_transaction(command));
        }
        Class::Own | Class::Transaction | Class::PubSub => {
            AnswerSource::Engine(command, request.copy_from(0))
        }
        Class::Store if command.name == "info" && cx.ring.is_spread() => {
            // Refuse `INFO keyspace`. In a transaction the engine cannot count the keys of other
            // nodes, and an answer without counts would look like a ring without keys.
            if (1..request.len()).any(|at| request.arg_is(at, "keyspace")) {
                return Err(not_in_transaction(command));
            }
            AnswerSource::InfoWithoutCounts
        }
        Class::Store if command.name == "info" => AnswerSource::Info,
        // Blocking commands can go to the store too, because a store does not block inside a
        // transaction.
        Class::Keyed(_) | Class::Blocking(_) | Class::Split(_) | Class::Store => {
            AnswerSource::Store
        }
        Class::Function if command.access == Access::Write && !cx.ring.is_spread() => {
            cx.router()
                .check_ability(command.name, Ability::Functions)?;
            return Ok((AnswerSource::Store, Some(libraries_to_send(cx, request)?)));
        }
        Class::Function if !cx.ring.is_spread() => AnswerSource::Libraries,
        Class::WholeRing(Gather::OneNode) => cx
            .router()
            .check_one_node(command)
            .map(|()| AnswerSource::Store)?,
        Class::WholeRing(_) if !cx.router().is_spread() => AnswerSource::Store,
        Class::Flush if command.name == "flushdb" && !cx.database.is_zero() => {
            cx.router().check_flush(command)?;
            AnswerSource::Store
        }
        Class::Flush => {
            cx.router().check_flush(command)?;
            if cx.ring.is_spread() {
                return Err(not_in_transaction(command));
            }
            cx.router().check_ability(command.name, Ability::Flush)?;
            AnswerSource::Store
        }
        Class::WholeRing(_)
        | Class::Search(_)
        | Class::Function
        | Class::Scan(_)
        | Class::Everywhere => {
            return Err(not_in_transaction(command));
        }
    };
    cx.router().check_sort_patterns(command, request)?;
    Ok((source, cx.router().with_store_target(command, request)?))
}

/// A part of the answer to `EXEC` that the engine produces.
pub(crate) enum OwnPart<'a> {
    /// A command that the engine executes itself.
    Command(&'static Command, &'a Request),
    /// The store's answer to `INFO`, to which the engine must add its own fields.
    Info(Bytes),
}

/// Builds the answer to `EXEC`. `execute` produces the engine's own parts, and is called only if
/// the store has executed the transaction.
pub(crate) fn exec_answer(
    layout: ExecLayout,
    answer: &Bytes,
    has_databases: bool,
    mut execute: impl FnMut(OwnPart<'_>) -> RequestPlan,
) -> Bytes {
    let mut answer_of = |part: OwnPart<'_>| match execute(part) {
        RequestPlan::Answer(answer) => Some(answer),
        _ => None,
    };
    let in_protocol = |answer: &Bytes, shape| {
        if layout.resp3 {
            resp3::convert(answer, shape)
        } else {
            answer.clone()
        }
    };
    let in_resp3 = reply::marked_resp3(answer);
    let answer = in_resp3.as_ref().unwrap_or(answer);
    let Some(elements) = reply::elements(answer) else {
        return in_protocol(answer, Shape::Plain);
    };
    let mut elements = elements.into_iter();
    let mut next = || elements.next().unwrap_or_else(|| write::error_reply("ERR"));
    let mut out = BytesMut::with_capacity(answer.len());
    write::array(&mut out, layout.answers.len());
    for (source, shape) in layout.answers {
        let element = match source {
            AnswerSource::Store if in_resp3.is_some() => {
                out.extend_from_slice(&next());
                continue;
            }
            AnswerSource::Store => next(),
            AnswerSource::Libraries => without_guards(&next()),
            AnswerSource::Info | AnswerSource::InfoWithoutCounts => {
                let info = match (&source, as_primary(&next())) {
                    (AnswerSource::Info, info) => with_clients_databases(info, has_databases),
                    (_, info) => with_counts(&info, None),
                };
                answer_of(OwnPart::Info(info.clone())).unwrap_or(info)
            }
            AnswerSource::Engine(..) if out.len() > MAX_OUTPUT_BYTES => {
                write::error_reply(TOO_LARGE)
            }
            AnswerSource::Engine(command, request) => {
                answer_of(OwnPart::Command(command, &request))
                    .unwrap_or_else(|| not_in_transaction(command))
            }
        };
        out.extend_from_slice(&in_protocol(&element, shape));
    }
    out.freeze()
}
