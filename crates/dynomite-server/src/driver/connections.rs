//! Keeps all connections of the IO loop, and queues those that have something to read or to write.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::AsRawFd as _;
use std::time::Instant;

use dynomite_engine::{Conn, LinkId, SessionId};
use mio::event::Event;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use slotmap::{Key as _, KeyData, SecondaryMap, SlotMap};

use super::connection::Connection;
use super::transfer::{Arrival, Reading, Writing};
use crate::limits::LINGER_TIMEOUT;
use crate::socket::Socket;

slotmap::new_key_type! {
    /// Identifies a connection, and also serves as its mio token. A slot map key has a non-zero
    /// version in its upper 32 bits, so it never collides with the small mio tokens of the
    /// listeners.
    pub(super) struct ConnectionKey;
}

const _: () = assert!(usize::BITS == 64, "a token must hold a key");

impl ConnectionKey {
    #[expect(clippy::cast_possible_truncation, reason = "asserted above")]
    fn token(self) -> Token {
        Token(self.data().as_ffi() as usize)
    }
}

pub(super) struct Connections {
    registry: Registry,
    all: SlotMap<ConnectionKey, Connection>,
    sessions: SecondaryMap<SessionId, ConnectionKey>,
    links: BTreeMap<(LinkId, u32), ConnectionKey>,
    to_read: VecDeque<ConnectionKey>,
    to_write: VecDeque<ConnectionKey>,
    /// Closed connections whose input is still read and discarded, so that the other side gets no
    /// TCP reset. Each has a deadline at which it is dropped.
    lingering: VecDeque<(Instant, ConnectionKey)>,
}

impl Connections {
    pub(super) fn new(registry: Registry) -> Self {
        Self {
            registry,
            all: SlotMap::with_key(),
            sessions: SecondaryMap::new(),
            links: BTreeMap::new(),
            to_read: VecDeque::new(),
            to_write: VecDeque::new(),
            lingering: VecDeque::new(),
        }
    }

    pub(super) fn add(&mut self, connection: Connection) -> io::Result<ConnectionKey> {
        let (file, owner) = (connection.socket.as_raw_fd(), connection.owner);
        let key = self.all.insert(connection);
        let source = &mut SourceFd(&file);
        if let Err(error) = self
            .registry
            .register(source, key.token(), Interest::READABLE)
        {
            self.all.remove(key);
            return Err(error);
        }
        match owner {
            Some(Conn::Session(id)) => self.sessions.insert(id, key),
            Some(Conn::Link(id, attempt)) => self.links.insert((id, attempt.0), key),
            None => None,
        };
        self.queue_read(key);
        Ok(key)
    }

    pub(super) fn find(&self, owner: Conn) -> Option<ConnectionKey> {
        match owner {
            Conn::Session(id) => self.sessions.get(id).copied(),
            Conn::Link(id, attempt) => self.links.get(&(id, attempt.0)).copied(),
        }
    }

    pub(super) fn get_mut(&mut self, key: ConnectionKey) -> Option<&mut Connection> {
        self.all.get_mut(key)
    }

    /// The connections that the engine still uses.
    pub(super) fn owned(&self) -> impl Iterator<Item = (ConnectionKey, &Connection)> {
        self.all.iter().filter(|(_, it)| it.owner.is_some())
    }

    /// Removes the mapping between a connection and its id in the engine.
    pub(super) fn disown(&mut self, key: ConnectionKey) {
        match self.all.get_mut(key).and_then(|it| it.owner.take()) {
            Some(Conn::Session(id)) => self.sessions.remove(id),
            Some(Conn::Link(id, attempt)) => self.links.remove(&(id, attempt.0)),
            None => None,
        };
    }

    pub(super) fn remove(&mut self, key: ConnectionKey) {
        self.disown(key);
        if let Some(connection) = self.all.remove(key) {
            connection.close();
        }
    }

    /// Takes a socket out of the IO loop, so that the background thread can run its TLS handshake.
    pub(super) fn take(&mut self, key: ConnectionKey) -> Option<Socket> {
        self.disown(key);
        let socket = self.all.remove(key)?.into_socket()?;
        let source = &mut SourceFd(&socket.as_raw_fd());
        self.registry.deregister(source).ok().map(|()| socket)
    }

