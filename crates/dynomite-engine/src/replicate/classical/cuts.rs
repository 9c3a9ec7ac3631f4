//! The donor's side of a warm-up's cut (cutover): finds the replication offset at which the donor's
//! store contains exactly a known set of numbered writes.
//!
//! ```text
//!  donor      writes ... 41 42 ─┬─ 43 44 ...   INFO goes between two writes: its answer has the
//!  (NORMAL)                   INFO             offset at which exactly 1 to 42 are in the store
//!
//!  newcomer   (39 40 refused)  41 42 43 44 ...   held since WRITES_ONLY: from 41 on, so that
//!                              drop  keep        nothing lies between the copy and what is held
//! ```
//!
//! The donor holds back no writes. The node that warms up (the newcomer) holds back live writes,
//! and may apply them only if they follow the copy without a gap. Each coordinator (a node that
//! receives client requests) numbers its writes. For each coordinator of the donor, the newcomer's
//! first held write must be at most one after the donor's last write. The module `gate` checks
//! that.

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

/// A plain `INFO`, without section names. The replication id, the offset and the key count are only
/// consistent if they come from one answer, and stores before Redis 7 accept only one section or
/// all sections.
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

    /// Fails a pending cut (the cutover of a warm-up), because the store disconnected before it
    /// answered `INFO`.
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

    /// Completes a warm-up's cut (cutover) that was taken under leader-based replication. Adds the
    /// numbers of the leaderless writes received so far, because these numbers matter again if the
    /// ring returns to leaderless replication.
    pub(crate) fn finish_ordered_cut(&mut self, now: Now, id: CutId, cut: Option<StoreCut>) {
        let outcome = cut.ok_or(CutRefused::Store).map(|cut| {
            let mut received = self.received(now);
            received.position = Some(cut.position);
            // Held writes reach this store only when leader-based replication has ended, so the copy
            // does not contain them.
            for tag in self.held.iter().filter_map(|it| it.tag) {
                let source = received.source_mut(self.numbers.name(tag.source));
                source.lost(tag.number);
            }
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

    /// Records that the store did not execute a write that was sent to it. Also removes the write
    /// from each pending cut (the cutover point of another node's warm-up), because the cut's
    /// `INFO` was queued after the write.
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
    // `INFO` has no `db0` line for an empty database. If the line exists but cannot be parsed,
    // fail, so that the store is not mistaken for an empty one.
    let (line, keys) = (info.text("db0"), info.count("keys"));
    if keys == 0 && !line.is_empty() && !line.starts_with("keys=0") {
        return Err(words());
    }
    Ok((replication_id.to_owned(), offset, keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests that the cutover of a leaderless warm-up works for Kvrocks too. Kvrocks needs it when
    /// a donor was restored from a backup, because that donor is copied before it has a leader.
    #[test]
    fn a_store_without_replication_ids_is_cut_at_its_sequence_number() {
        let info =
            b"kvrocks_version:2.14.0\r\nrole:master\r\nmaster_repl_offset:7\r\ndb0:keys=0\r\n";
        assert_eq!(position(info), Ok(("kvrocks".to_owned(), 7, 0)));
    }
}
