//! What an engine tells its peers about the ring map, and about the handover of a range.

use bytes::Bytes;
use dynomite_order::wire::{Field, Sink};
use dynomite_protocol::ring_map::{Owner, RingMap};
use dynomite_protocol::token::Token;

/// How far an engine has progressed in the handover of a key range to its new owner. Within one
/// epoch of the ring map, the step only increases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    #[default]
    Idle,
    /// The engine's node has saved the rescale task, so the engine would hold back the range's
    /// requests after a restart.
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
    /// The leader of the range's old owner asks all engines to hold back requests for the range.
    pub calls: bool,
    /// The engine is prepared, but its clients may still have open watches.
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
