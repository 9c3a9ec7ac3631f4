//! Keeps the listening sockets of the IO loop, and accepts their connections.

use std::io;
use std::os::fd::AsRawFd as _;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};

use super::connection::Party;
use crate::listener::Listener;
use crate::socket::{Socket, would_block};
use crate::tls_handshake::Port;

/// Who connects to each listener. The index in this array is the listener's mio token.
pub(super) const CALLERS: [Party; 4] = [
    Party::At(Port::Clients),
    Party::At(Port::Peers),
    Party::Local,
    Party::Store,
];

struct Open {
    listener: Listener,
    state: Backlog,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Backlog {
    Empty,
    Waiting,
    /// `accept` has failed, for example because file descriptors ran out. It is retried at the next
    /// timer tick.
    Stuck,
}

pub(super) struct Listeners {
    registry: Registry,
    open: [Option<Open>; CALLERS.len()],
}

impl Listeners {
    pub(super) fn new(registry: Registry) -> Self {
        Self {
            registry,
            open: Default::default(),
        }
    }

    /// Starts accepting connections from `callers` on `listener`, which replaces any earlier
    /// listener for them.
    pub(super) fn open(&mut self, callers: Party, listener: Listener) -> io::Result<()> {
        let source = &mut SourceFd(&listener.as_raw_fd());
        let at = position(callers);
        self.registry
            .register(source, Token(at), Interest::READABLE)?;
        let state = Backlog::Waiting;
        self.open[at] = Some(Open { listener, state });
        Ok(())
    }

    pub(super) fn close(&mut self, callers: Party) {
        self.open[position(callers)] = None;
    }

    /// Records that a listener has pending connections. Returns false if the mio token does not
    /// belong to a listener.
    pub(super) fn note(&mut self, token: Token) -> bool {
        if let Some(Some(open)) = self.open.get_mut(token.0)
            && open.state == Backlog::Empty
        {
            open.state = Backlog::Waiting;
        }
        token.0 < CALLERS.len()
    }

    pub(super) fn retry(&mut self) {
        for open in self.open.iter_mut().flatten() {
            if open.state == Backlog::Stuck {
                open.state = Backlog::Waiting;
            }
        }
    }

    pub(super) fn have_callers(&self) -> bool {
        let mut open = self.open.iter().flatten();
        open.any(|open| open.state == Backlog::Waiting)
    }

    /// Accepts the next pending connection from `callers`, and returns it with its remote address.
    pub(super) fn accept(&mut self, callers: Party) -> Option<(Socket, String)> {
        let open = self.open[position(callers)].as_mut();
        let open = open.filter(|open| open.state == Backlog::Waiting)?;
        match open.listener.accept() {
            Ok(accepted) => return Some(accepted),
            Err(error) if would_block(&error) => open.state = Backlog::Empty,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                open.state = Backlog::Stuck;
            }
        }
        None
    }
}

fn position(callers: Party) -> usize {
    let found = CALLERS.iter().position(|party| *party == callers);
    found.expect("only these parties connect to us")
}
