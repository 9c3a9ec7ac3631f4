//! Copies the matching keys of a backup into the serving ring, each with one `RESTORE`.
//!
//! The backup is read twice. The first pass counts, and so verifies every object before any write.

use anyhow::{Context as _, Result, bail};
use dynomite_api::contract::{ConsistencyLevel, KeyRecovery, MAX_SMALL_OBJECT, RecoveryTally};
use dynomite_protocol::database::Database;
use dynomite_snapshot::commands::{DumpedKey, KeyDumps};
use dynomite_snapshot::layout::BackupObject;
use dynomite_snapshot::manifest::Manifest;
use dynomite_snapshot::rdb::RdbKey;
use dynomite_snapshot::token_ranges::Ownership;
use jiff::Timestamp;

use super::damage::Damage;
use super::engine::EngineClient;
use super::job::{KeyJob, shown};
use crate::snapshot::{RawSnapshot, upload};

/// Bytes of a key with its value, as the store has compressed it.
const VALUE_MAX: usize = 16 << 20;
/// Bytes of a `RESTORE` besides its key and value.
const FRAMING: usize = 256;
/// Keys in flight, so that clients hardly notice a recovery.
const BATCH_KEYS: usize = 256;
const BATCH_BYTES: usize = 1 << 20;
const FAILURES_NAMED: usize = 100;
const DAMAGED_NAMED: usize = 10;

pub(super) struct Recovery<'a> {
    job: &'a KeyJob,
    directory: String,
    manifest: Manifest,
    replace: bool,
    damage: Option<Damage>,
    value_max: usize,
}

impl<'a> Recovery<'a> {
    pub(super) async fn prepare(job: &'a KeyJob, asked: &KeyRecovery) -> Result<Self> {
        let directory = upload::directory(job.ring.prefix(), &job.desired.cluster, &asked.backup)?;
        let key = directory.key(BackupObject::Manifest);
        let text = job.bucket()?.get(&key, MAX_SMALL_OBJECT).await?;
        let manifest = Manifest::read(&text.with_context(|| {
            format!("there is no {key}: delete its DynomiteBackup, and try again")
        })?)?;
        let damage = match (manifest.backup.time, asked.damaged_until) {
            (_, None) => None,
            (Some(time), Some(until)) => Some(Damage::read(job, time, until).await?),
            (None, Some(_)) => bail!("--damaged-until needs --time"),
        };
        let request_max = job.desired.engine.settings.get("max_request_bytes");
        let request_max = request_max
            .and_then(|it| it.parse().ok())
            .unwrap_or(usize::MAX);
        Ok(Self {
            job,
            directory: directory.to_string(),
            manifest,
            replace: asked.replace,
            damage,
            value_max: VALUE_MAX.min(request_max.saturating_sub(FRAMING)),
        })
    }

    pub(super) async fn count(&self) -> Result<RecoveryTally> {
        self.read_backup(false).await
    }

    pub(super) async fn write(&self) -> Result<RecoveryTally> {
        self.read_backup(true).await
    }

    async fn read_backup(&self, writes: bool) -> Result<RecoveryTally> {
        let Self { job, manifest, .. } = self;
        let (mut done, all) = (0, manifest.snapshots.iter().map(|it| it.raw.bytes).sum());
        job.report(done, all);
        let placement = manifest.ring.placement()?;
        let mut pass = Pass::begin(self, writes).await?;
        for snapshot in &manifest.snapshots {
            let owned = Ownership::new(&manifest.ring.tokens, snapshot.token);
            // No client has seen a key that a node held without owning it.
            let is_chosen = |key: &RdbKey| {
                Database::new(key.database).is_some_and(|it| job.matches(it, &key.name))
                    && (key.database != 0 || !key.whole || owned.owns(placement.token(&key.name)))
            };
            let secret = snapshot
                .encryption
                .as_ref()
                .map(|it| job.service.key(&it.key_id))
                .transpose()?;
            let mut raw = RawSnapshot::open(
                &job.bucket()?,
                &self.directory,
                manifest,
                snapshot,
                secret.as_ref(),
            )
            .await?;
            let mut dumps = KeyDumps::new(self.value_max);
            while let Some(mut piece) = raw.next_piece().await? {
                done += piece.len() as u64;
                while let Some(dumped) = dumps.read(&mut piece, is_chosen)? {
                    pass.add(dumped).await?;
                }
                job.report(done, all);
                tokio::task::yield_now().await;
            }
        }
        pass.flush().await?;
        Ok(pass.tally)
    }
}

