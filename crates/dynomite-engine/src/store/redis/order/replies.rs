//! Handles the store's replies to the engine's own commands, as opposed to clients' requests.

use bytes::Bytes;
use dynomite_order::{CutId, StoreCut, StoreEvent, StorePhase};
use dynomite_protocol::order::OrderPosition;
use dynomite_protocol::resp::reply;
use dynomite_protocol::store::{Info, Release};

use super::Redis;
use super::info::{deletes_keys, largest_write, rejected_effects};
use super::repair_values::Question;
use crate::interface::Now;
use crate::store::carrier::Recipient;
use crate::store::own::{Backend as _, StoreLinks, refusal};

#[derive(Debug)]
pub(super) enum Expected {
    /// `PING` before a change of role.
    Awake,

    /// `INFO` after the store was made a replica of this engine. The next three variants are other
    /// steps of a change of role.
    Attached,
    Promoted,
    Paused,
    Released,
    /// The `INFO` that gives the count of rejected commands, before the engine reads the store's
    /// applied log position.
    EarlierRejections,
    AppliedPosition,
    Check {
        leads: bool,
    },
    Limit,
    Syncs,
    Restated,
    Strays,
    /// `CLIENT LIST` of the store's replication connections, which include warm-ups and backups.
    Copies,
    /// `ROLE`, sent after the engine has streamed log entries up to this replication offset.
    Offset(u64),
    /// `INFO` for the count of rejected commands, after a follower's store has reached this
    /// replication offset.
    Rejections(u64),
    Cut(CutId, Box<OrderPosition>),
    Size,
    /// The `PING` that ends a series of `MEMORY USAGE` commands, which measure keys before they are
    /// dumped.
    Measured,
    Repair(Question),
    Dumped(u64),
}

impl Redis {
    pub(super) fn take_expected(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        expected: Expected,
        answer: &Bytes,
    ) -> Result<(), String> {
        let text = || String::from_utf8_lossy(answer);
        match expected {
            Expected::Awake if answer.starts_with(b"-BUSY") => self.was_busy = true,
            Expected::Awake => self.change_role(links, now),

            Expected::Cut(id, _) if reply::is_error(answer) => {
                links.report(StoreEvent::Cut(id, None));
            }
            Expected::Released if reply::is_error(answer) => {
                return Err(refusal(answer));
            }
            Expected::Attached => self.attached(links, &Info::parse(&text()))?,
            Expected::Promoted => self.promoted(links, &Info::parse(&text()))?,
            Expected::Paused => {
                let text = text();
                let info = Info::parse(&text);
                self.verify(links, &info, true)?;
                self.phase = StorePhase::Demoting;
                self.last_offset = Some(info.number("master_repl_offset"));
            }
            Expected::Released => {
                self.reset(links);
                self.feed.hang_up_all(links.outputs());
            }
            Expected::EarlierRejections => {
                self.rejected_effects = rejected_effects(&Info::parse(&text()));
            }
            Expected::AppliedPosition => {
                // Do not trust the saved log position if the store has ever rejected a command,
                // because a previous engine process may have exited before it noticed the
                // rejection. The count also includes commands that failed while the store loaded
                // its files.
                let applied_position = reply::string(answer).filter(|_| self.rejected_effects == 0);
                links.report(StoreEvent::AppliedPosition(applied_position));
            }

            // Ignore the error, because the engine asks again later. A store answers BUSY while it
            // runs a long script.
            Expected::Check { .. } | Expected::Rejections(_) if reply::is_error(answer) => {}
            Expected::Rejections(offset) => {
                // Try the strict conversion first. This runs after every batch, and the lossy
                // conversion is slow.
                let text = str::from_utf8(answer).map_or_else(|_| text(), Into::into);
                self.note_rejections(links, offset, &Info::parse(&text));
            }
            Expected::Check { leads } => self.checked(links, &Info::parse(&text()), leads)?,
            Expected::Offset(end) => self.note_offset(links, end, answer),
            Expected::Restated => self.note_restatement(answer),
            Expected::Strays => self.note_strays(answer),
            Expected::Syncs => self.syncs.note_settings(answer, links.must_sync()),
            Expected::Limit => self.note_limit(links, answer),
            Expected::Copies => self.end_slow_copies(links, answer),

            Expected::Cut(id, position) => {
                let text = text();
                let info = Info::parse(&text);
                self.verify(links, &info, info.is_primary())?;
                let cut = StoreCut {
                    position: *position,
                    replication_id: self.replication_id.clone(),
                    offset: info.number("master_repl_offset"),
                    // Count only database 0 unless the ring has several databases, because the
                    // sidecar of an older release compares this count with its database 0.
                    keys: if links.has_databases() {
                        info.total("keys")
                    } else {
                        info.count("keys")
                    },
                };
                links.report(StoreEvent::Cut(id, Some(cut)));
            }
            Expected::Size => self.sizes.take_answer(answer),
            Expected::Measured => self.dump_if_small(links),
            Expected::Repair(question) => self.dumped.take_answer(now, question, answer),
            Expected::Dumped(ticket) => {
                let values = std::mem::take(&mut self.dumped).finish();
                links.report(StoreEvent::Dumped(ticket, values));
            }
        }
        Ok(())
    }

    /// Fails if another program has changed the store's role or replaced its data, as a warm-up or
    /// a restore does.
    fn verify(&self, links: &StoreLinks, info: &Info<'_>, leads: bool) -> Result<(), String> {
        let port = links.feed_address().map_or(0, |(_, port)| *port);
        let has_role = if leads {
            info.is_primary()
        } else {
            info.follows(port)
        };
        let id = &self.replication_id;
        let is_same = id.is_empty() || info.text("master_replid") == id;
        (has_role && is_same)
            .then_some(())
            .ok_or_else(|| "the store's role or data was replaced".to_owned())
    }

    fn attached(&mut self, links: &mut StoreLinks, info: &Info<'_>) -> Result<(), String> {
        self.verify(links, info, false)?;
        info.text("master_replid")
            .clone_into(&mut self.replication_id);
        self.rejected_effects = rejected_effects(info);
        self.largest_write = largest_write(info);
        self.syncs.note_info(info);
        self.recipient = Recipient::new(info.release());
        self.evicts_by_use = info.eviction_basis().is_some();
        self.has_other_databases = info.total("keys") > info.count("keys");
        self.format = info.release().map(Release::format);
        self.rank = info
            .modules()
            .rank_with(info.release().map_or(0, Release::rank));
        self.is_before_redis_7 = info.text("redis_version").starts_with("6.");
        let id = Bytes::from(self.replication_id.clone());
        self.feed.expect(id, self.attached_at, links.outputs());
        let keys = (!deletes_keys(info)).then(|| info.total("keys"));
        links.report(StoreEvent::Attached { keys });
        Ok(())
    }

    fn checked(
        &mut self,
        links: &mut StoreLinks,
        info: &Info<'_>,
        leads: bool,
    ) -> Result<(), String> {
        self.verify(links, info, leads)?;
        self.syncs.note_info(info);
        self.rewrite_damaged_file(links, info);
        self.suspect_strays(info);
        self.is_copied = info.number("connected_slaves") > u64::from(leads);
        self.largest_write = largest_write(info);
        self.evicts_by_use = info.eviction_basis().is_some();
        self.has_other_databases = info.total("keys") > info.count("keys");
        Ok(())
    }
}
