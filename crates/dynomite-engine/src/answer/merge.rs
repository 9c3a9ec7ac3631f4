//! Merges the answers to the parts of a request. A request that involves several nodes is split
//! into *parts*, which are sent separately.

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
    /// For each element of the merged array: the index of its part, and its index in that part's
    /// answer.
    Array(Vec<(u32, u32)>),
    /// Merges the items that a memcached multi-key `get` found, in the order of the requested keys.
    Hits(Box<HitOrder>),
    /// There is one part, a memcached meta command. `MetaForm` turns the store's answer into the
    /// client's answer.
    Meta(Box<MetaForm>),
    /// The lists of all parts are concatenated.
    Lists,
    /// The first non-null answer. The search starts at the part with this index.
    Any(usize),
    Page(Continuation),
    Sum,
    /// All parts give the same answer, such as `+OK`.
    AllOk,
    /// The store's `INFO`, rewritten to look like a primary's, plus the key counts of all tokens.
    /// The index identifies the token that holds databases 1 to 15.
    Info(KeyCounts, Option<usize>),
    /// The local store's answer to `CONFIG` or `COMMAND`.
    Question(Box<StoreQuestion>),
    /// An answer that may contain the source code of Redis function libraries. The checks that the
    /// engine has added to that code must be removed.
    Libraries,
    Transaction(Box<ExecLayout>),
    /// There is one part, a client's first `WATCH`. The leader may defer this request.
    Watch(Box<Request>),
    /// There is one part, the non-blocking form of a blocked client's command, such as `LPOP` for
    /// `BLPOP`. The number identifies the blocked client.
    Attempt(u64),
    /// There is one part, which no client has sent. The engine sends it during a rescale, to
    /// migrate keys or to delete keys that have migrated.
    OwnRequest,
    /// Like the inner `Merge`, but first drops from each part's answer the keys outside that part's
    /// hash range.
    Owned(Box<(Merge, Vec<Range>)>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AnswerSource {
    Store,
    /// The store answers `INFO`, and the engine replaces the replication section.
    Info,
    /// Like `Info`, and the engine also removes the key counts, which cover only one node.
    InfoWithoutCounts,
    /// The store answers, and the engine removes the checks that it had added to the code of
    /// function libraries.
    Libraries,
    /// The coordinator answers this command itself, after the store has executed the transaction.
    Engine(&'static Command, Request),
}

/// Describes how to build the client's answer to `EXEC` from the store's answer to the transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ExecLayout {
    pub answers: Vec<(AnswerSource, Shape)>,
    pub resp3: bool,
    /// Whether the transaction has a command for the store that is not on the short list of
    /// [frequent commands](super::resp3::is_frequent).
    pub has_rare_command: bool,
}

impl ExecLayout {
    /// Whether the engine itself executes some of the commands. These must run in order with the
    /// client's other requests.
    pub(crate) fn has_own_commands(&self) -> bool {
        let mut sources = self.answers.iter();
        sources.any(|(source, _)| matches!(source, AnswerSource::Engine(..)))
    }

    /// Whether the store should answer in RESP3. A store uses one protocol for a whole transaction,
    /// and the engine can rewrite `INFO` and function libraries only in RESP2.
    pub(crate) fn takes_store_resp3(&self) -> bool {
        let is_passed_on =
            |it: &(_, _)| matches!(it.0, AnswerSource::Store | AnswerSource::Engine(..));
        self.resp3 && self.has_rare_command && self.answers.iter().all(is_passed_on)
    }
}

impl Merge {
    /// Merges the answers. If a part has failed, the first error is the answer, unless the engine
    /// can answer without that part.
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

/// Merges the answers as `merge` prescribes. Returns `None` if an answer does not have the expected
/// form.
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
