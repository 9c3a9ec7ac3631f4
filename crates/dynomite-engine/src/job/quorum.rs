//! Decides a request's answer from the racks' replies, called *votes*, according to the consistency
//! level.
//!
//! ```text
//!          ┌────────┐ sent  ┌─────────┐ silence ┌──────────┐
//!          │ Unsent │──────▶│ Pending │────────▶│ Doubtful │
//!          └────────┘       └────┬────┘         └────┬─────┘
//!                                ▼ answer            ▼ answer
//!        Good (executed)    Bad (executed, an error)    Gone (not executed there)
//! ```

use bytes::{Bytes, BytesMut};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::resp::{reply, write};

use crate::answer::is_refusal;
use crate::command::{Access, Compare};
use crate::error_text;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Vote {
    Unsent,
    Pending,
    /// The node has been asked, but seems unresponsive.
    Doubtful,
    /// The node executed the request successfully.
    Good(Bytes),
    /// The node executed the request, and returned an error.
    Bad(Bytes),
    /// The node did not execute the request, or the outcome is unknown. Holds the error for the
    /// client.
    Gone(Bytes),
}

impl Vote {
    pub(crate) fn from_reply(reply: Bytes) -> Self {
        if !reply::is_error(&reply) {
            Self::Good(reply)
        } else if is_refusal(&reply) {
            Self::Gone(reply)
        } else {
            Self::Bad(reply)
        }
    }

    pub(crate) fn gone(text: &'static [u8]) -> Self {
        Self::Gone(error_text::reply(text))
    }

    pub(super) fn good(&self) -> Option<&Bytes> {
        match self {
            Self::Good(reply) => Some(reply),
            _ => None,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self, Self::Unsent | Self::Pending | Self::Doubtful)
    }
}

/// The rule by which the racks' replies decide the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A consistency level over the racks of the datacenter.
    Level(Consistency),
    Everyone,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// No answer yet: more replies are needed.
    Wait,
    Done(Bytes),
    AskAnother,
}

/// The rules by which the racks' replies to one part of a request are turned into one answer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Question {
    pub rule: Rule,
    pub access: Access,
    /// The index of the local rack's reply in the list of replies.
    pub own: usize,
    pub compare: Compare,
    /// How many racks count for a quorum. Their replies come first in the list of replies.
    pub voters: usize,
    pub needed: usize,
}

pub(crate) fn verdict(question: &Question, votes: &[Vote]) -> Verdict {
    match (question.rule, question.access) {
        (Rule::Level(Consistency::DcOne), Access::Read) => one_read(question, votes),
        (Rule::Level(Consistency::DcOne), Access::Write) => one_write(question, votes),
        (Rule::Level(Consistency::DcQuorum), _) => quorum(question, votes, false),
        (Rule::Level(Consistency::DcSafeQuorum), _) => quorum(question, votes, true),
        (Rule::Everyone, _) => everyone(question, votes),
    }
}

fn first_good(votes: &[Vote]) -> Option<Bytes> {
    votes.iter().find_map(Vote::good).cloned()
}

fn first_bad(votes: &[Vote]) -> Option<Bytes> {
    votes.iter().find_map(|vote| match vote {
        Vote::Bad(reply) => Some(reply.clone()),
        _ => None,
    })
}

/// The error to show if no rack executed the request. The local rack's error is preferred, because
/// that rack was asked first.
fn gone(question: &Question, votes: &[Vote]) -> Bytes {
    let own = votes.get(question.own).into_iter();
    own.chain(votes)
        .find_map(|vote| match vote {
            Vote::Gone(reply) => Some(reply.clone()),
            _ => None,
        })
        .unwrap_or_else(|| error_text::reply(error_text::NO_QUORUM))
}

/// Decides a read at `DC_ONE`. The first rack that executes the read provides the answer. If a rack
/// seems unresponsive, the next rack is asked too.
fn one_read(question: &Question, votes: &[Vote]) -> Verdict {
    if let Some(reply) = first_good(votes).or_else(|| first_bad(votes)) {
        return Verdict::Done(reply);
    }
    if votes.iter().any(|vote| matches!(vote, Vote::Pending)) {
        return Verdict::Wait;
    }
    if votes.iter().any(|vote| matches!(vote, Vote::Unsent)) {
        return Verdict::AskAnother;
    }
    if votes.iter().any(|vote| matches!(vote, Vote::Doubtful)) {
        return Verdict::Wait;
    }
    Verdict::Done(gone(question, votes))
}

