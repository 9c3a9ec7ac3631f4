//! Re-shards RDB files as they stream: copies only the keys that one node of a ring owns.
//!
//! ```text
//! snapshot of token a ──┐   keys that the source owned     ┌─▶ one RDB, to be loaded
//! snapshot of token b ──┴─▶ and that the new node owns ────┘   by the new node
//! ```
//!
//! If a backup is restored to a ring of another size, each node needs every snapshot (*source*)
//! that overlaps its token range. Keys that a source held without owning them are left out, because
//! the owner's snapshot has them too, and a store refuses a file that has a key twice. A
//! [`DatabaseShare`] decides which keys of databases other than 0 are copied.

mod key_choice;

use std::collections::BTreeMap;

use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::hash::Placement;
use jiff::Timestamp;

use crate::databases::{DatabaseShare, FIRST_GROUP_FIELD, mark};
use crate::limits::{MAX_HELD, MAX_HELD_UNPLACED};
use crate::rdb::{self, Counts, RdbEvent, RdbKey, Reader, RecordKind, Version, crc64};
use crate::token_ranges::Ownership;
use key_choice::{KeyChoice, KeyFate};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    #[error(transparent)]
    Rdb(#[from] rdb::RdbError),
    /// The key's name is too long to buffer, so its owner cannot be computed.
    #[error("the key at byte {at} is longer than {MAX_HELD} bytes: delete it and back up again")]
    KeyTooLong { at: u64 },
    /// A later input file has a newer RDB version than the header that was already written to the
    /// output.
    #[error("a source is written as {later}, the first one as {first}: give the newest one first")]
    Newer { first: Version, later: Version },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filtered {
    pub bytes: u64,
    /// Counts of the keys that were copied.
    pub kept: Counts,
    /// The number of keys that were left out because they belong to other nodes.
    pub others: u64,
    /// The number of keys in the new node's token range that were left out, because the node that
    /// wrote their snapshot did not own them.
    pub strays: u64,
    /// The number of copied keys that were chosen by their token, and not by their database.
    pub placed: u64,
    /// The number of copied keys that are in a database that no client can select.
    pub elsewhere: u64,
}

/// For each key that is in several input files, the number of those files. A key is identified by a
/// hash of its database and name.
pub type Duplicates = BTreeMap<u64, usize>;

/// Merges several RDB files (the *sources*), one after the other, into one RDB with only the keys
/// of one node.
pub struct Filter {
    choice: KeyChoice,
    now: Timestamp,
    reader: Reader,
    route: Route,
    /// The start of the current RDB record, buffered until it is clear whether the record is
    /// copied.
    held: Vec<u8>,
    database: u32,
    /// The input file's hint of how many keys its current database has: all keys, and expiring
    /// keys.
    hint: Option<(u64, u64)>,
    /// The hashes of copied keys since the last `take_marks`; `None` unless `mark_keys` was called.
    marks: Option<Vec<u64>>,
    remove_expiry: bool,
    output: RdbWriter,
}

/// What happens to the input bytes being read: they are buffered, copied to the output, or dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    Held,
    Copied,
    Dropped,
}

impl Filter {
    /// Starts a copy for the node that owns the token range `target`, in a ring that hashes keys as
    /// `placement` says. `source` is the token range of the first input file. It is `None` if that
    /// file may have any key, such as a file from a Redis server outside any ring.
    pub fn new(
        placement: Placement,
        target: Ownership,
        source: Option<Ownership>,
        now: Timestamp,
    ) -> Self {
        Self {
            choice: KeyChoice {
                placement,
                untagged: false,
                target,
                share: DatabaseShare::ByToken,
                source,
                source_was_first_group: false,
                duplicates: Duplicates::new(),
            },
            now,
            reader: Reader::new(),
            route: Route::Dropped,
            held: Vec::new(),
            database: 0,
            hint: None,
            marks: None,
            remove_expiry: false,
            output: RdbWriter::new(),
        }
    }

    /// Makes the filter record a hash (*mark*) of each copied key that may occur twice, so that the
    /// caller can detect duplicates. Input files from different rings may share keys, and a store
    /// refuses a file that has a key twice.
    pub fn mark_keys(&mut self) {
        self.marks.get_or_insert_default();
    }

    /// Declares that the input files may come from a ring without a hash tag. A key is then also
    /// copied if its input file owns the hash of the key's whole name.
    pub fn sources_are_untagged(&mut self) {
        self.choice.untagged = true;
    }

    /// Makes the filter copy only the Redis databases in `share`, and convert their numbers to a
    /// store's internal database numbers.
    pub fn take_databases(&mut self, share: DatabaseShare) {
        self.choice.share = share;
    }

    /// Makes the filter copy each key in `duplicates` only once. It prefers the snapshot of the
    /// node that held databases 1 to 15, and otherwise the last input file that has the key.
    pub fn resolve(&mut self, duplicates: Duplicates) {
        self.choice.duplicates = duplicates;
    }

    /// From now on, keys are copied without their TTL. Fields of hashes keep their TTL.
    pub fn remove_expiry(&mut self) {
        self.remove_expiry = true;
    }

