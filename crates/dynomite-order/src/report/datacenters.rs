//! Builds a replica's status report on the other datacenters. No decision of the consensus depends
//! on it.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_protocol::home::{
    DatacenterId, Epoch, HomeFacts, HomeRole, RemoteFacts, RemoteLag, Tally,
};
use dynomite_protocol::order::{BacklogSize, OrderPosition, Term};
use dynomite_protocol::store::Modules;

use crate::limits::LOG_BYTES;
use crate::message::LayoutNote;
use crate::remote::Channel;
use crate::rules::{epoch, reading};
use crate::view::View;

/// The latest information about one datacenter, from its most up-to-date replica.
#[derive(Debug, Clone, Copy, Default)]
struct Observation {
    id: DatacenterId,
    at: Duration,
    epoch: Epoch,
    position: Option<OrderPosition>,
    /// When the follower datacenter last had all writes of the home, in milliseconds since 1970.
    in_sync_at: u64,
    store_rank: u64,
    layout: LayoutNote,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Observations {
    by_name: BTreeMap<String, Observation>,
    /// The last position of this replica's previous log, possibly from before a restart.
    former: Option<OrderPosition>,
    undelivered: Option<(Epoch, u64)>,
}

impl Observations {
    pub(crate) fn note_dropped_log(&mut self, position: OrderPosition) {
        self.former = Some(position);
    }

    /// Records the tally (running count of writes) that the log files on the volume had before the
    /// restart.
    pub(crate) fn note_backlog(&mut self, history: u64, tally: Tally) {
        self.former.get_or_insert(OrderPosition {
            history,
            tally,
            ..OrderPosition::default()
        });
    }

    /// Returns the last position of the previous log. A new log continues that position's count of
    /// writes, so that after an outage a home still knows how many writes other datacenters are
    /// missing.
    pub(crate) fn former(&self) -> OrderPosition {
        self.former.unwrap_or_default()
    }

    fn own(&self, view: &View) -> Option<OrderPosition> {
        view.position().or(self.former)
    }

    pub(crate) fn update(&mut self, view: &View) {
        let mut channels: Vec<&Channel> = view.remotes.channels().collect();
        channels.sort_by_key(|it| {
            it.position()
                .map(|at| (at.history == view.history(), at.elected))
        });
        for channel in channels {
            if let Some(status) = channel.peer().heard() {
                let seen = self.by_name.entry(channel.name().to_owned()).or_default();
                (seen.id, seen.at) = (channel.datacenter(), view.now.since_start);
                (seen.epoch, seen.position) = (status.state.promised.epoch(), channel.position());
                seen.layout = status.layout;
            }
        }
        for seen in self.by_name.values_mut() {
            seen.store_rank = oldest_store(view, seen.id).unwrap_or(seen.store_rank);
            // Trust the lag only if the information is current or is about a follower of the home.
            // During a partition, only the home can know that the other side has missed no write.
            let is_known = seen.at == view.now.since_start || seen.id != epoch::in_force(view).home;
            if is_known && lag(view, seen).is_some_and(|it| it.writes == 0) {
                seen.in_sync_at = view.now.unix_millis;
            }
        }
        self.undelivered = self.undelivered.max(self.writes_past_fork(view));
    }

    fn writes_past_fork(&self, view: &View) -> Option<(Epoch, u64)> {
        let (own, home, known) = (self.own(view)?, home_position(view)?, epoch::in_force(view));
        let (is_related, own, home) = (own.history == home.history, own.tally, home.tally);
        if is_related && home.fork < own.fork && own.fork < known.start().counter {
            // This data comes from a datacenter that was made the home by force, and was then
            // overruled by the current home. So all writes since that forced change are missing at
            // the home.
            return Some((known, own.writes.saturating_sub(own.fork_writes)));
        }
        let epoch = Term {
            counter: home.fork,
            leader: 0,
        }
        .epoch();
        (own.fork < home.fork).then_some((epoch, own.writes.saturating_sub(home.fork_writes)))
    }

    fn has_own_data(&self, view: &View) -> bool {
        let is_unrelated = self.own(view).is_some_and(|own| {
            own.unconfirmed > 0
                || own.history == 0
                || home_position(view).is_some_and(|home| home.history != own.history)
        });
        // Data that a forced change of home has left behind counts even if its count of writes is
        // 0, because a second forced change resets that count.
        is_unrelated || self.writes_past_fork(view).is_some()
    }

