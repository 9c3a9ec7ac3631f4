//! Sums up what the engines report about the reachability and the replication lag of another
//! datacenter.

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::contract::{EngineFacts, RemoteFacts, RemoteLag};

use crate::ring::Ring;

/// A lag or a disconnection is reported only if it lasts this long. A shorter one is normal under
/// load and during a reconnect.
pub(super) const LAG_THRESHOLD_SECONDS: u64 = 5;

/// The reachability and the replication lag of another datacenter, over all tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatacenterLag {
    /// Whether every token reaches the datacenter.
    pub is_reachable: bool,
    /// The total number of lagging writes, and the worst value of each other metric; `None` unless
    /// every token knows its lag.
    pub lag: Option<RemoteLag>,
}

impl DatacenterLag {
    /// Aggregates the reports, using each token's most up-to-date replica.
    pub fn of<'a>(
        datacenter: &str,
        engines: impl Iterator<Item = (Token, &'a EngineFacts)>,
    ) -> Self {
        let mut views: Vec<_> = engines
            .filter_map(|(token, engine)| {
                let order = engine.order.as_ref()?;
                let seen = order
                    .home
                    .as_ref()?
                    .remotes
                    .iter()
                    .find(|it| it.datacenter == datacenter);
                let view = Self {
                    is_reachable: seen.is_some_and(is_heard),
                    lag: seen.and_then(|it| it.lag),
                };
                Some((token, view, order.position.map(|it| it.entry())))
            })
            .collect();
        views.sort_by_key(|(_, view, entry)| (view.is_reachable, view.lag.is_some(), *entry));
        let best: BTreeMap<Token, Self> = views
            .into_iter()
            .map(|(token, view, _)| (token, view))
            .collect();
        best.into_values().reduce(Self::join).unwrap_or(Self {
            is_reachable: false,
            lag: None,
        })
    }

    fn join(self, other: Self) -> Self {
        Self {
            is_reachable: self.is_reachable && other.is_reachable,
            lag: self.lag.zip(other.lag).map(|(a, b)| RemoteLag {
                writes: a.writes.saturating_add(b.writes),
                millis: a.millis.max(b.millis),
                backlog_percent: a.backlog_percent.max(b.backlog_percent),
                overflow_seconds: a
                    .overflow_seconds
                    .into_iter()
                    .chain(b.overflow_seconds)
                    .min(),
            }),
        }
    }

    pub(super) fn in_ring(datacenter: &str, ring: &Ring<'_>) -> Self {
        Self::of(datacenter, ring.engines())
    }

    pub(super) fn keeps_up(self) -> bool {
        self.is_reachable
            && self
                .lag
                .is_some_and(|it| it.millis / 1000 < LAG_THRESHOLD_SECONDS)
    }
}

pub(super) fn is_heard(remote: &RemoteFacts) -> bool {
    remote
        .silent_seconds
        .is_none_or(|it| it < LAG_THRESHOLD_SECONDS)
}
