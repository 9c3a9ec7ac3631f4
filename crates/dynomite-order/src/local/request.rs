//! A request that a following datacenter answers itself, and the writes that it leaves.

use bytes::Bytes;

use super::journal::Journal;
use super::ledger::Ledger;
use super::write::{LocalWrite, OVERHEAD, WriteId};
use crate::{
    Expiry, KeyWrite, LocalFormat, Now, Operation, Outcome, PlainWrite, Step, Waiter, WriteKind,
};

/// An operation as a coordinator has submitted it.
#[derive(Debug, Clone)]
pub(crate) struct Submission {
    pub(crate) waiter: Waiter,
    pub(crate) operation: Operation,
    pub(crate) at: Now,
}

#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) submission: Submission,
    pub(super) keys: Vec<Bytes>,
    /// It has no writes if the request reads.
    pub(super) plain: PlainWrite,
    /// The round of sharing that it waits for.
    pub(super) round: Option<u64>,
}

impl Request {
    /// `None` if only the home can answer.
    pub(super) fn of(submission: &Submission, format: &dyn LocalFormat) -> Option<Self> {
        let Operation { write, payload, .. } = &submission.operation;
        let (keys, plain) = if *write {
            let plain = format.plain_write(payload)?;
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

    /// The room that it needs in the journal.
    pub(super) fn bytes(&self) -> u64 {
        self.plain
            .writes
            .iter()
            .map(|it| (it.key.len() + it.command.len()) as u64 + OVERHEAD)
            .sum()
    }

    /// The request, between the questions for the expiry times of the keys that it writes.
    pub(super) fn steps(&self) -> Vec<Step> {
        let keys = || self.plain.writes.iter().map(|it| it.key.clone());
        let before = if self.plain.is_blind {
            Step::ReadHomeExpiry
        } else {
            Step::ReadExpiry
        };
        let request = Step::Run(self.operation().payload.clone());
        keys()
            .map(before)
            .chain([request])
            .chain(keys().map(Step::ReadExpiry))
            .collect()
    }

    pub(super) fn answer<'a>(&self, outcomes: &'a [Outcome]) -> &'a Outcome {
        &outcomes[self.plain.writes.len()]
    }

    /// The write to one of its keys, from the outcomes of its steps; `None` if it has changed nothing.
    pub(super) fn write(
        &self,
        index: usize,
        id: WriteId,
        outcomes: &[Outcome],
        journal: &Journal,
    ) -> Option<LocalWrite> {
        let KeyWrite { key, kind, command } = self.plain.writes[index].clone();
        let last = journal
            .chain(&key)
            .filter(|_| self.plain.is_blind)
            .and_then(|it| it.last());
        let before = last.map_or(Expiry(outcomes[index].number()), |it| it.after);
        let after = Expiry(outcomes[self.plain.writes.len() + 1 + index].number());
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
            includes: Ledger::default(),
            reserves: 0,
        })
    }
}