    /// Closes a connection gracefully, so that the other side still gets the last bytes. Closing a
    /// socket with unread input at once would reset the connection, and discard those bytes.
    pub(super) fn linger(&mut self, key: ConnectionKey) {
        self.disown(key);
        let Some(connection) = self.all.get_mut(key) else {
            return;
        };
        connection.linger();
        self.lingering
            .push_back((Instant::now() + LINGER_TIMEOUT, key));
        self.queue_read(key);
    }

    pub(super) fn end_lingering(&mut self, now: Instant) {
        while let Some((_, key)) = self.lingering.pop_front_if(|(end, _)| *end <= now) {
            self.all.remove(key);
        }
    }

    pub(super) fn note(&mut self, event: &Event) {
        let key = ConnectionKey::from(KeyData::from_ffi(event.token().0 as u64));
        let Some(connection) = self.all.get_mut(key) else {
            return;
        };
        // Treat a broken socket as ready, so that the next read or write returns its error.
        let is_broken = event.is_error() || event.is_write_closed();
        connection.hung_up |= is_broken || event.is_read_closed();
        connection.may_read |= event.is_readable() || connection.hung_up;
        if connection.is_full && (event.is_writable() || is_broken) {
            connection.is_full = false;
            self.queue_write(key);
        }
        self.queue_read(key);
    }

    pub(super) fn queue_read(&mut self, key: ConnectionKey) {
        if let Some(connection) = self.all.get_mut(key)
            && connection.wants_read()
            && !std::mem::replace(&mut connection.is_queued_to_read, true)
        {
            self.to_read.push_back(key);
        }
    }

    pub(super) fn queue_write(&mut self, key: ConnectionKey) {
        if let Some(connection) = self.all.get_mut(key)
            && connection.wants_write()
            && !std::mem::replace(&mut connection.is_queued_to_write, true)
        {
            self.to_write.push_back(key);
        }
    }

    pub(super) fn queued_to_read(&self) -> usize {
        self.to_read.len()
    }

    pub(super) fn queued_to_write(&self) -> usize {
        self.to_write.len()
    }

    /// Lends the next connection in the read queue to a thread, which reads without holding the
    /// lock. `None` if that connection has nothing to read any more.
    pub(super) fn begin_read(&mut self) -> Option<(ConnectionKey, Reading)> {
        let key = self.to_read.pop_front()?;
        let connection = self.all.get_mut(key)?;
        connection.is_queued_to_read = false;
        Some((key, connection.begin_read()?))
    }

    /// Takes a connection back after a read, and returns what was read. `None` if the connection
    /// was closed meanwhile.
    pub(super) fn end_read(
        &mut self,
        key: ConnectionKey,
        reading: Reading,
    ) -> Option<io::Result<Arrival>> {
        let arrival = self.all.get_mut(key)?.end_read(reading);
        self.queue_read(key);
        self.queue_write(key);
        Some(arrival)
    }

    /// Lends the next connection in the write queue to a thread, which writes without holding the
    /// lock. `None` if that connection has nothing to write any more.
    pub(super) fn begin_write(&mut self) -> Option<(ConnectionKey, Writing)> {
        let key = self.to_write.pop_front()?;
        let connection = self.all.get_mut(key)?;
        connection.is_queued_to_write = false;
        Some((key, connection.begin_write()?))
    }

    /// Takes a connection back after a write, and returns how many of its queued bytes were sent.
    pub(super) fn end_write(&mut self, key: ConnectionKey, writing: Writing) -> io::Result<usize> {
        let Some(connection) = self.all.get_mut(key) else {
            return Ok(0);
        };
        let count = connection.end_write(writing)?;
        // Register for writable events only while the socket is full. Otherwise the Unix socket to
        // the store would raise an event each time the store reads. If the socket became writable
        // during the write, registering again repeats that event, so it is not lost.
        if connection.awaits_room || connection.is_full {
            connection.awaits_room = connection.is_full;
            let interest = if connection.is_full {
                Interest::READABLE | Interest::WRITABLE
            } else {
                Interest::READABLE
            };
            let source = &mut SourceFd(&connection.socket.as_raw_fd());
            self.registry.reregister(source, key.token(), interest)?;
        }
        self.queue_read(key);
        self.queue_write(key);
        Ok(count)
    }
}

