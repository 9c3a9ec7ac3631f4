//! Copies the matching keys of a backup into the serving ring, each with one `RESTORE`.
//!
//! The backup is read twice. The first pass only counts keys, and so verifies every object before
//! anything is written. The second pass writes. If a snapshot has a value that is too large to keep
//! in memory, the snapshot is read a third time, and the value is streamed to the engine.

use anyhow::{Result, bail, ensure};
use dynomite_api::contract::{ConsistencyLevel, KeyRecovery, RecoveryTally};
use dynomite_protocol::database::Database;
use dynomite_snapshot::commands::{DumpedKey, LargeDump};
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::rdb::RdbKey;
use jiff::Timestamp;

use super::backup::{Backup, KeyVisitor};
use super::damage::{Damage, Names};
use super::engine::EngineClient;
use super::job::{KeyJob, shown};

/// Size limit for a key and its value to be kept in memory. It applies to their compressed size in
/// the RDB file.
const HELD_MAX: usize = 8 << 20;
/// The engine's default for `max_request_bytes`, which limits the size of a `RESTORE` command.
const REQUEST_MAX: u64 = 64 << 20;
/// Allowance for the bytes of a `RESTORE` command other than its key and value.
const FRAMING: u64 = 256;
/// Limit on the keys in flight. It is low, so that restoring keys hardly slows down the ring's
/// clients.
const BATCH_KEYS: usize = 256;
const BATCH_BYTES: usize = 1 << 20;
const FAILURES_NAMED: usize = 100;
const DAMAGED_NAMED: usize = 10;

pub(super) struct Recovery<'a> {
    job: &'a KeyJob,
    backup: Backup<'a>,
    replace: bool,
    is_undo: bool,
    damage: Option<Damage>,
    request_max: u64,
}

impl<'a> Recovery<'a> {
    pub(super) async fn prepare(job: &'a KeyJob, asked: &KeyRecovery) -> Result<Self> {
        let (backup, undo) = (
            Backup::open(job, &asked.backup).await?,
            asked.undo.as_deref(),
        );
        let damage = match (backup.manifest.backup.time, asked.damaged_until) {
            (_, None) if undo.is_none() => None,
            (Some(time), Some(until)) => Some(Damage::read(job, time, until, undo).await?),
            _ => bail!("--undo needs --damaged-until, which needs --time"),
        };
        let request_max = job.desired.engine.settings.get("max_request_bytes");
        Ok(Self {
            job,
            backup,
            replace: asked.replace,
            is_undo: undo.is_some(),
            damage,
            request_max: request_max
                .and_then(|it| it.parse().ok())
                .unwrap_or(REQUEST_MAX),
        })
    }

    pub(super) async fn count(&self) -> Result<RecoveryTally> {
        self.read_backup(false).await
    }

    pub(super) async fn write(&self) -> Result<RecoveryTally> {
        self.read_backup(true).await
    }

    async fn read_backup(&self, writes: bool) -> Result<RecoveryTally> {
        let mut pass = Pass::begin(self, writes).await?;
        self.backup.read(HELD_MAX, &mut pass).await?;
        pass.remove_created().await?;
        Ok(pass.tally)
    }
}

struct Pass<'a> {
    recovery: &'a Recovery<'a>,
    writes: bool,
    engine: EngineClient,
    /// The database that the connection has selected. All keys of the batch belong to it.
    database: Database,
    batch: Vec<DumpedKey>,
    batch_bytes: usize,
    /// The selected keys of this snapshot that were too large to keep in memory, and whether each
    /// key exists in the ring.
    large: Vec<(DumpedKey, bool)>,
    /// For an undo: the keys that the mistaken writes have changed, and that have not been found in
    /// the backup yet. A key that is still here at the end was created by those writes, and is
    /// deleted.
    created: Names,
    tally: RecoveryTally,
}

