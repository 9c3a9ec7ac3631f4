//! Converts a snapshot to Redis commands, which users can read, search or pipe into a store.
//!
//! ```text
//! SELECT 0 │ FUNCTION LOAD .. │ SET k v │ RPUSH l a b c │ HSET h f v │ PEXPIREAT h 4102444800000 │ ..
//! ```
//!
//! Strings, lists, sets, hashes and sorted sets become their usual commands. Streams, arrays,
//! module values and hashes with expiring fields become `RESTORE`, whose payload only a store can
//! read. So does any value in an encoding that is not decoded here. The whole output can be loaded
//! with `redis-cli --pipe`.

mod dumps;
mod value;

use bytes::BytesMut;
use dynomite_protocol::resp::write;

use crate::rdb::{self, RdbEvent, RdbKey, Reader, RecordKind, Version, crc64_of};
pub use dumps::{DumpedKey, KeyDumps, LargeDump};
use value::Value;

/// Maximum elements in one command, so that no command blocks a store for long.
const BATCH: usize = 64;

/// The size in bytes of the largest value or function library that is exported. Exporting it needs
/// several times as much memory.
pub const LARGEST: usize = 512 << 20;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandsError {
    #[error(transparent)]
    Rdb(#[from] rdb::RdbError),
    #[error("the record at byte {at} is larger than {limit} bytes: allow more, or load the file")]
    TooLarge { at: u64, limit: usize },
}

type NameFilter = Box<dyn Fn(&[u8]) -> bool + Send>;

/// Converts an RDB file to Redis commands as it streams.
pub struct Commands {
    reader: Reader,
    limit: usize,
    /// Whether the bytes being read are buffered in `held`, because they belong to a value or
    /// library that is exported.
    is_holding: bool,
    /// The raw bytes of the value or function library that is being read.
    held: Vec<u8>,
    database: Option<u32>,
    only: Option<NameFilter>,
}

impl Commands {
    /// Creates a writer that buffers values of up to `limit` bytes as stored in the file. Decoding
    /// needs several times as much memory. A value that fits the limit only while compressed
    /// becomes `RESTORE`.
    pub fn new(limit: usize) -> Self {
        Self {
            reader: Reader::new(),
            limit,
            is_holding: false,
            held: Vec::new(),
            database: None,
            only: None,
        }
    }

    /// Writes only the chosen keys, and no function libraries. A `DEL` precedes each key, because
    /// the target store may already have it.
    pub fn choose(&mut self, is_chosen: impl Fn(&[u8]) -> bool + Send + 'static) {
        self.only = Some(Box::new(is_chosen));
    }

    /// Takes the next bytes of the file and appends the commands that are complete.
    pub fn push(&mut self, bytes: &[u8], out: &mut BytesMut) -> Result<(), CommandsError> {
        let mut rest = bytes;
        loop {
            let (begin, version) = (self.reader.offset(), self.reader.version());
            let (taken, event) = self.reader.read(rest)?;
            let (piece, left) = rest.split_at(taken);
            rest = left;
            if self.is_holding {
                if self.held.len() + piece.len() > self.limit {
                    return Err(CommandsError::TooLarge {
                        at: begin - self.held.len() as u64,
                        limit: self.limit,
                    });
                }
                self.held.extend_from_slice(piece);
            }
            let Some(event) = event else { return Ok(()) };
            match event {
                RdbEvent::Began(RecordKind::Function) => self.is_holding = self.only.is_none(),
                RdbEvent::Key(key) => {
                    self.is_holding = self.only.as_ref().is_none_or(|it| it(&key.name));
                }
                _ if !self.is_holding => {}
                RdbEvent::Ended(RecordKind::Function) => {
                    if let Some(code) = value::text(&self.held, self.limit) {
                        // Use `REPLACE`, because the snapshots of all tokens have the same
                        // libraries.
                        command(out, &[b"FUNCTION", b"LOAD", b"REPLACE", &code]);
                    }
                    self.is_holding = false;
                    self.held.clear();
                }
                RdbEvent::KeyEnded(key) => {
                    if !key.whole {
                        let (at, limit) = (key.begin, crate::limits::MAX_KEY);
                        return Err(CommandsError::TooLarge { at, limit });
                    }
                    if self.database != Some(key.database) {
                        self.database = Some(key.database);
                        let database = key.database.to_string();
                        command(out, &[b"SELECT", database.as_bytes()]);
                    }
                    if self.only.is_some() {
                        command(out, &[b"DEL", &key.name]);
                    }
                    entry(version, key, &self.held, self.limit, out);
                    self.is_holding = false;
                    self.held.clear();
                }
                _ => {}
            }
        }
    }

    /// Call this after the last byte. Fails if the file was incomplete.
    pub fn finish(mut self, out: &mut BytesMut) -> Result<(), CommandsError> {
        self.push(&[], out)?;
        self.reader.finish()?;
        Ok(())
    }
}

fn command(out: &mut BytesMut, arguments: &[&[u8]]) {
    write::array(out, arguments.len());
    for argument in arguments {
        write::bulk(out, argument);
    }
}

fn entry(version: Option<Version>, key: &RdbKey, bytes: &[u8], limit: usize, out: &mut BytesMut) {
    let decoded = value::decode(key.encoding, bytes, limit);
    match decoded {
        Some(Value::String(text)) => command(out, &[b"SET", &key.name, &text]),
        Some(Value::Elements { verb, width, all }) => {
            for batch in all.chunks(BATCH * width) {
                let mut arguments: Vec<&[u8]> = vec![verb, &key.name];
                arguments.extend(batch.iter().map(Vec::as_slice));
                command(out, &arguments);
            }
        }
        None => {
            let dump = dumped(version, key.encoding, bytes);
            command(out, &[b"RESTORE", &key.name, b"0", &dump]);
        }
    }
    if let Some(expiry) = key.expiry {
        let expiry = expiry.to_string();
        command(out, &[b"PEXPIREAT", &key.name, expiry.as_bytes()]);
    }
}

/// A value as `DUMP` writes it: type, value, format, checksum.
fn dumped(version: Option<Version>, encoding: u8, bytes: &[u8]) -> Vec<u8> {
    let mut dumped = [&[encoding], bytes].concat();
    seal(version, encoding, &mut dumped);
    dumped
}

/// The RDB version to put into a `DUMP` payload. It is the oldest version that has the value type
/// `encoding`, so that every store that knows the type accepts the payload.
fn format_of(version: Option<Version>, encoding: u8) -> u16 {
    match (encoding, version) {
        (0..=15, _) => 9,
        (16..=19, _) => 10,
        (20 | 21, _) => 11,
        (_, Some(Version::Valkey(version))) => version,
        (22..=25, _) => 12,
        (26, _) => 13,
        (_, Some(Version::Redis(version))) => version,
        (_, None) => 14,
    }
}

/// Completes a `DUMP` payload by appending the RDB version and the checksum.
fn seal(version: Option<Version>, encoding: u8, dumped: &mut Vec<u8>) {
    dumped.extend_from_slice(&format_of(version, encoding).to_le_bytes());
    let checksum = crc64_of(dumped);
    dumped.extend_from_slice(&checksum.to_le_bytes());
}

#[cfg(test)]
mod tests;
