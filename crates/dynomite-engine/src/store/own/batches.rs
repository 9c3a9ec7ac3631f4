//! Tracks the batches of requests in the leader's store. Keeps the answers of each batch until its
//! *effects*, the commands that the store replicates for it, have arrived.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_order::{Requester, StoreEvent};

use super::limits::{ANSWER_BYTES, LARGE_BYTES, STORE_BYTES};
use crate::error_text;
use crate::limits::LARGE_ANSWER;
use crate::store::effect_request::with_effects;

#[derive(Debug, Default)]
struct Batch {
    /// The total size of the batch's requests.
    bytes: usize,
    /// Whether the batch's writes need a quorum; `None` if it has no client writes.
    level: Option<bool>,
    may_have_effects: bool,
}

#[derive(Debug, Default)]
struct Answers {
    list: Vec<(Requester, Bytes)>,
    bytes: usize,
    /// Whether the batch is a single write whose answer must include its effects.
    reports_effects: bool,
    /// Effects that the engine adds to those that the store reports.
    further_effects: Vec<Bytes>,
}

#[derive(Debug, Default)]
pub(super) struct Batches {
    open: Option<Batch>,
    ended: VecDeque<Batch>,
    /// The answers since the last end marker, and the answers of each batch whose marker has been
    /// answered.
    answers: Answers,
    answered: VecDeque<Answers>,
}

impl Batches {
    pub(super) fn is_empty(&self) -> bool {
        self.ended.is_empty() && self.open.is_none()
    }

    pub(super) fn has_room(&self) -> bool {
        self.ended
            .iter()
            .chain(&self.open)
            .map(|it| it.bytes)
            .sum::<usize>()
            < STORE_BYTES
    }

    /// Whether the oldest batch's requests are large, or its answers are. `unread` is the number of
    /// received answer bytes that are not parsed yet.
    pub(super) fn are_large(&self, unread: usize) -> bool {
        let requests = self.ended.front().map_or(0, |it| it.bytes);
        requests.max(unread + self.answers.bytes) >= LARGE_BYTES
    }

    pub(super) fn open_level(&self) -> Option<bool> {
        self.open.as_ref()?.level
    }

    pub(super) fn add(&mut self, payload: &[u8], level: Option<bool>, may_have_effects: bool) {
        let open = self.open.get_or_insert_default();
        open.bytes += payload.len();
        open.level = level.or(open.level);
        open.may_have_effects |= may_have_effects;
    }

    /// Ends the open batch of requests; `None` if there is none. Returns whether the batch may have
    /// changed data, and so needs an end marker in the store's replication stream.
    pub(super) fn end(&mut self) -> Option<bool> {
        let batch = self.open.take()?;
        let needs_marker = batch.may_have_effects;
        self.ended.push_back(batch);
        Some(needs_marker)
    }

    pub(super) fn note_answer(
        &mut self,
        requester: Requester,
        mut answer: Bytes,
        reports_effects: bool,
    ) {
        let answers = &mut self.answers;
        if answer.len() > LARGE_ANSWER && answers.bytes + answer.len() > ANSWER_BYTES {
            answer = error_text::reply(error_text::ANSWER_TOO_LARGE);
        }
        answers.bytes += answer.len();
        answers.reports_effects = reports_effects;
        answers.list.push((requester, answer));
    }

    pub(super) fn add_effect(&mut self, effect: Option<Bytes>) {
        self.answers.further_effects.extend(effect);
    }

    pub(super) fn note_last_answer(&mut self) {
        self.answered.push_back(std::mem::take(&mut self.answers));
    }

    /// The number of batches in flight; `None` unless all of them have their answers.
    pub(super) fn count_if_answered(&self) -> Option<usize> {
        (self.open.is_none() && self.answered.len() == self.ended.len()).then_some(self.ended.len())
    }

    /// Merges the oldest answered batches, as many as one log entry can hold, and returns their
    /// number.
    pub(super) fn join_oldest(&mut self) -> Option<usize> {
        let mut answers = self.answered.pop_front()?;
        let (mut batch, mut count) = (self.ended.pop_front()?, 1);
        while let Some((next, more)) = self.ended.front().zip(self.answered.front_mut()) {
            let has_two_levels = batch.level.zip(next.level).is_some_and(|(a, b)| a != b);
            // Two kinds of batch need a log entry of their own. One is a write whose answer
            // includes its replicated commands. The other has no answers, because it replays writes
            // after a partition or applies writes that another datacenter has acknowledged.
            let is_alone = |it: &Answers| it.reports_effects || it.list.is_empty();
            let is_too_large = answers.bytes + more.bytes > ANSWER_BYTES;
            let is_restatement = next.bytes == 0;
            if !is_restatement
                && (has_two_levels || is_too_large || is_alone(&answers) || is_alone(more))
            {
                break;
            }
            batch.level = batch.level.or(next.level);
            answers.bytes += more.bytes;
            answers.list.append(&mut more.list);
            answers.further_effects.append(&mut more.further_effects);
            self.ended.pop_front();
            self.answered.pop_front();
            count += 1;
        }
        self.ended.push_front(batch);
        self.answered.push_front(answers);
        Some(count)
    }

    /// Removes the oldest batch of requests and returns the event for its log entry. Returns `None`
    /// until the batch has its answers and `marked` returns its replicated commands (effects).
    pub(super) fn finish(&mut self, marked: impl FnOnce() -> Option<Bytes>) -> Option<StoreEvent> {
        self.answered.front()?;
        let mut effects = if self.ended.front()?.may_have_effects {
            marked()?
        } else {
            Bytes::new()
        };
        self.ended.pop_front();
        let mut answers = self.answered.pop_front()?;
        // Put the effects into the answer only if the batch has a single answer. If the store has
        // refused an end marker, the batch may include the effects of other requests.
        if answers.reports_effects
            && let [(_, answer)] = &mut answers.list[..]
        {
            *answer = with_effects(answer, &effects);
        }
        if !answers.further_effects.is_empty() {
            answers.further_effects.insert(0, effects);
            effects = answers.further_effects.concat().into();
        }
        Some(StoreEvent::Executed(effects, answers.list))
    }
}
