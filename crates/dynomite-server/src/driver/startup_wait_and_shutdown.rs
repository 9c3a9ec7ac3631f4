//! When a new engine lets clients in, and how a stopping engine ends.

use std::io;
use std::time::Instant;

use dynomite_engine::Now;

use super::Driver;
use super::connection::Party;
use super::listeners::CALLERS;
use crate::limits::{DRAIN, MEET_PEERS};
use crate::tls_handshake::Port;

impl Driver {
    /// Whether the process ends now, after SIGTERM. Copies of acknowledged writes may still wait for
    /// their links, so all bytes must have been offered to their sockets.
    pub(super) fn has_stopped(&self, has_open_work: bool) -> bool {
        let has_offered_all = !has_open_work && self.connections.queued_to_write() == 0;
        match self.stop_by {
            Some(_) if has_offered_all && self.engine.is_drained() => true,
            Some(end) if Instant::now() >= end => {
                tracing::warn!("stopped with requests still open");
                true
            }
            _ => false,
        }
    }

    /// A new engine would refuse requests that it can answer a moment later. Until then, the system
    /// holds the connections of clients.
    pub(super) fn let_clients_in(&mut self) -> io::Result<()> {
        let due = self.waiting_clients.take_if(|_| {
            self.engine.has_met_its_peers() || self.clock.now().since_start >= MEET_PEERS
        });
        match due {
            Some(listener) => self.listeners.open(Party::At(Port::Clients), listener),
            None => Ok(()),
        }
    }

    /// Takes no new clients or peers. The store may still connect: a leader needs it to hand over.
    pub(super) fn begin_stop(&mut self, now: Now) {
        tracing::info!("stopping: open requests are finished first");
        self.stop_by = Some(Instant::now() + DRAIN);
        for callers in CALLERS.into_iter().filter(|it| *it != Party::Store) {
            self.listeners.close(callers);
        }
        self.waiting_clients = None;
        self.engine.handle_drain(now);
    }
}