struct Pass<'a> {
    recovery: &'a Recovery<'a>,
    writes: bool,
    engine: EngineClient,
    /// The database of the connection, and of the whole batch.
    database: Database,
    batch: Vec<DumpedKey>,
    batch_bytes: usize,
    tally: RecoveryTally,
}

impl<'a> Pass<'a> {
    async fn begin(recovery: &'a Recovery<'a>, writes: bool) -> Result<Self> {
        let mut engine = EngineClient::connect(&recovery.job.service.site).await?;
        let level = match recovery.job.desired.consistency.write {
            ConsistencyLevel::DcOne => ConsistencyLevel::DcQuorum,
            level => level,
        };
        engine
            .set("dyno_config:conn_consistency", level.name())
            .await?;
        Ok(Self {
            recovery,
            writes,
            engine,
            database: Database::ZERO,
            batch: Vec::new(),
            batch_bytes: 0,
            tally: RecoveryTally {
                younger: recovery.damage.as_ref().map_or(0, Damage::keys),
                ..RecoveryTally::default()
            },
        })
    }

    async fn add(&mut self, dumped: DumpedKey) -> Result<()> {
        if let Some(database) = Database::new(dumped.key.database).filter(|it| *it != self.database)
        {
            self.flush().await?;
            self.engine.set("SELECT", &database.to_string()).await?;
            self.database = database;
        }
        self.batch_bytes += dumped.key.name.len() + dumped.payload.as_ref().map_or(0, Vec::len);
        if let Some(damage) = &self.recovery.damage
            && damage.names(self.database, &dumped.key.name)
        {
            self.tally.younger = self.tally.younger.saturating_sub(1);
        }
        self.batch.push(dumped);
        if self.batch.len() >= BATCH_KEYS || self.batch_bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        for dumped in &batch {
            self.engine.send(&[b"EXISTS", &dumped.key.name]).await?;
        }
        let mut chosen = Vec::new();
        for dumped in &batch {
            let exists = match self.engine.answer().await?.as_str() {
                ":0" => false,
                ":1" => true,
                error => bail!(
                    "the ring answers {error}: try again when `kubectl dynomite status` shows that it serves"
                ),
            };
            chosen.extend(
                self.choose(dumped, exists)
                    .map(|it| (&dumped.key, it, exists)),
            );
        }
        if self.writes {
            for (key, payload, _) in &chosen {
                self.send_restore(key, payload).await?;
            }
        }
        for (key, _, exists) in chosen {
            if !self.writes || self.is_restored(key).await? {
                self.tally.restored += 1;
                self.tally.replaced += u64::from(exists);
                self.tally.rewritten += u64::from(self.times_damaged(key) > Some(1));
            }
        }
        Ok(())
    }

    fn times_damaged(&self, key: &RdbKey) -> Option<u8> {
        Some(
            self.recovery
                .damage
                .as_ref()?
                .writes_to(self.database, &key.name),
        )
    }

    /// The value to write. A key that is left is counted here.
    fn choose<'k>(&mut self, dumped: &'k DumpedKey, exists: bool) -> Option<&'k [u8]> {
        let DumpedKey { key, payload } = dumped;
        let damage = self.times_damaged(key);
        if damage == Some(0) {
            self.tally.undamaged += 1;
        } else if exists && !self.recovery.replace {
            self.tally.existing += 1;
            if damage.is_some() && self.tally.still_damaged.len() < DAMAGED_NAMED {
                self.tally.still_damaged.push(shown(&key.name));
            }
        } else if key
            .expiry
            .is_some_and(|it| it <= Timestamp::now().as_millisecond())
        {
            self.tally.expired += 1;
        } else if payload.is_none() {
            self.fail(
                key,
                &format!("it is too large, above {} bytes", self.recovery.value_max),
            );
        } else {
            return payload.as_deref();
        }
        None
    }

    async fn send_restore(&mut self, key: &RdbKey, payload: &[u8]) -> Result<()> {
        let expiry = key.expiry.unwrap_or(0).to_string();
        let mut words: Vec<&[u8]> =
            vec![b"RESTORE", &key.name, expiry.as_bytes(), payload, b"ABSTTL"];
        if self.recovery.replace {
            words.push(b"REPLACE");
        }
        self.engine.send(&words).await
    }

    async fn is_restored(&mut self, key: &RdbKey) -> Result<bool> {
        match self.engine.answer().await?.as_str() {
            "+OK" => return Ok(true),
            // A client has created the key since `EXISTS`.
            error if error.starts_with("-BUSYKEY") => self.tally.existing += 1,
            error => self.fail(key, &format!("the ring answers {error:.300}")),
        }
        Ok(false)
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
