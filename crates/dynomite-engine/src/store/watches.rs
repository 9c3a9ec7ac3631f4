//! Gives each client's `WATCH` its own connection to the store. So the store itself notices every
//! change of a watched key, including changes by scripts, expiry and eviction.
//!
//! A watch may be lost at any time, for example when the leader changes. Its `EXEC` then fails as
//! if a key had changed, and the client retries.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{reply, write};

use super::block::{Block, BlockContent, Verb, outcome};
use super::fence::Fence;
use super::out_of_step::OutOfStep;
use super::pairing::Pairing;
use super::pipe::{EXEC, MULTI};
use super::protocol::Protocol;
use super::selection::select;
use super::side_connection::{SideEvent, SideLink};
use crate::buffer::inbox;
use crate::error_text;
use crate::interface::{Attempt, LinkId, Output};
use crate::limits::{IDLE_WATCH_CONNECTIONS, MAX_WATCHES};

const UNWATCH: Bytes = Bytes::from_static(b"*1\r\n$7\r\nUNWATCH\r\n");

const KEY_HAS_CHANGED: Bytes = Bytes::from_static(b"*-1\r\n");

const NO_CONNECTION: &str = "ERR Dynomite: WATCH needs a further connection to the store, and got \
    none: check the store's maxclients and the limits of open files";

#[derive(Debug, Default)]
struct Connection {
    link: SideLink,
    inbox: BytesMut,
    pairing: Pairing,
    database: Database,
    protocol: Protocol,
    /// The name of the watch that uses this connection, and how many `WATCH` commands it has sent.
    watch: Option<(Bytes, u64)>,
    /// The value of the counter `WatchConnections::uses` when this connection was last used. It
    /// identifies the least recently used connection.
    used: u64,
}

/// The `WATCH` or transaction that the store is executing.
#[derive(Debug)]
struct Running {
    place: usize,
    verb: Verb,
    error: Option<Bytes>,
    /// The `WATCH` or transaction itself, while it waits for the store to answer a `SELECT`.
    unsent: Option<(Block, BlockContent)>,
}

#[derive(Debug, Default)]
pub(super) struct WatchConnections {
    endpoint: Endpoint,
    first_link: LinkId,
    fence: Fence,
    connections: Vec<Connection>,
    by_name: BTreeMap<Bytes, usize>,
    /// Open connections without a watch.
    idle: Vec<usize>,
    uses: u64,
    running: Option<Running>,
    /// The answer to the `WATCH` or transaction that the last [`begin`](Self::begin) started.
    pub(super) finished: Option<Bytes>,
    pub(super) outputs: Vec<Output>,
}

impl WatchConnections {
    pub(super) fn new(endpoint: Endpoint, first_link: LinkId, fence: Fence) -> Self {
        Self {
            endpoint,
            first_link,
            fence,
            ..Self::default()
        }
    }

    pub(super) fn faults(&self) -> u64 {
        self.connections.iter().map(|it| it.pairing.faults()).sum()
    }

    pub(super) fn has_any(&self) -> bool {
        !self.by_name.is_empty()
    }

    pub(super) fn close_all(&mut self) {
        (0..self.connections.len()).for_each(|place| self.close(place));
        (self.running, self.finished) = (None, None);
    }

    fn forget_watch(&mut self, place: usize) {
        if let Some((name, _)) = self.connections[place].watch.take() {
            self.by_name.remove(&name);
        }
    }

    fn close(&mut self, place: usize) {
        self.forget_watch(place);
        self.idle.retain(|idle| *idle != place);
        let connection = &mut self.connections[place];
        connection.link.disconnect(&mut self.outputs);
        connection.inbox = BytesMut::new();
        connection.pairing.reset();
        (connection.database, connection.protocol) = Default::default();
    }

    /// Keeps a connection without a watch open for reuse, unless enough connections are idle
    /// already.
    fn free(&mut self, place: usize) {
        if self.idle.len() < IDLE_WATCH_CONNECTIONS {
            self.forget_watch(place);
            self.idle.push(place);
        } else {
            self.close(place);
        }
    }

    pub(super) fn end(&mut self, name: &Bytes) {
        if let Some(&place) = self.by_name.get(name) {
            self.send(place, &[&UNWATCH], 1, false);
            self.free(place);
        }
    }

    /// Sends commands, followed by an `ECHO` that reveals whether the store has omitted an answer.
    /// A missing answer would block every request on the connection that all clients share, because
    /// those requests wait for these answers.
    fn send(&mut self, place: usize, pieces: &[&Bytes], answers: u64, is_fenced: bool) {
        self.uses += 1;
        let connection = &mut self.connections[place];
        for piece in pieces {
            connection.link.out.push(piece);
        }
        connection.pairing.expect(answers);
        if is_fenced {
            connection.pairing.push_fence(&mut connection.link.out);
        }
        connection.pairing.push_echo(&mut connection.link.out);
        connection.link.flush(&mut self.outputs);
        connection.used = self.uses;
    }

    /// Finds a connection for a new watch. If `MAX_WATCHES` connections are in use, this ends the
    /// least recently used watch, whose client may be gone.
    fn take_connection(&mut self) -> usize {
        if let Some(place) = self.idle.pop() {
            return place;
        }
        let count = self.connections.len();
        let is_closed = |place: &usize| self.connections[*place].link.up.is_none();
        let oldest = (0..count).min_by_key(|place| self.connections[*place].used);
        let reused = (0..count).find(is_closed);
        let place = reused.or(oldest.filter(|_| count >= MAX_WATCHES as usize));
        let place = place.unwrap_or_else(|| {
            let link = LinkId(self.first_link.0 + u32::try_from(count).unwrap_or(0));
            self.connections.push(Connection {
                link: SideLink::new(link),
                pairing: Pairing::new(self.fence.clone()),
                ..Connection::default()
            });
            count
        });
        self.close(place);
        let link = &mut self.connections[place].link;
        link.connect(&self.endpoint, &mut self.outputs);
        place
    }

