//! One entry of the log, and the answers in it.

use bytes::{BufMut as _, Bytes, BytesMut};
use dynomite_protocol::home::Tally;
use dynomite_protocol::order::EntryId;

use crate::EffectFormat;
use crate::limits::MESSAGE_BYTES;
use crate::local::Receipt;
use crate::wire::Field;

/// The coordinator under which an entry has its tally, as its first answer. No request has the id 0.
const TALLY: (u64, u64) = (u64::MAX, 0);
/// The same for the receipt of a delivery, which is the only other answer of its entry.
const RECEIPT: (u64, u64) = (u64::MAX - 1, 0);

/// The effects and answers of the leader's store for some requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) id: EntryId,
    /// The last entry: after it, coordinators distribute their writes again.
    pub(crate) ends: bool,
    /// Commands that repeat the change. Their expiry times are by the clock of the log's owner.
    pub(crate) effects: Bytes,
    /// See [`answers_in`].
    pub(crate) answers: Bytes,
}

impl Entry {
    /// The writes up to this entry. Entries that change nothing mostly have no tally.
    pub(crate) fn tally(&self) -> Option<Tally> {
        let is_tally = self.answers.starts_with(&TALLY.0.to_le_bytes());
        let (.., mut tally) = is_tally.then(|| answers_in(&self.answers).next())??;
        Tally::take(&mut tally)
    }

    pub(crate) fn set_tally(&mut self, tally: Tally) {
        self.prepend(TALLY, &tally);
    }

    pub(crate) fn receipt(&self) -> Option<Receipt> {
        let (.., mut receipt) = answers_in(&self.answers)
            .take(2)
            .find(|it| (it.0, it.1) == RECEIPT)?;
        Receipt::take(&mut receipt)
    }

    pub(crate) fn set_receipt(&mut self, receipt: &Receipt) {
        self.prepend(RECEIPT, receipt);
    }

    fn prepend(&mut self, (origin, id): (u64, u64), content: &impl Field) {
        let (mut encoded, mut answer) = (BytesMut::new(), BytesMut::new());
        content.put(&mut encoded);
        put_answer(&mut answer, origin, id, &encoded);
        self.answers = [&answer[..], &self.answers].concat().into();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.effects.len() + self.answers.len()
    }

    /// The entry of a message as a follower keeps it, with expiry times by the follower's clock.
    pub(crate) fn received(mut self, format: &dyn EffectFormat, clock_shift: i64) -> Self {
        for bytes in [&mut self.effects, &mut self.answers] {
            // A slice would keep its whole message in memory.
            if bytes.len() < MESSAGE_BYTES {
                *bytes = Bytes::copy_from_slice(bytes);
            }
        }
        self.effects = format.shifted(&self.effects, clock_shift);
        self
    }
}

pub(crate) fn put_answer(answers: &mut BytesMut, origin: u64, id: u64, reply: &[u8]) {
    answers.put_u64_le(origin);
    answers.put_u64_le(id);
    answers.put_u64_le(reply.len() as u64);
    answers.put_slice(reply);
}

/// The answers of an entry: coordinator, request id, reply.
pub(crate) fn answers_in(answers: &Bytes) -> impl Iterator<Item = (u64, u64, Bytes)> + use<> {
    let mut rest = answers.clone();
    std::iter::from_fn(move || {
        Field::take(&mut rest).map(|(origin, (id, reply))| (origin, id, reply))
    })
}
