//! Parses memcached's reply to `stats`. Converts it into metrics, and into the store state that the
//! node's lifecycle (its state machine) needs.

use std::collections::BTreeMap;
use std::io;

use dynomite_api::contract::{StoreFacts, StoreMake};
use dynomite_lifecycle::{DonorObservation, StoreInfo};
use tokio::io::{AsyncRead, AsyncWrite};

use super::connection::Connection;
use crate::store::figures::{self, Figure};

pub(super) const STATS: &str = "stats";

/// Limit on the fields in a reply to `stats`. memcached 1.6 has about a hundred fields.
const FIELDS_LIMIT: usize = 1024;

/// A constant replication id, because memcached has none. The engine of a memcached ring reports
/// the same id when a warm-up switches from the copy to live writes.
const HISTORY: &str = "memcached";

/// The fields of `stats` that are exported as metrics. The metrics have the same names as those of
/// Redis, so that dashboards and alerts work for both stores.
const FIGURES: [Figure; 9] = [
    ("uptime", "uptime_seconds", "Time since the store started"),
    (
        "curr_connections",
        "clients",
        "Connections of the engine and the sidecar to the store, not of applications",
    ),
    (
        "total_connections",
        "connections_total",
        "Connections the store has accepted",
    ),
    (
        "rejected_connections",
        "connections_rejected_total",
        "Connections rejected at the store's limit",
    ),
    (
        "evictions",
        "keys_evicted_total",
        "Keys evicted because memory was full",
    ),
    (
        "get_hits",
        "lookups_total{found=\"true\"}",
        "Lookups of keys",
    ),
    ("get_misses", "lookups_total{found=\"false\"}", ""),
    (
        "rusage_system",
        "processor_seconds_total{mode=\"system\"}",
        "CPU time of the store",
    ),
    ("rusage_user", "processor_seconds_total{mode=\"user\"}", ""),
];

pub(super) struct Stats(BTreeMap<String, String>);

impl Stats {
    pub(super) async fn read(
        store: &mut Connection<impl AsyncRead + AsyncWrite>,
    ) -> io::Result<Self> {
        store.say(STATS).await?;
        let mut fields = BTreeMap::new();
        loop {
            let line = store.line().await?;
            if line.is("END") {
                return Ok(Self(fields));
            }
            if !line.is("STAT") || fields.len() == FIELDS_LIMIT {
                return Err(line.unexpected());
            }
            let text = |index| String::from_utf8_lossy(line.word(index)).into_owned();
            fields.insert(text(1), text(2));
        }
    }

    fn number(&self, name: &str) -> io::Result<u64> {
        let number = self.0.get(name).and_then(|it| it.parse().ok());
        number.ok_or_else(|| io::Error::other(format!("the store's stats have no {name}")))
    }

    /// The store's own clock, Unix time. It does not follow corrections of the system's clock.
    pub(super) fn time(&self) -> io::Result<u64> {
        self.number("time")
    }

    pub(super) fn items(&self) -> io::Result<u64> {
        self.number("curr_items")
    }

    pub(super) fn evictions(&self) -> io::Result<u64> {
        self.number("evictions")
    }

    /// Identifies this run of the store by its process id and start time. `time` and `uptime` come
    /// from one reading of the clock, so their difference is stable.
    fn run_id(&self) -> io::Result<String> {
        let started = self.time()?.saturating_sub(self.number("uptime")?);
        Ok(format!("{}-{started}", self.number("pid")?))
    }

    pub(super) fn store(&self) -> io::Result<StoreInfo> {
        let keys = self.items()?;
        Ok(StoreInfo {
            facts: StoreFacts {
                run_id: self.run_id()?,
                version: self.0.get("version").cloned().unwrap_or_default(),
                make: Some(StoreMake::Memcached),
                keys,
                used_memory_bytes: self.number("bytes")?,
                max_memory_bytes: self.number("limit_maxbytes")?,
                ..StoreFacts::default()
            },
            empty: keys == 0,
            all_keys: keys,
            durable: true,
            changes: self.number("total_items")?,
            ..StoreInfo::default()
        })
    }

    pub(super) fn donor(&self) -> io::Result<DonorObservation> {
        Ok(DonorObservation {
            // Add a prefix to keep the donor's id distinct from the local store's id, because
            // stores in two pods may have the same process id and start time.
            run_id: format!("donor-{}", self.run_id()?),
            replication_id: HISTORY.to_owned(),
            offset: 0,
            keys: self.items()?,
            primary: true,
            data_bytes: self.number("bytes")?,
            refuses: None,
            accepted: None,
            order: None,
            reports: Vec::new(),
        })
    }

    pub(super) fn metrics(&self) -> String {
        figures::text(&FIGURES, |field| self.0.get(field)?.parse().ok())
    }
}
