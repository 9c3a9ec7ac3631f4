//! Remembers which client has read which key, for client-side caching, and sends the invalidation
//! messages.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};

use super::{Tracker, Tracking, TrackingMode};
use crate::command;
use crate::command::{Access, Class, Command};
use crate::feature::context::{Context, Correspondent as _};
use crate::interface::{LinkId, Now, SessionId};
use crate::job::RequestPlan;
use crate::limits::{
    BOOKKEEPING_BYTES, MAX_TRACKED_BYTES, SUBSCRIBE_TIMEOUT, UNREPORTED_CACHE_TTL,
};
use crate::link::{Links, Notice};
use crate::session::{Mode, Parked};

/// The keys that a client may cache after this request. A script's declared keys are included,
/// because any script may read them.
pub(crate) fn read_keys(command: &Command, request: &Request) -> Vec<Bytes> {
    let reads = command.access == Access::Read || command.class == Class::Script;
    let keys = command::key_args(command, request).filter(|_| reads);
    // Copy the keys, because a slice would keep the whole receive buffer alive.
    keys.map(Bytes::copy_from_slice).collect()
}

/// The keys that a request may change immediately. A blocking command has no such keys.
pub(crate) fn written_keys(command: &Command, request: &Request) -> Vec<Bytes> {
    let writes = command.access == Access::Write && !command.blocks(request);
    let keys = command::key_args(command, request).filter(|_| writes);
    keys.map(Bytes::copy_from_slice).collect()
}

