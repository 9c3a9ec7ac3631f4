//! One request in flight: its parts, their target nodes, and how their replies are merged.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{reply, write};
use dynomite_protocol::token::Token;
use smallvec::SmallVec;

use crate::command::Access;
use crate::config_and_command_info::StoreQuestion;
use crate::engine::Engine;
use crate::error_text;
use crate::functions::without_guards;
use crate::info_command::{self, KeyCounts};
use crate::output::{LinkId, SessionId};
use crate::quorum_verdict::{Question, Verdict, Vote, verdict};
use crate::scan::Continuation;
use crate::transaction::ExecLayout;
use crate::write_numbers::WriteNumber;

slotmap::new_key_type! {
    pub(crate) struct JobId;
}

/// Which vote of which request a message belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leg {
    pub(crate) job: JobId,
    pub(crate) part: u32,
    pub(crate) vote: u32,
}

/// The part of a request for one node, or for the replicas of one segment.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct JobPart {
    pub(crate) payload: Bytes,
    pub(crate) question: Question,
    pub(crate) targets: SmallVec<[LinkId; 3]>,
    pub(crate) votes: SmallVec<[Vote; 3]>,
    pub(crate) answer: Option<Bytes>,
    pub(crate) numbering: Numbering,
    /// The token of its keys, if it may go through that token's leader.
    pub(crate) home: Option<Token>,
    /// Whether it has gone that way.
    pub(crate) is_submitted: bool,
    /// Whether a store that lags must not answer it.
    pub(crate) reads_keys: bool,
    /// Whether only the leader, or the only replica, may execute it.
    pub(crate) needs_decider: bool,
    /// Whether it overtakes a script that the store runs.
    pub(crate) is_urgent: bool,
    /// The error in place of its answer as soon as all nodes that were asked are silent.
    pub(crate) if_silent: Option<&'static [u8]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbering {
    /// No number: a read, or a write from an engine that does not number.
    None,
    /// The next number of this token, for the nodes with the token.
    Home(Token),
    Given(WriteNumber),
}

impl JobPart {
    pub(crate) fn new(payload: Bytes, question: Question, targets: SmallVec<[LinkId; 3]>) -> Self {
        let votes = targets.iter().map(|_| Vote::Unsent).collect();
        Self {
            payload,
            question,
            targets,
            votes,
            answer: None,
            numbering: Numbering::None,
            home: None,
            is_submitted: false,
            reads_keys: false,
            needs_decider: false,
            is_urgent: false,
            if_silent: None,
        }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        match (verdict(&self.question, &self.votes), self.if_silent) {
            (Verdict::Wait, Some(error)) if !self.votes.contains(&Vote::Pending) => {
                Verdict::Done(error_text::reply(error))
            }
            (verdict, _) => verdict,
        }
    }
}

/// How the answers of the parts become the answer to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Merge {
    /// There is one part; its answer is the answer.
    Only,
    /// Part and element of it, for each element of the answer.
    Array(Vec<(u32, u32)>),
    /// One list of all elements.
    Lists,
    /// The first non-null answer, starting at this index.
    Any(usize),
    Page(Continuation),
    Sum,
    /// All give the same answer, such as `+OK`.
    AllOk,
    /// The store's `INFO`, as a primary would give it, and the key counts of all tokens.
    Info(KeyCounts),
    /// The own store's settings, or its description of commands.
    Question(Box<StoreQuestion>),
    /// An answer that may show libraries of functions.
    Libraries,
    Transaction(Box<ExecLayout>),
    /// One part, for the blocked client with this ticket.
    Attempt(u64),
}

impl Engine {
    pub(crate) fn job_part(&self, job: JobId, index: usize) -> Option<&JobPart> {
        self.jobs.get(job)?.parts.get(index)
    }

    pub(crate) fn job_part_mut(&mut self, job: JobId, index: usize) -> Option<&mut JobPart> {
        self.jobs.get_mut(job)?.parts.get_mut(index)
    }
}

#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) session: SessionId,
    /// Whether a client sent it. Stored here because the session may close first.
    pub(crate) from_client: bool,
    /// The position of its answer among the session's answers.
    pub(crate) sequence: u64,
    pub(crate) access: Access,
    pub(crate) parts: Vec<JobPart>,
    pub(crate) merge: Merge,
    pub(crate) started: Duration,
    pub(crate) bytes: usize,
}

impl Job {
    /// The answer, when every part has one. The job is then used up.
    pub(crate) fn take_answer(&mut self) -> Option<Bytes> {
        if let (Merge::Only, [part]) = (&self.merge, &mut self.parts[..]) {
            return part.answer.take();
        }
        let answers: Option<Vec<Bytes>> =
            self.parts.iter().map(|part| part.answer.clone()).collect();
        let answers = answers?;
        let error = answers.iter().find(|answer| reply::is_error(answer));
        if let Some(error) =
            error.filter(|_| !matches!(self.merge, Merge::Info(_) | Merge::Question(_)))
        {
            return Some(error.clone());
        }
        let unusable = || error_text::reply(b"-ERR unknown: unknown\r\n");
        Some(merged(&self.merge, &answers).unwrap_or_else(unusable))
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
        Merge::Only | Merge::AllOk | Merge::Transaction(_) | Merge::Attempt(_) => {
            answers.first()?.clone()
        }
        Merge::Info(counts) => info_command::merged(*counts, answers.first()?, &answers[1..]),
        Merge::Question(question) => question.answer(answers.first()?),
        Merge::Libraries => without_guards(answers.first()?),
        Merge::Page(continuation) => continuation.apply(answers)?,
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
