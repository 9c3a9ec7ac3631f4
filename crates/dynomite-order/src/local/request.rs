//! Represents a request that a datacenter answers without the home, and derives the local writes
//! that result from it.

use bytes::Bytes;

use super::chain::Chain;
use super::journal::Journal;
use super::store::{Expiry, KeyWrite, LocalFormat, PlainWrite, Step, WriteKind};
use super::versions::VersionVector;
use super::write::{LocalWrite, OVERHEAD, WriteId};
use crate::interface::Operation;
use crate::request::Submission;
use crate::store::Outcome;

#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) submission: Submission,
    pub(super) keys: Vec<Bytes>,
    /// The request's writes; empty for a read.
    pub(super) plain: PlainWrite,
    /// The round of the write exchange with the peers that a majority must confirm before the
    /// request proceeds. `None` if the request needs no majority.
    pub(super) round: Option<u64>,
}

impl Request {
    /// Parses an operation. Returns `None` if only the home can answer it.
    pub(super) fn of(submission: &Submission, format: &dyn LocalFormat) -> Option<Self> {
        let Operation { write, payload, .. } = &submission.operation;
        let (keys, plain) = if *write {
            let plain = format.plain_write(payload, submission.at.unix_millis)?;
            (
                plain.writes.iter().map(|it| it.key.clone()).collect(),
                plain,
            )
        } else {
            (format.keys(payload)?, PlainWrite::default())
        };
        Some(Self {
            submission: submission.clone(),
            keys,
            plain,
            round: None,
        })
    }

    pub(super) fn operation(&self) -> &Operation {
        &self.submission.operation
    }

    /// Returns the bytes that the request's writes need in the journal (the queue of writes for the
    /// home).
    pub(super) fn bytes(&self) -> u64 {
        self.plain
            .writes
            .iter()
            .map(|it| (it.key.len() + it.command.len()) as u64 + OVERHEAD)
            .sum()
    }

    /// Returns the commands for the store: read the expiry times of the written keys, run the
    /// request, and read the times again. A *blind* write, which does not depend on the old values,
    /// needs only the first reads.
    pub(super) fn steps(&self) -> Vec<Step> {
        let writes = &self.plain.writes;
        let questions = || writes.iter().map(|it| Step::ReadExpiry(it.key.clone()));
        if self.plain.blind.is_some() {
            return questions().collect();
        }
        let payload = self
            .plain
            .substitute
            .as_ref()
            .unwrap_or(&self.operation().payload);
        let request = Step::Run(payload.clone());
        questions().chain([request]).chain(questions()).collect()
    }

    pub(super) fn answer(&self, outcomes: &[Outcome]) -> Outcome {
        match &self.plain.blind {
            Some((answer, _)) => Outcome::Answer(answer.clone()),
            None => outcomes[self.plain.writes.len()].clone(),
        }
    }

    /// Builds the request's write to the key at `index`, from the store's replies to `steps`.
    /// Returns `None` if nothing has changed.
    pub(super) fn write(
        &self,
        index: usize,
        id: WriteId,
        outcomes: &[Outcome],
        journal: &Journal,
    ) -> Option<LocalWrite> {
        let KeyWrite { key, kind, command } = self.plain.writes[index].clone();
        let found = |at: usize| Expiry(outcomes[at].number());
        let (before, after) = match self.plain.blind {
            Some((_, after)) => (
                journal
                    .chain(&key)
                    .and_then(Chain::last)
                    .map_or(found(index), |it| it.after),
                after,
            ),
            None => (found(index), found(self.plain.writes.len() + 1 + index)),
        };
        let kind = match kind {
            WriteKind::Expire if after == before => return None,
            WriteKind::Expire if after == Expiry::ABSENT => WriteKind::Replace,
            kind => kind,
        };
        Some(LocalWrite {
            id,
            time: id.unix_millis(),
            key,
            kind,
            command,
            before,
            after,
            includes: VersionVector::default(),
            reserves: 0,
        })
    }
}
