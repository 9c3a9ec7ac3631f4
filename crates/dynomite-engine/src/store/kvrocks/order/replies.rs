//! Handles the replies to the commands that the engine itself sends to Kvrocks for replication.

use bytes::Bytes;
use dynomite_order::{CutId, StoreCut, StoreEvent, StorePhase};
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::order::OrderPosition;
use dynomite_protocol::resp::reply;
use dynomite_protocol::store::volume::is_nearly_full;
use dynomite_protocol::store::{Info, Release, StoreKind};

use super::Kvrocks;
use super::compaction::{HOLD, LAST_COMPACTION, LastCompaction, is_late};
use super::layout::{SCRIPTS, library_key};
use super::stream::BatchStream;
use super::write_batch::{APPLY, Record, WriteBatch};
use crate::store::own::{ChangedKeys, StoreLinks, has_settings, refusal};

const IO_ERROR: &[u8] = b"-ERR IO error";

#[derive(Debug)]
pub(super) enum Expected {
    Info(Occasion),
    AppliedPosition,
    LastCompaction,
    /// The value of the setting that pauses compactions.
    Hold,
    Syncs,
    Applied(ChangedKeys),
    /// The reply to `EXISTS`, which is sent before the store applies a change of the key's TTL. The
    /// number is the time at which the leader made that change.
    Renewed(u64),
    /// The reply to `EXISTS` for this key, which is sent before the store replays a TTL change that
    /// was made on the other side of a partition.
    RenewedApart(Bytes),
    Dumped(u64),
    Released,
}

/// Why the store was asked for its `INFO`.
#[derive(Debug)]
pub(super) enum Occasion {
    Attached,
    Promoted,
    Check,
    Cut(CutId, Box<OrderPosition>),
    /// The store has applied a TTL extension to a key that had already expired there.
    Revival,
}

/// The text of the library in an answer to `FUNCTION LIST`.
fn library_text(answer: &Bytes) -> Option<Bytes> {
    reply::string(reply::elements(reply::elements(answer)?.first()?)?.last()?)
}

impl Kvrocks {
    pub(super) fn take_expected(
        &mut self,
        links: &mut StoreLinks,
        now_millis: u64,
        expected: Expected,
        answer: &Bytes,
    ) -> Result<(), String> {
        let is_one = reply::integer(answer) == Some(1);
        match expected {
            Expected::Dumped(ticket) => {
                if reply::is_error(answer) {
                    tracing::warn!(error = %Gist::of_answer(answer), "the store refuses to read a key for a repair");
                }
                self.answered_dumps.push_back((ticket, is_one));
                self.report_dumps(links);
            }
            Expected::AppliedPosition => {
                links.report(StoreEvent::AppliedPosition(library_text(answer)));
            }
            Expected::Applied(_) if self.failure.is_some() || answer.starts_with(IO_ERROR) => {
                return self.take_failed_batch(answer);
            }
            _ if reply::is_error(answer) => {
                // Report a rejected write batch. A later batch may still succeed, and the saved log
                // position would then wrongly include the rejected one.
                if matches!(expected, Expected::Applied(_)) {
                    links.report(StoreEvent::Rejected);
                }
                return Err(refusal(answer));
            }
            Expected::Info(occasion) => {
                let text = String::from_utf8_lossy(answer);
                self.take_info(links, now_millis, occasion, &Info::parse(&text))?;
            }
            Expected::LastCompaction => {
                let saved = library_text(answer).map(|it| LastCompaction::parse(&it, now_millis));
                self.last_compaction = saved.unwrap_or_default();
            }
            Expected::Syncs => {
                self.syncs = has_settings(answer, StoreKind::Kvrocks.sync_settings());
            }
            Expected::Hold => {
                let found = reply::elements(answer).and_then(|it| reply::string(it.get(1)?));
                if let Some(wanted) = self
                    .lag
                    .setting()
                    .filter(|it| found.is_some_and(|found| found != it))
                {
                    links.tell(&["CONFIG", "SET", HOLD, wanted]);
                }
            }
            Expected::Applied(changed) => {
                self.applied = self.applying.pop_front().unwrap_or(self.applied);
                self.changed.append(changed);
            }
            Expected::Renewed(at)
                if !is_one && is_late(now_millis, at) && self.revival.is_none() =>
            {
                self.revival = Some((at, self.applied));
                self.ask_for_info(links, Occasion::Revival);
            }
            Expected::RenewedApart(key) if !is_one => {
                // The key has expired here, and a compaction may have dropped its elements. Delete
                // it, so that it stays expired, as it would in Redis.
                links.demand(&[&b"DEL"[..], &key]);
                self.send_barrier(links, None);
                links.report(StoreEvent::NotRepeated(
                    "its key has expired here".to_owned(),
                ));
            }
            Expected::Renewed(_) | Expected::RenewedApart(_) => {}
            Expected::Released => self.phase = StorePhase::Detached,
        }
        Ok(())
    }

