//! Repairs append-only files: truncates an incomplete (*torn*) end that a crash has left, and
//! removes holes between commands.
//!
//! A store itself truncates only the incomplete command, and then appends to the file. If that
//! command was in a transaction, the start of the transaction stays in the file. The store would
//! then execute those leftover commands at its next start:
//!
//! ```text
//!   after the crash       MULTI  INCR n  EX                          loads as n = 0
//!   after catching up     MULTI  INCR n  MULTI  INCR n  EXEC         loads as n = 2
//! ```
//!
//! After a partial write, a store truncates its file but keeps its write offset. So its next write
//! leaves a *hole*, a run of zeros between two commands. A page that the disk has lost may look the
//! same. So a file whose holes were removed is marked as flawed.
//!
//! A value may look like commands or a hole, so the file must be parsed from its start.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;

use dynomite_api::contract::NodeDesired;
use dynomite_lifecycle::{FileFlaw, Unmended};
use dynomite_snapshot::rdb::{RdbEvent, Reader};
use rustix::fs::{Advice, fadvise};

use super::append_files::AppendFiles;
use crate::site::Site;
use crate::volume::make_room;

const BUFFER_BYTES: usize = 64 << 10;
/// Length limit for a line of the file, which holds only a length or an annotation.
const LINE_BYTES: u64 = 1024;
/// Free space to leave in addition to the repaired copy of a file. The sidecar's state file and the
/// store's next writes need this space.
const SPARE_BYTES: u64 = 64 << 10;

/// Truncates an incomplete end of the append-only files, and removes runs of zeros between
/// commands. Any other corruption is left as it is, because the store must refuse to load it.
pub(super) fn mend(site: &Site, desired: &NodeDesired) -> io::Result<Option<Unmended>> {
    // Do not touch the files of a running store. A store may be running here, because the sidecar
    // retries a slow start. A store listens before it opens its files, so a connection attempt
    // detects it.
    let is_in_use = || UnixStream::connect(site.store_private_socket()).is_ok();
    if is_in_use() {
        return Ok(None);
    }
    let files = AppendFiles::of(site);
    files.remove_leftovers()?;
    if files.flaw()?.is_some() {
        files.mark_last(FileFlaw::Loaded)?;
    }
    let forbids_cut = |(name, value): (&String, &String)| {
        name.eq_ignore_ascii_case("aof-load-truncated") && value.eq_ignore_ascii_case("no")
    };
    let (paths, mut synced) = (files.list()?, Ok(()));
    for (index, path) in paths.iter().enumerate() {
        let later = &paths[index + 1..];
        let file = File::options().read(true).write(true).open(path)?;
        if desired.log.is_durable {
            // Sync the file and drop it from the page cache, so that the store loads only what is
            // really on disk. This matters because the replica reports everything that its store
            // loads as durable. The cache may hold more than the disk: a killed store leaves
            // unsynced bytes, and after a failed sync, no later sync writes those bytes.
            synced = synced.and(file.sync_data());
            let _ = fadvise(&file, 0, None, Advice::DontNeed);
        }
        let length = file.metadata()?.len();
        let scan = Scan::of(&file, length)?;
        if is_in_use() {
            break;
        }
        let (rest, mut end) = (length - scan.whole, length);
        let is_damaged = scan.is_damaged || rest > 0 && !later.is_empty();
        if rest > 0 && !is_damaged && !desired.store.settings.iter().any(forbids_cut) {
            end = scan.whole;
            file.set_len(end)?;
            tracing::info!(
                bytes = rest,
                "truncated the incomplete end of the store's append-only file"
            );
            file.sync_data()?;
        }
        if !scan.holes.is_empty() {
            let needed = end.saturating_add(SPARE_BYTES);
            let free = make_room(site, needed)?;
            if free < needed {
                return Ok(Some(Unmended::NoRoom { needed, free }));
            }
            remove_holes(&files, path, &file, &scan.holes)?;
        }
        if is_damaged {
            // Mark the file as flawed, because it may still get loaded: an administrator may
            // truncate it, and a store does not notice all corruption.
            files.mark(path, path, FileFlaw::Loaded)?;
            let sizes = later.iter().flat_map(fs::metadata).map(|it| it.len());
            let (dropped, total) = (rest + sizes.sum::<u64>(), files.bytes());
            return Ok(Some(Unmended::Damaged { dropped, total }));
        }
    }
    synced.map(|()| None)
}

/// Removes the holes (runs of zeros between commands) from a file. Writes a copy and renames it, so
/// that a crash leaves either the old or the new file intact.
fn remove_holes(
    files: &AppendFiles,
    path: &Path,
    mut file: &File,
    holes: &[Range<u64>],
) -> io::Result<()> {
    let (facts, fresh) = (file.metadata()?, path.with_file_name("temp-mended.aof"));
    let mut replace = || {
        let (mut copy, mut at) = (File::create(&fresh)?, 0);
        for hole in holes.iter().chain([&(facts.len()..facts.len())]) {
            file.seek(SeekFrom::Start(at))?;
            io::copy(&mut file.take(hole.start - at), &mut copy)?;
            at = hole.end;
        }
        copy.set_permissions(facts.permissions())?;
        // Keep the modification time, because the recovery from a total outage uses it as the time
        // of the last write.
        copy.set_modified(facts.modified()?)?;
        copy.sync_all()?;
        files.mark(path, &fresh, FileFlaw::Loaded)?;
        fs::rename(&fresh, path)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&fresh)))?;
    let bytes: u64 = holes.iter().map(|it| it.end - it.start).sum();
    tracing::warn!(
        holes = holes.len(),
        bytes,
        "removed holes from the store's append-only file"
    );
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Scan {
    /// The offset after the last complete command that is not inside an unfinished transaction.
    whole: u64,
    /// The runs of zeros between commands, before the offset `whole`.
    holes: Vec<Range<u64>>,
    /// Whether the bytes after `whole` are corrupt, and not merely an incomplete last write.
    is_damaged: bool,
}

