//! Keeps the state of one connection: its write queue, and whether its socket is ready to read or
//! write.

use std::collections::VecDeque;
use std::io;
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use dynomite_engine::{Conn, LinkId};

use super::transfer::{Arrival, Reading, Stream, Writing};
use crate::limits::{BULK_READ_BYTES, FIRST_READ_BYTES, READ_BYTES};
use crate::netflix_cipher::{CipherError, CipherLayer};
use crate::socket::{Socket, would_block};
use crate::tls_handshake::{Port, Secured};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Party {
    /// A client or a peer that has connected to this port of the engine.
    At(Port),
    Local,
    Dialled,
    Store,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Clear,
    /// The connection uses TLS. `has_certificate` is true if the other side has presented a
    /// certificate.
    Tls {
        has_certificate: bool,
    },
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Connection {
    pub(super) socket: Arc<Socket>,
    /// The socket and its TLS state. `None` while a thread has borrowed them to read or write. Only
    /// one thread can do that at a time, so bytes keep their order.
    stream: Option<Stream>,
    pub(super) transport: Transport,
    /// The peer encryption of Netflix's Dynomite, if this connection uses it. That encryption
    /// authenticates nobody, so `transport` is still `Clear`.
    pub(super) cipher: Option<Box<CipherLayer>>,
    pub(super) party: Party,
    /// The engine's id for this connection; `None` once the engine considers it closed.
    pub(super) owner: Option<Conn>,
    unwritten: VecDeque<Bytes>,
    /// Whether any bytes have arrived. The first bytes show whether the connection uses TLS.
    pub(super) has_spoken: bool,
    /// The socket may have unread bytes. Polling is edge-triggered, so this stays set until a read
    /// has drained the socket.
    pub(super) may_read: bool,
    /// Whether the other side has closed the connection. If so, reading must continue even after a
    /// short read, to reach the end of the stream.
    pub(super) hung_up: bool,
    has_ended: bool,
    pub(super) is_paused: bool,
    /// The socket's send buffer is full. Writing resumes when the socket becomes writable.
    pub(super) is_full: bool,
    /// Whether the socket is registered for writable events.
    pub(super) awaits_room: bool,
    /// The connection is closed once everything is written.
    pub(super) is_closing: bool,
    pub(super) is_queued_to_read: bool,
    pub(super) is_queued_to_write: bool,
}

impl Connection {
    pub(super) fn clear(socket: Socket, party: Party, owner: Conn) -> Self {
        Self::new(socket, None, party, owner)
    }

    pub(super) fn secured(secured: Secured, party: Party, owner: Conn) -> Self {
        Self::new(secured.socket, Some(secured.tls), party, owner)
    }

    fn new(
        socket: Socket,
        tls: Option<Box<rustls::Connection>>,
        party: Party,
        owner: Conn,
    ) -> Self {
        let socket = Arc::new(socket);
        Self {
            transport: tls.as_ref().map_or(Transport::Clear, |tls| Transport::Tls {
                has_certificate: tls.peer_certificates().is_some(),
            }),
            has_spoken: tls.is_some(),
            // With TLS, read at once, because the first request may have arrived with the end of
            // the handshake.
            may_read: tls.is_some(),
            socket: Arc::clone(&socket),
            stream: Some(Stream { socket, tls }),
            cipher: None,
            party,
            owner: Some(owner),
            unwritten: VecDeque::new(),
            hung_up: false,
            has_ended: false,
            is_paused: false,
            is_full: false,
            awaits_room: false,
            is_closing: false,
            is_queued_to_read: false,
            is_queued_to_write: false,
        }
    }

    /// Returns the bare socket. `None` while a thread is reading from it or writing to it.
    pub(super) fn into_socket(self) -> Option<Socket> {
        drop(self.stream);
        Arc::into_inner(self.socket)
    }

    /// Closes the socket. If another thread is about to write to it, that write is made to fail,
    /// because nothing may be sent on a connection that the engine has dropped.
    pub(super) fn close(self) {
        if self.stream.is_none() {
            self.socket.shutdown_write();
        }
    }

    /// Shuts down the write side. All further input is read and discarded.
    pub(super) fn linger(&mut self) {
        self.socket.shutdown_write();
        if let Some(stream) = &mut self.stream {
            stream.tls = None;
        }
        self.is_paused = false;
        self.has_ended = false;
        self.may_read = true;
    }

    pub(super) fn wants_read(&self) -> bool {
        self.stream.is_some() && self.may_read && !self.is_paused && !self.has_ended
    }

    pub(super) fn wants_write(&self) -> bool {
        let Some(stream) = &self.stream else {
            return false;
        };
        // TLS may have records of its own to send, even if the engine has queued nothing.
        let has_records = stream.tls.as_ref().is_some_and(|tls| tls.wants_write());
        let has_work = !self.unwritten.is_empty() || has_records || self.is_closing;
        has_work && !self.is_full && self.owner.is_some()
    }

    pub(super) fn push(&mut self, mut bytes: Bytes) -> Result<(), CipherError> {
        if let Some(cipher) = &mut self.cipher {
            bytes = cipher.encrypt(bytes)?;
        }
        if !bytes.is_empty() {
            self.unwritten.push_back(bytes);
        }
        Ok(())
    }

    pub(super) fn begin_read(&mut self) -> Option<Reading> {
        let wants_read = self.wants_read();
        let stream = self.stream.take_if(|_| wants_read)?;
        // Clear the flag before reading, so that an event for bytes that arrive during the read can
        // set it again.
        self.may_read = false;
        Some(Reading {
            stream,
            is_first: !self.has_spoken,
            room: match (self.party, self.owner) {
                _ if !self.has_spoken => FIRST_READ_BYTES,
                (Party::At(Port::Peers), _) | (_, Some(Conn::Link(LinkId::EFFECTS, _))) => {
                    BULK_READ_BYTES
                }
                _ => READ_BYTES,
            },
            is_feed: self.party == Party::Store && matches!(self.owner, Some(Conn::Session(_))),
            arrival: Ok(Arrival::default()),
        })
    }

    pub(super) fn end_read(&mut self, reading: Reading) -> io::Result<Arrival> {
        self.stream = Some(reading.stream);
        let arrival = reading.arrival?;
        // Read again only if the buffer was filled or the other side has closed. Otherwise the
        // socket is drained, and another read would waste a system call.
        self.may_read |= arrival.was_full || (self.hung_up && !arrival.was_empty);
        self.has_ended = arrival.is_last;
        self.has_spoken |= !arrival.bytes.is_empty();
        Ok(arrival)
    }

    pub(super) fn begin_write(&mut self) -> Option<Writing> {
        let wants_write = self.wants_write();
        Some(Writing {
            stream: self.stream.take_if(|_| wants_write)?,
            unwritten: take(&mut self.unwritten),
            is_last: self.is_closing,
            count: 0,
            outcome: Ok(()),
        })
    }

    /// Takes the stream back from the thread that has written to it. Returns how many of the queued
    /// bytes were sent.
    pub(super) fn end_write(&mut self, mut writing: Writing) -> io::Result<usize> {
        self.stream = Some(writing.stream);
        writing.unwritten.append(&mut self.unwritten);
        self.unwritten = writing.unwritten;
        match writing.outcome {
            Err(error) if would_block(&error) => self.is_full = true,
            outcome => outcome?,
        }
        let count = writing.count;
        Ok(self.cipher.as_mut().map_or(count, |it| it.sent(count)))
    }

    pub(super) fn has_written_all(&self) -> bool {
        self.unwritten.is_empty() && !self.is_full
    }
}
