//! Finds the node that answers the next page of a `SCAN`, `HSCAN` or similar command. The module
//! `answer/cursor` describes the cursor.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, write};
use smallvec::SmallVec;

use super::{Router, store_question};
use crate::answer::{Continuation, MAX_PLACES, Merge, PREFIX_SHIFT, PREFIXES, ScannedNode, digest};
use crate::command::{Command, Scanned, may_send};
use crate::error_text;
use crate::error_text::not_for_netflix;
use crate::interface::LinkId;
use crate::job::{JobOrAnswer, JobPart, JobPlan};
use crate::link::Link;

const ASK_FOR_RUN: &[u8] = b"*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n";

impl Router<'_> {
    /// Plans one page of a scan. One node answers all pages of its own keys. If the whole ring is
    /// scanned, the scan then continues at the next node of that rack.
    pub(crate) fn plan_scan(
        &self,
        command: &'static Command,
        scanned: Scanned,
        request: &Request,
    ) -> JobOrAnswer {
        self.ring.check_known()?;
        let at = match scanned {
            Scanned::Ring => 1,
            Scanned::Key => 2,
        };
        let places = self.places();
        let spans_nodes = scanned == Scanned::Ring && self.database.is_zero();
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
            usize::try_from(
                prefix
                    .and_then(|it| it.checked_rem(count))
                    .ok_or_else(old_cursor)?,
            )
            .unwrap_or_default()
        };
        let target = *places.get(place).ok_or_else(old_cursor)?;
        let sent = request.with_arg(at, store_cursor.to_string().as_bytes());
        if target != LinkId::STORE && !may_send(self.settings, &sent) || count > MAX_PLACES {
            return Err(not_for_netflix(command.name));
        }
        let small = |number: u64| u32::try_from(number).unwrap_or_default();
        let node = ScannedNode {
            place: small(place as u64),
            places: small(count),
            ring_digest: self.ring_digest(),
        };
        // Refuse the cursor if its node is down or the ring's layout has changed, because no other
        // store can continue from it. The client must start a new scan, which chooses a rack that
        // is serving.
        let is_away = !self.links.get(target).is_some_and(Link::takes_requests);
        if cursor != 0 && (is_away || store_cursor == 0 && cursor != node.prefix("")) {
            return Err(old_cursor());
        }
        let part =
            |payload| JobPart::new(payload, store_question(command), SmallVec::from([target]));
        // Also ask for `INFO server`, which identifies the store's process. Leave that out for
        // Netflix's engine, which accepts no request without a key from a peer.
        let run = (!self.settings.netflix_peers).then(|| part(Bytes::from_static(ASK_FOR_RUN)));
        let parts = run.into_iter().chain([part(sent.raw().clone())]);
        let merge = Merge::Page(Continuation {
            node,
            given: if store_cursor == 0 { 0 } else { small(given) },
            has_next: spans_nodes && self.next_in_rack(target).is_some(),
        });
        let merge = match self.links.token_of(target) {
            Some(group) if spans_nodes => self.without_foreign_keys(merge, [group; 2].into_iter()),
            _ => merge,
        };
        Ok(JobPlan::new(command, parts.collect(), merge))
    }

    /// The node that answers the first page. It is in the local rack, unless that rack cannot serve
    /// the scan and another rack can.
    fn first_scanned(&self, scanned: Scanned, request: &Request) -> Result<LinkId, Bytes> {
        let racks = self.ring.topology().racks();
        let own = self.ring.topology().local_rack();
        let segment = match scanned {
            Scanned::Key => Some(self.segment_of(request.arg(1))?),
            Scanned::Ring => self.database_segment(),
        };
        if let Some(segment) = segment {
            let owners = &self.ring.topology().segment(segment).local;
            let serving = owners.iter().copied().find(|&node| self.is_trusted(node));
            let first = Some(owners[own]).filter(|&node| self.is_trusted(node));
            return Ok(first.or(serving).unwrap_or(owners[own]));
        }
        let serves = |rack: &usize| {
            self.ring
                .owners_in(&racks[*rack])
                .all(|(_, node)| self.is_trusted(node))
        };
        let rack = Some(own)
            .filter(serves)
            .or_else(|| (0..racks.len()).find(serves))
            .unwrap_or(own);
        self.check_rack(&racks[rack])?;
        let first = self.ring.owners_in(&racks[rack]).next();
        Ok(first.unwrap_or(racks[rack].nodes[0]).1)
    }

    fn next_in_rack(&self, node: LinkId) -> Option<LinkId> {
        self.ring.topology().racks().iter().find_map(|rack| {
            let nodes = self.ring.owners_in(rack).map(|(_, node)| node);
            nodes.skip_while(|other| *other != node).nth(1)
        })
    }

    /// A digest of the ring's layout, which invalidates cursors when the layout changes. The node
    /// index in an old cursor would then refer to another node, or to other keys.
    fn ring_digest(&self) -> u32 {
        let racks = self.ring.topology().racks().iter();
        let changes = u32::try_from(self.ring.changed_at()).unwrap_or(u32::MAX);
        racks.fold(0x811c_9dc5 ^ changes, |so_far, rack| {
            let tokens = self
                .ring
                .owners_in(rack)
                .flat_map(|(token, _)| token.0.to_le_bytes());
            digest(so_far, rack.name.bytes().chain(tokens))
        })
    }

    /// The nodes of this datacenter that hold keys of the database, in an order that all nodes
    /// agree on.
    fn places(&self) -> Vec<LinkId> {
        if let Some(segment) = self.database_segment() {
            return self.ring.topology().segment(segment).local.clone();
        }
        let racks = self.ring.topology().racks().iter();
        racks
            .flat_map(|rack| self.ring.owners_in(rack).map(|(_, node)| node))
            .collect()
    }
}
