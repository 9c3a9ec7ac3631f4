//! Keeps the state of a *channel*: a replication connection to one replica in another datacenter.
//! Both ends behave alike, whichever has opened the connection.

use dynomite_protocol::home::{DatacenterId, Epoch};
use dynomite_protocol::order::{LogIndex, OrderPosition, Term};

use super::stream::Stream;
use crate::group::Peer;
use crate::interface::{Attempt, CallerId, NodeId, Now, Protections};
use crate::limits::{
    BEACON_INTERVAL_TICKS, BEACON_TIMEOUT_TICKS, CHANNEL_TIMEOUT_TICKS, MESSAGE_BYTES,
};
use crate::log::{Log, Run};
use crate::message::{Beacon, Body, LayoutNote, PeerState, Status, Subscribe};
use crate::output::Outbox;
use crate::volume::Volume;

#[derive(Debug, Clone)]
pub(crate) struct Channel {
    caller: CallerId,
    name: String,
    datacenter: DatacenterId,
    peer: Peer,
    /// The last beacon (heartbeat between datacenters) that has arrived, and the last beacon that
    /// was sent.
    heard: Beacon,
    said: (PeerState, Beacon),
    stream: Option<Stream>,
}

impl Channel {
    pub(super) fn new(caller: CallerId, name: &str) -> Self {
        Self {
            caller,
            name: name.to_owned(),
            datacenter: DatacenterId::of(name),
            peer: Peer::behind(caller),
            heard: Beacon::default(),
            said: Default::default(),
            stream: None,
        }
    }

    pub(crate) fn caller(&self) -> CallerId {
        self.caller
    }

    /// The name of the other replica's datacenter.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn datacenter(&self) -> DatacenterId {
        self.datacenter
    }

    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the log position that the other replica's store has reached, if that replica is
    /// reachable.
    pub(crate) fn position(&self) -> Option<OrderPosition> {
        Some(OrderPosition {
            tally: self.heard.tally,
            ..self.peer.heard()?.position?
        })
    }

    /// Whether the other replica is reachable, is in the home, and can get operations executed.
    pub(crate) fn serves(&self) -> bool {
        self.heard.serves && self.peer.heard().is_some()
    }

    /// If the other replica's datacenter asks to become the home, returns the requested epoch. An
    /// epoch is a number that increases with each change of home.
    pub(crate) fn asked_epoch(&self) -> Option<Epoch> {
        self.peer
            .heard()
            .and(self.heard.asks)
            .map(Term::epoch)
            .filter(|it| it.home == self.datacenter)
    }

    pub(crate) fn hears_others_than(&self, datacenters: u64) -> bool {
        self.heard.hears & !datacenters != 0
    }

    pub(super) fn is_dead(&self) -> bool {
        self.peer.silent_ticks() >= CHANNEL_TIMEOUT_TICKS
    }

    pub(crate) fn note_bytes(&mut self) {
        self.peer.note_bytes();
    }

    pub(crate) fn tick(&mut self, ticks: u32) {
        self.peer.tick(BEACON_TIMEOUT_TICKS, Protections::default());
        self.stream.iter_mut().for_each(Stream::tick);
        if ticks.is_multiple_of(BEACON_INTERVAL_TICKS) {
            self.peer.owe_status();
        }
    }

    pub(crate) fn handle_beacon(
        &mut self,
        now: Now,
        own_id: NodeId,
        beacon: Beacon,
        status: Status,
    ) {
        self.stream.take_if(|it| it.attempt() != beacon.reads);
        if let (Some(stream), Some(position)) = (&mut self.stream, &status.position) {
            stream.confirm(position.last);
        }
        self.heard = beacon;
        self.peer.handle_status(now, own_id, status);
    }

    /// Sends a beacon (a heartbeat between datacenters) if something has changed, or the interval
    /// has passed. The beacons of a replica outside the home also acknowledge the entries that it
    /// has applied, so that the home may send more.
    pub(crate) fn send_beacon(
        &mut self,
        now: Now,
        (state, beacon): (PeerState, Beacon),
        layout: LayoutNote,
        log: Option<&Log>,
        applied: LogIndex,
        out: &mut Outbox,
    ) {
        let tally = self.said.1.tally;
        let has_read = beacon.reads != Attempt::NONE
            && beacon.tally.bytes.abs_diff(tally.bytes) >= MESSAGE_BYTES as u64;
        let has_news = has_read || self.said != (state, Beacon { tally, ..beacon });
        let Some(common) = self.peer.next_status(now, has_news, log) else {
            return;
        };
        self.said = (state, beacon);

        let status = Status {
            state,
            position: log.map(|it| it.position_at(applied)),
            layout,
            joined: self.stream_attempt().unwrap_or(Attempt::NONE),
            ..common
        };
        out.relay(self.caller, Body::Beacon(Box::new((beacon, status))));
    }

    pub(crate) fn begin_stream(&mut self, request: Subscribe) {
        self.stream = Some(Stream::new(self.caller, request));
    }

    /// Stops sending entries to the other replica. That replica sees this in the next heartbeat,
    /// and sends all its operations again.
    pub(crate) fn end_stream(&mut self) {
        if self.stream.take().is_some() {
            self.peer.owe_status();
        }
    }

    pub(crate) fn stream_attempt(&self) -> Option<Attempt> {
        self.stream.as_ref().map(Stream::attempt)
    }

    pub(super) fn hurry(&mut self) {
        self.stream.iter_mut().for_each(Stream::hurry);
    }

    /// Sends the next committed entries to the other replica, if it has subscribed. Without a log
    /// to send from, the subscription ends.
    pub(crate) fn send_entries(
        &mut self,
        log: Option<&Log>,
        applied: LogIndex,
        volume: Option<&mut Volume>,
        out: &mut Outbox,
    ) {
        match log.zip(self.stream.as_mut()) {
            Some((log, stream)) => stream.send(log, applied, volume, out),
            None => self.end_stream(),
        }
    }

    pub(crate) fn handle_backlog(&mut self, run: Run, out: &mut Outbox) {
        if let Some(stream) = &mut self.stream {
            stream.handle_backlog(run, out);
        }
    }
}