    /// Returns the name of the current home, if the settings or a connection to that datacenter
    /// have supplied it.
    pub(crate) fn name_of_home(&self, view: &View) -> Option<String> {
        let (known, desired) = (epoch::in_force(view), view.home()?);
        let seen = self.by_name.iter().find(|(_, it)| it.id == known.home);
        let is_desired = !known.is_named() || known.home == desired.epoch().home;
        seen.map(|(name, _)| name.as_str())
            .or(is_desired.then_some(desired.name()))
            .map(str::to_owned)
    }

    pub(crate) fn facts(&self, view: &View) -> Option<HomeFacts> {
        view.home()?;
        let known = epoch::in_force(view);
        let role = match epoch::mandate(view) {
            Some(_) if epoch::is_sealed(view) => HomeRole::HandingOver,
            Some(_) => HomeRole::Home,
            None if epoch::claim(view)
                .is_some_and(|it| it.number > known.number || it == known) =>
            {
                HomeRole::TakingOver
            }
            None => HomeRole::Following,
        };
        let remotes = self.by_name.iter().map(|(name, it)| RemoteFacts {
            datacenter: name.clone(),
            silent_seconds: (!is_heard(view, it))
                .then(|| view.now.since_start.saturating_sub(it.at).as_secs()),
            epoch: it.epoch,
            lag: lag(view, it),
            store_rank: Modules::split_rank(it.store_rank).0,
            store_modules: Modules::split_rank(it.store_rank).1,
            knows_databases: it.layout.peers_know_databases,
            first_group: it.layout.first_group,
            is_ahead: it
                .position
                .zip(view.position())
                .is_some_and(|(other, own)| {
                    other.history == own.history && other.tally.writes > own.tally.writes
                }),
        });
        Some(HomeFacts {
            role,
            epoch: known,
            last_write_at: self.own(view).map_or(0, |it| it.tally.written_at),
            has_own_data: epoch::mandate(view).is_none() && self.has_own_data(view),
            has_other_base: reading::needs_copy(view) && reading::has_other_base(view),
            misses_datacenter: view.role.reader().is_some() && reading::misses_datacenter(view),
            undelivered: self.undelivered,
            remotes: remotes.collect(),
            local_writes: None,
        })
    }
}

fn is_heard(view: &View, seen: &Observation) -> bool {
    view.remotes
        .channels()
        .any(|it| it.datacenter() == seen.id && it.peer().heard().is_some())
}

fn oldest_store(view: &View, datacenter: DatacenterId) -> Option<u64> {
    view.remotes
        .channels()
        .filter(|it| it.datacenter() == datacenter)
        .filter_map(|it| Some(it.peer().heard()?.state.store_rank()))
        .filter(|rank| *rank > 0)
        .min()
}

fn home_position(view: &View) -> Option<OrderPosition> {
    reading::sources(view)
        .filter(|it| it.serves())
        .filter_map(Channel::position)
        .max_by_key(|it| it.elected)
}

fn lag(view: &View, seen: &Observation) -> Option<RemoteLag> {
    let (own, other) = (view.position()?, seen.position?);
    let home = epoch::in_force(view).home;
    let is_home = home == view.remotes.own();
    let (ahead, behind) = if is_home {
        (own.tally, other.tally)
    } else {
        (other.tally, own.tally)
    };
    if own.history != other.history || !is_home && home != seen.id {
        return None;
    }
    let shared = if behind.fork < ahead.fork {
        behind.writes.min(ahead.fork_writes)
    } else {
        behind.writes
    };
    let millis = view
        .now
        .unix_millis
        .saturating_sub(seen.in_sync_at.max(behind.written_at));
    let bytes = ahead.bytes.saturating_sub(behind.bytes);
    let size = match view.config.desired?.backlog {
        BacklogSize::OnVolume(size @ 1..) => size,
        BacklogSize::InMemory(size) => size.max(LOG_BYTES),
        _ => LOG_BYTES,
    };
    let (writes, is_heard) = (ahead.writes.saturating_sub(shared), is_heard(view, seen));
    let is_in_sync = writes == 0 && (is_home || is_heard);
    let left = (size.saturating_sub(bytes).saturating_mul(millis) / 1000).checked_div(bytes);
    Some(RemoteLag {
        writes,
        millis: if is_in_sync { 0 } else { millis },
        backlog_percent: is_home.then(|| bytes.saturating_mul(100) / size),
        overflow_seconds: left.filter(|_| is_home && !is_heard && !is_in_sync),
    })
}
