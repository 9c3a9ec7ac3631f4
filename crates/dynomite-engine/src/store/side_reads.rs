//! Runs *side reads*, which are reads that the store executes in background threads, such as a
//! vector search.
//!
//! A store executes nothing else for a connection until such a read has finished. So each read gets
//! a connection of its own, and does not block the connection that all clients share.
//!
//! Each query is pipelined behind an `FT.INFO` for its index. While the index is being built, the
//! query's answer is dropped, and only the `FT.INFO` is repeated at each tick.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::reply;

use super::index_state::IndexState;
use super::protocol::hello;
use super::selection::select;
use super::side_connection::{SideConnection, SideEvent};
use crate::command::{queried_index, split_database};
use crate::error_text;
use crate::interface::{Attempt, LinkId, Output};
use crate::limits::{INDEX_BUILD_TIMEOUT_TICKS, MAX_SIDE_READS, MAX_WAITING_SIDE_READS};

#[derive(Debug)]
struct Read<T> {
    asker: T,
    payload: Bytes,
    takes_resp3: bool,
    /// Whether the query's search index was incomplete at the last `FT.INFO`. The engine does not
    /// repeat the query meanwhile, because each attempt could leave a cursor open.
    awaits_index: bool,
    waited_ticks: u32,
}

enum Outcome {
    Answer(Bytes),
    IndexBuilding,
    /// The store has stopped building the search index that the read was waiting for, so the query
    /// can be sent again.
    IndexSettled,
}

#[derive(Debug)]
struct Connection<T> {
    store: SideConnection,
    database: Database,
    is_in_resp3: bool,
    /// How many answers to `SELECT` and `HELLO` come before the read's answer.
    preparations: u8,
    /// The state of the search index that the read queries; `None` until the store has answered
    /// `FT.INFO`.
    index: Option<IndexState>,
    read: Option<Read<T>>,
}

impl<T> Connection<T> {
    fn begin(&mut self, read: Read<T>) {
        if !self.store.is_open() {
            self.store.open();
            (self.database, self.is_in_resp3) = (Database::ZERO, false);
        }
        let (database, request) = split_database(&read.payload);
        let preparations = [
            (self.database != database).then(|| select(database)),
            (self.is_in_resp3 != read.takes_resp3).then(|| hello(read.takes_resp3)),
        ];
        (self.database, self.is_in_resp3, self.preparations) = (database, read.takes_resp3, 0);
        for command in preparations.iter().flatten() {
            self.store.send(command);
            self.preparations += 1;
        }
        let question = queried_index(request).map(IndexState::question);
        self.index = question.is_none().then_some(IndexState::Complete);
        if let Some(question) = &question {
            self.store.send(question);
        }
        if !read.awaits_index {
            self.store.send(&read.payload.slice_ref(request));
        }
        self.read = Some(read);
    }

    fn next_outcome(&mut self) -> Option<Outcome> {
        while let Some(answer) = self.store.next_reply() {
            if self.preparations > 0 {
                if reply::is_error(&answer) {
                    // Close the connection and return the error. After a failed `SELECT` or
                    // `HELLO`, the read runs in the wrong database or protocol.
                    self.store.close();
                    return Some(Outcome::Answer(answer));
                }
                self.preparations -= 1;
            } else if let Some(index) = self.index {
                return Some(self.outcome(index, answer));
            } else if self.read.as_ref().is_some_and(|it| it.awaits_index) {
                return Some(match IndexState::of(&answer) {
                    IndexState::Building => Outcome::IndexBuilding,
                    _ => Outcome::IndexSettled,
                });
            } else {
                self.index = Some(IndexState::of(&answer));
            }
        }
        let lost = || Outcome::Answer(error_text::reply(error_text::NOT_SENT_AGAIN));
        (!self.store.is_open()).then(lost)
    }

    fn outcome(&self, index: IndexState, answer: Bytes) -> Outcome {
        match index {
            _ if reply::is_error(&answer) => Outcome::Answer(answer),
            // Retry for `Unknown` too. The query succeeded, so the index was created between
            // `FT.INFO` and the query, and may be incomplete.
            IndexState::Building | IndexState::Unknown => Outcome::IndexBuilding,
            IndexState::Stopped => Outcome::Answer(error_text::reply(error_text::INDEX_INCOMPLETE)),
            IndexState::Complete if self.is_in_resp3 => {
                Outcome::Answer(reply::mark_as_resp3(answer))
            }
            IndexState::Complete => Outcome::Answer(answer),
        }
    }
}

