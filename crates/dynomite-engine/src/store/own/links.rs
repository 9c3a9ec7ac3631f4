//! Manages the two connections of leader-based replication to the local store: one for commands,
//! and one for the store's replication stream.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_order::StoreEvent;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::Database;
use dynomite_protocol::order::DesiredOrder;
use dynomite_protocol::resp::Request;
use dynomite_protocol::store::StoreKind;

use super::replies::Expected;
use crate::buffer::inbox;
use crate::command::in_database;
use crate::interface::{Attempt, LinkId, Output, StoreTraffic};
use crate::store::fence::Fence;
use crate::store::pipe::{Adapter, StorePipe};
use crate::store::side_connection::{SideEvent, SideLink};

/// What an event on one of the connections has delivered.
pub(super) enum Arrival {
    Nothing,
    /// The event belongs to an old connection that the engine has already closed.
    Stale,
    Replies,
    Effects(BytesMut),
    Closed,
}

#[derive(Debug, Default)]
pub(in crate::store) struct StoreLinks {
    endpoint: Endpoint,
    /// The address at which the store connects to this engine as its replica.
    feed_at: Option<(String, u16)>,
    desired: DesiredOrder,
    commands: SideLink,
    /// All requests on the connection `commands` go through this pipe.
    pipe: StorePipe,
    effects: SideLink,
    inbox: BytesMut,
    expected: VecDeque<Expected>,
    /// The `PUBLISH` that marks the end of a batch of requests in the replication stream.
    marker: Request,
    /// How many end markers the store refused during a long script. They are sent again later.
    refused_markers: usize,
    events: VecDeque<StoreEvent>,
    outputs: Vec<Output>,
    traffic: StoreTraffic,
}

impl StoreLinks {
    pub(super) fn new(kind: StoreKind, endpoint: Endpoint, id: u64, fence: Fence) -> Self {
        Self {
            pipe: StorePipe::new(endpoint.clone(), LinkId::FIRST_ORDER_WATCH, fence).for_kind(kind),
            endpoint,
            commands: SideLink::new(LinkId::COMMANDS),
            effects: SideLink::new(LinkId::EFFECTS),
            marker: Request::from_args(&["PUBLISH", &format!("dynomite:{id:x}"), "x"]),
            ..Self::default()
        }
    }

    pub(super) fn connect(&mut self) {
        if self.commands.up.is_none() {
            self.commands.connect(&self.endpoint, &mut self.outputs);
        }
    }

    pub(super) fn reset(&mut self) {
        self.commands.disconnect(&mut self.outputs);
        self.effects.disconnect(&mut self.outputs);
        self.pipe.reset();
        (self.inbox, self.expected, self.refused_markers) = Default::default();
    }

    pub(in crate::store) fn set_feed_address(&mut self, address: (String, u16)) {
        self.feed_at = Some(address);
    }

    pub(in crate::store) fn feed_address(&self) -> Option<&(String, u16)> {
        self.feed_at.as_ref()
    }

    pub(super) fn set_desired(&mut self, desired: DesiredOrder) {
        self.desired = desired;
    }

    pub(in crate::store) fn has_home(&self) -> bool {
        self.desired.home.is_some()
    }

    pub(in crate::store) fn has_databases(&self) -> bool {
        self.desired.first_group.is_some()
    }

    /// Whether the ring is durable, so that the replica must know whether the store syncs each
    /// write to disk.
    pub(in crate::store) fn must_sync(&self) -> bool {
        self.desired.is_durable
    }

    pub(in crate::store) fn set_adapter(&mut self, adapter: Option<Adapter>) {
        self.pipe.set_adapter(adapter);
    }

    pub(super) fn traffic(&self) -> StoreTraffic {
        self.traffic
    }

    fn count_request(&mut self, request: &Bytes, expected: &Expected) {
        if let Some(is_write) = expected.is_write() {
            self.traffic.note_request(is_write, request.len());
        }
    }

    /// Sends a client's request.
    pub(super) fn send(&mut self, request: &Bytes, expected: Expected) {
        self.count_request(request, &expected);
        self.pipe.push(
            request,
            expected.is_write() == Some(false),
            expected.takes_resp3(),
            &mut self.commands.out,
        );
        self.expected.push_back(expected);
    }

    /// Sends a command unchanged. No marker for the end of its answer (fence) follows it, and it
    /// does not get the rewrites that clients' requests get for this kind of store.
    pub(super) fn send_as_it_is(&mut self, command: &Bytes, expected: Expected) {
        self.count_request(command, &expected);
        self.pipe.push_unfenced(command, &mut self.commands.out);
        self.expected.push_back(expected);
    }

    /// Sends `count` commands between `MULTI` and `EXEC`. They have one reply.
    pub(super) fn send_transaction(&mut self, commands: &Bytes, count: u64, expected: Expected) {
        self.count_request(commands, &expected);
        self.pipe
            .push_transaction(commands, count, &mut self.commands.out);
        self.expected.push_back(expected);
    }

    pub(in crate::store) fn ask_in_transaction(&mut self, commands: &Bytes, count: u64) {
        self.send_transaction(commands, count, Expected::Backend);
    }

    pub(super) fn ping(&mut self, expected: Expected) {
        self.send_as_it_is(&Bytes::from_static(b"*1\r\n$4\r\nPING\r\n"), expected);
    }