/// Tests that socket events are handled correctly if they arrive while a thread is reading or
/// writing.
#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    use bytes::Bytes;
    use dynomite_engine::Attempt;
    use mio::{Events, Poll};

    use super::super::connection::Party;
    use super::*;
    use crate::limits::READ_BYTES;

    struct Pair {
        poll: Poll,
        connections: Connections,
        key: ConnectionKey,
        other_side: UnixStream,
    }

    impl Pair {
        fn new() -> Self {
            let (ours, other_side) = UnixStream::pair().unwrap();
            ours.set_nonblocking(true).unwrap();
            let poll = Poll::new().unwrap();
            let mut connections = Connections::new(poll.registry().try_clone().unwrap());
            let owner = Conn::Link(LinkId::STORE, Attempt(1));
            let connection = Connection::clear(Socket::unix(ours.into()), Party::Store, owner);
            Self {
                key: connections.add(connection).unwrap(),
                poll,
                connections,
                other_side,
            }
        }

        fn poll(&mut self) {
            let mut events = Events::with_capacity(8);
            self.poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
            events.iter().for_each(|it| self.connections.note(it));
        }

        fn receive(&mut self, bytes: &[u8]) {
            self.other_side.write_all(bytes).unwrap();
            self.poll();
        }

        fn push(&mut self, bytes: impl Into<Bytes>) {
            let connection = self.connections.get_mut(self.key).unwrap();
            connection.push(bytes.into()).unwrap();
            self.connections.queue_write(self.key);
        }

        fn read(&mut self) -> Reading {
            let (_, mut reading) = self.connections.begin_read().expect("a read is due");
            reading.run(&mut vec![0; READ_BYTES]);
            reading
        }

        fn end_read(&mut self, reading: Reading) -> Bytes {
            let arrival = self.connections.end_read(self.key, reading);
            arrival.unwrap().unwrap().bytes.freeze()
        }

        fn write(&mut self) -> Writing {
            let (_, mut writing) = self.connections.begin_write().expect("a write is due");
            writing.run();
            writing
        }

        fn end_write(&mut self, writing: Writing) -> usize {
            self.connections.end_write(self.key, writing).unwrap()
        }
    }

    #[test]
    fn bytes_that_arrive_during_a_read_are_read_next() {
        let mut pair = Pair::new();
        pair.receive(b"first");
        let first = pair.read();
        pair.receive(b"second");
        assert!(pair.connections.begin_read().is_none());
        assert_eq!(pair.end_read(first), "first");
        let second = pair.read();
        assert_eq!(pair.end_read(second), "second");
    }

    #[test]
    fn bytes_that_are_pushed_during_a_read_are_written_next() {
        let mut pair = Pair::new();
        pair.receive(b"request");
        let reading = pair.read();
        pair.push("answer");
        assert!(pair.connections.begin_write().is_none());
        pair.end_read(reading);
        let writing = pair.write();
        assert_eq!(pair.end_write(writing), "answer".len());
    }

    #[test]
    fn room_and_bytes_that_come_during_a_write_are_used_in_order() {
        const LARGE: usize = 4 << 20;
        let mut pair = Pair::new();
        pair.push(vec![b'a'; LARGE]);
        let mut received = Vec::new();
        while received.len() <= LARGE {
            let writing = pair.write();
            if received.is_empty() {
                pair.push("z");
            }
            let mut written = (&pair.other_side).take(writing.count as u64);
            written.read_to_end(&mut received).unwrap();
            pair.poll();
            pair.end_write(writing);
            pair.poll();
        }
        assert_eq!(received.iter().position(|it| *it == b'z'), Some(LARGE));
    }

    #[test]
    fn nothing_leaves_through_a_connection_that_the_engine_has_dropped() {
        let mut pair = Pair::new();
        pair.push("SET late 1");
        let (key, mut writing) = pair.connections.begin_write().unwrap();
        pair.connections.remove(key);
        writing.run();
        assert_eq!(pair.end_write(writing), 0);
        assert_eq!(pair.other_side.read(&mut [0; 16]).unwrap(), 0);
    }
}
