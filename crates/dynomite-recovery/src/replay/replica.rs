//! Controls the scratch store, a temporary store outside the ring, during a replay. The store runs
//! as a replica, and receives the archived writes as its replication stream.

use std::path::Path;
use std::time::Duration;

use dynomite_protocol::resp::write;
use dynomite_protocol::store::lifted_limits::{BULK_LIMIT, QUERY_LIMIT};
use dynomite_protocol::store::{Info, Release};
use dynomite_snapshot::manifest::Snapshot;

use crate::scratch::{POLL_INTERVAL, Scratch};
use dynomite_sidecar::job_failure::JobFailure;
use dynomite_sidecar::snapshot::backups_of;
use dynomite_sidecar::snapshot::staging::StagedFile;
use dynomite_sidecar::store::StoreBefore;
use dynomite_sidecar::store::redis::backup::feed::{Feed, LinkLost, Part};
use dynomite_sidecar::store::redis::backup::state_before;
use dynomite_sidecar::store::redis::modules::check_types;

/// The store's settings for a replay. The size limits are raised, because the store must accept
/// every value that the ring has accepted. The replication timeout is raised, because reading from
/// the bucket may be slow.
const SETTINGS: [(&str, &str); 4] = [
    (BULK_LIMIT, "1024gb"),
    (QUERY_LIMIT, "1024gb"),
    ("repl-timeout", "1000000"),
    // Keep the replication backlog small, because no replica does a partial resync from this store.
    // Otherwise the backlog would grow with the replayed log.
    ("repl-backlog-size", "1mb"),
];

/// How long to wait, after the store's connection has closed, for the report that the store has
/// exited. That report arrives later, from the launcher (the store's parent process).
const EXIT_REPORT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Replica<'a> {
    scratch: &'a Scratch,
    feed: Feed,
}

impl<'a> Replica<'a> {
    /// Starts an empty store, and waits until the store has loaded the base snapshot from the
    /// downloaded `file`.
    pub(super) async fn load(
        scratch: &'a Scratch,
        base: &Snapshot,
        (file, staged): (&Path, &StagedFile),
    ) -> Result<Self, JobFailure> {
        let store = backups_of(base.store_kind())?;
        scratch.begin_store(store, base).await?;
        store.check_release(&scratch.site, base).await?;
        check_types(&scratch.site, &staged.module_types).await?;
        for (name, value) in SETTINGS {
            scratch
                .ask(redis::cmd("CONFIG").arg("SET").arg(name).arg(value))
                .await?;
        }
        let (feed, primary) = Feed::new(file.to_owned(), scratch.new_history());
        scratch.follow(primary).await?;
        let mut replica = Self { scratch, feed };
        replica.check_link().await?;
        Ok(replica)
    }

    /// Checks that the store still uses its original replication connection, and so has not
    /// restarted.
    ///
    /// The check sends `SELECT 0`, which is also needed before the replay. Every log entry assumes
    /// database 0, but the base snapshot may have selected another database for the replication stream.
    pub(super) async fn check_link(&mut self) -> Result<(), JobFailure> {
        let commands = write::strings_reply(["SELECT", "0"]);
        self.send(Part {
            commands,
            ends_batch: true,
        })
        .await?;
        self.executed().await
    }

    pub(super) async fn send(&mut self, part: Part) -> Result<(), JobFailure> {
        match self.feed.send(part).await {
            Ok(()) => Ok(()),
            Err(LinkLost) => Err(self.lost().await),
        }
    }

    async fn executed(&mut self) -> Result<(), JobFailure> {
        tokio::select! {
            outcome = self.feed.executed() => match outcome {
                Ok(()) => Ok(()),
                Err(LinkLost) => Err(self.lost().await),
            },
            ended = self.scratch.store_ended() => Err(ended),
        }
    }

    async fn lost(&self) -> JobFailure {
        let ended = tokio::time::timeout(EXIT_REPORT_TIMEOUT, self.scratch.store_ended()).await;
        let message = "the scratch store has dropped its link during the replay: its log says why";
        ended.unwrap_or_else(|_| JobFailure::retryable("StreamBroke", message))
    }

    /// Waits until the store has executed all commands sent so far. Returns how many commands the
    /// store has rejected since it started.
    pub(super) async fn rejected_commands(&mut self) -> Result<u64, JobFailure> {
        self.executed().await?;
        let text = self.info("stats").await?;
        let count = Info::parse(&text).text("unexpected_error_replies").parse();
        count.map_err(|_| unsupported())
    }

    pub(super) async fn release(&self) -> Result<Release, JobFailure> {
        Info::parse(&self.info("server").await?)
            .release()
            .ok_or_else(unsupported)
    }

    /// Returns the store's statistics for the backup manifest. Waits for lazy freeing first,
    /// because flushed keys count as used memory until they are freed.
    pub(super) async fn state(&self) -> Result<StoreBefore, JobFailure> {
        while Info::parse(&self.info("memory").await?).number("lazyfree_pending_objects") > 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(state_before(&Info::parse(&self.info("default").await?)))
    }

    async fn info(&self, section: &str) -> Result<String, JobFailure> {
        Ok(self.scratch.ask(redis::cmd("INFO").arg(section)).await?)
    }
}

fn unsupported() -> JobFailure {
    let message = "the scratch store does not report its release or its rejected commands: set spec.store.image \
                   to a supported release of Redis or Valkey";
    JobFailure::permanent("DoesNotFit", message)
}
