//! Counts the keys of an RDB and computes its digest, as it streams.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Checksum, RdbError, RdbEvent, RdbFault, RdbKey, Reader, ValueType, Version};
use crate::limits::{MAX_AUX_FIELDS, MAX_DATABASES};

/// What verifying an RDB file has found out about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub version: Version,
    pub bytes: u64,
    pub sha256: [u8; 32],
    /// Whether the store had written a checksum.
    pub checksum: Checksum,
    /// Auxiliary fields, such as `redis-ver`; only the first [`MAX_AUX_FIELDS`].
    pub aux: BTreeMap<String, String>,
    /// The number of function libraries.
    pub functions: u64,
    /// The names of the Redis module data types in the file, at most [`MAX_AUX_FIELDS`]. A store
    /// can load the file only if it has these modules.
    pub module_types: BTreeSet<String>,
    /// Key counts by database.
    pub databases: BTreeMap<u32, Counts>,
}

/// The key counts of one database, or of several.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Counts {
    /// The number of keys of each type.
    pub keys: BTreeMap<ValueType, u64>,
    pub expiring: u64,
    /// The number of keys that had already expired when they were counted. A store drops them when
    /// it loads the file.
    pub expired: u64,
}

impl Counts {
    pub fn total(&self) -> u64 {
        // Use a saturating sum, because counts also come from backup manifests, which are untrusted
        // input.
        let keys = self.keys.values();
        keys.fold(0, |sum, count| sum.saturating_add(*count))
    }

    pub fn sum<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut all = Self::default();
        parts.into_iter().for_each(|counts| all.extend(counts));
        all
    }

    /// The number of keys in database `first` and above.
    pub fn from_database(databases: &BTreeMap<u32, Self>, first: u32) -> u64 {
        Self::sum(databases.range(first..).map(|(_, counts)| counts)).total()
    }

    /// Counts a key. It also counts as expired if its expiry time is not after `now`.
    pub fn add(&mut self, key: &RdbKey, now: Timestamp) {
        *self.keys.entry(key.kind).or_default() += 1;
        if let Some(expiry) = key.expiry {
            self.expiring += 1;
            self.expired += u64::from(expiry <= now.as_millisecond());
        }
    }

    pub fn extend(&mut self, other: &Self) {
        for (kind, count) in &other.keys {
            let sum = self.keys.entry(*kind).or_default();
            *sum = sum.saturating_add(*count);
        }
        self.expiring = self.expiring.saturating_add(other.expiring);
        self.expired = self.expired.saturating_add(other.expired);
    }
}

impl Summary {
    /// The key counts of all databases, summed.
    pub fn counts(&self) -> Counts {
        Counts::sum(self.databases.values())
    }

    /// The version of the store that wrote the file, according to its auxiliary fields.
    pub fn store_version(&self) -> Option<&str> {
        let names = ["valkey-ver", "redis-ver"];
        let found = names.iter().find_map(|name| self.aux.get(*name));
        found.map(String::as_str)
    }
}

/// Checks an RDB as it streams, in chunks of any size.
pub struct Verifier {
    reader: Reader,
    sha256: Sha256,
    found: Tally,
}

struct Tally {
    now: Timestamp,
    checksum: Option<Checksum>,
    aux: BTreeMap<String, String>,
    functions: u64,
    databases: BTreeMap<u32, Counts>,
}

impl Tally {
    fn take(&mut self, event: &RdbEvent<'_>) -> Result<(), RdbError> {
        match *event {
            RdbEvent::Key(key) => {
                if self.databases.len() >= MAX_DATABASES
                    && !self.databases.contains_key(&key.database)
                {
                    return Err(RdbError {
                        at: key.begin,
                        fault: RdbFault::Databases(MAX_DATABASES),
                    });
                }
                let counts = self.databases.entry(key.database).or_default();
                counts.add(key, self.now);
            }
            RdbEvent::Aux { name, value } if self.aux.len() < MAX_AUX_FIELDS => {
                let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
                self.aux.insert(text(name), text(value));
            }
            RdbEvent::Ended(super::RecordKind::Function) => self.functions += 1,
            RdbEvent::Finished(checksum) => self.checksum = Some(checksum),
            _ => {}
        }
        Ok(())
    }
}

impl Verifier {
    /// Starts a verification. Keys that expire by `now` are counted as expired.
    pub fn new(now: Timestamp) -> Self {
        Self {
            reader: Reader::new(),
            sha256: Sha256::new(),
            found: Tally {
                now,
                checksum: None,
                aux: BTreeMap::new(),
                functions: 0,
                databases: BTreeMap::new(),
            },
        }
    }

    /// How many bytes were consumed.
    pub fn bytes(&self) -> u64 {
        self.reader.offset()
    }

    /// Consumes the next bytes. After an error the verifier must not be used any more.
    pub fn update(&mut self, bytes: &[u8]) -> Result<(), RdbError> {
        self.sha256.update(bytes);
        let found = &mut self.found;
        self.reader.read_all(bytes, |event| found.take(&event))
    }

    /// Call this after the last byte. Returns the summary, or fails if the RDB is incomplete.
    pub fn finish(mut self) -> Result<Summary, RdbError> {
        // Call the reader once more without input, because only then does it report the end of an
        // RDB version that has no checksum.
        self.update(&[])?;
        self.reader.finish()?;
        let (Some(version), Some(checksum)) = (self.reader.version(), self.found.checksum) else {
            return Err(RdbError {
                at: self.reader.offset(),
                fault: RdbFault::Truncated,
            });
        };
        Ok(Summary {
            version,
            bytes: self.reader.offset(),
            sha256: self.sha256.finalize().into(),
            checksum,
            aux: self.found.aux,
            functions: self.found.functions,
            module_types: self.reader.module_types(),
            databases: self.found.databases,
        })
    }
}
