//! Merges the answers to the parts of a request.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::memcached::MetaForm;
use dynomite_protocol::resp::{Request, reply, write};

use super::cursor::Continuation;
use super::info::KeyCounts;
use super::owned_keys::filtered;
use super::resp3::Shape;
use super::store_question::StoreQuestion;
use crate::command::Command;
use crate::error_text;
use crate::interface::Range;
use crate::store::memcached::HitOrder;

/// How the answers of the parts become the answer to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Merge {
    /// There is one part; its answer is the answer.
    Only,
    /// Part and element of it, for each element of the answer.
    Array(Vec<(u32, u32)>),
    /// The hits of memcached.
    Hits(Box<HitOrder>),
    /// One part, for a meta command of memcached.
    Meta(Box<MetaForm>),
    /// One list of all elements.
    Lists,
    /// The first non-null answer, starting at this index.
    Any(usize),
    Page(Continuation),
    Sum,
    /// All give the same answer, such as `+OK`.
    AllOk,
    /// The store's `INFO`, as a primary would give it, and the key counts of all tokens. The token at this
    /// index has databases 1 to 15.
    Info(KeyCounts, Option<usize>),
    /// The own store's settings, or its description of commands.
    Question(Box<StoreQuestion>),
    /// An answer that may show libraries of functions.
    Libraries,
    Transaction(Box<ExecLayout>),
    /// One part, for a client's first `WATCH`, which the leader may defer.
    Watch(Box<Request>),
    /// One part, for the blocked client with this ticket.
    Attempt(u64),
    /// One part, which a move or a sweep has sent.
    OwnRequest,
    /// Each part counts only with the keys in its range.
    Owned(Box<(Merge, Vec<Range>)>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AnswerSource {
    Store,
    /// The store, but its replication is not that of the ring.
    Info,
    /// The same, and neither are its key counts.
    InfoWithoutCounts,
    /// The store, but its libraries may have guards.
    Libraries,
    /// The coordinator, once the store has executed the transaction.
    Engine(&'static Command, Request),
}

/// How the store's answer to a block becomes the answer to `EXEC`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ExecLayout {
    pub answers: Vec<(AnswerSource, Shape)>,
    pub resp3: bool,
    /// Whether the store gets a command that is not [frequent](super::resp3::is_frequent).
    pub has_rare_command: bool,
}

impl ExecLayout {
    /// Whether the engine executes some commands, which must keep their place among the client's requests.
    pub(crate) fn has_own_commands(&self) -> bool {
        let mut sources = self.answers.iter();
        sources.any(|(source, _)| matches!(source, AnswerSource::Engine(..)))
    }

    /// The store has one protocol for a whole transaction, and the engine reads `INFO` and libraries only in RESP2.
    pub(crate) fn takes_store_resp3(&self) -> bool {
        let is_passed_on =
            |it: &(_, _)| matches!(it.0, AnswerSource::Store | AnswerSource::Engine(..));
        self.resp3 && self.has_rare_command && self.answers.iter().all(is_passed_on)
    }
}

impl Merge {
    /// The first error stands for all parts, except where the engine can answer without a part.
    pub(crate) fn apply(&self, answers: &[Bytes]) -> Bytes {
        let error = answers.iter().find(|answer| reply::is_error(answer));
        if let Some(error) = error.filter(|_| !matches!(self, Self::Info(..) | Self::Question(_))) {
            return error.clone();
        }
        // Executed: maybe. The engine could not merge the answers of several nodes. Check that all
        // stores run the same release.
        merged(self, answers).unwrap_or_else(|| error_text::reply(b"-ERR unknown: unknown\r\n"))
    }
}

/// `None` if an answer does not have the expected form.
fn merged(merge: &Merge, answers: &[Bytes]) -> Option<Bytes> {
    let lists = || {
        answers
            .iter()
            .map(reply::elements)
            .collect::<Option<Vec<_>>>()
    };
    Some(match merge {
        Merge::Only
        | Merge::AllOk
        | Merge::Libraries
        | Merge::Transaction(_)
        | Merge::Watch(_)
        | Merge::Attempt(_)
        | Merge::OwnRequest => answers.first()?.clone(),
        Merge::Owned(owned) => {
            let (merge, ranges) = &**owned;
            let answers = answers
                .iter()
                .zip(ranges)
                .map(|(answer, range)| filtered(merge, answer, range));
            merged(merge, &answers.collect::<Option<Vec<_>>>()?)?
        }
        Merge::Info(counts, first) => {
            super::info::merged(*counts, *first, answers.first()?, &answers[1..])
        }
        Merge::Question(question) => question.answer(answers.first()?),

        Merge::Page(continuation) => continuation.apply(answers)?,
        Merge::Hits(order) => order.merge(answers),
        Merge::Meta(form) => form.answer(answers.first()?)?,
        Merge::Sum => {
            let numbers = answers.iter().map(|answer| reply::integer(answer));
            write::integer_reply(numbers.sum::<Option<i64>>()?)
        }
        Merge::Any(first) => {
            let (before, from) = answers.split_at(first % answers.len());
            let mut all = from.iter().chain(before);
            let found = all.find(|answer| answer.as_ref() != b"$-1\r\n");
            found.or(answers.first())?.clone()
        }
        Merge::Lists => {
            let (lists, mut out) = (lists()?, BytesMut::new());
            write::array(&mut out, lists.iter().map(Vec::len).sum());
            for element in lists.iter().flatten() {
                out.extend_from_slice(element);
            }
            out.freeze()
        }
        Merge::Array(places) => {
            let (lists, mut out) = (lists()?, BytesMut::new());
            write::array(&mut out, places.len());
            for (part, element) in places {
                out.extend_from_slice(lists[*part as usize].get(*element as usize)?);
            }
            out.freeze()
        }
    })
}
