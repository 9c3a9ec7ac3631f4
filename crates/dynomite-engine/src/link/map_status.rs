//! What an engine tells its peers about the ring map, and about the handover of a range.

use bytes::Bytes;
use dynomite_order::wire::{Field, Sink};
use dynomite_protocol::ring_map::{Owner, RingMap};
use dynomite_protocol::token::Token;

/// How far an engine is in the handover of its map's epoch. It only rises within an epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    #[default]
    Idle,
    /// Its node has saved the task, so it would hold the range after a restart.
    Prepared,
    /// It starts no request for the range.
    Holding,
    /// It has no open request for the range either.
    Drained,
    /// It takes requests only from drained engines.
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
    /// The source's leader calls on all engines to hold the range.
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
