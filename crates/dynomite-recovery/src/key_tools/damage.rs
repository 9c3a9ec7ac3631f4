//! Tracks the keys that a mistake has written, and all other writes to those keys. A *mistake* is
//! the set of writes that the user wants to undo, selected by period, key pattern and command.
//!
//! ```text
//!  acct:1  ──── other write ──── mistake ────────────▶   an undo restores the value between the two
//!  acct:2  ── mistake ─────────────── other write ───▶   an undo leaves the key unchanged
//! ```

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher as _;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use dynomite_api::contract::ArchiveGap;
use dynomite_engine::archive::Write;
use dynomite_protocol::database::Database;
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use super::coverage::{MILLISECOND, UPLOAD_WAIT_TIMEOUT};
use super::job::KeyJob;
use super::log_scan::scan;

/// Limit on the number of tracked keys. At the limit, they use 33 MiB of memory.
const KEYS_MAX: usize = 900_000;
/// Memory limit for the names of the keys that an undo may have to delete.
const NAMES_MAX: usize = 16 << 20;
/// Memory overhead of each stored key name, in bytes.
const NAME_OVERHEAD: usize = 64;
/// Limit on the number of recorded `FLUSHDB` and `FLUSHALL` commands. Beyond the limit, a flush is
/// recorded only if no recorded flush has the same database.
const FLUSHES_MAX: usize = 256;
const NEVER: i64 = i64::MIN;

pub(super) type Names = BTreeSet<(Database, Vec<u8>)>;

#[derive(Default)]
pub(super) struct Damage {
    /// The command names that count as part of the mistake. If the list is empty, all commands
    /// count.
    commands: Vec<String>,
    /// The write history of each tracked key, indexed by a hash of the database and the key.
    keys: HashMap<u64, Trace>,
    /// The `FLUSHDB` and `FLUSHALL` commands that are part of the mistake, each with its token,
    /// time and database. `None` means all databases.
    flushes: Vec<(Token, i64, Option<Database>)>,
    /// The databases that were flushed after the mistake. `None` means all databases.
    flushed_later: BTreeSet<Option<Database>>,
    /// The keys that the mistake may have created.
    pub(super) written: Names,
    /// A description of a gap in the archive, if there is a gap. Other writes to the tracked keys
    /// may then have been missed.
    pub(super) doubt: Option<String>,
}

/// The write history of one key, which separates the writes to undo (the mistake) from all other
/// writes. Times are Unix times in milliseconds.
#[derive(Clone, Copy)]
struct Trace {
    group: Token,
    database: Database,
    mistakes: u8,
    last_other: i64,
    /// The time of the mistake's first write to the key after `last_other`.
    next_mistake: i64,
}

impl Damage {
    pub(super) fn of(commands: &[String]) -> Self {
        Self {
            commands: commands.to_vec(),
            ..Self::default()
        }
    }

    /// Whether the write's command is among those that the user wants to undo. A flush always
    /// counts, because a user who searches for a `DEL` must find out if a flush removed the keys
    /// instead.
    pub(super) fn is_mistake(&self, write: &Write) -> bool {
        let is_named = |name: &String| name.eq_ignore_ascii_case(&write.command);
        write.is_flush || self.commands.is_empty() || self.commands.iter().any(is_named)
    }

    /// Collects the keys that match the request's pattern and were written after `after`, up to
    /// `until`. If `undo` lists commands, only those commands count. For any undo, also reads the
    /// archive up to the present, to find later writes to the collected keys.
    pub(super) async fn read(
        job: &KeyJob,
        after: Timestamp,
        until: Timestamp,
        undo: Option<&[String]>,
    ) -> Result<Self> {
        let (mut damage, mut name_bytes) = (Self::of(undo.unwrap_or_default()), 0);
        let since = after.checked_add(MILLISECOND)?;
        let scanned = scan(
            job,
            since,
            Some(until),
            UPLOAD_WAIT_TIMEOUT,
            |group, time, write| {
                let Some(mut write) = job.narrow(write).filter(|it| damage.is_mistake(it)) else {
                    return;
                };
                let database = write.database.unwrap_or(Database::ZERO);
                if undo.is_none() {
                    write.keys.retain(|it| job.matches(database, it));
                } else if !["DEL", "UNLINK"].contains(&&*write.command) {
                    for key in &write.keys {
                        if name_bytes <= NAMES_MAX
                            && damage.written.insert((database, key.to_vec()))
                        {
                            name_bytes += key.len() + NAME_OVERHEAD;
                        }
                    }
                }
                damage.add(group, time, &write);
            },
        )
        .await?;
        if let Some(gap) = scanned.gaps.first() {
            bail!(
                "{}: give an earlier --damaged-until, or leave it out",
                unknown(gap)
            );
        }
        if undo.is_some() {
            damage.trace(job, since..=until, None).await?;
        }
        ensure!(
            damage.keys.len() <= KEYS_MAX && name_bytes <= NAMES_MAX,
            "too many matching keys were written since --time: use several narrower patterns, or leave out {}",
            undo.map_or("--damaged-until", |_| "--undo and --command")
        );
        Ok(damage)
    }

    /// Records a write that is part of the mistake, the set of writes that the user wants to undo.
    pub(super) fn add(&mut self, group: Token, time: Timestamp, write: &Write) {
        let Some(database) = write.database.filter(|_| !write.is_flush) else {
            if self.flushes.len() < FLUSHES_MAX
                || self.flushes.iter().all(|it| it.2 != write.database)
            {
                self.flushes
                    .push((group, time.as_millisecond(), write.database));
            }
            return;
        };
        for key in &write.keys {
            if let Some(trace) = self.follow(group, database, key, true) {
                trace.mistakes = trace.mistakes.saturating_add(1);
            }
        }
    }

