//! Lets the engine act as its own client during a rescale. It sends requests to the leader of a
//! token, and queues their answers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::resp::Request;
use dynomite_protocol::token::Token;

use super::Context;
use crate::answer::Merge;
use crate::error_text;
use crate::interface::SessionId;
use crate::job::{JobPart, JobPlan, Question, Rule};
use crate::store::{Stamp, WRITES};

/// The destination of a request. `group` is the token whose leader gets the request. That leader
/// may execute it only while `stamp` (the ring map's epoch and the leader's term) is current.
#[derive(Debug, Clone, Copy)]
pub(super) struct Address {
    pub group: Token,
    pub stamp: Option<Stamp>,
}

/// The unanswered requests of one sender, each with its purpose `P`.
#[derive(Debug)]
pub(super) struct InternalClient<P> {
    open: BTreeMap<u64, P>,
    answers: VecDeque<(P, Bytes)>,
}

impl<P> Default for InternalClient<P> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            answers: VecDeque::new(),
        }
    }
}

impl<P> InternalClient<P> {
    pub(super) fn ask(&mut self, cx: &mut Context<'_>, to: Address, words: &[&[u8]], purpose: P) {
        self.send(cx, to, Request::from_args(words).raw(), purpose);
    }

    /// Sends a quorum write. It always gets an answer, at worst the error of a timeout.
    pub(super) fn send(&mut self, cx: &mut Context<'_>, to: Address, payload: &Bytes, purpose: P) {
        let (ring, voters) = (cx.lower.ring, cx.lower.ring.voters());
        if !cx.replication.is_ordered(ring, cx.lower.links, to.group) {
            let error = error_text::reply(error_text::NO_DECIDER);
            return self.answers.push_back((purpose, error));
        }
        let question = Question {
            rule: Rule::Level(Consistency::DcQuorum),
            access: WRITES.access,
            compare: WRITES.compare,
            own: voters.own,
            voters: voters.count,
            needed: voters.needed,
        };
        let payload = to
            .stamp
            .map_or_else(|| payload.clone(), |it| it.put_on(payload));
        // Give the request no target nodes, so that it cannot be sent straight to the stores if
        // leader-based replication is switched off.
        let mut part = JobPart::new(payload, question, smallvec::SmallVec::new());
        (part.group, part.needs_decider) = (Some(to.group), true);
        *cx.last_own_request += 1;
        self.open.insert(*cx.last_own_request, purpose);
        let plan = JobPlan::new(&WRITES, vec![part], Merge::OwnRequest);
        cx.replication.start(
            &mut cx.lower,
            SessionId::default(),
            *cx.last_own_request,
            plan,
        );
    }

    /// Queues the answer to request `number`. Ignores answers to the requests of other internal
    /// clients.
    pub(super) fn take_answer(&mut self, number: u64, answer: &Bytes) {
        if let Some(purpose) = self.open.remove(&number) {
            self.answers.push_back((purpose, answer.clone()));
        }
    }

    pub(super) fn next_answer(&mut self) -> Option<(P, Bytes)> {
        self.answers.pop_front()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty() && self.answers.is_empty()
    }
}
