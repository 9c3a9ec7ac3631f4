//! Remembers which client has read which key, and decides when keys are invalidated.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};

use super::{Tracking, TrackingMode};
use crate::command::{self, Access, Class, Command};
use crate::engine::Engine;
use crate::limits::{
    BOOKKEEPING_BYTES, MAX_OUTPUT_BYTES, MAX_TRACKED_BYTES, SUBSCRIBE_PATIENCE, UNREPORTED_CACHE,
};
use crate::link::Link;
use crate::now::Now;
use crate::output::{Conn, LinkId, SessionId};
use crate::parked_clients::Parked;
use crate::peer_notice::Notice;
use crate::request_plan::RequestPlan;
use crate::session::Session;

/// The keys that a client may cache after this request. Any script may read its keys.
pub(crate) fn read_keys(command: &Command, request: &Request) -> Vec<Bytes> {
    let reads = command.access == Access::Read || command.class == Class::Script;
    let keys = command::all_keys_of(command, request).filter(|_| reads);
    // Copies, because a slice would keep the whole receive buffer alive.
    let copy = |at| Bytes::copy_from_slice(request.arg(at));
    keys.into_iter().flatten().map(copy).collect()
}

/// An invalidation of these keys; without keys, of all.
fn invalidation(keys: &[Bytes], resp3: bool) -> Bytes {
    let mut out = BytesMut::from(if resp3 {
        ">2\r\n$10\r\ninvalidate\r\n"
    } else {
        "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"
    });
    match (keys.len(), resp3) {
        (0, true) => out.extend_from_slice(b"_\r\n"),
        (0, false) => out.extend_from_slice(b"$-1\r\n"),
        _ => write::strings(&mut out, keys),
    }
    out.freeze()
}

impl Engine {
    pub(super) fn tracking_of(&self, id: SessionId) -> Option<&Tracking> {
        self.client(id)?.tracking.as_deref()
    }

    fn tracks_reads(&self, id: SessionId) -> bool {
        self.tracking_of(id)
            .is_some_and(|it| it.mode != TrackingMode::Broadcast)
    }

