//! The leader's answers to replicas that ask to follow, with a [`repair`] where one is needed.

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use super::Leader;
use super::progress::Progress;
use crate::driver::Driver;
use crate::group::Peer;
use crate::interface::{Attempt, Incarnation, Now, Protection, Protections};
use crate::log::{Entry, Log};
use crate::message::{Body, Join, Welcome};
use crate::output::Outbox;
use crate::repair;
use crate::store::{Dialect, EffectFormat, Failure, Store};

/// A request to join that needs the leader's store.
#[derive(Debug, Clone)]
pub(super) struct Repair {
    join: Join,
    /// The leader's last entry when the values were asked for.
    dumped_at: Option<LogIndex>,
}

impl Leader {
    pub(crate) fn handle_join(
        &mut self,
        format: &dyn EffectFormat,
        peer: &Peer,
        mut join: Join,
        log: &Log,
        out: &mut Outbox,
    ) {
        let Some(shift) = peer.clock_shift() else {
            return;
        };
        if join.term != self.term || !peer.is_connected() || !log.reaches(join.common) {
            return;
        }
        let common = join.common.number;
        self.forget(peer.id());
        self.followers
            .push(Progress::new(peer.id(), join.attempt, common));
        if join.keys.is_empty() {
            let until = if join.has_suffix { log.last() } else { common };
            self.welcome(&join, until, Some(Bytes::new()), log, out);
        } else if self.term.heir().is_some() {
            // A repair may write, and nothing is written after a seal.
            self.welcome(&join, common, None, log, out);
        } else {
            join.acknowledged = format.shifted(&join.acknowledged, shift);
            self.repairs.push_back(Repair {
                join,
                dumped_at: None,
            });
        }
    }

    /// Takes the next step of each repair. Returns false while requests must wait for a repair: it
    /// needs a log that has all effects of the store.
    pub(crate) fn prepare_repairs<S: Store>(
        &mut self,
        now: Now,
        log: &Log,
        driver: &mut Driver<S>,
        tickets: &mut Incarnation,
        out: &mut Outbox,
        protections: Protections,
    ) -> bool {
        let store = driver.store_mut();
        if !self.repair_requests.prepare(now, log, store, tickets, out) {
            return false;
        }
        let format = driver.store().effect_format();
        self.repairs.retain(|repair| {
            self.followers
                .iter()
                .any(|it| it.attempt() == repair.join.attempt)
        });
        for Repair { join, dumped_at } in
            self.repairs.iter_mut().filter(|it| it.dumped_at.is_none())
        {
            if driver.store().is_idle() && !join.acknowledged.is_empty() {
                let acknowledged = std::mem::take(&mut join.acknowledged);
                if !protections.has(Protection::SharedRequests) {
                    join.executed.clear();
                }
                let merged = <S::Dialect as Dialect>::error(Failure::UnknownOutcome);
                let merge = repair::merge(format, log, join, &acknowledged, &merged);
                let mut origins = std::mem::take(&mut join.origins);
                origins.retain(|(origin, id)| *id > log.last_id(*origin));
                driver.merge(&merge, origins);
            }
            if !driver.store().is_idle() {
                return false;
            }
            let damaged = repair::damaged_keys(format, log, join);
            *dumped_at = Some(log.last());
            driver.store_mut().dump(join.attempt.0, damaged.into_iter());
        }
        true
    }

    /// Handles the values that the store has read. Returns the repair entry, if they were read for one.
    pub(crate) fn handle_dump(
        &mut self,
        now: Now,
        ticket: u64,
        values: Option<Bytes>,
        log: &Log,
        out: &mut Outbox,
    ) -> Option<Entry> {
        if self.repair_requests.awaits(ticket) {
            let entry = self.repair_requests.finish(now, values, log, out)?;
            self.note_entry(log.last() + 1, entry.bytes());
            return Some(entry);
        }
        let is_meant = |it: &Repair| it.join.attempt == Attempt(ticket);
        let at = self.repairs.iter().position(is_meant)?;
        let repair = self.repairs.remove(at)?;
        self.welcome(&repair.join, repair.dumped_at?, values, log, out);
        None
    }

    /// Sends the entries up to `until`, and the values that the suffix's keys have after them.
    fn welcome(
        &mut self,
        join: &Join,
        until: LogIndex,
        values: Option<Bytes>,
        log: &Log,
        out: &mut Outbox,
    ) {
        let mut followers = self.followers.iter_mut();
        let Some(follower) = followers.find(|it| it.attempt() == join.attempt) else {
            return;
        };
        let peer = follower.peer();
        let mut welcome = Welcome {
            attempt: join.attempt,
            history: log.history(),
            ..Welcome::default()
        };
        if let Some(values) = values.filter(|_| log.reaches(join.common)) {
            let entries = log.between(join.common.number, until);
            (welcome.entries, welcome.values) = (entries.cloned().collect(), values);
            if join.copied_at > LogIndex::ZERO {
                welcome.origins = log.ids_up_to(join.copied_at).into_iter().collect();
            }
            welcome.earlier = join.lacks.and_then(|(committed, first)| {
                let after = committed.max(log.first());
                let entries: Vec<_> = log.between(after, first).cloned().collect();
                let is_useful = !entries.is_empty() && log.committed() < first;
                is_useful.then(|| (log.position_at(after), entries))
            });
            follower.note_welcome(until);
        } else {
            welcome.too_large = true;
            self.forget(peer);
        }
        out.send(peer, Body::Welcome(Box::new(welcome)));
    }
}