    /// The hashes of the keys that were copied since the last call. Two different keys collide with
    /// a chance of one in 2^64.
    pub fn take_marks(&mut self) -> Vec<u64> {
        self.marks.as_mut().map_or_default(std::mem::take)
    }

    pub fn so_far(&self) -> &Filtered {
        &self.output.filtered
    }

    /// Consumes the next bytes of the current input file, and appends the copied part to `out`.
    /// After an error the output is unusable.
    pub fn push(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), FilterError> {
        let mut rest = bytes;
        loop {
            let (taken, event) = self.reader.read(rest)?;
            let (piece, left) = rest.split_at(taken);
            rest = left;
            match self.route {
                Route::Held => self.held.extend_from_slice(piece),
                Route::Copied => self.output.write(piece, out),
                Route::Dropped => {}
            }
            let Some(event) = event else { break };
            let first = self.output.sources == 0;
            match event {
                RdbEvent::Header(version) => {
                    self.output.header(version, out)?;
                    self.route = Route::Held;
                }
                RdbEvent::Began(record) => {
                    self.route = route_of(record, first);
                    if self.route == Route::Copied {
                        self.output.write(&self.held, out);
                    }
                    if self.route != Route::Held {
                        self.held.clear();
                    }
                }
                // Drop the replication id and offset, because a store that loads filtered data must
                // not resume the replication stream of the original store.
                RdbEvent::Aux { name, .. } => {
                    self.choice.source_was_first_group |= name == FIRST_GROUP_FIELD;
                    if first && !name.starts_with(b"repl-") {
                        self.output.write(&self.held, out);
                    }
                    self.held.clear();
                }
                RdbEvent::Database(database) => {
                    (self.database, self.hint) = (database, None);
                    self.route = Route::Held;
                }
                RdbEvent::Resize { keys, expiring } => {
                    self.hint = Some((keys, if self.remove_expiry { 0 } else { expiring }));
                    self.route = Route::Held;
                }
                RdbEvent::Key(key) => {
                    if !key.whole && self.choice.needs_names(key.database) {
                        return Err(FilterError::KeyTooLong { at: key.begin });
                    }
                    let wanted = self.choice.judge(key);
                    self.route = Route::Dropped;
                    if self.remove_expiry && cut_expiry(&mut self.held) {
                        let key = RdbKey {
                            expiry: None,
                            ..key.clone()
                        };
                        self.output.filtered.count(wanted, &key, self.now);
                    } else {
                        self.output.filtered.count(wanted, key, self.now);
                    }
                    if wanted == KeyFate::Yes {
                        let share = self.choice.share;
                        let is_placed = share.holds(key.database).is_none();
                        // Record no hash for a key that was chosen by its token from a ring's
                        // snapshot. It cannot occur twice, because the token ranges of a ring do
                        // not overlap.
                        let is_unique = is_placed && self.choice.source.is_some();
                        if let Some(marks) = self.marks.as_mut().filter(|_| key.whole && !is_unique)
                        {
                            marks.push(mark(key.database, &key.name));
                        }
                        self.output.filtered.placed += u64::from(is_placed);
                        self.output.filtered.elsewhere +=
                            u64::from(key.database >= share.first_unreachable());
                        self.route = Route::Copied;
                        self.select(out);
                        self.output.write(&self.held, out);
                    }
                    self.held.clear();
                }
                RdbEvent::KeyEnded(_) | RdbEvent::Ended(_) => self.route = Route::Held,
                RdbEvent::Finished(_) => self.route = Route::Dropped,
            }
        }
        let limit = if self.choice.needs_names(self.database) {
            MAX_HELD
        } else {
            MAX_HELD_UNPLACED
        };
        if self.held.len() > limit {
            return Err(FilterError::KeyTooLong {
                at: self.reader.offset() - self.held.len() as u64,
            });
        }
        Ok(())
    }

    /// Writes the RDB record that selects the current database in the output.
    fn select(&mut self, out: &mut Vec<u8>) {
        let (choice, hint) = (&self.choice, self.hint.take());
        if choice.share.holds(self.database).is_some() {
            self.output
                .select(StoreDatabase::of_backup(self.database).0, hint, out);
        } else {
            let hint = hint.map(|hint| scale(hint, &choice.target, choice.source.as_ref()));
            self.output.select(self.database, hint, out);
        }
    }

    /// Ends the current input file and begins the next. `source` is the token range of the next
    /// file.
    pub fn next(
        &mut self,
        source: Option<Ownership>,
        out: &mut Vec<u8>,
    ) -> Result<(), FilterError> {
        self.end(out)?;
        self.reader = Reader::new();
        self.choice.source = source;
        self.choice.source_was_first_group = false;
        self.route = Route::Dropped;
        self.database = 0;
        self.hint = None;
        Ok(())
    }

    /// Ends the last input file and completes the output.
    pub fn finish(mut self, out: &mut Vec<u8>) -> Result<Filtered, FilterError> {
        self.end(out)?;
        Ok(self.output.finish(out))
    }

