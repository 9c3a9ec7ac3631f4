//! Simulates the sidecar's health checks of the store and the engine. The sidecar's `PING` passes
//! through the real engine.

use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::StoredPosition;
use dynomite_lifecycle::{EngineObservation, Event, PingAnswer, StoreObservation};

use super::network::Part;
use super::{Freeze, Ring};
use crate::mutation::Without;
use crate::time::ms;

/// The default timeout in `spec.health`, which no scenario changes.
const TIMEOUT: Duration = ms(1000);
const REFUSED: &str = "cannot be reached: refused";

#[derive(Default)]
pub(super) struct Checks {
    /// When the pending check of a frozen store times out.
    store_due: Option<Duration>,
    /// When the pending `PING` times out.
    ping_due: Option<Duration>,
    wire: Option<usize>,
    reply: Vec<u8>,
    /// The engine's role as it was last logged, so that only changes are logged.
    role: String,
}

impl Ring {
    pub(super) fn check_health(&mut self, node: usize) {
        if let Some(observation) = self.observe_store(node) {
            self.tell(node, Event::Store(observation));
        }
        let (now, runs) = (self.now, self.nodes[node].server.is_some());
        let Some(sidecar) = self.sidecar(node) else {
            return;
        };
        match sidecar.checks.ping_due {
            Some(due) if now < due => {}
            Some(_) => {
                self.abandon_ping(node);
                self.observe_engine(node, PingAnswer::Slow);
            }
            None if runs && sidecar.life.asks_client_port() => self.ping(node),
            None => self.observe_engine(node, PingAnswer::NotAsked),
        }
    }

    fn observe_store(&mut self, node: usize) -> Option<StoreObservation> {
        let pod = &mut self.nodes[node];
        let sidecar = pod.sidecar.as_mut()?;
        let due = sidecar
            .checks
            .store_due
            .take()
            .unwrap_or(self.now + TIMEOUT);
        Some(match (&pod.store, pod.freeze) {
            (None, _) => StoreObservation::Unreachable {
                why: REFUSED.to_owned(),
            },
            (Some(store), Freeze::Nothing) => {
                let mut sight = store.sight(sidecar.tunnel.link());
                sight.facts.loading = self.now < pod.loaded_at;
                let is_proven = pod
                    .disk
                    .record
                    .proof
                    .as_ref()
                    .is_some_and(|it| it.run_id == store.run_id);
                sight.applied_position = if is_proven || sight.facts.loading {
                    StoredPosition::Unread
                } else {
                    store.data.applied_position().into()
                };
                sight.durable = self.now >= pod.durable_at || self.without == Without::Files;
                StoreObservation::Facts(Box::new(sight))
            }
            _ if self.now < due => {
                sidecar.checks.store_due = Some(due);
                return None;
            }
            (_, Freeze::BusyStore) => StoreObservation::Working,
            _ => StoreObservation::Slow,
        })
    }

    fn observe_engine(&mut self, node: usize, ping: PingAnswer) {
        let role = self.nodes[node].role();
        if let Some(sidecar) = self.sidecar(node).filter(|it| it.checks.role != role) {
            sidecar.checks.role = role;
            self.say(self.nodes[node].describe());
        }
        let sight = self.engine_sight(node, ping);
        let order = sight.as_ref().and_then(|it| it.facts.order.as_ref());
        self.note_order(node, order);
        let observation = match sight {
            Some(sight) => EngineObservation::Facts(Box::new(sight)),
            None => EngineObservation::Unreachable {
                why: REFUSED.to_owned(),
            },
        };
        self.tell(node, Event::Engine(observation));
    }

    fn ping(&mut self, node: usize) {
        let open = self.sidecar(node).and_then(|it| it.checks.wire);
        let wire =
            open.unwrap_or_else(|| self.dial((node, Part::Sidecar), None, (node, Part::Engine)));
        self.send(wire, 0, Bytes::from_static(b"*1\r\n$4\r\nPING\r\n"));
        let due = self.now + TIMEOUT;
        if let Some(sidecar) = self.sidecar(node) {
            (sidecar.checks.wire, sidecar.checks.ping_due) = (Some(wire), Some(due));
            sidecar.checks.reply.clear();
        }
    }

    pub(super) fn abandon_ping(&mut self, node: usize) {
        if let Some(sidecar) = self.sidecar(node)
            && sidecar.checks.ping_due.take().is_some()
            && let Some(wire) = sidecar.checks.wire.take()
        {
            self.hang_up(wire, 0);
        }
    }

    /// Receives bytes of the reply to `PING`. `None` means that the connection was closed.
    pub(super) fn take_pong(&mut self, node: usize, bytes: Option<&[u8]>) {
        let Some(checks) = self.sidecar(node).map(|it| &mut it.checks) else {
            return;
        };
        match bytes {
            Some(bytes) => checks.reply.extend_from_slice(bytes),
            None => checks.wire = None,
        }
        let is_complete = bytes.is_none() || checks.reply.ends_with(b"\n");
        if checks.ping_due.take_if(|_| is_complete).is_none() {
            return;
        }
        let reply = String::from_utf8_lossy(&checks.reply);
        // `MISCONF` counts as healthy, because a store that cannot save its files still serves
        // reads.
        let answer = if reply.starts_with("+PONG") || reply.starts_with("-MISCONF") {
            PingAnswer::Pong
        } else {
            let why = format!("answers PING with {:?}", reply.trim_end());
            PingAnswer::Refused { why }
        };
        self.observe_engine(node, answer);
    }
}