/// Runs slow reads, such as vector searches, on extra connections to one store. `T` identifies the
/// sender of a read.
#[derive(Debug)]
pub(crate) struct SideReads<T> {
    endpoint: Endpoint,
    first_link: LinkId,
    connections: Vec<Connection<T>>,
    waiting: VecDeque<Read<T>>,
    /// Queries whose index is being built. They hold no connection until the next tick.
    delayed: Vec<Read<T>>,
    answered: VecDeque<(Read<T>, Bytes)>,
    faults: u64,
    outputs: VecDeque<Output>,
}

impl<T> SideReads<T> {
    /// Creates an empty pool. Its connections get link ids from `first_link` on.
    pub(crate) fn new(endpoint: Endpoint, first_link: LinkId) -> Self {
        Self {
            endpoint,
            first_link,
            connections: Vec::new(),
            waiting: VecDeque::new(),
            delayed: Vec::new(),
            answered: VecDeque::new(),
            faults: 0,
            outputs: VecDeque::new(),
        }
    }

    pub(crate) fn owns(&self, link: LinkId) -> bool {
        link.0.wrapping_sub(self.first_link.0) < MAX_SIDE_READS
    }

    /// Whether no read is in progress, and every answer has been taken.
    pub(crate) fn is_empty(&self) -> bool {
        self.answered.is_empty()
            && self.delayed.is_empty()
            && self.connections.iter().all(|it| it.read.is_none())
    }

    /// How many connections were closed because their answers were out of sync.
    pub(crate) fn faults(&self) -> u64 {
        self.faults
    }

    pub(crate) fn push(&mut self, asker: T, payload: Bytes, takes_resp3: bool) {
        let read = Read {
            asker,
            payload,
            takes_resp3,
            awaits_index: false,
            waited_ticks: 0,
        };
        if self.waiting.len() + self.delayed.len() < MAX_WAITING_SIDE_READS {
            self.waiting.push_back(read);
            self.begin_waiting();
        } else {
            let error = error_text::reply(error_text::OVERLOADED);
            self.answered.push_back((read, error));
        }
    }

    pub(crate) fn tick(&mut self) {
        for mut read in std::mem::take(&mut self.delayed) {
            read.waited_ticks += 1;
            if read.waited_ticks > INDEX_BUILD_TIMEOUT_TICKS {
                let error = error_text::reply(error_text::INDEX_BUILDING);
                self.answered.push_back((read, error));
            } else {
                self.waiting.push_back(read);
            }
        }
        self.begin_waiting();
    }

    fn begin_waiting(&mut self) {
        while !self.waiting.is_empty()
            && let Some(place) = self.free_connection()
            && let Some(read) = self.waiting.pop_front()
        {
            let connection = &mut self.connections[place];
            connection.begin(read);
            connection.store.flush(&mut self.outputs);
        }
    }

    fn free_connection(&mut self) -> Option<usize> {
        let free = self.connections.iter().position(|it| it.read.is_none());
        free.or_else(|| {
            let count = u32::try_from(self.connections.len()).ok()?;
            let link = (count < MAX_SIDE_READS).then_some(LinkId(self.first_link.0 + count))?;
            self.connections.push(Connection {
                store: SideConnection::new(link, self.endpoint.clone()),
                database: Database::ZERO,
                is_in_resp3: false,
                preparations: 0,
                index: None,
                read: None,
            });
            Some(self.connections.len() - 1)
        })
    }

    /// Handles an event on one of the connections. Returns whether that connection is still needed.
    pub(crate) fn handle(&mut self, link: LinkId, attempt: Attempt, event: SideEvent) -> bool {
        let place = link.0.wrapping_sub(self.first_link.0) as usize;
        let Some(connection) = self.connections.get_mut(place) else {
            return false;
        };
        if !connection.store.handle(attempt, event) {
            return false;
        }
        if let Some(outcome) = connection.next_outcome()
            && let Some(mut read) = connection.read.take()
        {
            read.awaits_index = matches!(outcome, Outcome::IndexBuilding);
            match outcome {
                Outcome::Answer(answer) => self.answered.push_back((read, answer)),
                Outcome::IndexBuilding => self.delayed.push(read),
                Outcome::IndexSettled => self.waiting.push_front(read),
            }
        }
        connection.store.shrink();
        connection.store.flush(&mut self.outputs);
        self.faults += connection.store.take_faults();
        self.begin_waiting();
        true
    }

    pub(crate) fn pop_answer(&mut self) -> Option<(T, Bytes)> {
        let (read, answer) = self.answered.pop_front()?;
        Some((read.asker, answer))
    }

