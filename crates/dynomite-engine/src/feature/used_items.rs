//! Makes a memcached item that is read in one rack count as recently used in all racks.
//!
//! Each store evicts according to the reads that it sees. Without this module, the other racks
//! would evict the hot items, and miss them after a failover. The keys are sent as in
//! [`used_keys`](super::used_keys), and engines of older releases ignore them. Every memcached
//! store evicts, so the reports are always on, and a busy node reports only a sample of its reads.
//! Hot keys are frequent in that sample.

use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::database::{Database, QualifiedKey};
use dynomite_protocol::memcached::{Command, is_key, words};

use super::context::Context;
use super::used_keys::{by_segment, keeps_up, tell_other_racks};
use crate::command::Access;
use crate::interface::{LinkId, SessionId};
use crate::link::{Link, Message, Notice, Purpose};

/// The most read keys that a node reports to other racks per timer tick, on average. `BURST_KEYS`
/// is the limit after a quiet period.
const KEYS_PER_TICK: usize = 100;
const BURST_KEYS: usize = 2000;

/// While the store has this many unanswered requests, the engine stops marking items there as
/// recently used.
const MAX_WAITING_REQUESTS: usize = 5000;

#[derive(Debug, Default)]
pub(super) struct UsedItems {
    read_in_rack: Vec<QualifiedKey>,
    read_at_decider: Vec<QualifiedKey>,
    /// How much of the allowance of [`BURST_KEYS`] reported keys is used up. Each timer tick gives
    /// some of it back.
    spent: usize,
}

impl UsedItems {
    /// Remembers the keys that a client reads from only one store, so that the next timer tick
    /// reports them to the other replicas.
    pub(super) fn note(&mut self, cx: &Context<'_>, id: SessionId, command: &Command) {
        if self.spent == BURST_KEYS || cx.ring.topology().racks().len() < 2 {
            return;
        }
        let asks_one_store = || cx.router().reach_of(id, Access::Read).level == Consistency::DcOne;
        let (batch, keys) = match command {
            Command::Get(line) if asks_one_store() => {
                (&mut self.read_in_rack, &line["get".len()..])
            }
            Command::Gets(line) => (&mut self.read_at_decider, &line["gets".len()..]),
            Command::Inspect(read) if read.is_use => (&mut self.read_at_decider, &read.key[..]),
            _ => return,
        };
        for key in words(keys).take(BURST_KEYS - self.spent) {
            batch.push(Database::ZERO.qualify(key));
            self.spent += 1;
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        self.spent = self.spent.saturating_sub(KEYS_PER_TICK);
        let [in_rack, at_decider] =
            [&mut self.read_in_rack, &mut self.read_at_decider].map(take_distinct);
        if in_rack.is_empty() && at_decider.is_empty() || cx.ring.check_known().is_err() {
            return;
        }
        for (segment, keys) in by_segment(cx, in_rack) {
            tell_other_racks(cx, segment, &keys);
        }
        for (segment, keys) in by_segment(cx, at_decider) {
            tell_other_racks(cx, segment, &keys);
            tell_own_rack(cx, segment, keys);
        }
    }
}

fn take_distinct(batch: &mut Vec<QualifiedKey>) -> Vec<QualifiedKey> {
    batch.sort_unstable();
    batch.dedup();
    std::mem::take(batch)
}

fn tell_own_rack(cx: &mut Context<'_>, segment: usize, keys: Vec<QualifiedKey>) {
    let topology = cx.ring.topology();
    let node = topology.segment(segment).local[topology.local_rack()];
    if node == LinkId::STORE {
        touch(cx, &keys);
    } else if cx.links.get(node).is_some_and(keeps_up) {
        cx.links.notify(cx.now, node, Notice::Used(keys));
    }
}

/// Marks items as used in the local store, by reading them without their values.
pub(super) fn touch(cx: &mut Context<'_>, keys: &[QualifiedKey]) {
    let has_room = |store: &Link| keeps_up(store) && store.in_flight().len() < MAX_WAITING_REQUESTS;
    if !cx.links.get(LinkId::STORE).is_some_and(has_room) {
        return;
    }
    let names = keys.iter().take(BURST_KEYS).map(|key| key.split().1);
    for key in names.filter(|key| is_key(key)) {
        let line = [b"mg ", key, b" s\r\n"].concat().into();
        let message = Message::unnumbered(Purpose::Use, &line);
        let _ = cx.links.send(cx.now, LinkId::STORE, message, cx.counters);
    }
}