    /// Sends a command whose reply goes to the backend, the code for this kind of store.
    pub(in crate::store) fn ask<A: AsRef<[u8]>>(&mut self, words: &[A]) {
        self.ask_in(Database::ZERO, words);
    }

    pub(in crate::store) fn ask_in<A: AsRef<[u8]>>(&mut self, database: Database, words: &[A]) {
        let command = in_database(database, Request::from_args(words).raw().clone());
        self.send_as_it_is(&command, Expected::Backend);
    }

    /// Sends a command whose failure is ignored.
    pub(in crate::store) fn tell<A: AsRef<[u8]>>(&mut self, words: &[A]) {
        self.send_as_it_is(Request::from_args(words).raw(), Expected::Anything);
    }

    /// Sends a command that must succeed. If it fails, the engine gives up control of the store,
    /// and treats its data as unknown.
    pub(in crate::store) fn demand<A: AsRef<[u8]>>(&mut self, words: &[A]) {
        self.send_as_it_is(Request::from_args(words).raw(), Expected::Success);
    }

    pub(in crate::store) fn ask_if_it_can_save(&mut self) {
        self.ping(Expected::Health);
    }

    /// The pub/sub channel on which a marker is published after each batch of requests, to show in
    /// the replication stream where the batch ends.
    pub(in crate::store) fn marker_channel(&self) -> &[u8] {
        self.marker.arg(1)
    }

    pub(super) fn send_marker(&mut self) {
        self.pipe
            .push_unfenced(self.marker.raw(), &mut self.commands.out);
        self.expected.push_back(Expected::Marker);
    }

    /// Sends an `ECHO` that checks that requests and answers are in sync. A batch's end marker
    /// cannot check that, because its answer looks like the answer to any request.
    pub(super) fn send_echo(&mut self) {
        self.pipe.push_echo(&mut self.commands.out);
    }

    pub(super) fn tick(&mut self) {
        self.pipe.tick(&mut self.commands.out);
    }

    pub(super) fn faults(&self) -> u64 {
        self.pipe.faults()
    }

    pub(super) fn note_refused_marker(&mut self) {
        self.refused_markers += 1;
    }

    pub(in crate::store) fn repeat_markers(&mut self) {
        for _ in 0..std::mem::take(&mut self.refused_markers) {
            self.send_marker();
        }
    }

    pub(in crate::store) fn open_stream(&mut self) {
        self.effects.connect(&self.endpoint, &mut self.outputs);
    }

    pub(in crate::store) fn send_on_stream(&mut self, words: &[&str]) {
        if self.effects.up.is_some() {
            self.effects.out.push(Request::from_args(words).raw());
        }
    }

    /// Closes the replication stream when the store stops leading. That also ends the clients'
    /// `WATCH`es.
    pub(in crate::store) fn close_stream(&mut self) {
        self.effects.disconnect(&mut self.outputs);
        self.pipe.end_watches();
    }

    pub(super) fn handle(&mut self, link: LinkId, attempt: Attempt, event: SideEvent) -> Arrival {
        let side = match link {
            LinkId::COMMANDS => &mut self.commands,
            LinkId::EFFECTS => &mut self.effects,
            _ => {
                let is_wanted = self
                    .pipe
                    .handle(link, attempt, event, &mut self.commands.out);
                return if is_wanted {
                    Arrival::Nothing
                } else {
                    Arrival::Stale
                };
            }
        };
        match event {
            _ if !side.is(link, attempt) => Arrival::Stale,
            SideEvent::Up => {
                side.up = Some(true);
                Arrival::Nothing
            }
            SideEvent::Bytes(bytes) if link == LinkId::EFFECTS => Arrival::Effects(bytes),
            SideEvent::Bytes(bytes) => {
                inbox::append(&mut self.inbox, bytes);
                Arrival::Replies
            }
            SideEvent::Down => Arrival::Closed,
        }
    }

    pub(super) fn next_reply(&mut self) -> Result<Option<(Expected, Bytes)>, String> {
        while let Some(answer) = self
            .pipe
            .read(&mut self.inbox)
            .map_err(|it| it.to_string())?
        {
            if let Some(answer) = self.pipe.take(answer, &mut self.commands.out) {
                let expected = self.expected.pop_front();
                if let Some(is_write) = expected.as_ref().and_then(Expected::is_write) {
                    self.traffic.note_response(is_write, answer.len());
                }
                return Ok(Some((
                    expected.ok_or("an answer without a request")?,
                    answer,
                )));
            }
        }
        // Free the empty input buffer, because it would otherwise keep the memory of a large
        // answer.
        inbox::release_if_empty(&mut self.inbox);
        Ok(None)
    }

    pub(super) fn has_watches(&self) -> bool {
        self.pipe.has_watches()
    }

    pub(super) fn awaits_reply(&self) -> bool {
        !self.expected.is_empty()
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.inbox.len()
    }

    pub(in crate::store) fn report(&mut self, event: StoreEvent) {
        self.events.push_back(event);
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(in crate::store) fn poll_event(&mut self) -> Option<StoreEvent> {
        self.events.pop_front()
    }

    pub(in crate::store) fn outputs(&mut self) -> &mut Vec<Output> {
        &mut self.outputs
    }

    pub(super) fn take_outputs(&mut self) -> Vec<Output> {
        self.commands.flush(&mut self.outputs);
        self.effects.flush(&mut self.outputs);
        self.outputs.extend(self.pipe.take_outputs());
        std::mem::take(&mut self.outputs)
    }
}
