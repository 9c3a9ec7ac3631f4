//! Defines the status that an engine sends to its peers during a rescale. It has the ring map,
//! which says who owns each key range, and the engine's progress in handing a range over.

use bytes::Bytes;
use dynomite_order::wire::{Field, Sink};
use dynomite_protocol::ring_map::{Owner, RingMap};
use dynomite_protocol::token::Token;

/// How far an engine has progressed in the handover of a key range to its new owner. For one
/// version (epoch) of the ring map, the step only increases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    #[default]
    Idle,
    /// The engine's node has saved the rescale task. So even after a restart, the engine would
    /// pause the requests for the range.
    Prepared,
    /// The engine starts no new request for the range.
    Holding,
    /// The engine also has no request for the range in flight.
    Drained,
    /// The engine accepts requests only from drained engines.
    Closed,
}

impl Step {
    const ALL: [Self; 5] = [
        Self::Idle,
        Self::Prepared,
        Self::Holding,
        Self::Drained,
        Self::Closed,
    ];
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MapStatus {
    pub map: RingMap,
    pub step: Step,
    /// Whether the sender, as the leader of the range's old owner, asks all engines to pause their
    /// requests for the range.
    pub calls: bool,
    /// Whether the engine is `Prepared`, but still waits for its clients to finish the transactions
    /// that they began with `WATCH`.
    pub awaits_watches: bool,
}

impl Field for MapStatus {
    fn put(&self, to: &mut impl Sink) {
        let pair = |it: &Owner| (u64::from(it.token.0), u64::from(it.group.0));
        let owners: Vec<_> = self.map.owners.list().iter().map(pair).collect();
        to.field(&self.map.rank())
            .field(&owners)
            .field(&(self.step as u64))
            .field(&(self.calls, self.awaits_watches));
    }

    fn take(from: &mut Bytes) -> Option<Self> {
        let (epoch, changed_at) = Field::take(from)?;
        let owner = |(token, group): (u64, u64)| {
            Some(Owner {
                token: Token(token.try_into().ok()?),
                group: Token(group.try_into().ok()?),
            })
        };
        let owners = Vec::take(from)?.into_iter().map(owner);
        let owners = owners.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        Some(Self {
            map: RingMap {
                epoch,
                changed_at,
                owners,
            },
            step: *Step::ALL.get(usize::try_from(u64::take(from)?).ok()?)?,
            calls: Field::take(from)?,
            awaits_watches: Field::take(from).unwrap_or(false),
        })
    }
}
