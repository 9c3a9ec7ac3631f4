//! Implements `MULTI` and `EXEC`. All keys of a transaction must be on one node.
//!
//! ```text
//!   client ── MULTI, commands ──▶ coordinator: queues them, and answers QUEUED
//!          ── EXEC ─────────────▶ one block ──▶ the leader or only replica: MULTI ... EXEC
//! ```
//!
//! | files | contents |
//! |---|---|
//! | `mod` | a client's queued commands, and the cases in which `EXEC` is aborted |
//! | `commands` | which commands may be queued, and where their answers come from |
//! | `watch` | `WATCH` |
//!
//! A *block* is a whole transaction packed into one request. `store/block` defines its format, and
//! `store/pipe` executes it.

mod commands;
mod watch;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};

use self::commands::prepare;
use self::watch::Watches;
use super::context::Context;
use super::script::Scripts;
use super::tracking::{Tracker, read_keys, written_keys};
use crate::answer::{AnswerSource, ExecLayout, Merge, resp3};
use crate::budget::Charge;
use crate::command::{Access, Class, Command};
use crate::interface::Range;
use crate::interface::SessionId;
use crate::job::{JobOrAnswer, RequestPlan};
use crate::limits::BOOKKEEPING_BYTES;
use crate::ring::Place;
use crate::session::{Mode, Parked};
use crate::store::{Block, READS, Verb, WRITES};
use crate::{command, error_text};

pub(crate) use self::commands::{OwnPart, exec_answer};

/// Executed: no. Correct the command that got an error after `MULTI`, and repeat the transaction.
pub(super) const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";

/// Executed: no. Repeat the transaction, beginning with `WATCH`.
const WATCH_REFUSED: &str =
    "EXECABORT Transaction discarded because the WATCH before it was refused.";

const TWO_DATABASES: &str = "CROSSSLOT Dynomite: Keys of this transaction are on several nodes; keep \
    it and its WATCH wholly inside database 0, or wholly outside";

/// The commands that a client has queued since its `MULTI`.
#[derive(Debug)]
struct Queued {
    /// The RESP-encoded requests for the store, concatenated.
    requests: BytesMut,
    layout: ExecLayout,
    places: Vec<Place>,
    read_keys: Vec<Bytes>,
    written_keys: Vec<Bytes>,
    writes: bool,
    charge: Charge,
}

