//! The exact cut of a warm-up: the engine's part on the donor.
//!
//! ```text
//!  donor      writes ... 41 42 ─┬─ 43 44 ...   INFO goes between two writes: its answer has the
//!  (NORMAL)                   INFO             offset at which exactly 1 to 42 are in the store
//!
//!  newcomer   (39 40 refused)  41 42 43 44 ...   held since WRITES_ONLY: from 41 on, so that
//!                              drop  keep        nothing lies between the copy and what is held
//! ```
//!
//! Nothing is held at the donor. The newcomer may release its held writes only when, for every
//! coordinator that is connected to the donor, its first captured number is at most the one after
//! the donor's last. `gate` checks that.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_order::StoreCut;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::received::Received;
use dynomite_protocol::resp::reply;
use dynomite_protocol::store::Info;

use super::Classical;
use crate::interface::{Cut, CutId, CutRefused, LinkId, Now, Output, Protection};
use crate::limits::MAX_CUTS;
use crate::link::{InFlight, Message, Purpose};
use crate::replicate::context::Context;

/// Replication id, offset and keys match only within one answer, and stores before Redis 7 accept
/// one section or all.
static WHERE: Bytes = Bytes::from_static(b"*1\r\n$4\r\nINFO\r\n");

#[derive(Debug, Default)]
pub(crate) struct Cuts {
    pending: Vec<(CutId, Received)>,
    next: u64,
    outputs: VecDeque<Output>,
}

impl Cuts {
    pub(super) fn finish(&mut self, id: CutId, answer: &[u8]) {
        let Some(received) = self.take(id) else {
            return;
        };
        let outcome = match position(answer) {
            Ok((replication_id, offset, keys)) => Ok(Box::new(Cut {
                replication_id,
                offset,
                keys,
                received,
            })),
            Err(why) => Err(CutRefused::Answer(why)),
        };
        self.outputs.push_back(Output::Cut { id, outcome });
    }

    /// The store disconnected before it answered.
    pub(super) fn abandon(&mut self, id: CutId) {
        if self.take(id).is_some() {
            let outcome = Err(CutRefused::Store);
            self.outputs.push_back(Output::Cut { id, outcome });
        }
    }

    fn take(&mut self, id: CutId) -> Option<Received> {
        let at = self.pending.iter().position(|cut| cut.0 == id)?;
        Some(self.pending.remove(at).1)
    }
}

impl Classical {
    pub(crate) fn next_cut(&mut self) -> CutId {
        self.cuts.next += 1;
        CutId(self.cuts.next - 1)
    }

    pub(crate) fn cut(&mut self, cx: &mut Context<'_>, id: CutId) -> Result<(), CutRefused> {
        if self.held.len() > 0 {
            return Err(CutRefused::Held);
        }
        if self.cuts.pending.len() >= MAX_CUTS {
            return Err(CutRefused::Busy);
        }
        let question = Message::unnumbered(Purpose::Cut(id), &WHERE);
        if !cx.links.store_has_room() {
            return Err(CutRefused::Store);
        }
        let sent = cx.links.send(cx.now, LinkId::STORE, question, cx.counters);
        sent.map_err(|_| CutRefused::Store)?;
        let mut received = self.received(cx.now);
        self.mark_silent_sources(cx.now, cx.sessions, &mut received);
        self.cuts.pending.push((id, received));
        Ok(())
    }

    /// Adds the numbers to a cut that the order has made. They count again when the order ends.
    pub(crate) fn finish_ordered_cut(&mut self, now: Now, id: CutId, cut: Option<StoreCut>) {
        let outcome = cut.ok_or(CutRefused::Store).map(|cut| {
            let mut received = self.received(now);
            received.position = Some(cut.position);
            Box::new(Cut {
                replication_id: cut.replication_id,
                offset: cut.offset,
                keys: cut.keys,
                received,
            })
        });
        self.cuts.outputs.push_back(Output::Cut { id, outcome });
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.cuts.outputs.pop_front()
    }

    /// A write that was handed to the store was not executed. Cuts that wait for their answer
    /// follow it in the queue, so it is not in them either.
    pub(super) fn note_lost(&mut self, link: LinkId, message: &InFlight) {
        if let Some(tag) = message.tag.filter(|_| link == LinkId::STORE) {
            if self.protections.has(Protection::LostWrites) {
                self.numbers.lost(tag);
            }
            if !self.protections.has(Protection::LossesInCuts) {
                return;
            }
            let name = self.numbers.name(tag.source);
            for (_, received) in &mut self.cuts.pending {
                received.source_mut(name).lost(tag.number);
            }
        }
    }
}

/// Replication id, offset and number of keys from the answer to INFO.
fn position(answer: &[u8]) -> Result<(String, u64, u64), String> {
    let words = || format!("the store answers INFO with: {}", Gist::of_answer(answer));
    if reply::is_error(answer) {
        return Err(words());
    }
    let text = String::from_utf8_lossy(answer);
    let info = Info::parse(&text);
    match info.text("role") {
        "master" => {}
        "" => return Err("role is missing".to_owned()),
        role => return Err(format!("role is {role}")),
    }
    let replication_id = Some(info.replication_id()).filter(|id| !id.is_empty());
    let offset = info.text("master_repl_offset").parse().ok();
    let (replication_id, offset) = replication_id.zip(offset).ok_or_else(words)?;
    // Without keys there is no line. A line that cannot be read must not pass for an empty store.
    let (line, keys) = (info.text("db0"), info.count("keys"));
    if keys == 0 && !line.is_empty() && !line.starts_with("keys=0") {
        return Err(words());
    }
    Ok((replication_id.to_owned(), offset, keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restored donor is copied before its order begins.
    #[test]
    fn a_store_without_replication_ids_is_cut_at_its_sequence_number() {
        let info =
            b"kvrocks_version:2.14.0\r\nrole:master\r\nmaster_repl_offset:7\r\ndb0:keys=0\r\n";
        assert_eq!(position(info), Ok(("kvrocks".to_owned(), 7, 0)));
    }
}