    /// Closes the connections, and returns all reads whose answers have not been taken.
    fn take_all(&mut self) -> VecDeque<Read<T>> {
        let mut reads: VecDeque<_> = self.answered.drain(..).map(|(read, _)| read).collect();
        for connection in &mut self.connections {
            reads.extend(connection.read.take());
            connection.store.close();
            connection.store.flush(&mut self.outputs);
        }
        reads.extend(self.delayed.drain(..));
        reads.append(&mut self.waiting);
        reads
    }

    /// Cancels all reads, and returns their senders.
    pub(crate) fn abandon(&mut self) -> Vec<T> {
        self.take_all().into_iter().map(|it| it.asker).collect()
    }

    /// Executes all reads again, because they may have seen writes that have since been dropped
    /// from the log.
    pub(crate) fn restart(&mut self) {
        self.waiting = self.take_all();
        self.begin_waiting();
    }

    pub(crate) fn take_outputs(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::resp::write;

    use super::*;
    use crate::command::in_database;
    use crate::interface::Conn;
    use crate::store::commands;

    const FIRST: LinkId = LinkId(100);

    fn search(key: &str) -> Bytes {
        write::strings_reply(["VSIM", key])
    }

    /// Simulates a store that answers everything, and returns the commands that it got, without the
    /// `ECHO` markers.
    fn serve(reads: &mut SideReads<u32>, refused: &str) -> Vec<String> {
        let mut seen = Vec::new();
        while let Some(output) = reads.outputs.pop_front() {
            let (link, attempt, event) = match output {
                Output::Connect { link, attempt, .. } => (link, attempt, SideEvent::Up),
                Output::Send {
                    to: Conn::Link(link, attempt),
                    bytes,
                } => {
                    let answers = commands(&bytes).flat_map(|it| {
                        if !it.arg_is(0, "echo") {
                            seen.push(String::from_utf8_lossy(it.arg(0)).into_owned());
                        }
                        if it.arg_is(0, refused) {
                            write::error_reply("BUSY")
                        } else {
                            write::bulk_reply(it.arg(1))
                        }
                    });
                    (link, attempt, SideEvent::Bytes(answers.collect()))
                }
                _ => continue,
            };
            reads.handle(link, attempt, event);
        }
        seen
    }

    #[test]
    fn a_read_gets_no_answer_from_the_wrong_database_or_protocol() {
        let payload = in_database(Database::new(3).unwrap(), search("k"));
        let mut reads = SideReads::new(Endpoint::default(), FIRST);
        for (refused, sent, answer) in [
            ("select", "SELECT HELLO VSIM", "-BUSY\r\n"),
            ("hello", "SELECT HELLO VSIM", "-BUSY\r\n"),
            ("", "SELECT HELLO VSIM", "|0\r\n$1\r\nk\r\n"),
            ("", "VSIM", "|0\r\n$1\r\nk\r\n"),
        ] {
            reads.push(1, payload.clone(), true);
            assert_eq!(serve(&mut reads, refused).join(" "), sent);
            assert_eq!(reads.pop_answer(), Some((1, answer.into())));
            assert!(reads.is_empty());
        }
    }

    #[test]
    fn reads_beyond_the_connections_wait_and_further_reads_are_refused() {
        let mut reads = SideReads::new(Endpoint::default(), FIRST);
        let most = MAX_SIDE_READS + u32::try_from(MAX_WAITING_SIDE_READS).unwrap();
        for asker in 0..=most {
            reads.push(asker, search(&asker.to_string()), false);
        }
        let refusal = error_text::reply(error_text::OVERLOADED);
        assert_eq!(reads.pop_answer(), Some((most, refusal)));
        assert_eq!(serve(&mut reads, "").len(), most as usize);
        assert_eq!(reads.connections.len(), MAX_SIDE_READS as usize);
        for _ in 0..most {
            let (asker, answer) = reads.pop_answer().unwrap();
            assert_eq!(answer, write::bulk_reply(asker.to_string().as_bytes()));
        }
    }

    #[test]
    fn a_restart_drops_the_answers_and_a_broken_connection_fails_its_read() {
        let mut reads = SideReads::new(Endpoint::default(), FIRST);
        reads.push(1, search("k"), false);
        serve(&mut reads, "");
        reads.restart();
        assert_eq!(reads.pop_answer(), None);
        assert!(reads.handle(FIRST, Attempt(2), SideEvent::Down));
        let error = error_text::reply(error_text::NOT_SENT_AGAIN);
        assert_eq!(reads.pop_answer(), Some((1, error)));
    }
}