/// Decides a write at `DC_ONE`. The local rack provides the answer. If it cannot, the answer comes
/// from another rack that has executed the write. The client then knows that a copy exists, and the
/// local rack's node recovers by a warm-up.
fn one_write(question: &Question, votes: &[Vote]) -> Verdict {
    match votes.get(question.own) {
        Some(Vote::Good(reply) | Vote::Bad(reply)) => return Verdict::Done(reply.clone()),
        Some(Vote::Pending) => return Verdict::Wait,
        _ => {}
    }
    if let Some(reply) = first_good(votes) {
        return Verdict::Done(reply);
    }
    if votes.iter().any(Vote::is_open) {
        return Verdict::Wait;
    }
    Verdict::Done(first_bad(votes).unwrap_or_else(|| gone(question, votes)))
}

/// Decides a request at quorum consistency. It needs replies from more than half of the voting
/// racks, and unreachable racks count in that total. It does not wait for racks that do not vote.
fn quorum(question: &Question, votes: &[Vote], must_agree: bool) -> Verdict {
    let needed = question.needed;
    let votes = &votes[..question.voters.min(votes.len())];
    let good: Vec<&Bytes> = votes.iter().filter_map(Vote::good).collect();
    let open = votes.iter().filter(|vote| vote.is_open()).count();
    if good.len() >= needed {
        let agreed = good.iter().find(|reply| {
            good.iter()
                .filter(|other| same(reply, other, question.compare))
                .count()
                >= needed
        });
        if let Some(reply) = agreed {
            return Verdict::Done((*reply).clone());
        }
    }
    if good.len() + open < needed {
        let error = first_bad(votes).unwrap_or_else(|| gone(question, votes));
        // Replace the error `STATE` with `NO_QUORUM` if any rack has executed the write, or still
        // may. `STATE` would wrongly tell the client that the write was not executed.
        let is_wrong =
            error == error_text::STATE && question.access == Access::Write && good.len() + open > 0;
        return Verdict::Done(if is_wrong {
            error_text::reply(error_text::NO_QUORUM)
        } else {
            error
        });
    }
    if open > 0 {
        return Verdict::Wait;
    }
    let own = votes.get(question.own).and_then(Vote::good);
    let fallback = if must_agree {
        None
    } else {
        own.or(good.first().copied())
    };
    let by_element = match question.compare {
        Compare::ByElement => majority_by_element(&good, needed, fallback),
        _ => None,
    };
    let reply = by_element.or_else(|| fallback.cloned());
    Verdict::Done(reply.unwrap_or_else(|| error_text::reply(error_text::NO_QUORUM)))
}

/// Builds the answer to a multi-key read such as `MGET`. Each key gets the value that a majority
/// has returned, or else its value in `fallback`. Returns `None` if a key has neither, or if the
/// replies are not lists of equal length.
fn majority_by_element(good: &[&Bytes], needed: usize, fallback: Option<&Bytes>) -> Option<Bytes> {
    let lists: Option<Vec<Vec<Bytes>>> = good.iter().map(|reply| reply::elements(reply)).collect();
    let lists = lists?;
    let fallback = fallback.and_then(reply::elements);
    let length = lists.first()?.len();
    if lists.iter().any(|list| list.len() != length) {
        return None;
    }
    let mut out = BytesMut::new();
    write::array(&mut out, length);
    for at in 0..length {
        let values = || lists.iter().map(|list| &list[at]);
        let agreed =
            values().find(|value| values().filter(|other| other == value).count() >= needed);
        let own = fallback.as_ref().and_then(|list| list.get(at));
        out.extend_from_slice(agreed.or(own)?);
    }
    Some(out.freeze())
}

fn same(a: &Bytes, b: &Bytes, compare: Compare) -> bool {
    // Even for a command whose replies may vary, such as `TTL`, a reply that means "no such key",
    // "no TTL" or "no element" must match exactly. Such a reply does not vary with time.
    let is_definite = |it: &Bytes| {
        [&b":-"[..], b"$-1", b"*0"]
            .iter()
            .any(|start| it.starts_with(start))
    };
    if a == b || compare == Compare::ByPresence && !is_definite(a) && !is_definite(b) {
        return true;
    }
    if compare != Compare::AsSets || a.len() != b.len() {
        return false;
    }
    match (reply::elements(a), reply::elements(b)) {
        (Some(mut a), Some(mut b)) => {
            a.sort_unstable();
            b.sort_unstable();
            a == b
        }
        _ => false,
    }
}

fn everyone(question: &Question, votes: &[Vote]) -> Verdict {
    if votes.iter().any(Vote::is_open) {
        return Verdict::Wait;
    }
    // `SCRIPT KILL` goes to all nodes, but only one node runs the script. Ignore the `NOTBUSY`
    // errors of the other nodes.
    let error = votes.iter().find_map(|vote| match vote {
        Vote::Bad(reply) if !reply.starts_with(b"-NOTBUSY") => Some(reply.clone()),
        _ => None,
    });
    let reply = error
        .or_else(|| first_good(votes))
        .or_else(|| first_bad(votes));
    Verdict::Done(reply.unwrap_or_else(|| gone(question, votes)))
}

#[cfg(test)]
mod tests;