    /// Handles a write batch that failed with an I/O error. The store's saved log position stays
    /// valid, unless a later batch succeeds. Keeping it matters, because the volumes of all
    /// replicas may fail at once, and a ring that syncs its writes to disk then needs the positions
    /// to recover.
    fn take_failed_batch(&mut self, answer: &Bytes) -> Result<(), String> {
        let why = self.failure.get_or_insert_with(|| refusal(answer));
        if !reply::is_error(answer) {
            return Err(why.clone());
        }
        let mut open = self.expected.iter();
        let is_last = !open.any(|it| matches!(it, Expected::Applied(_)));
        self.failure.take_if(|_| is_last).map_or(Ok(()), Err)
    }

    fn take_info(
        &mut self,
        links: &mut StoreLinks,
        now_millis: u64,
        occasion: Occasion,
        info: &Info<'_>,
    ) -> Result<(), String> {
        // Give up control of a store that is not a primary. Kvrocks is a replica only while a
        // warm-up or a restore replaces its data.
        if !info.is_primary() {
            return Err("the store's role or data was replaced".to_owned());
        }
        self.is_copied = info.number("connected_slaves") > u64::from(self.stream.flows());
        self.is_nearly_full = is_nearly_full(info);
        if self
            .last_compaction
            .note_count(info.number("compaction_count"), now_millis)
        {
            self.save_last_compaction(links);
        }
        let sequence = info.number("master_repl_offset");
        match occasion {
            Occasion::Check => {}
            Occasion::Attached => {
                (self.phase, self.rank) = (
                    StorePhase::Following,
                    info.release().map_or(0, Release::rank),
                );
                // Report the sequence number in place of the key count. Kvrocks does not count its
                // keys, but stores with the same files have the same sequence number.
                links.report(StoreEvent::Attached {
                    keys: Some(sequence),
                });
            }
            Occasion::Promoted => {
                let next = sequence.saturating_add(1);
                self.stream = BatchStream::new(next);
                links.open_stream();
                links.send_on_stream(&["PSYNC", &next.to_string()]);
            }
            Occasion::Cut(id, position) => {
                let cut = StoreCut {
                    position: *position,
                    replication_id: info.replication_id().to_owned(),
                    offset: sequence,
                    keys: 0,
                };
                links.report(StoreEvent::Cut(id, Some(cut)));
            }
            Occasion::Revival => {
                if self
                    .revival
                    .take()
                    .is_some_and(|(at, _)| self.last_compaction.may_have_dropped(at))
                {
                    links.report(StoreEvent::Rejected);
                    return Err(
                        "a compaction may have dropped a key whose TTL the leader had extended"
                            .to_owned(),
                    );
                }
            }
        }
        Ok(())
    }

    fn save_last_compaction(&self, links: &mut StoreLinks) {
        let (mut batch, text) = (WriteBatch::default(), self.last_compaction.text());
        batch.push(Record::put(
            SCRIPTS,
            &library_key(LAST_COMPACTION),
            text.as_bytes(),
        ));
        links.tell(&[APPLY, &batch.take().unwrap_or_default()]);
    }

    /// Reports each finished dump of keys. A dump is finished when both its script's answer and its
    /// records have arrived. They come on different connections, in either order.
    pub(super) fn report_dumps(&mut self, links: &mut StoreLinks) {
        while let Some(&(ticket, is_whole)) = self.answered_dumps.front()
            && let Some(dump) = self.stream.take_dump()
        {
            self.answered_dumps.pop_front();
            links.report(StoreEvent::Dumped(
                ticket,
                dump.finish().filter(|_| is_whole),
            ));
        }
    }
}
