//! Answers a follower's `Join` at the leader. The follower may have uncommitted entries that the
//! leader does not have. The leader then replays their `DC_ONE` writes (a [`merge`]), and sends its
//! own values of their keys (a [`repair`]).

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use super::Leader;
use super::progress::Progress;
use crate::driver::Driver;
use crate::group::{Group, Peer};
use crate::interface::{Attempt, Incarnation, Now, PeerId, Protection, Protections};
use crate::log::{Entry, Log};
use crate::merge::{self, Hints, Step, Suffix};
use crate::message::{Body, Join, Welcome};
use crate::output::Outbox;
use crate::repair;
use crate::store::{Dialect as _, DumpLimit, EffectFormat, Failure, Store};

/// A follower's `Join` whose answer waits for the leader's store. The store must first replay the
/// follower's uncommitted writes, or read the values that undo them.
#[derive(Debug, Clone)]
pub(super) struct Repair {
    join: Join,
    peer: PeerId,
    /// The follower's uncommitted entries, until the leader has replayed their writes.
    suffix: Option<Suffix>,
    awaits_values: bool,
    /// The leader's last index when it asked its store for the values.
    dumped_at: Option<LogIndex>,
}

impl Leader {
    pub(crate) fn handle_join<S: Store>(
        &mut self,
        store: &S,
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
        self.unanswered
            .insert(Some(peer.id()), std::mem::take(&mut join.unanswered));
        // Do not replay the follower's writes if the log is sealed for a switchover to another
        // datacenter, because a sealed log accepts no writes.
        let is_sealed = self.term.heir().is_some();
        let unknown = S::Dialect::error(Failure::UnknownOutcome);
        let suffix = Suffix::take(store.effect_format(), &mut join, shift, &unknown);
        if join.keys.is_empty() && (suffix.is_none() || is_sealed) {
            let until = if join.has_suffix { log.last() } else { common };
            self.welcome(&join, until, Some(Bytes::new()), log, out);
        } else if is_sealed {
            self.welcome(&join, common, None, log, out);
        } else {
            self.repairs.push_back(Repair {
                join,
                peer: peer.id(),
                suffix,
                awaits_values: false,
                dumped_at: None,
            });
        }
    }

    /// Handles the values of keys that the leader has requested from a joining replica, in order to
    /// take over that replica's uncommitted writes.
    pub(crate) fn handle_values(
        &mut self,
        format: &dyn EffectFormat,
        peer: &Peer,
        attempt: Attempt,
        values: &Bytes,
    ) {
        let mut repairs = self.repairs.iter_mut();
        if let Some(repair) = repairs.find(|it| it.join.attempt == attempt)
            && let Some(suffix) = &mut repair.suffix
        {
            suffix.set_values(
                format,
                &format.shifted(values, peer.clock_shift().unwrap_or(0)),
            );
            repair.awaits_values = false;
        }
    }

    /// Advances the work for each follower whose keys need the leader's values. Returns false while
    /// clients' requests must wait, because that work needs an idle store whose changes are all in
    /// the log.
    pub(crate) fn prepare_repairs<S: Store>(
        &mut self,
        (now, group): (Now, &Group),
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
        let is_due = |it: &Repair| it.dumped_at.is_none() && !it.awaits_values;
        if !self.repairs.iter().any(is_due) {
            return self.repairs.iter().all(|it| it.dumped_at.is_none());
        }
        if !driver.store().is_idle() {
            return false;
        }
        let hints = self.hints::<S>(protections);
        let limit = if self.is_recently_heard(now, group) {
            DumpLimit::Quick
        } else {
            DumpLimit::Full
        };
        for repair in self.repairs.iter_mut().filter(|it| is_due(it)) {
            let (attempt, common) = (repair.join.attempt, repair.join.common);
            if driver.store().is_idle()
                && let Some(mut suffix) = repair.suffix.take()
                // Replay the follower's writes only if the log has all entries since `common`,
                // because conflicts cannot be found otherwise. Without those entries, the follower
                // is told to make a full copy.
                && log.reaches(common)
            {
                match merge::next_step(format, log.after(common.number), &mut suffix, &hints) {
                    Step::Merge(merge) => driver.merge(merge),
                    Step::Ask(keys) => {
                        // Keep the follower's entries and check them again when the values arrive,
                        // because clients' requests continue meanwhile.
                        out.send(repair.peer, Body::Wanted(attempt, keys));
                        (repair.suffix, repair.awaits_values) = (Some(suffix), true);
                        continue;
                    }
                }
            }
            if !driver.store().is_idle() {
                return false;
            }
            let damaged = repair::damaged_keys(format, log, &repair.join);
            repair.dumped_at = Some(log.last());
            driver
                .store_mut()
                .dump(attempt.0, damaged.into_iter(), limit);
        }
        self.repairs.iter().all(|it| it.dumped_at.is_none())
    }

    fn hints<S: Store>(&self, protections: Protections) -> Hints {
        let joining = self.repairs.iter().filter(|it| it.dumped_at.is_none());
        let waiting = joining.filter_map(|it| self.unanswered.get(&Some(it.peer)));
        Hints {
            unanswered: self.unanswered.values().flatten().copied().collect(),
            still_waiting: waiting.flatten().map(|it| it.0).collect(),
            unknown: S::Dialect::error(Failure::UnknownOutcome),
            finds_shared_requests: protections.has(Protection::SharedRequests),
        }
    }

    /// Handles the values of keys that the leader's store has read for a follower. If that
    /// follower's store had rejected a command, returns the log entry that carries the values.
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

    /// Replies to a `Join` with the entries up to `until`. `values` undo the follower's uncommitted
    /// entries: they are the leader's values of the affected keys as of `until`.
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
            let lacks = join.lacks.filter(|(_, first)| log.committed() < *first);
            welcome.earlier = lacks.and_then(|(committed, first)| log.earlier(committed, first));
            follower.note_welcome(until);
        } else {
            welcome.too_large = true;
            self.forget(peer);
        }
        out.send(peer, Body::Welcome(Box::new(welcome)));
    }
}