impl Queued {
    fn new(cx: &Context<'_>) -> Self {
        Self {
            requests: BytesMut::new(),
            layout: ExecLayout::default(),
            places: Vec::from_iter((!cx.database.is_zero()).then_some(Place::FirstGroup)),
            read_keys: Vec::new(),
            written_keys: Vec::new(),
            writes: false,
            charge: cx.sessions.kept().charge(0),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// Each client's queued commands. If a client in [`Mode::Transaction`] has no entry, its
    /// transaction has failed.
    queues: BTreeMap<SessionId, Queued>,
    watches: Watches,
}

impl Transactions {
    /// Handles `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH` from a client that is not in a
    /// transaction.
    pub(super) fn plan_outside(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> RequestPlan {
        match command.name {
            "multi" => {
                if let Err(answer) = cx
                    .router()
                    .check_decider("multi", cx.router().keyless_segment())
                {
                    cx.sessions.set_mode(id, Mode::RefusedTransaction, true);
                    return RequestPlan::Answer(answer);
                }
                cx.sessions.set_mode(id, Mode::Transaction, true);
                self.queues.insert(id, Queued::new(cx));
                status("OK")
            }
            "watch" => self
                .watches
                .add(cx, id, request)
                .inspect_err(|_| self.refuse_watch(cx, id))
                .into(),
            "unwatch" => {
                self.watches.end(cx, id);
                status("OK")
            }
            "exec" => error("ERR EXEC without MULTI"),
            _ => error("ERR DISCARD without MULTI"),
        }
    }

    /// Handles a command that follows `MULTI`, usually by queueing it. Returns `None` if the
    /// command must run at once, as outside a transaction.
    pub(super) fn plan_inside(
        &mut self,
        cx: &mut Context<'_>,
        scripts: &mut Scripts,
        tracker: &mut Tracker,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Option<RequestPlan> {
        if !cx.sessions.is_in(id, Mode::Transaction) {
            return None;
        }
        if command.name == "exec"
            && self
                .queues
                .get(&id)
                .is_some_and(|it| it.layout.has_own_commands())
            && let Some(plan) = cx.wait_for_turn(id, request)
        {
            return Some(plan);
        }
        Some(match command.name {
            "quit" | "reset" => return None,
            "multi" => error("ERR MULTI calls can not be nested"),
            "watch" => error("ERR WATCH inside MULTI is not allowed"),
            "discard" => {
                self.end(cx, id);
                status("OK")
            }
            "exec" => {
                let plan = self.exec(cx, tracker, id);
                self.end(cx, id);
                plan.into()
            }
            _ => match self.queue(cx, scripts, id, command, request) {
                Ok(()) => status("QUEUED"),
                Err(answer) => {
                    self.fail(id);
                    RequestPlan::Answer(answer)
                }
            },
        })
    }

    /// Marks the client's open transaction, if any, as failed, so that `EXEC` executes nothing.
    /// Call this when a request of the client is refused.
    pub(crate) fn fail(&mut self, id: SessionId) {
        self.queues.remove(&id);
    }

    /// The answer to a request that has failed validation, such as an unknown command or a wrong
    /// number of arguments. As in Redis, a rejected `EXEC` still ends its transaction.
    pub(super) fn reject(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
        error: Bytes,
    ) -> Bytes {
        self.fail(id);
        match error.strip_prefix(b"-ERR ") {
            Some(why) if request.arg_is(0, "exec") => {
                self.end(cx, id);
                let start = b"-EXECABORT Transaction discarded because of: ";
                [start, why].concat().into()
            }
            _ => error,
        }
    }

    /// Records that a `WATCH` of the client was refused, so that its next transaction does not run.
    pub(super) fn refuse_watch(&mut self, cx: &mut Context<'_>, id: SessionId) {
        self.watches.refuse(cx, id);
    }

    pub(crate) fn end(&mut self, cx: &mut Context<'_>, id: SessionId) {
        self.queues.remove(&id);
        cx.sessions.set_mode(id, Mode::Transaction, false);
        self.watches.end(cx, id);
    }

    /// The locations in the ring of the keys that a client has queued or watched. A location is a
    /// key's hash, or the token that holds databases 1 to 15.
    fn places(&self, id: SessionId) -> impl Iterator<Item = Place> {
        let queued = self.queues.get(&id).into_iter().flat_map(|it| &it.places);
        queued.copied().chain(self.watches.place_of(id))
    }

    pub(super) fn touches(&self, id: SessionId, range: &Range) -> bool {
        self.watches.has_several_places(id)
            || self
                .places(id)
                .any(|it| matches!(it, Place::Token(token) if range.contains_token(token)))
    }

    pub(super) fn has_several_places(&self, id: SessionId) -> bool {
        self.watches.has_several_places(id) || self.places(id).min() != self.places(id).max()
    }

    pub(super) fn lose_watches(&mut self, range: Option<&Range>) {
        self.watches.lose(range);
    }

    pub(super) fn defer_watch(&mut self, cx: &mut Context<'_>, id: SessionId, request: &Request) {
        self.watches.defer(cx, id, request);
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        self.watches.tick(cx);
    }

    /// How many commands and bytes a client has queued.
    pub(crate) fn size_of(&self, id: SessionId) -> (usize, usize) {
        self.queues
            .get(&id)
            .map_or((0, 0), |it| (it.layout.answers.len(), it.charge.bytes()))
    }

    /// The requests since a client's `MULTI`, in no particular order, and as a store would get
    /// them.
    pub(super) fn queued_requests(&self, id: SessionId) -> Vec<Request> {
        let Some(queued) = self.queues.get(&id) else {
            return Vec::new();
        };
        let answers = queued.layout.answers.iter();
        let own = answers.filter_map(|(source, _)| match source {
            AnswerSource::Engine(_, request) => Some(request.clone()),
            _ => None,
        });
        own.chain(crate::store::commands(&queued.requests))
            .collect()
    }

    fn queue(
        &mut self,
        cx: &mut Context<'_>,
        scripts: &mut Scripts,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Result<(), Bytes> {
        let (source, changed) = prepare(cx, scripts, id, command, request)?;
        let keys = match (command::all_keys_of(command, request), command.class) {
            (None, Class::Keyed(_) | Class::Blocking(_)) => {
                return Err(command::key_error(command, request));
            }
            (keys, _) => keys.unwrap_or_default(),
        };
        let mut places = places_of(cx, request, &keys)?;
        // This `MOVE` or `COPY` spans database 0 and another database. Record the keys' locations
        // in both, because a rescale may put them on different nodes before the `EXEC`.
        if cx.router().crosses_zero(command, request) {
            let in_zero = |at: &usize| Place::Token(cx.settings.placement.token(request.arg(*at)));
            places.extend(keys.iter().map(in_zero).chain([Place::FirstGroup]));
        }
        let raw = changed.as_ref().unwrap_or(request).raw();
        let Some(queued) = self.queues.get_mut(&id) else {
            return Ok(());
        };
        let watched = self.watches.place_of(id).into_iter();
        let known = watched.chain(queued.places.first().copied());
        segment_of_all(cx, places.iter().copied().chain(known))?;
        let limit = cx.settings.max_request_bytes;
        if queued.requests.len() + raw.len() > limit {
            return Err(write::error_reply(&format!(
                "ERR Dynomite: the transaction is larger than max_request_bytes ({limit}): raise \
                 it in dynomite.settings, or send less"
            )));
        }
        if !queued.charge.try_grow(raw.len() + BOOKKEEPING_BYTES) {
            return Err(error_text::reply(error_text::OVERLOADED));
        }
        if !matches!(source, AnswerSource::Engine(..)) {
            queued.requests.extend_from_slice(raw);
            queued.writes |= command.access == Access::Write;
            queued.layout.has_rare_command |= !resp3::is_frequent(command);
        }
        queued
            .layout
            .answers
            .push((source, resp3::shape_of(cx.catalog, request)));
        queued.places.extend(places);
        if cx.sessions.is_in(id, Mode::Tracking) {
            queued.read_keys.extend(read_keys(command, request));
            queued.written_keys.extend(written_keys(command, request));
        }
        Ok(())
    }

    fn exec(&mut self, cx: &mut Context<'_>, tracker: &mut Tracker, id: SessionId) -> JobOrAnswer {
        let mut queued = self
            .queues
            .remove(&id)
            .ok_or_else(|| write::error_reply(ABORTED))?;
        queued.layout.resp3 = cx.sessions.is_in(id, Mode::Resp3);
        if self.watches.is_refused(id) {
            return Err(write::error_reply(WATCH_REFUSED));
        }
        // Check again that all keys are on one node, because a rescale may have moved some since
        // the commands were queued.
        let watched = self.watches.place_of(id);
        let segment = segment_of_all(cx, queued.places.iter().copied().chain(watched))?;
        cx.router().check_decider("exec", segment)?;
        let (watch, count) = self.watches.use_up(cx, id);
        tracker.invalidate_own(cx, id, queued.written_keys);
        tracker.track_keys(cx, id, queued.read_keys);
        let block = Block {
            verb: Verb::Exec,
            watch,
            count,
            requests: queued.requests.freeze(),
        };
        let command = if queued.writes { &WRITES } else { &READS };
        cx.count_request(command.access);
        if queued.layout.has_own_commands() {
            cx.sessions.park(id, Parked::Answers);
        }
        let merge = Merge::Transaction(Box::new(queued.layout));
        Ok(cx
            .router()
            .plan_decided(id, command, block.write(), segment, merge))
    }
}

fn status(text: &'static str) -> RequestPlan {
    RequestPlan::Answer(write::status_reply(text))
}

fn error(text: &str) -> RequestPlan {
    RequestPlan::Answer(write::error_reply(text))
}

/// Returns the index of the hash range that contains all these key locations, or this node's range
/// if there are none. Fails if they are in different ranges.
fn segment_of_all(
    cx: &Context<'_>,
    mut places: impl Iterator<Item = Place>,
) -> Result<usize, Bytes> {
    let Some(first) = places.next() else {
        return Ok(cx.ring.own_segment());
    };
    let segment = cx.ring.segment_at(first)?;
    match places.find(|place| cx.ring.segment_at(*place) != Ok(segment)) {
        None => Ok(segment),
        Some(other) if [first, other].contains(&Place::FirstGroup) => {
            Err(write::error_reply(TWO_DATABASES))
        }
        Some(_) => Err(cx.router().cross_slot("this transaction")),
    }
}

fn places_of(cx: &Context<'_>, request: &Request, keys: &[usize]) -> Result<Vec<Place>, Bytes> {
    let place = |at: &usize| cx.router().place_of(request.arg(*at));
    keys.iter().map(place).collect()
}