    fn nodes_of_datacenter(&self) -> impl Iterator<Item = LinkId> + '_ {
        let is_local =
            |id: &LinkId| *id == LinkId::STORE || self.link(*id).is_some_and(Link::is_counted);
        self.link_ids().filter(is_local)
    }

    /// Whether every node that answers reads reports its changes.
    fn has_all_reports(&self) -> bool {
        self.nodes_of_datacenter()
            .all(|id| self.tracker.reporting.contains(&id) || !self.is_trusted(id))
    }

    fn ask_for_reports(&mut self, now: Now, wants: bool) {
        if std::mem::replace(&mut self.tracker.is_asking, wants) != wants {
            self.tracker.reporting.clear();
            for node in self.nodes_of_datacenter().collect::<Vec<_>>() {
                self.notify(now, node, Notice::Track(wants));
            }
        }
    }

    /// Asks a peer for reports over a new connection.
    pub(crate) fn announce_tracking(&mut self, now: Now, peer: LinkId) {
        if self.tracker.is_asking {
            self.notify(now, peer, Notice::Track(true));
        }
    }

    /// The client waits for the reports to begin. Their beginning would invalidate its first reads.
    pub(super) fn begin_tracking(
        &mut self,
        now: Now,
        id: SessionId,
        tracking: Tracking,
    ) -> RequestPlan {
        self.ask_for_reports(now, true);
        if tracking.mode == TrackingMode::Broadcast {
            self.tracker.by_prefix.insert(id);
        }
        if let Some(client) = self.client_mut(id) {
            client.tracking = Some(Box::new(tracking));
        }
        if !self.tracker.clients.insert(id) || self.has_all_reports() {
            return RequestPlan::Answer(write::OK);
        }
        let waiting = (
            self.sessions[id].newest(),
            now.since_start + SUBSCRIBE_PATIENCE,
        );
        self.tracker.starting.insert(id, waiting);
        self.park(id, Parked::Answers);
        RequestPlan::Later
    }

    fn confirm_tracking(&mut self, until: Duration) {
        let starting = self.tracker.starting.extract_if(.., |_, it| it.1 <= until);
        for (id, (sequence, _)) in starting.collect::<Vec<_>>() {
            self.answer(id, sequence, write::OK);
        }
    }

    pub(crate) fn end_tracking(&mut self, id: SessionId) {
        let tracking = self.client_mut(id).and_then(|it| it.tracking.take());
        if tracking.is_some() {
            self.tracker.clients.remove(&id);
            self.tracker.by_prefix.remove(&id);
            self.tracker.starting.remove(&id);
        }
    }

    /// Remembers the keys of a request outside a transaction, before any store reads them.
    pub(crate) fn track_request(&mut self, id: SessionId, command: &Command, request: &Request) {
        let tracking = self.client_mut(id).and_then(|it| it.tracking.as_mut());
        let Some(tracking) = tracking.filter(|_| command.name != "client") else {
            return;
        };
        let is_exception = std::mem::take(&mut tracking.caching);
        if (tracking.mode == TrackingMode::OptIn) == is_exception {
            self.track_keys(id, read_keys(command, request));
        }
    }

    pub(crate) fn track_keys(&mut self, id: SessionId, keys: Vec<Bytes>) {
        if !self.tracks_reads(id) {
            return;
        }
        for key in keys {
            let (bytes, read) = (key.len() + BOOKKEEPING_BYTES, (key, id));
            if self.tracker.reads.insert(read.clone()) {
                self.tracker.bytes += bytes;
            }
            while self.tracker.bytes > MAX_TRACKED_BYTES {
                // Evicting a neighbour of the new key spreads evictions as the reads are spread.
                let reads = &self.tracker.reads;
                let next = reads.range(&read..).nth(1).or(reads.first());
                let Some(evicted) = next.cloned() else { break };
                self.tracker.forget(&evicted);
                self.invalidate_read(evicted);
            }
        }
    }

    /// A node's reports begin or end. Changes before the beginning and after the end are unknown.
    pub(crate) fn take_reporting(&mut self, node: LinkId, reports: bool) {
        let had_reports = self.tracker.reporting.remove(&node);
        if reports && self.tracker.is_asking {
            self.tracker.reporting.insert(node);
        }
        if reports || had_reports {
            self.take_changed(&[]);
        }
        if self.has_all_reports() {
            self.confirm_tracking(Duration::MAX);
        }
    }

    /// These keys have changed in a store; without keys, all.
    pub(crate) fn take_changed(&mut self, keys: &[Bytes]) {
        if keys.is_empty() {
            (self.tracker.reads, self.tracker.bytes) = Default::default();
            for id in self.tracker.clients.clone() {
                self.invalidate(id, &[]);
            }
            return;
        }
        for key in keys {
            // The default id is greater than the id of any session.
            let last = (key.clone(), SessionId::default());
            let reads = self.tracker.reads.range(..=last).rev();
            let reads = reads.take_while(|(read, _)| read == key).cloned();
            for read in reads.collect::<Vec<_>>() {
                // On another connection the invalidation may overtake a read that has not run yet.
                let is_busy = self
                    .sessions
                    .get(read.1)
                    .is_some_and(|it| it.in_flight() > 0);
                if !is_busy
                    || self
                        .tracking_of(read.1)
                        .is_none_or(|it| it.redirect.is_none())
                {
                    self.tracker.forget(&read);
                }
                self.invalidate_read(read);
            }
        }
        for id in self.tracker.by_prefix.clone() {
            let prefixes = self.tracking_of(id).map(|it| it.prefixes.clone());
            for prefix in prefixes.unwrap_or_default() {
                let matching = keys.iter().filter(|key| key.starts_with(&prefix));
                let matching = matching.filter(|key| self.may_see_key(id, key));
                let matching: Vec<Bytes> = matching.cloned().collect();
                if !matching.is_empty() {
                    self.invalidate(id, &matching);
                }
            }
        }
    }

    /// The client may have changed to broadcast mode since its read.
    fn invalidate_read(&mut self, (key, id): (Bytes, SessionId)) {
        if self.tracks_reads(id) {
            self.invalidate(id, &[key]);
        }
    }

    fn invalidate(&mut self, id: SessionId, keys: &[Bytes]) {
        let tracking = self.tracking_of(id);
        let Some(tracking) = tracking.filter(|_| !self.tracker.starting.contains_key(&id)) else {
            return;
        };
        let (target, number) = tracking.redirect.unwrap_or((id, 0));
        let (target, message) = match self.client(target) {
            Some(it) if it.resp3 || target != id && !it.subscriptions.is_empty() => {
                (target, invalidation(keys, it.resp3))
            }
            None if self.client(id).is_some_and(|it| it.resp3) => {
                let broken = format!(">2\r\n$21\r\ntracking-redir-broken\r\n:{number}\r\n");
                (id, broken.into())
            }
            _ => return,
        };
        let session = self.sessions.get_mut(target);
        let Some(session) = session.filter(|it| !it.closing && !it.is_gone) else {
            return;
        };
        let most = (session.unread() > MAX_OUTPUT_BYTES).then_some(MAX_OUTPUT_BYTES);
        if let Some(limit) = self.enforced.exceeded_by(session).or(most) {
            return self.give_up_reader(target, limit);
        }
        session.push_invalidation(&message);
        session.count_unread(&mut self.unread_bytes);
        self.list(Conn::Session(target));
    }

    pub(crate) fn tick_tracking(&mut self, now: Now) {
        self.connect_reporter();
        if self.tracker.clients.is_empty() {
            (self.tracker.reads, self.tracker.bytes) = Default::default();
            return self.ask_for_reports(now, false);
        }
        if now.since_start >= self.tracker.next_drop && !self.has_all_reports() {
            self.tracker.next_drop = now.since_start + UNREPORTED_CACHE;
            self.take_changed(&[]);
        }
        self.confirm_tracking(now.since_start);
    }
}

impl Session {
    /// Sends an invalidation behind all answers that the client may cache.
    fn push_invalidation(&mut self, message: &Bytes) {
        let blocked = matches!(self.parked.as_deref(), Some(Parked::Blocked(_)));
        let earlier = self.in_flight().saturating_sub(blocked.into());
        self.push_behind(earlier as u64, message);
    }
}