    fn end(&mut self, out: &mut Vec<u8>) -> Result<(), FilterError> {
        // Call the reader once more without input, because only then does it report the end of an
        // RDB version that has no checksum.
        self.push(&[], out)?;
        self.reader.finish()?;
        self.output.sources += 1;
        self.output.database = None;
        Ok(())
    }
}

/// Removes the expiry time from the raw bytes of a key's RDB record, which begins with that time.
/// Returns whether the record had an expiry time.
fn cut_expiry(entry: &mut Vec<u8>) -> bool {
    const MILLISECONDS: u8 = 252;
    const SECONDS: u8 = 253;
    let length = match entry.first() {
        Some(&MILLISECONDS) => 9,
        Some(&SECONDS) => 5,
        _ => return false,
    };
    entry.drain(..length);
    true
}

/// Decides from the kind of an RDB record whether to buffer, copy or drop it. `first` is true in
/// the first input file.
fn route_of(record: RecordKind, first: bool) -> Route {
    match record {
        RecordKind::Entry | RecordKind::Aux => Route::Held,
        // Copy function libraries only from the first file. Every node has the same libraries, and
        // a store refuses a file that has a library twice.
        RecordKind::Function | RecordKind::ModuleAux if first => Route::Copied,
        _ => Route::Dropped,
    }
}

impl Filtered {
    fn count(&mut self, wanted: KeyFate, key: &RdbKey, now: Timestamp) {
        match wanted {
            KeyFate::Yes => self.kept.add(key, now),
            KeyFate::No => self.others += 1,
            KeyFate::Stray => self.strays += 1,
        }
    }
}

/// Scales an input file's hint of its key counts down to the part that is copied, assuming that
/// keys are spread evenly over the token space. A store uses this hint only to preallocate memory.
fn scale(hint: (u64, u64), target: &Ownership, source: Option<&Ownership>) -> (u64, u64) {
    let everything = Ownership::everything();
    let source = source.unwrap_or(&everything);
    let (part, whole) = (target.shared(source), source.shared(source).max(1));
    let scaled = |count: u64| {
        let scaled = u128::from(count) * u128::from(part) / u128::from(whole);
        u64::try_from(scaled).unwrap_or(count)
    };
    (scaled(hint.0), scaled(hint.1))
}

struct RdbWriter {
    version: Option<Version>,
    digest: crc_fast::Digest,
    /// How many input files have been read completely.
    sources: u64,
    /// The database that was last selected in the output, while reading the current input file.
    database: Option<u32>,
    /// For each database, the sum of the size hints written so far: all keys, and expiring keys.
    /// Each input file adds its own hint.
    hinted: BTreeMap<u32, (u64, u64)>,
    filtered: Filtered,
}

impl RdbWriter {
    fn new() -> Self {
        Self {
            version: None,
            digest: crc64(),
            sources: 0,
            database: None,
            hinted: BTreeMap::new(),
            filtered: Filtered::default(),
        }
    }

    fn write(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        self.digest.update(bytes);
        self.filtered.bytes += bytes.len() as u64;
        out.extend_from_slice(bytes);
    }

    /// Writes the RDB header for the first input file. For a later file, checks that its data is
    /// valid in the RDB version of that header.
    fn header(&mut self, version: Version, out: &mut Vec<u8>) -> Result<(), FilterError> {
        let Some(first) = self.version else {
            self.version = Some(version);
            self.write(version.to_string().as_bytes(), out);
            return Ok(());
        };
        if first.covers(version) {
            return Ok(());
        }
        let later = version;
        Err(FilterError::Newer { first, later })
    }

    /// Selects a database, unless it is already selected, and writes a hint of how many keys
    /// follow.
    fn select(&mut self, database: u32, hint: Option<(u64, u64)>, out: &mut Vec<u8>) {
        if self.database == Some(database) {
            return;
        }
        self.database = Some(database);
        let mut record = vec![254];
        length(&mut record, u64::from(database));
        if let Some((keys, expiring)) = hint {
            let hinted = self.hinted.entry(database).or_default();
            hinted.0 = hinted.0.saturating_add(keys);
            hinted.1 = hinted.1.saturating_add(expiring);
            record.push(251);
            length(&mut record, hinted.0);
            length(&mut record, hinted.1);
        }
        self.write(&record, out);
    }

    fn finish(mut self, out: &mut Vec<u8>) -> Filtered {
        self.write(&[255], out);
        if self.version.is_some_and(Version::has_checksum) {
            let checksum = self.digest.finalize().to_le_bytes();
            self.filtered.bytes += checksum.len() as u64;
            out.extend_from_slice(&checksum);
        }
        self.filtered
    }
}

/// Appends `number` in the variable-length encoding that RDB files use for lengths.
pub(crate) fn length(out: &mut Vec<u8>, number: u64) {
    match number {
        0..0x40 => out.push(number.to_le_bytes()[0]),
        0x40..0x4000 => {
            let [low, high, ..] = number.to_le_bytes();
            out.extend([0x40 | high, low]);
        }
        0x4000..=0xffff_ffff => {
            out.push(0x80);
            out.extend_from_slice(&number.to_be_bytes()[4..]);
        }
        _ => {
            out.push(0x81);
            out.extend_from_slice(&number.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests;