impl Scan {
    fn of(file: &File, length: u64) -> io::Result<Self> {
        let mut scan = Self::default();
        match scan.read(file, length) {
            Err(error) if error.kind() == ErrorKind::InvalidData => scan.is_damaged = true,
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => return Err(error),
            _ => {}
        }
        scan.holes.retain(|it| it.end < scan.whole);
        Ok(scan)
    }

    fn read(&mut self, file: &File, length: u64) -> io::Result<()> {
        let mut bytes = BufReader::with_capacity(BUFFER_BYTES, file);
        self.whole = skip_snapshot(&mut bytes)?;
        let end = length_without_zeros(file, length)?.max(self.whole);
        let mut commands = Commands {
            bytes: bytes.take(end - self.whole),
            line: Vec::new(),
            is_in_transaction: false,
        };
        while commands.bytes.limit() > 0 {
            let start = end - commands.bytes.limit();
            let zeros = commands.skip_zeros()?;
            self.holes
                .extend((zeros > 0).then_some(start..start + zeros));
            commands.skip_command()?;
            if !commands.is_in_transaction {
                self.whole = end - commands.bytes.limit();
            }
        }
        Ok(())
    }
}

/// Skips the RDB preamble with which a file of Redis 6 may begin, and returns its length.
fn skip_snapshot(bytes: &mut impl BufRead) -> io::Result<u64> {
    if !bytes.fill_buf()?.starts_with(b"REDIS") {
        return Ok(0);
    }
    let mut reader = Reader::new();
    loop {
        let (taken, event) = reader.read(bytes.fill_buf()?).map_err(|_| damage())?;
        bytes.consume(taken);
        match event {
            Some(RdbEvent::Finished(_)) => return Ok(reader.offset()),
            None if taken == 0 => return Err(damage()),
            _ => {}
        }
    }
}

/// The file's length without trailing zeros. A crash can leave such zeros, because a file system
/// may persist the new length of a file before its new bytes.
fn length_without_zeros(file: &File, mut length: u64) -> io::Result<u64> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while length > 0 {
        buffer.truncate(length.try_into().unwrap_or(BUFFER_BYTES));
        length -= buffer.len() as u64;
        file.read_exact_at(&mut buffer, length)?;
        if let Some(last) = buffer.iter().rposition(|it| *it != 0) {
            return Ok(length + last as u64 + 1);
        }
    }
    Ok(0)
}

fn damage() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the append-only file is damaged")
}

/// Skips over commands without buffering their values, which may exceed the sidecar's memory.
struct Commands<R> {
    bytes: R,
    line: Vec<u8>,
    is_in_transaction: bool,
}

impl<R: BufRead> Commands<R> {
    fn skip_zeros(&mut self) -> io::Result<u64> {
        let mut all = 0;
        loop {
            let zeros = self
                .bytes
                .fill_buf()?
                .iter()
                .take_while(|it| **it == 0)
                .count();
            if zeros == 0 {
                return Ok(all);
            }
            self.bytes.consume(zeros);
            all += zeros as u64;
        }
    }

    fn skip_command(&mut self) -> io::Result<()> {
        if self.bytes.fill_buf()?.starts_with(b"#") {
            return self.line().map(drop);
        }
        let words = self.number(b'*')?;
        if words == 1 {
            self.number(b'$')?;
            let name = self.line()?;
            let (begins, ends) = (
                name.eq_ignore_ascii_case(b"multi"),
                name.eq_ignore_ascii_case(b"exec"),
            );
            self.is_in_transaction = begins || self.is_in_transaction && !ends;
            return Ok(());
        }
        (0..words).try_for_each(|_| self.skip_word())
    }

    fn skip_word(&mut self) -> io::Result<()> {
        let mut left = self.number(b'$')?;
        while left > 0 {
            let taken = self.bytes.fill_buf()?.len().min(left);
            if taken == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            self.bytes.consume(taken);
            left -= taken;
        }
        // Check the line ending, so that zeros that begin inside a value count as corruption. Only
        // zeros between two commands can be repaired.
        let mut end = [0; 2];
        self.bytes.read_exact(&mut end)?;
        if end == *b"\r\n" {
            Ok(())
        } else {
            Err(damage())
        }
    }

    fn number(&mut self, sign: u8) -> io::Result<usize> {
        if self.bytes.fill_buf()?.first().is_some_and(|it| *it != sign) {
            return Err(damage());
        }
        let add = |sum: usize, digit: &u8| {
            let digit = digit.is_ascii_digit().then(|| usize::from(digit - b'0'))?;
            sum.checked_mul(10)?.checked_add(digit)
        };
        self.line()?
            .iter()
            .skip(1)
            .try_fold(0, add)
            .ok_or_else(damage)
    }

    fn line(&mut self) -> io::Result<&[u8]> {
        self.line.clear();
        (&mut self.bytes)
            .take(LINE_BYTES)
            .read_until(b'\n', &mut self.line)?;
        match self.line.strip_suffix(b"\r\n") {
            Some(line) if line.contains(&0) => Err(damage()),
            Some(line) => Ok(line),
            None if self.bytes.fill_buf()?.is_empty() => Err(ErrorKind::UnexpectedEof.into()),
            None => Err(damage()),
        }
    }
}

#[cfg(test)]
mod tests;
