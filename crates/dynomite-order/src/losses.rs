//! Keeps records of the latest losses of acknowledged writes. Replicas exchange these records, so
//! that a record survives the process that has created it.

use bytes::Bytes;
use dynomite_protocol::order::{Loss, LossCause};

use crate::interface::{NodeId, Now, identify};
use crate::wire::{Field, Sink};

/// How many records are kept. The operator reads them long before this many engine processes have
/// lost writes.
const KEPT: usize = 16;

/// The records of lost writes that this replica knows. A replica does not know its own rack's name,
/// so an empty rack name means its own rack.
#[derive(Debug, Clone, Default)]
pub(crate) struct Losses {
    last: Vec<Loss>,
    has_news: bool,
}

impl Losses {
    /// Adds `writes` to the number of acknowledged writes that this engine process has lost for
    /// this cause.
    pub(crate) fn add(&mut self, now: Now, own: NodeId, cause: LossCause, writes: u64) {
        let mut loss = Self::record(now, own, cause, "");
        let known = self.last.iter().find(|it| it.id == loss.id);
        loss.writes = known.map_or(0, |it| it.writes).saturating_add(writes);
        self.merge(loss);
    }

    /// Records that writes were lost when the engine `ended` exited. Every peer of that engine
    /// creates a record with the same id, so the loss is reported only once.
    pub(crate) fn note_end(&mut self, now: Now, ended: NodeId, rack: &str) {
        self.merge(Self::record(now, ended, LossCause::Ended, rack));
    }

    fn record(now: Now, run: NodeId, cause: LossCause, rack: &str) -> Loss {
        Loss {
            id: identify(&[run.0, cause as u64]),
            cause,
            rack: rack.to_owned(),
            writes: 0,
            at: now.unix_millis,
        }
    }

    /// Adds the records of lost writes that a peer has sent. `rack` is the peer's rack.
    pub(crate) fn learn(&mut self, losses: Vec<Loss>, rack: &str) {
        let has_news = self.has_news;
        for loss in losses {
            self.merge(in_rack(loss, rack));
        }
        self.has_news = has_news;
    }

    fn merge(&mut self, loss: Loss) {
        match self.last.iter_mut().find(|it| it.id == loss.id) {
            Some(known) => {
                (known.writes, known.at) = (known.writes.max(loss.writes), known.at.max(loss.at));
            }
            None => self.last.push(loss),
        }
        self.last.sort_by_key(|it| (it.at, it.id));
        self.last.drain(..self.last.len().saturating_sub(KEPT));
        self.has_news = true;
    }

    /// Returns the records to send to the peers, if they have changed or `is_due` is set.
    pub(crate) fn take_news(&mut self, is_due: bool) -> Option<&[Loss]> {
        let is_due = std::mem::take(&mut self.has_news) || is_due;
        (is_due && !self.last.is_empty()).then_some(&self.last)
    }

    pub(crate) fn report(&self, own_rack: &str) -> Vec<Loss> {
        let last = self.last.iter().cloned();
        last.map(|it| in_rack(it, own_rack)).collect()
    }
}

fn in_rack(mut loss: Loss, rack: &str) -> Loss {
    if loss.rack.is_empty() {
        rack.clone_into(&mut loss.rack);
    }
    loss
}

impl Field for Loss {
    fn put(&self, to: &mut impl Sink) {
        to.field(&(self.id, self.cause as u64))
            .field(&Bytes::from(self.rack.clone()))
            .field(&(self.writes, self.at));
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        Some(Self {
            id: Field::take(from)?,
            cause: LossCause::of(Field::take(from)?),
            rack: String::from_utf8(Bytes::take(from)?.into()).ok()?,
            writes: Field::take(from)?,
            at: Field::take(from)?,
        })
    }
}