impl KeyVisitor for Pass<'_> {
    fn wants(&self, database: Database, key: &[u8]) -> bool {
        let Recovery { job, damage, .. } = self.recovery;
        job.matches(database, key) || damage.as_ref().is_some_and(|it| it.names(database, key))
    }

    async fn visit(&mut self, dumped: DumpedKey) -> Result<()> {
        self.select(dumped.key.database).await?;
        self.batch_bytes += dumped.key.name.len() + dumped.payload.as_ref().map_or(0, Vec::len);
        if let Some(damage) = &self.recovery.damage
            && damage.names(self.database, &dumped.key.name)
        {
            self.tally.younger = self.tally.younger.saturating_sub(1);
            // Leave an expired key in `created`, so that it is deleted at the end. Without the
            // mistaken writes, the key would not exist any more.
            if !has_expired(&dumped.key) {
                self.created
                    .remove(&(self.database, dumped.key.name.clone()));
            }
        }
        self.batch.push(dumped);
        if self.batch.len() >= BATCH_KEYS || self.batch_bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn finish(&mut self, snapshot: &Snapshot) -> Result<()> {
        self.flush().await?;
        let mut large = std::mem::take(&mut self.large).into_iter();
        let Some(mut next) = large.next() else {
            return Ok(());
        };
        let mut raw = self.recovery.backup.download(snapshot).await?;
        let (mut dump, mut offset, mut has_begun) = (LargeDump::new(&next.0), 0, false);
        while let Some(piece) = raw.next_piece().await? {
            loop {
                let part = dump.part(offset, piece);
                if !part.is_empty() && !std::mem::replace(&mut has_begun, true) {
                    self.select(next.0.key.database).await?;
                    self.begin_restore(&next.0, next.1).await?;
                    self.engine.write(&[next.0.key.encoding]).await?;
                }
                self.engine.write(part).await?;
                let Some(trailer) = dump.trailer() else { break };
                self.engine.write(&trailer).await?;
                self.end_restore(next.1).await?;
                self.note_restore(&next.0.key, next.1).await?;
                let Some(following) = large.next() else {
                    return Ok(());
                };
                (dump, has_begun, next) = (LargeDump::new(&following.0), false, following);
            }
            offset += piece.len() as u64;
        }
        bail!("the backup has changed while it was read")
    }
}

impl<'a> Pass<'a> {
    async fn begin(recovery: &'a Recovery<'a>, writes: bool) -> Result<Self> {
        let mut engine = EngineClient::connect(recovery.job.service.site()).await?;
        let level = match recovery.job.desired.consistency.write {
            ConsistencyLevel::DcOne => ConsistencyLevel::DcQuorum,
            level => level,
        };
        engine
            .set("dyno_config:conn_consistency", level.name())
            .await?;
        let damage = recovery.damage.as_ref();
        Ok(Self {
            recovery,
            writes,
            engine,
            database: Database::ZERO,
            batch: Vec::new(),
            batch_bytes: 0,
            large: Vec::new(),
            created: damage.map_or_default(|it| it.written.clone()),
            tally: RecoveryTally {
                younger: damage.filter(|_| !recovery.is_undo).map_or(0, Damage::keys),
                doubt: damage.and_then(|it| it.doubt.clone()),
                ..RecoveryTally::default()
            },
        })
    }

    async fn select(&mut self, number: u32) -> Result<()> {
        if let Some(database) = Database::new(number).filter(|it| *it != self.database) {
            self.flush().await?;
            self.engine.set("SELECT", &database.to_string()).await?;
            self.database = database;
        }
        Ok(())
    }

    /// Sends `command` once for each key, and returns for each key whether it existed.
    async fn ask_each(&mut self, command: &[u8], keys: Vec<&[u8]>) -> Result<Vec<bool>> {
        for key in &keys {
            self.engine.send(&[command, key]).await?;
        }
        let mut found = Vec::new();
        for _ in 0..keys.len() {
            let answer = self.engine.answer().await?;
            ensure!(
                answer == ":0" || answer == ":1",
                "the ring answers {answer}: try again when `kubectl dynomite status` shows that it serves"
            );
            found.push(answer == ":1");
        }
        Ok(found)
    }

    async fn flush(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        let names = batch.iter().map(|it| it.key.name.as_slice()).collect();
        let found = self.ask_each(b"EXISTS", names).await?;
        let mut sent = Vec::new();
        for (dumped, exists) in batch.into_iter().zip(found) {
            if !self.is_chosen(&dumped, exists) {
                continue;
            }
            match &dumped.payload {
                _ if !self.writes => self.count_restored(&dumped.key, exists),
                None => self.large.push((dumped, exists)),
                Some(payload) => {
                    self.begin_restore(&dumped, exists).await?;
                    self.engine.write(payload).await?;
                    self.end_restore(exists).await?;
                    sent.push((dumped.key, exists));
                }
            }
        }
        for (key, exists) in sent {
            self.note_restore(&key, exists).await?;
        }
        Ok(())
    }

