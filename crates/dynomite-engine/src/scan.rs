//! Scans that can continue at any node of the ring.
//!
//! A store's cursor means nothing to another store, nor to the same store after a restart: each
//! process orders its keys in its own way. The next page may be asked of another node. So the cursor
//! that a client gets names the node and the run of its store as well:
//!
//! ```text
//!   bits 52..32   1 + place of the node in its datacenter + places × digest of ring and run
//!   bits 31..0    cursor of the node's store
//! ```
//!
//! These are 53 bits, because some clients keep a cursor as a floating-point number.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, reply, write};
use smallvec::smallvec;

use crate::command::{Command, Scanned};
use crate::engine::Engine;
use crate::error_text::{self, not_for_netflix};
use crate::job_and_merge::{JobPart, Merge};
use crate::link::Link;
use crate::output::LinkId;
use crate::request_plan::{JobOrAnswer, JobPlan, store_question};
use crate::store_info::StoreInfo;

const PREFIX_SHIFT: u32 = 32;
const PREFIXES: u64 = (1 << 21) - 1;
/// This leaves eight bits for the digest.
const MAX_PLACES: u64 = PREFIXES >> 8;

const ASK_FOR_RUN: &[u8] = b"*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ScannedNode {
    place: u32,
    places: u32,
    ring_digest: u32,
}

impl ScannedNode {
    /// The upper part of a cursor. The run is empty before the store's first page.
    fn prefix(self, run: &str) -> u64 {
        let places = u64::from(self.places);
        let digest = u64::from(digest(self.ring_digest, run.bytes())) % (PREFIXES / places);
        (1 + u64::from(self.place) + places * digest) << PREFIX_SHIFT
    }
}

/// FNV-1a. Engines of all releases must get the same result.
fn digest(start: u32, bytes: impl IntoIterator<Item = u8>) -> u32 {
    let add = |digest: u32, byte| (digest ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    bytes.into_iter().fold(start, add)
}

/// Translates the cursor in a store's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Continuation {
    node: ScannedNode,
    /// The upper part of the client's cursor; 0 for the store's first page.
    given: u32,
    /// Whether the next node follows after the store's last page.
    has_next: bool,
}

impl Continuation {
    /// The page with the ring's cursor in the place of the store's. `answers` are the store's `INFO`,
    /// if it was asked, and its page.
    pub(crate) fn apply(self, answers: &[Bytes]) -> Option<Bytes> {
        let (answer, info) = answers.split_last()?;
        let info = StoreInfo::new(info.first().map_or(&[], |info| &info[..]));
        let here = self.node.prefix(info.text("run_id"));
        if self.given != 0 && u64::from(self.given) != here >> PREFIX_SHIFT {
            return Some(error_text::reply(error_text::OLD_CURSOR));
        }
        let elements = reply::elements(answer)?;
        let [cursor, page] = &elements[..] else {
            return None;
        };
        let digits = reply::string(cursor)?;
        let cursor: u64 = std::str::from_utf8(&digits).ok()?.parse().ok()?;
        let cursor = match cursor {
            0 if self.has_next => {
                let place = self.node.place + 1;
                ScannedNode { place, ..self.node }.prefix("")
            }
            0 => 0,
            _ => here | u64::from(u32::try_from(cursor).ok()?),
        };
        let mut out = BytesMut::with_capacity(answer.len() + 24);
        write::array(&mut out, 2);
        write::bulk(&mut out, cursor.to_string().as_bytes());
        out.extend_from_slice(page);
        Some(out.freeze())
    }
}

