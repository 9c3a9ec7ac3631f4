//! All connections of the loop, and which of them have something to read or to write.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::AsRawFd as _;
use std::time::Instant;

use dynomite_engine::{Conn, LinkId, SessionId};
use mio::event::Event;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use slotmap::{Key as _, KeyData, SecondaryMap, SlotMap};

use super::connection::{Connection, Transport};
use crate::limits::LINGER;
use crate::socket::Socket;

slotmap::new_key_type! {
    /// A key has its version in the upper half, so as a token it differs from all small numbers.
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
    /// By link and attempt.
    links: BTreeMap<(LinkId, u32), ConnectionKey>,
    to_read: VecDeque<ConnectionKey>,
    to_write: VecDeque<ConnectionKey>,
    /// Closed connections, and when they are dropped at the latest.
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

    /// The connections that the engine knows.
    pub(super) fn owned(&self) -> impl Iterator<Item = (ConnectionKey, &Connection)> {
        self.all.iter().filter(|(_, it)| it.owner.is_some())
    }

    /// Separates a connection from its name in the engine.
    pub(super) fn disown(&mut self, key: ConnectionKey) {
        match self.all.get_mut(key).and_then(|it| it.owner.take()) {
            Some(Conn::Session(id)) => self.sessions.remove(id),
            Some(Conn::Link(id, attempt)) => self.links.remove(&(id, attempt.0)),
            None => None,
        };
    }

    /// Closes a connection at once.
    pub(super) fn remove(&mut self, key: ConnectionKey) {
        self.disown(key);
        self.all.remove(key);
    }

    /// Takes a socket out of the loop, for a handshake.
    pub(super) fn take(&mut self, key: ConnectionKey) -> Option<Socket> {
        self.disown(key);
        let socket = self.all.remove(key)?.socket;
        let source = &mut SourceFd(&socket.as_raw_fd());
        self.registry.deregister(source).ok().map(|()| socket)
    }

    /// Closes a connection so that the other side still gets the last bytes. Closing a socket
    /// with unread input would reset the connection and discard them.
    pub(super) fn linger(&mut self, key: ConnectionKey) {
        self.disown(key);
        let Some(connection) = self.all.get_mut(key) else {
            return;
        };
        connection.socket.shutdown_write();
        connection.transport = Transport::Clear;
        connection.is_closing = false;
        connection.is_paused = false;
        connection.has_ended = false;
        connection.may_read = true;
        self.lingering.push_back((Instant::now() + LINGER, key));
        self.queue_read(key);
    }

    pub(super) fn end_lingering(&mut self, now: Instant) {
        while let Some((_, key)) = self.lingering.pop_front_if(|(end, _)| *end <= now) {
            self.all.remove(key);
        }
    }

    /// Takes note of what the system reports.
    pub(super) fn note(&mut self, event: &Event) {
        let key = ConnectionKey::from(KeyData::from_ffi(event.token().0 as u64));
        let Some(connection) = self.all.get_mut(key) else {
            return;
        };
        // The next read or write tells what is wrong with a broken socket.
        let is_broken = event.is_error() || event.is_write_closed();
        connection.hung_up |= is_broken || event.is_read_closed();
        connection.may_read |= event.is_readable() || connection.hung_up;
        if connection.is_full && (event.is_writable() || is_broken) {
            connection.is_full = false;
            self.queue_write(key);
        }
        self.queue_read(key);
    }

    /// Queues a connection if it has something to read.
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
            && !std::mem::replace(&mut connection.is_queued_to_write, true)
        {
            self.to_write.push_back(key);
        }
    }

    pub(super) fn queued_to_read(&self) -> usize {
        self.to_read.len()
    }

    pub(super) fn next_to_read(&mut self) -> Option<ConnectionKey> {
        let key = self.to_read.pop_front()?;
        if let Some(connection) = self.all.get_mut(key) {
            connection.is_queued_to_read = false;
        }
        Some(key)
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.to_write.is_empty()
    }

    pub(super) fn next_to_write(&mut self) -> Option<ConnectionKey> {
        let key = self.to_write.pop_front()?;
        if let Some(connection) = self.all.get_mut(key) {
            connection.is_queued_to_write = false;
        }
        Some(key)
    }

    /// Writes to a connection, and returns how many of its bytes have left. Room is awaited only
    /// while the socket is full: a Unix socket would report it after every read of the store.
    pub(super) fn write(&mut self, key: ConnectionKey) -> io::Result<usize> {
        let Some(connection) = self.all.get_mut(key) else {
            return Ok(0);
        };
        let count = connection.write()?;
        if connection.awaits_room != connection.is_full {
            connection.awaits_room = connection.is_full;
            let interest = if connection.is_full {
                Interest::READABLE | Interest::WRITABLE
            } else {
                Interest::READABLE
            };
            let source = &mut SourceFd(&connection.socket.as_raw_fd());
            self.registry.reregister(source, key.token(), interest)?;
        }
        Ok(count)
    }
}
