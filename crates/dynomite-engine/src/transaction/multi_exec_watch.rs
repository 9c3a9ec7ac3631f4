//! A client's queue and watch: which commands it may queue, and when `EXEC` executes nothing.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser, reply, write};
use dynomite_protocol::token::Token;

use super::block_format::{Block, READS, Verb, WRITES};
use crate::command::{self, Access, Class, Command, Keys};
use crate::engine::Engine;
use crate::error_text;
use crate::functions::without_guards;
use crate::info_command;
use crate::job_and_merge::Merge;
use crate::limits::{BOOKKEEPING_BYTES, MAX_OUTPUT_BYTES};
use crate::now::Now;
use crate::output::SessionId;
use crate::parked_clients::Parked;
use crate::peer_abilities::Ability;
use crate::request_plan::RequestPlan;
use crate::resp3::{self, Shape};
use crate::tracking::read_keys;

pub(crate) const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";
const WATCH_REFUSED: &str =
    "EXECABORT Transaction discarded because the WATCH before it was refused.";
const TOO_LARGE: &str = "ERR Dynomite: not executed, because the answer to EXEC is too large";

/// The answer to a transaction. `EXECABORT` gives no reason, so the first error stands for it.
pub(super) fn outcome(last: Bytes, first_error: Option<Bytes>) -> Bytes {
    first_error
        .filter(|_| last.starts_with(b"-EXECABORT"))
        .unwrap_or(last)
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum AnswerSource {
    Store,
    /// The store, but its key counts are not those of the ring.
    StoreWithoutCounts,
    /// The store, but its libraries may have guards.
    Libraries,
    /// The coordinator, once the store has executed the transaction.
    Engine(&'static Command, Request),
}

/// How the store's answer to a block becomes the answer to `EXEC`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ExecLayout {
    answers: Vec<(AnswerSource, Shape)>,
    resp3: bool,
}

impl ExecLayout {
    /// Whether the engine executes some commands, which must keep their place among the client's requests.
    fn has_own_commands(&self) -> bool {
        let mut sources = self.answers.iter();
        sources.any(|(source, _)| matches!(source, AnswerSource::Engine(..)))
    }
}

/// The commands since a client's `MULTI`.
#[derive(Debug, Default)]
pub(crate) struct Queued {
    /// The requests for the store, one after the other.
    requests: BytesMut,
    layout: ExecLayout,
    tokens: Vec<Token>,
    read_keys: Vec<Bytes>,
    writes: bool,
    /// Its share of [`MAX_KEPT_BYTES`](crate::limits::MAX_KEPT_BYTES).
    bytes: usize,
    has_failed: bool,
}

impl Queued {
    pub(crate) fn commands(&self) -> usize {
        self.layout.answers.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// A client's `WATCH` commands since its last `EXEC`, `DISCARD` or `UNWATCH`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Watch {
    /// A refused `WATCH` protects nothing, so the next transaction must not run.
    Refused {
        /// Whether a new `WATCH` starts afresh. Pooled clients send no `UNWATCH` after a refusal.
        /// False if the client may still rely on an earlier watch, or has not waited for the refusal.
        is_replaceable: bool,
    },
    Sent(SentWatch),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct SentWatch {
    number: u64,
    /// The store compares this count with the commands that it has executed.
    count: u64,
    token: Token,
}

impl Watch {
    fn is_replaceable(self) -> bool {
        matches!(self, Self::Refused { is_replaceable } if is_replaceable)
    }
}

fn status(text: &'static str) -> RequestPlan {
    RequestPlan::Answer(write::status_reply(text))
}

fn error(text: &str) -> RequestPlan {
    RequestPlan::Answer(write::error_reply(text))
}

fn not_in_transaction(command: &Command) -> Bytes {
    let text = "is not supported inside MULTI: send it outside the transaction";
    error_text::about(command.name, text)
}

/// Whether a command changes what the connection sends, which must not happen within the answer to `EXEC`.
fn changes_answers(command: &Command, request: &Request) -> bool {
    let is = |word| request.arg_is(1, word);
    match command.name {
        "client" => is("reply") || is("tracking"),
        name => name == "hello" || name.ends_with("subscribe"),
    }
}

impl Engine {
    /// `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH` outside a transaction.
    pub(crate) fn plan_transaction_command(
        &mut self,
        now: Now,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> RequestPlan {
        match command.name {
            "multi" => {
                let checked = self.check_decider("multi", self.own_segment());
                if let Some(client) = self.client_mut(id) {
                    client.transaction_refused = checked.is_err();
                    client.queued = checked.is_ok().then(Box::default);
                }
                checked.map_or_else(RequestPlan::Answer, |()| status("OK"))
            }
            "watch" => self.watch_keys(id, request).unwrap_or_else(|answer| {
                self.refuse_watch(now, id);
                RequestPlan::Answer(answer)
            }),
            "unwatch" => {
                self.unwatch(now, id);
                status("OK")
            }
            "exec" => error("ERR EXEC without MULTI"),
            _ => error("ERR DISCARD without MULTI"),
        }
    }

    /// A `WATCH` of the client was refused, so its next transaction must not run.
    pub(crate) fn refuse_watch(&mut self, now: Now, id: SessionId) {
        let waits = self.sessions.get(id).is_some_and(|it| it.inbox.is_empty());
        let earlier = self.client_mut(id).and_then(|client| client.watch);
        let is_replaceable = waits && earlier.is_none_or(Watch::is_replaceable);
        self.unwatch(now, id);
        self.set_watch(id, Some(Watch::Refused { is_replaceable }));
    }

    /// The requests since a client's `MULTI`, in no order, and as a store would get them.
    pub(crate) fn queued_requests(&self, id: SessionId) -> Vec<Request> {
        let Some(queued) = self.client(id).and_then(|it| it.queued.as_ref()) else {
            return Vec::new();
        };
        let answers = queued.layout.answers.iter();
        let own = answers.filter_map(|(source, _)| match source {
            AnswerSource::Engine(_, request) => Some(request.clone()),
            _ => None,
        });
        let (mut parser, mut rest) = (RequestParser::default(), queued.requests.clone());
        let for_store = std::iter::from_fn(|| parser.parse(&mut rest, &Limits::ANY_SIZE).ok()?);
        own.chain(for_store).collect()
    }

    /// A command after `MULTI`; `None` if it takes effect at once.
    pub(crate) fn plan_in_transaction(
        &mut self,
        now: Now,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Option<RequestPlan> {
        let queued = self.client_mut(id)?.queued.as_ref()?;
        if command.name == "exec"
            && queued.layout.has_own_commands()
            && let Some(plan) = self.wait_for_turn(id, request)
        {
            return Some(plan);
        }
        Some(match command.name {
            "quit" | "reset" => return None,
            "multi" => error("ERR MULTI calls can not be nested"),
            "watch" => error("ERR WATCH inside MULTI is not allowed"),
            "discard" => {
                self.end_transaction(now, id);
                status("OK")
            }
            "exec" => {
                let plan = self.exec(id);
                self.end_transaction(now, id);
                plan.unwrap_or_else(RequestPlan::Answer)
            }
            _ => match self.queue(id, command, request) {
                Ok(()) => status("QUEUED"),
                Err(answer) => {
                    self.fail_transaction(id);
                    RequestPlan::Answer(answer)
                }
            },
        })
    }

    /// A request of the client was refused. If it belongs to a transaction, `EXEC` executes nothing.
    pub(crate) fn fail_transaction(&mut self, id: SessionId) {
        if self.take_queued(id).is_some()
            && let Some(client) = self.client_mut(id)
        {
            client.queued.insert(Box::default()).has_failed = true;
        }
    }

    pub(crate) fn end_transaction(&mut self, now: Now, id: SessionId) {
        self.take_queued(id);
        self.unwatch(now, id);
    }

    fn take_queued(&mut self, id: SessionId) -> Option<Box<Queued>> {
        let queued = self.client_mut(id)?.queued.take()?;
        self.kept_bytes -= queued.bytes;
        Some(queued)
    }

    /// The segment of all these tokens; the own segment if there are no tokens.
    fn segment_of_all(&self, mut tokens: impl Iterator<Item = Token>) -> Result<usize, Bytes> {
        let first = tokens.next().unwrap_or(self.settings.token);
        let segment = self.topology.segment_of(first);
        if tokens.all(|token| self.topology.segment_of(token) == segment) {
            return Ok(segment);
        }
        Err(self.cross_slot("this transaction"))
    }

    fn tokens_of(&self, request: &Request, keys: &[usize]) -> Result<Vec<Token>, Bytes> {
        let token = |at: &usize| self.token_of_key(request.arg(*at));
        keys.iter().map(token).collect()
    }

    fn set_watch(&mut self, id: SessionId, watch: Option<Watch>) {
        if let Some(client) = self.client_mut(id) {
            client.watch = watch;
        }
    }

    fn watch_name(&self, number: u64) -> Bytes {
        format!("{}:{number}", self.settings.incarnation).into()
    }

    fn watch_keys(&mut self, id: SessionId, request: &Request) -> Result<RequestPlan, Bytes> {
        let keys = command::keys_of(Keys::All, request).unwrap_or_default();
        let tokens = self.tokens_of(request, &keys)?;
        let is_answered = self.sessions.get(id).is_some_and(|it| it.in_flight() == 1);
        let (number, count, token) = match self.client_mut(id).and_then(|client| client.watch) {
            Some(Watch::Sent(it)) => (it.number, it.count + 1, it.token),
            Some(refused) if !(refused.is_replaceable() && is_answered) => {
                return Err(write::error_reply(
                    "ERR Dynomite: the WATCH before this one was refused: send UNWATCH first",
                ));
            }
            _ => {
                self.watches_ever += 1;
                (self.watches_ever, 1, tokens[0])
            }
        };
        let segment = self.segment_of_all(tokens.into_iter().chain([token]))?;
        self.check_decider("watch", segment)?;
        let sent = SentWatch {
            number,
            count,
            token,
        };
        self.set_watch(id, Some(Watch::Sent(sent)));
        let block = Block {
            verb: Verb::Watch,
            watch: self.watch_name(number),
            count,
            requests: request.raw().clone(),
        };
        let plan = self.plan_decided(id, &READS, block.write(), segment, Merge::Only);
        Ok(RequestPlan::Ask(plan))
    }

    /// Frees a watch at its store. No client waits for that: the name is never used again.
    fn unwatch(&mut self, now: Now, id: SessionId) {
        let watch = self.client_mut(id).and_then(|client| client.watch.take());
        let Some(Watch::Sent(SentWatch { number, token, .. })) = watch else {
            return;
        };
        let block = Block {
            verb: Verb::Unwatch,
            watch: self.watch_name(number),
            count: 0,
            requests: Bytes::new(),
        };
        let segment = self.topology.segment_of(token);
        let plan = self.plan_decided(id, &READS, block.write(), segment, Merge::Only);
        // In the client's lane it cannot overtake its `WATCH`. No slot has this sequence number.
        self.start_in_lane(now, id, u64::MAX, plan);
    }

    /// The source of the answer to a command in a transaction, and the form in which the store gets it.
    fn prepare(
        &mut self,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Result<(AnswerSource, Option<Request>), Bytes> {
        let source = match command.class {
            Class::Refused(reason) => return Err(reason.reply(command.name)),
            Class::Script => {
                return Ok((
                    AnswerSource::Store,
                    self.script_to_send(id, command, request)?,
                ));
            }
            Class::Own if command.name == "select" && request.arg(1) != b"0" => {
                return Err(write::error_reply(error_text::ONE_DATABASE));
            }
            _ if changes_answers(command, request) => {
                return Err(not_in_transaction(command));
            }
            Class::Own | Class::Transaction | Class::PubSub => {
                AnswerSource::Engine(command, request.copy_from(0))
            }
            Class::Store if command.name == "info" && self.is_spread() => {
                // An empty section would read as a ring without keys.
                if (1..request.len()).any(|at| request.arg_is(at, "keyspace")) {
                    return Err(not_in_transaction(command));
                }
                AnswerSource::StoreWithoutCounts
            }
            // In a transaction, a store does not block.
            Class::Keyed(_) | Class::Blocking(_) | Class::Split(_) | Class::Store => {
                AnswerSource::Store
            }
            Class::Function if command.access == Access::Write && !self.is_spread() => {
                self.check_ability(command.name, Ability::Functions)?;
                return Ok((AnswerSource::Store, Some(self.libraries_to_send(request)?)));
            }
            Class::Function if !self.is_spread() => AnswerSource::Libraries,
            Class::WholeRing(_) if !self.is_spread() => AnswerSource::Store,
            Class::Flush => {
                self.check_flush(command)?;
                if self.is_spread() {
                    return Err(not_in_transaction(command));
                }
                self.check_ability(command.name, Ability::Flush)?;
                AnswerSource::Store
            }
            Class::WholeRing(_) | Class::Function | Class::Scan(_) | Class::Everywhere => {
                return Err(not_in_transaction(command));
            }
        };
        self.check_sort_patterns(command, request)?;
        Ok((source, None))
    }

    fn queue(
        &mut self,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Result<(), Bytes> {
        let (source, changed) = self.prepare(id, command, request)?;
        let keys = match (command::all_keys_of(command, request), command.class) {
            (None, Class::Keyed(_) | Class::Blocking(_)) => {
                return Err(command::key_error(command, request));
            }
            (keys, _) => keys.unwrap_or_default(),
        };
        let tokens = self.tokens_of(request, &keys)?;
        let raw = changed.as_ref().unwrap_or(request).raw();
        let Some(client) = self.client(id) else {
            return Ok(());
        };
        let Some(queued) = client.queued.as_ref().filter(|queued| !queued.has_failed) else {
            return Ok(());
        };
        let tracking = client.tracking.as_ref();
        let read_keys = tracking.map(|_| read_keys(command, request));
        let known = queued.tokens.first().copied().or(watched(client.watch));
        self.segment_of_all(tokens.iter().copied().chain(known))?;
        let limit = self.settings.max_request_bytes;
        if queued.requests.len() + raw.len() > limit {
            return Err(write::error_reply(&format!(
                "ERR Dynomite: the transaction is larger than max_request_bytes ({limit}): raise \
                 it in dynomite.settings, or send less"
            )));
        }
        let bytes = raw.len() + BOOKKEEPING_BYTES;
        if !self.may_keep(bytes) {
            return Err(error_text::reply(error_text::OVERLOADED));
        }
        if let Some(queued) = self.client_mut(id).and_then(|it| it.queued.as_mut()) {
            if !matches!(source, AnswerSource::Engine(..)) {
                queued.requests.extend_from_slice(raw);
                queued.writes |= command.access == Access::Write;
            }
            let shape = resp3::shape_of(request);
            queued.layout.answers.push((source, shape));
            queued.tokens.extend(tokens);
            queued.read_keys.extend(read_keys.into_iter().flatten());
            queued.bytes += bytes;
            self.kept_bytes += bytes;
        }
        Ok(())
    }

    fn exec(&mut self, id: SessionId) -> Result<RequestPlan, Bytes> {
        let queued = self.take_queued(id).filter(|queued| !queued.has_failed);
        let mut queued = queued.ok_or_else(|| write::error_reply(ABORTED))?;
        let client = self.client_mut(id);
        let (watch, resp3) = client.map_or((None, false), |it| (it.watch, it.resp3));
        queued.layout.resp3 = resp3;
        let (name, count) = match watch {
            Some(Watch::Refused { .. }) => return Err(write::error_reply(WATCH_REFUSED)),
            Some(Watch::Sent(it)) => (self.watch_name(it.number), it.count),
            None => (Bytes::new(), 0),
        };
        // The ring may have changed since the commands were queued.
        let segment = self.segment_of_all(queued.tokens.iter().copied().chain(watched(watch)))?;
        self.check_decider("exec", segment)?;
        self.set_watch(id, None);
        self.track_keys(id, queued.read_keys);
        let block = Block {
            verb: Verb::Exec,
            watch: name,
            count,
            requests: queued.requests.freeze(),
        };
        let command = if queued.writes {
            self.counters.client_write_requests += 1;
            &WRITES
        } else {
            self.counters.client_read_requests += 1;
            &READS
        };
        if queued.layout.has_own_commands() {
            self.park(id, Parked::Answers);
        }
        let merge = Merge::Transaction(Box::new(queued.layout));
        let plan = self.plan_decided(id, command, block.write(), segment, merge);
        Ok(RequestPlan::Ask(plan))
    }

    /// The answer to `EXEC`. Executes the commands that no store gets, if the store has succeeded.
    pub(crate) fn finish_transaction(
        &mut self,
        now: Now,
        id: SessionId,
        layout: ExecLayout,
        answer: &Bytes,
    ) -> Bytes {
        let in_protocol = |answer: &Bytes, shape| {
            if layout.resp3 {
                resp3::convert(answer, shape)
            } else {
                answer.clone()
            }
        };
        let Some(elements) = reply::elements(answer) else {
            return in_protocol(answer, Shape::Plain);
        };
        let mut elements = elements.into_iter();
        let mut next = || elements.next().unwrap_or_else(|| write::error_reply("ERR"));
        let mut out = BytesMut::with_capacity(answer.len());
        write::array(&mut out, layout.answers.len());
        for (source, shape) in layout.answers {
            let element = match source {
                AnswerSource::Store => next(),
                AnswerSource::Libraries => without_guards(&next()),
                AnswerSource::StoreWithoutCounts => info_command::with_counts(&next(), None),
                AnswerSource::Engine(..) if out.len() > MAX_OUTPUT_BYTES => {
                    write::error_reply(TOO_LARGE)
                }
                AnswerSource::Engine(command, request) => {
                    self.answer_queued(now, id, command, &request)
                }
            };
            out.extend_from_slice(&in_protocol(&element, shape));
        }
        out.freeze()
    }

    fn answer_queued(
        &mut self,
        now: Now,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Bytes {
        let plan = match command.class {
            Class::Transaction => status("OK"),
            Class::PubSub => self.plan_pubsub(now, id, command, request),
            _ => self.answer_own(now, id, command, request),
        };
        match plan {
            RequestPlan::Answer(answer) => answer,
            _ => not_in_transaction(command),
        }
    }
}

fn watched(watch: Option<Watch>) -> Option<Token> {
    match watch? {
        Watch::Sent(it) => Some(it.token),
        Watch::Refused { .. } => None,
    }
}