    /// Returns the connection of a watch, if exactly `count` `WATCH` commands have reached it.
    /// Otherwise some of the client's keys are not watched, so this ends the watch.
    fn whole_watch(&mut self, name: &Bytes, count: u64) -> Option<usize> {
        let place = *self.by_name.get(name)?;
        let watch = self.connections[place].watch.as_ref();
        if watch.is_some_and(|(_, seen)| *seen == count) {
            return Some(place);
        }
        self.end(name);
        None
    }

    /// Starts a `WATCH` or an `EXEC`. Returns the answer at once if nothing needs to be sent to the
    /// store.
    pub(super) fn begin(
        &mut self,
        block: Block,
        content: BlockContent,
        database: Database,
    ) -> Option<Bytes> {
        let verb = block.verb;
        let place = if verb == Verb::Exec {
            let Some(place) = self.whole_watch(&block.watch, block.count) else {
                return Some(KEY_HAS_CHANGED);
            };

            place
        } else {
            let place = match self.whole_watch(&block.watch, block.count.saturating_sub(1)) {
                Some(place) => place,
                None if block.count == 1 => self.take_connection(),
                // The watch on the client's earlier keys was lost. Answer `OK` without watching,
                // because the client's `EXEC` will fail anyway.
                None => return Some(write::OK),
            };
            self.connections[place].watch = Some((block.watch.clone(), block.count));
            self.by_name.insert(block.watch.clone(), place);

            place
        };
        // Record the new database before `SELECT` is answered. That is safe, because a failed
        // `SELECT` closes the connection.
        let unsent =
            if std::mem::replace(&mut self.connections[place].database, database) == database {
                self.send_block(place, &block, content);
                None
            } else {
                self.send(place, &[&select(database)], 1, false);
                Some((block, content))
            };
        self.running = Some(Running {
            place,
            verb,
            error: None,
            unsent,
        });
        None
    }

    fn send_block(&mut self, place: usize, block: &Block, content: BlockContent) {
        if block.verb == Verb::Exec {
            let Connection {
                protocol,
                pairing,
                link,
                ..
            } = &mut self.connections[place];
            protocol.switch(content.takes_resp3, pairing, &mut link.out);
            self.send(
                place,
                &[&MULTI, &block.requests, &EXEC],
                content.requests + 2,
                content.needs_fence,
            );
        } else {
            self.send(place, &[&block.requests], 1, false);
        }
    }

    /// Handles an event on a watch's connection. Returns false if it belongs to a connection that
    /// has been closed.
    pub(super) fn handle(&mut self, link: LinkId, attempt: Attempt, event: SideEvent) -> bool {
        let place = link.0.wrapping_sub(self.first_link.0) as usize;
        let connection = self.connections.get_mut(place);
        let Some(connection) = connection.filter(|it| it.link.is(link, attempt)) else {
            return false;
        };
        match event {
            SideEvent::Up => {
                connection.link.up = Some(true);
                connection.link.flush(&mut self.outputs);
            }
            SideEvent::Bytes(bytes) => {
                connection.inbox.extend_from_slice(&bytes);
                self.read(place);
            }
            SideEvent::Down => self.fail(place, None),
        }
        true
    }

    fn fail(&mut self, place: usize, fault: Option<OutOfStep>) {
        self.close(place);
        if let Some(running) = self.running.take_if(|it| it.place == place) {
            self.finished = Some(match (fault, running.verb) {
                (Some(_), _) => error_text::reply(error_text::OUT_OF_STEP),
                (None, Verb::Exec) => error_text::reply(error_text::UNKNOWN_OUTCOME),
                (None, _) => write::error_reply(NO_CONNECTION),
            });
        }
    }

    fn read(&mut self, place: usize) {
        loop {
            let connection = &mut self.connections[place];
            let answer = match connection.pairing.read(&mut connection.inbox) {
                Ok(Some(answer)) => answer,
                Ok(None) => return inbox::release_if_empty(&mut connection.inbox),
                Err(fault) => return self.fail(place, Some(fault)),
            };
            let number = connection.pairing.received();
            if !connection.protocol.admits(number, &answer) {
                let fault = connection.pairing.record(OutOfStep::Misfit);
                return self.fail(place, Some(fault));
            }
            if connection.protocol.take_hello(number, &answer) {
                continue;
            }
            let is_last = !connection.pairing.owes_answers();
            if let Some(running) = self
                .running
                .as_mut()
                .filter(|it| it.place == place && is_last && answer == write::OK)
                && let Some((block, content)) = running.unsent.take()
            {
                self.send_block(place, &block, content);
                continue;
            }
            let is_exec = |it: &Running| it.place == place && it.verb == Verb::Exec;
            if is_last && answer.starts_with(b"+") && self.running.as_ref().is_some_and(is_exec) {
                let fault = connection.pairing.record(OutOfStep::Misfit);
                return self.fail(place, Some(fault));
            }
            let is_error = reply::is_error(&answer);
            if let Some(running) = self.running.take_if(|it| it.place == place && is_last) {
                let mut answer = outcome(answer, running.error);
                if is_error || running.unsent.is_some() {
                    self.close(place);
                } else if running.verb == Verb::Exec {
                    answer = connection.protocol.mark(answer);
                    self.free(place);
                }
                self.finished = Some(answer);
            } else if let Some(running) = &mut self.running
                && running.place == place
                && is_error
            {
                running.error.get_or_insert(answer);
            }
        }
    }
}