    async fn remove_created(&mut self) -> Result<()> {
        let created = Vec::from_iter(std::mem::take(&mut self.created));
        for batch in created
            .chunk_by(|a, b| a.0 == b.0)
            .flat_map(|it| it.chunks(BATCH_KEYS))
            .collect::<Vec<_>>()
        {
            self.select(batch[0].0.number().into()).await?;
            let names: Vec<_> = batch.iter().map(|it| it.1.as_slice()).collect();
            let found = self.ask_each(b"EXISTS", names.clone()).await?;
            let mut chosen = Vec::new();
            for (name, exists) in names.into_iter().zip(found) {
                chosen.extend((exists && self.may_change(name, true)).then_some(name));
            }
            self.tally.removed += chosen.len() as u64;
            if self.writes {
                self.ask_each(b"UNLINK", chosen).await?;
            }
        }
        Ok(())
    }

    fn times_damaged(&self, key: &RdbKey) -> Option<u8> {
        let damage = self.recovery.damage.as_ref()?;
        Some(damage.writes_to(self.database, &key.name))
    }

    /// Whether this restore may overwrite or delete the key. If not, counts the key as skipped.
    fn may_change(&mut self, name: &[u8], exists: bool) -> bool {
        let Recovery {
            damage,
            replace,
            is_undo,
            ..
        } = self.recovery;
        let traced = damage.as_ref().filter(|_| *is_undo);
        if *replace {
            return true;
        } else if traced.is_some_and(|it| it.is_overtaken(self.database, name)) {
            self.tally.overtaken += 1;
        } else if exists && traced.is_none_or(|it| it.doubt.is_some()) {
            self.tally.existing += 1;
        } else {
            return true;
        }
        if damage.is_some() && self.tally.still_damaged.len() < DAMAGED_NAMED {
            self.tally.still_damaged.push(shown(name));
        }
        false
    }

    fn is_chosen(&mut self, dumped: &DumpedKey, exists: bool) -> bool {
        let (key, most) = (&dumped.key, self.recovery.request_max);
        let bytes = dumped.bytes() + key.name.len() as u64 + FRAMING;
        if self.times_damaged(key) == Some(0) {
            self.tally.undamaged += 1;
        } else if !self.may_change(&key.name, exists) {
            return false;
        } else if has_expired(key) {
            self.tally.expired += 1;
        } else if !key.whole {
            self.fail(key, "its name is too long");
        } else if bytes > most {
            let why = format!(
                "it is too large for a request of {most} bytes: raise max_request_bytes in spec.dynomite.settings to {bytes}"
            );
            self.fail(key, &why);
        } else {
            return true;
        }
        false
    }

    /// The trailing arguments of `RESTORE`. `REPLACE` is left out where possible, so that a key
    /// that a client creates after the `EXISTS` check is not overwritten.
    fn last_words(&self, exists: bool) -> &'static [&'static [u8]] {
        if exists || self.recovery.replace {
            &[b"ABSTTL", b"REPLACE"]
        } else {
            &[b"ABSTTL"]
        }
    }

    /// Sends the part of a `RESTORE` command that precedes the payload.
    async fn begin_restore(&mut self, dumped: &DumpedKey, exists: bool) -> Result<()> {
        let (key, words) = (&dumped.key, 4 + self.last_words(exists).len());
        let expiry = key.expiry.unwrap_or(0).to_string();
        self.engine
            .write(format!("*{words}\r\n").as_bytes())
            .await?;
        self.engine
            .send_words(&[b"RESTORE", &key.name, expiry.as_bytes()])
            .await?;
        self.engine
            .write(format!("${}\r\n", dumped.bytes()).as_bytes())
            .await
    }

    async fn end_restore(&mut self, exists: bool) -> Result<()> {
        self.engine.write(b"\r\n").await?;
        self.engine.send_words(self.last_words(exists)).await
    }

    async fn note_restore(&mut self, key: &RdbKey, exists: bool) -> Result<()> {
        match self.engine.answer().await?.as_str() {
            "+OK" => self.count_restored(key, exists),
            error if error.starts_with("-BUSYKEY") => self.tally.existing += 1,
            error => self.fail(key, &format!("the ring answers {error:.300}")),
        }
        Ok(())
    }

    fn count_restored(&mut self, key: &RdbKey, exists: bool) {
        self.tally.restored += 1;
        self.tally.replaced += u64::from(exists);
        self.tally.rewritten +=
            u64::from(!self.recovery.is_undo && self.times_damaged(key) > Some(1));
    }

    fn fail(&mut self, key: &RdbKey, why: &str) {
        self.tally.failed += 1;
        if self.tally.failures.len() < FAILURES_NAMED {
            self.tally.failures.push(format!(
                "Key {} of database {}: {why}",
                shown(&key.name),
                key.database
            ));
        }
    }
}

fn has_expired(key: &RdbKey) -> bool {
    key.expiry
        .is_some_and(|it| it <= Timestamp::now().as_millisecond())
}