    fn follow(
        &mut self,
        group: Token,
        database: Database,
        key: &[u8],
        adds: bool,
    ) -> Option<&mut Trace> {
        let mark = self.mark(database, key);
        if adds && self.keys.len() <= KEYS_MAX {
            self.keys.entry(mark).or_insert(Trace {
                group,
                database,
                mistakes: 0,
                last_other: NEVER,
                next_mistake: NEVER,
            });
        }
        self.keys.get_mut(&mark)
    }

    /// Reads the archive again from the start of `mistake`, the period of the writes to undo.
    /// Records which other writes have changed the same keys.
    pub(super) async fn trace(
        &mut self,
        job: &KeyJob,
        mistake: RangeInclusive<Timestamp>,
        until: Option<Timestamp>,
    ) -> Result<()> {
        let flushed: BTreeSet<_> = self.flushes.iter().map(|it| it.2).collect();
        let scanned = scan(
            job,
            *mistake.start(),
            until,
            Duration::MAX,
            |group, time, write| {
                let is_mistake = mistake.contains(&time) && self.is_mistake(&write);
                let listed = is_mistake.then(|| job.narrow(write.clone())).flatten();
                let Some(database) = write.database.filter(|_| !write.is_flush) else {
                    return self
                        .flushed_later
                        .extend((!is_mistake).then_some(write.database));
                };
                for key in &write.keys {
                    let is_listed = listed.as_ref().is_some_and(|it| {
                        it.keys.len() == write.keys.len() || job.matches(database, key)
                    });
                    let is_flushed = covers(&flushed, database) && job.matches(database, key);
                    match self.follow(group, database, key, is_flushed) {
                        Some(trace) if !is_listed => {
                            (trace.last_other, trace.next_mistake) = (time.as_millisecond(), NEVER);
                        }
                        Some(trace) if trace.next_mistake == NEVER => {
                            trace.next_mistake = time.as_millisecond();
                        }
                        _ => {}
                    }
                }
            },
        )
        .await?;
        self.doubt = scanned.gaps.first().map(unknown);
        Ok(())
    }

    /// Returns the times to which the user must restore in order to undo the mistaken writes, as
    /// few times as possible. At one of these times, each key has its value from just before the
    /// mistake.
    ///
    /// Also returns the number of keys for which no such time exists, because another write came in
    /// the same millisecond as the mistake.
    pub(super) fn undo_times(&self) -> (Option<Vec<Timestamp>>, u64) {
        let first_mistake = |trace: &Trace| {
            let is_later = |(group, time, database): &&(Token, i64, Option<Database>)| {
                *group == trace.group
                    && *time > trace.last_other
                    && database.is_none_or(|it| it == trace.database)
            };
            let flush = self.flushes.iter().find(is_later).map(|it| it.1);
            flush
                .into_iter()
                .chain(Some(trace.next_mistake).filter(|it| *it != NEVER))
                .min()
        };
        let of_keys = self
            .keys
            .values()
            .filter_map(|it| Some((first_mistake(it)? - 1, it.last_other)));
        let mut periods: Vec<_> = of_keys
            .chain(self.flushes.iter().map(|it| (it.1 - 1, NEVER)))
            .collect();
        periods.sort_unstable();
        let (mut times, mut inseparable) = (Vec::new(), 0);
        for (last, first) in periods {
            if first > last {
                inseparable += 1;
            } else if times.last().is_none_or(|it| *it < first) {
                times.push(last);
            }
        }
        let times = times
            .into_iter()
            .map(|it| Timestamp::from_millisecond(it).ok());
        (
            times
                .collect::<Option<_>>()
                .filter(|_| self.keys.len() <= KEYS_MAX),
            inseparable,
        )
    }

    pub(super) fn writes_to(&self, database: Database, key: &[u8]) -> u8 {
        let is_flushed = self
            .flushes
            .iter()
            .any(|it| it.2.is_none_or(|it| it == database));
        let trace = self.keys.get(&self.mark(database, key));
        trace
            .map_or(0, |it| it.mistakes)
            .saturating_add(is_flushed.into())
    }

    /// Whether [`trace`](Self::trace) has found a write to the key that the user does not want to
    /// undo.
    pub(super) fn is_overtaken(&self, database: Database, key: &[u8]) -> bool {
        let trace = self.keys.get(&self.mark(database, key));
        covers(&self.flushed_later, database) || trace.is_some_and(|it| it.last_other != NEVER)
    }

    /// The number of distinct keys that are tracked.
    pub(super) fn keys(&self) -> u64 {
        self.keys.len() as u64
    }

    pub(super) fn names(&self, database: Database, key: &[u8]) -> bool {
        self.keys.contains_key(&self.mark(database, key))
    }

    fn mark(&self, database: Database, key: &[u8]) -> u64 {
        self.keys.hasher().hash_one((database, key))
    }
}

fn covers(flushed: &BTreeSet<Option<Database>>, database: Database) -> bool {
    flushed.contains(&None) || flushed.contains(&Some(database))
}

fn unknown(gap: &ArchiveGap) -> String {
    format!(
        "the writes from {:.3} to {:.3} are unknown ({})",
        gap.from, gap.until, gap.why
    )
}
