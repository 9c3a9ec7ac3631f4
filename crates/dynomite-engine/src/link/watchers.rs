//! Chooses which peers an idle node probes, so that its CPU use does not grow with the size of the
//! ring.
//!
//! Every node *watches* its store, the other replicas of its token, and the next node of its rack.
//! Each second, an idle node probes only these peers, and one other peer in rotation. If a watched
//! link seems to have failed, the node sends an *alarm* to all nodes. That ends their idleness, so
//! each node probes the suspect peer itself.

use std::time::Duration;

use super::{Ability, Link, Links, Notice};
use crate::interface::{LinkId, Now};
use crate::limits::{ALARM_DELAY, PROBE_INTERVAL};

#[derive(Debug, Default)]
pub(super) struct Watchers {
    watched: Vec<LinkId>,
    next_alarm: Duration,
    /// Set while the node is idle: the few links that each timer tick checks, and the time until
    /// which this selection is valid.
    attended: Option<(Vec<LinkId>, Duration)>,
}

impl Link {
    fn is_in_doubt(&self, now: Duration) -> bool {
        !self.is_trusted()
            || self
                .unanswered_since()
                .is_some_and(|it| now >= it + ALARM_DELAY)
    }
}

impl Links {
    pub(super) fn choose_watched(&mut self, rack: &str) {
        let peers = || {
            let local = self.iter().filter(|(_, link)| link.same_dc);
            local.filter_map(|(id, link)| Some((id, link.peer()?)))
        };
        let next = peers()
            .filter(|(_, it)| it.rack == rack)
            .min_by_key(|(_, it)| it.token.0.wrapping_sub(self.own_token.0));
        let replicas = peers().filter(|(_, it)| it.token == self.own_token);
        let peers = replicas.chain(next).map(|(id, _)| id);
        self.watchers.watched = peers.chain([LinkId::STORE]).collect();
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.watchers.attended.is_some()
    }

    pub(crate) fn end_idleness(&mut self) {
        self.watchers.attended = None;
    }

    /// Selects the few links that an idle node checks, and renews the selection once per probe
    /// interval. Call this in each timer tick of an idle node.
    pub(crate) fn stay_idle(&mut self, now: Now) {
        let (now, watchers) = (now.since_start, &self.watchers);
        if matches!(watchers.attended, Some((_, until)) if now < until) {
            return;
        }
        let (mut links, others): (Vec<_>, Vec<_>) = self.iter().partition(|(id, link)| {
            !link.is_counted() || !link.in_flight.is_empty() || watchers.watched.contains(id)
        });
        links.extend(others.into_iter().min_by_key(|(_, link)| link.last_probe));
        let ids = links.into_iter().map(|(id, _)| id).collect();
        self.watchers.attended = Some((ids, now + PROBE_INTERVAL));
    }

    /// The links that a timer tick checks: a selection while the node is idle, otherwise all links.
    pub(super) fn attended(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        let few = self.watchers.attended.iter().flat_map(|(ids, _)| ids);
        let all = (!self.is_idle()).then(|| self.iter());
        few.filter_map(|id| Some((*id, self.get(*id)?)))
            .chain(all.into_iter().flatten())
    }

    /// Whether this node may become idle. The store and the checked peers of this datacenter must
    /// be serving, and those peers must be able to send alarms about failed nodes.
    pub(crate) fn allow_idleness(&self, now: Now) -> bool {
        let mut local = self.attended().filter(|(_, link)| link.same_dc);
        local.all(|(id, link)| {
            !link.is_in_doubt(now.since_start)
                && (id == LinkId::STORE || link.is_able(Ability::Alarms))
        })
    }

    pub(crate) fn await_answers(&self) -> bool {
        self.attended().any(|(_, link)| !link.in_flight.is_empty())
    }

    pub(crate) fn doubt_watched_link(&self, now: Now) -> bool {
        let mut watched = self.watchers.watched.iter().filter_map(|id| self.get(*id));
        watched.any(|link| link.is_in_doubt(now.since_start))
    }

    /// Tells all peers that a node may have failed, at most once per probe interval. That is
    /// enough, because one alarm keeps the peers probing for longer than that interval.
    pub(crate) fn send_alarm(&mut self, now: Now) {
        if now.since_start < self.watchers.next_alarm {
            return;
        }
        self.watchers.next_alarm = now.since_start + PROBE_INTERVAL;
        for id in self.ids_where(|link| link.is_trusted() && link.is_able(Ability::Alarms)) {
            self.notify(now, id, Notice::Alarm);
        }
    }
}