impl Engine {
    /// One node answers a scan from its first page to its last; then the next node of the rack, if
    /// the whole ring is scanned.
    pub(crate) fn plan_scan(
        &mut self,
        command: &'static Command,
        scanned: Scanned,
        request: &Request,
    ) -> JobOrAnswer {
        self.check_topology()?;
        let at = match scanned {
            Scanned::Ring => 1,
            Scanned::Key => 2,
        };
        let places: Vec<LinkId> = self.places().collect();
        let cursor = request.number(at).and_then(|n| u64::try_from(n).ok());
        let cursor = cursor.ok_or_else(|| write::error_reply("ERR invalid cursor"))?;
        let (given, store_cursor) = (cursor >> PREFIX_SHIFT, cursor & u64::from(u32::MAX));
        let old_cursor = || error_text::reply(error_text::OLD_CURSOR);
        let count = places.len() as u64;
        let place = if cursor == 0 {
            let first = self.first_scanned(scanned, request)?;
            let place = places.iter().position(|&place| place == first);
            place.unwrap_or_default()
        } else {
            let prefix = given.checked_sub(1).filter(|prefix| *prefix < PREFIXES);
            usize::try_from(prefix.ok_or_else(old_cursor)? % count).unwrap_or_default()
        };
        let target = places[place];
        let sent = request.with_arg(at, store_cursor.to_string().as_bytes());
        if target != LinkId::STORE && !self.may_send(&sent) || count > MAX_PLACES {
            return Err(not_for_netflix(command.name));
        }
        let small = |number: u64| u32::try_from(number).unwrap_or_default();
        let node = ScannedNode {
            place: small(place as u64),
            places: small(count),
            ring_digest: self.ring_digest(),
        };
        // No other store can go on with the cursor, but a new scan takes a rack that serves.
        let is_away = !self.link(target).is_some_and(Link::takes_requests);
        if cursor != 0 && (is_away || store_cursor == 0 && cursor != node.prefix("")) {
            return Err(old_cursor());
        }
        let part = |payload| JobPart::new(payload, store_question(command), smallvec![target]);
        // Netflix's engine takes no request without a key from a peer.
        let run = (!self.settings.netflix_peers).then(|| part(Bytes::from_static(ASK_FOR_RUN)));
        let parts = run.into_iter().chain([part(sent.raw().clone())]);
        let merge = Merge::Page(Continuation {
            node,
            given: if store_cursor == 0 { 0 } else { small(given) },
            has_next: scanned == Scanned::Ring && self.next_in_rack(target).is_some(),
        });
        Ok(JobPlan::new(command, parts.collect(), merge))
    }

    /// The node that answers the first page: of the local rack, unless another rack serves better.
    fn first_scanned(&self, scanned: Scanned, request: &Request) -> Result<LinkId, Bytes> {
        let racks = self.topology.racks();
        let own = self.topology.local_rack();
        if scanned == Scanned::Key {
            let segment = self.segment_of(request.arg(1))?;
            let owners = &self.topology.segment(segment).local;
            let serving = owners.iter().copied().find(|&node| self.is_trusted(node));
            let first = Some(owners[own]).filter(|&node| self.is_trusted(node));
            return Ok(first.or(serving).unwrap_or(owners[own]));
        }
        let serves = |rack: &usize| {
            racks[*rack]
                .nodes
                .iter()
                .all(|(_, node)| self.is_trusted(*node))
        };
        let rack = Some(own)
            .filter(serves)
            .or_else(|| (0..racks.len()).find(serves))
            .unwrap_or(own);
        Ok(racks[rack].nodes[0].1)
    }

    fn next_in_rack(&self, node: LinkId) -> Option<LinkId> {
        self.topology.racks().iter().find_map(|rack| {
            let place = rack.nodes.iter().position(|(_, other)| *other == node)?;
            rack.nodes.get(place + 1).map(|(_, next)| *next)
        })
    }

    /// In another ring, a place is another node's.
    fn ring_digest(&self) -> u32 {
        let racks = self.topology.racks().iter();
        racks.fold(0x811c_9dc5, |so_far, rack| {
            let tokens = rack
                .nodes
                .iter()
                .flat_map(|(token, _)| token.0.to_le_bytes());
            digest(so_far, rack.name.bytes().chain(tokens))
        })
    }

    /// The nodes of the local datacenter, in an order that all nodes agree on.
    fn places(&self) -> impl Iterator<Item = LinkId> + '_ {
        let racks = self.topology.racks().iter();
        racks.flat_map(|rack| rack.nodes.iter().map(|(_, node)| *node))
    }
}
