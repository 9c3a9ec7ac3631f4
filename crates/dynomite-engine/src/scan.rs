//! Scans that can continue at any node of the ring.
//!
//! A store's cursor means nothing to another store, and the next page may be asked of another node.
//! So the cursor that a client gets names the node as well:
//!
//! ```text
//!   bits 52..40   place of the node in its datacenter, from 1 on
//!   bits 39..32   digest of the ring: in another ring that place is another node's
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
use crate::job::{JobPart, Merge};
use crate::output::LinkId;
use crate::routing::{JobOrAnswer, JobPlan, store_question};

const PLACE_SHIFT: u32 = 40;
const DIGEST_SHIFT: u32 = 32;
const MAX_PLACE: u64 = (1 << 13) - 1;

/// Translates the cursor in a store's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Continuation {
    /// Place and digest, for a page that is not the store's last.
    here: u64,
    /// The cursor after the store's last page: that of the next node, or 0 at the end.
    next: u64,
}

impl Continuation {
    /// The answer with the ring's cursor in the place of the store's.
    pub(crate) fn apply(self, answer: &Bytes) -> Option<Bytes> {
        let elements = reply::elements(answer)?;
        let [cursor, page] = &elements[..] else {
            return None;
        };
        let digits = reply::string(cursor)?;
        let cursor: u64 = std::str::from_utf8(&digits).ok()?.parse().ok()?;
        let cursor = match cursor {
            0 => self.next,
            _ => self.here | u64::from(u32::try_from(cursor).ok()?),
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
        let digest = self.ring_digest();
        let prefix = |place: usize| ((place as u64 + 1) << PLACE_SHIFT) | digest;
        let (place, store_cursor) = if cursor == 0 {
            let first = self.first_scanned(scanned, request)?;
            let place = places.iter().position(|&place| place == first);
            (place.unwrap_or_default(), 0)
        } else {
            let place = usize::try_from(cursor >> PLACE_SHIFT).unwrap_or_default();
            let known = place.checked_sub(1).filter(|&place| place < places.len());
            let same_ring =
                known.filter(|&place| cursor >> DIGEST_SHIFT == prefix(place) >> DIGEST_SHIFT);
            let place = same_ring.ok_or_else(|| error_text::reply(error_text::OLD_CURSOR))?;
            (place, cursor & u64::from(u32::MAX))
        };
        let target = places[place];
        let next = match scanned {
            Scanned::Ring => self.next_in_rack(target).map(|_| place + 1),
            Scanned::Key => None,
        };
        let sent = request.with_arg(at, store_cursor.to_string().as_bytes());
        if target != LinkId::STORE && !self.may_send(&sent) || places.len() as u64 > MAX_PLACE {
            return Err(not_for_netflix(command.name));
        }
        let part = JobPart::new(
            sent.raw().clone(),
            store_question(command),
            smallvec![target],
        );
        let merge = Merge::Page(Continuation {
            here: prefix(place),
            next: next.map_or(0, prefix),
        });
        Ok(JobPlan::new(command, vec![part], merge))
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

    /// The next node in the same rack.
    fn next_in_rack(&self, node: LinkId) -> Option<LinkId> {
        self.topology.racks().iter().find_map(|rack| {
            let place = rack.nodes.iter().position(|(_, other)| *other == node)?;
            rack.nodes.get(place + 1).map(|(_, next)| *next)
        })
    }

    /// Eight bits that differ between most rings, at their place in a cursor.
    fn ring_digest(&self) -> u64 {
        let mut digest = 0x811c_9dc5_u32;
        let mut add = |byte: u8| digest = (digest ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        for rack in self.topology.racks() {
            rack.name.bytes().for_each(&mut add);
            for (token, _) in &rack.nodes {
                token.0.to_le_bytes().into_iter().for_each(&mut add);
            }
        }
        u64::from(digest >> 24) << DIGEST_SHIFT
    }
}
