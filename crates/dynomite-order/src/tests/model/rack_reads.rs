//! Models follower reads. A follower reads its own store, gets a Raft read index from the leader,
//! and answers once that entry is committed.

use super::state::{Bounds, Content, Replica, Request, Role, Rule, State, Value, writes};
use super::step::Step;

/// A read that a follower's store has answered.
#[derive(Clone, Copy, Hash)]
pub(super) struct RackRead {
    id: u8,
    term: u8,
    applied: u8,
    value: Value,
    index: Option<u8>,
}

impl<const N: usize> State<N> {
    /// Whether a replica follows the leader of its current term, and has that term's first entry.
    fn follows(&self, own: &Replica) -> bool {
        let its = &self.terms[usize::from(own.promised)];
        own.role == Role::Follower && own.log.length() > its.start && its.log.starts_with(&own.log)
    }

    pub(super) fn rack_read_steps(
        &self,
        bounds: &Bounds,
        own: &Replica,
        mut offer: impl FnMut(Step),
    ) {
        let is_new = |id: &u8| {
            matches!(bounds.request(*id), Request::ReadInRack(_))
                && self.calls[usize::from(*id)].term.is_none()
        };
        if own.rack_read.is_none() && self.follows(own) {
            let ids = (0..).take(bounds.requests.len());
            ids.filter(is_new).map(Step::ReadOwn).for_each(&mut offer);
        }
        for (at, other) in self.replicas.iter().enumerate() {
            let asks = |it: RackRead| it.term == own.promised && it.index.is_none();
            if own.role == Role::Leader && other.rack_read.is_some_and(asks) {
                offer(Step::GiveIndex(at));
            }
        }
        if own
            .rack_read
            .is_some_and(|it| self.may_answer(bounds, own, it))
        {
            offer(Step::AnswerOwn);
        }
    }

    fn may_answer(&self, bounds: &Bounds, own: &Replica, read: RackRead) -> bool {
        let Some(index) = read.index.filter(|it| *it <= own.log.length()) else {
            return false;
        };
        let since = own.log.get(usize::from(read.applied)..).unwrap_or_default();
        let is_written = writes(since).any(|it| bounds.key(it) == bounds.key(read.id));
        own.promised == read.term
            && self.follows(own)
            && self.calls[usize::from(read.id)].answer.is_none()
            && (self.is_committed(read.term, index) || !bounds.has(Rule::ReadCommit))
            && !(is_written && bounds.has(Rule::ReadConflict))
    }

    pub(super) fn read_own(&mut self, bounds: &Bounds, index: usize, id: u8) {
        let (own, answered) = (
            &mut self.replicas[index],
            self.calls.map(|it| it.answer.is_some()),
        );
        own.rack_read = Some(RackRead {
            id,
            term: own.promised,
            applied: own.applied_log().length(),
            value: own.store[bounds.key(id)],
            index: None,
        });
        let call = &mut self.calls[usize::from(id)];
        (call.term, call.follows) = (Some(own.promised), answered);
    }

    pub(super) fn give_index(&mut self, bounds: &Bounds, leader: usize, follower: usize) {
        let number = if bounds.has(Rule::ReadIndex) {
            let is_majority = Self::MAJORITY == 2 && self.replicas[follower].is_admitted();
            if !is_majority && bounds.has(Rule::IndexMajority) {
                self.append(bounds, leader, Content::Empty);
            }
            self.replicas[leader].log.length()
        } else {
            // With the rule disabled, the read index is the leader's commit index. That may still
            // be the term's first entry, because followers commit and answer before the leader
            // knows.
            self.terms[usize::from(self.replicas[leader].promised)].start + 1
        };
        if let Some(read) = &mut self.replicas[follower].rack_read {
            read.index = Some(number);
        }
    }

    pub(super) fn answer_own(&mut self, index: usize) {
        if let Some(read) = self.replicas[index].rack_read.take() {
            self.calls[usize::from(read.id)].answer = Some(read.value);
        }
    }
}