/// The invalidation message for these keys. An empty list invalidates all keys.
pub(super) fn invalidation(keys: &[Bytes], resp3: bool) -> Bytes {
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

fn nodes_of_datacenter(cx: &Context<'_>) -> Vec<LinkId> {
    cx.links
        .ids_where(|link| link.peer().is_none() || link.is_counted())
}

impl Tracker {
    fn tracks_reads(&self, id: SessionId) -> bool {
        self.clients
            .get(&id)
            .is_some_and(|it| it.mode != TrackingMode::Broadcast)
    }

    /// Whether every node that may answer reads is reporting its changed keys to this node.
    fn has_all_reports(&self, cx: &Context<'_>) -> bool {
        nodes_of_datacenter(cx)
            .into_iter()
            .all(|id| self.reporting.contains(&id) || !cx.is_trusted(id))
    }

    fn ask_for_reports(&mut self, cx: &mut Context<'_>, wants: bool) {
        if std::mem::replace(&mut self.is_asking, wants) != wants {
            self.reporting.clear();
            for node in nodes_of_datacenter(cx) {
                self.notify(cx, node, Notice::Track(wants));
            }
        }
    }

    /// Asks a newly connected peer to report its changed keys, if this node has tracking clients.
    pub(crate) fn announce(&self, now: Now, links: &mut Links, peer: LinkId) {
        if self.is_asking {
            links.notify(now, peer, Notice::Track(true));
        }
    }

    /// Turns `CLIENT TRACKING` on for a client. The answer waits until all nodes have begun to
    /// report changed keys. The start of these reports invalidates all keys, so an earlier answer
    /// would let it invalidate the client's first reads.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        tracking: Tracking,
    ) -> RequestPlan {
        self.ask_for_reports(cx, true);
        if let Some(target) = tracking
            .redirect
            .and_then(|it| cx.sessions.client_with_number(it.number))
        {
            cx.sessions.set_mode(target, Mode::RedirectTarget, true);
        }
        if tracking.mode == TrackingMode::Broadcast {
            self.by_prefix.insert(id);
        }
        cx.sessions.set_mode(id, Mode::Tracking, true);
        if self.clients.insert(id, tracking).is_some() || self.has_all_reports(cx) {
            return RequestPlan::Answer(write::OK);
        }
        let waiting = (
            cx.sessions.newest(id),
            cx.now.since_start + SUBSCRIBE_TIMEOUT,
        );
        self.starting.insert(id, waiting);
        cx.sessions.park(id, Parked::Answers);
        RequestPlan::Later
    }

    fn confirm_tracking(&mut self, cx: &mut Context<'_>, until: Duration) {
        let starting = self.starting.extract_if(.., |_, it| it.1 <= until);
        for (id, (sequence, _)) in starting.collect::<Vec<_>>() {
            cx.sessions.answer(id, sequence, write::OK);
        }
    }

    pub(crate) fn end(&mut self, cx: &mut Context<'_>, id: SessionId) {
        if self.clients.remove(&id).is_some() {
            cx.sessions.set_mode(id, Mode::Tracking, false);
            self.by_prefix.remove(&id);
            self.starting.remove(&id);
        }
    }

    /// Remembers which keys a tracking client is about to read, before any store reads them. This
    /// is for requests outside a transaction.
    pub(crate) fn track_request(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) {
        let tracking = self.clients.get_mut(&id);
        let Some(tracking) = tracking.filter(|_| command.name != "client") else {
            return;
        };
        let is_exception = std::mem::take(&mut tracking.caching);
        let is_cached = (tracking.mode == TrackingMode::OptIn) == is_exception;
        self.invalidate_own(cx, id, written_keys(command, request));
        if is_cached {
            self.track_keys(cx, id, read_keys(command, request));
        }
    }

    /// Invalidates the keys that a tracking client writes itself, right after the answer to the
    /// write, as Redis does. The store's report of the change may arrive later, and until then the
    /// client would read the old value from its cache.
    pub(crate) fn invalidate_own(&mut self, cx: &mut Context<'_>, id: SessionId, keys: Vec<Bytes>) {
        let tracking = self.clients.get(&id);
        let Some(tracking) = tracking.filter(|it| it.redirect.is_none() && !it.no_loop) else {
            return;
        };
        let prefixes = tracking.prefixes.clone();
        for key in keys {
            let read = (key, id);
            if self.reads.contains(&read) || prefixes.iter().any(|it| read.0.starts_with(it)) {
                self.forget(&read);
                self.invalidate(cx, id, &[read.0]);
            }
        }
    }

    pub(crate) fn track_keys(&mut self, cx: &mut Context<'_>, id: SessionId, keys: Vec<Bytes>) {
        if !self.tracks_reads(id) {
            return;
        }
        for key in keys {
            let (bytes, read) = (key.len() + BOOKKEEPING_BYTES, (key, id));
            if self.reads.insert(read.clone()) {
                self.bytes += bytes;
            }
            while self.bytes > MAX_TRACKED_BYTES {
                // Over the memory limit, stop tracking the entry that sorts after the new key, and
                // invalidate it. Evictions are then distributed over the keys in the same way as
                // reads.
                let reads = &self.reads;
                let next = reads.range(&read..).nth(1).or(reads.first());
                let Some(evicted) = next.cloned() else { break };
                self.forget(&evicted);
                self.invalidate_read(cx, evicted);
            }
        }
    }

    /// Records that a node has started or stopped reporting changed keys. Invalidates all cached
    /// keys, because changes may have been missed before the start or after the stop.
    pub(crate) fn take_reporting(&mut self, cx: &mut Context<'_>, node: LinkId, reports: bool) {
        let had_reports = self.reporting.remove(&node);
        if reports && self.is_asking {
            self.reporting.insert(node);
        }
        if reports || had_reports {
            self.take_changed(cx, &[]);
        }
        if self.has_all_reports(cx) {
            self.confirm_tracking(cx, Duration::MAX);
        }
    }

    /// Sends invalidations for these keys, which have changed in some store. An empty list means
    /// all keys.
    pub(crate) fn take_changed(&mut self, cx: &mut Context<'_>, keys: &[Bytes]) {
        if keys.is_empty() {
            (self.reads, self.bytes) = Default::default();
            for &id in self.clients.keys() {
                self.invalidate(cx, id, &[]);
            }
            return;
        }
        for key in keys {
            // Use the default `SessionId` as the end of the range, because it is greater than the
            // id of any real connection.
            let last = (key.clone(), SessionId::default());
            let reads = self.reads.range(..=last).rev();
            let reads = reads.take_while(|(read, _)| read == key).cloned();
            for read in reads.collect::<Vec<_>>() {
                // Keep tracking the key if the client has requests in flight and redirects its
                // invalidations to another connection. There the invalidation may arrive before one
                // of those reads has run, so the client needs another invalidation later.
                let is_busy = cx.sessions.in_flight(read.1) > 0;
                if !is_busy
                    || self
                        .clients
                        .get(&read.1)
                        .is_none_or(|it| it.redirect.is_none())
                {
                    self.forget(&read);
                }
                self.invalidate_read(cx, read);
            }
        }
        for &id in &self.by_prefix {
            let prefixes = self.clients.get(&id).map(|it| it.prefixes.clone());
            for prefix in prefixes.unwrap_or_default() {
                let matching = keys.iter().filter(|key| key.starts_with(&prefix));
                let matching = matching.filter(|key| cx.users.may_see_key(id, key));
                let matching: Vec<Bytes> = matching.cloned().collect();
                if !matching.is_empty() {
                    self.invalidate(cx, id, &matching);
                }
            }
        }
    }

    /// Invalidates a key that a client has read, unless the client has switched to broadcast mode
    /// since that read.
    fn invalidate_read(&self, cx: &mut Context<'_>, (key, id): (Bytes, SessionId)) {
        if self.tracks_reads(id) {
            self.invalidate(cx, id, &[key]);
        }
    }

    fn invalidate(&self, cx: &mut Context<'_>, id: SessionId, keys: &[Bytes]) {
        let tracking = self.clients.get(&id);
        let Some(tracking) = tracking.filter(|_| !self.starting.contains_key(&id)) else {
            return;
        };
        match tracking.redirect {
            Some(redirect) => redirect.invalidate(cx, id, keys),
            None if cx.sessions.is_in(id, Mode::Resp3) => {
                cx.sessions.push_invalidation(id, &invalidation(keys, true));
            }
            None => {}
        }
    }

    pub(crate) fn has_clients(&self) -> bool {
        !self.clients.is_empty()
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.connect_reporter(cx);
        if self.clients.is_empty() {
            (self.reads, self.bytes) = Default::default();
            return self.ask_for_reports(cx, false);
        }
        if cx.now.since_start >= self.next_drop && !self.has_all_reports(cx) {
            self.next_drop = cx.now.since_start + UNREPORTED_CACHE_TTL;
            self.take_changed(cx, &[]);
        }
        self.confirm_tracking(cx, cx.now.since_start);
    }
}
