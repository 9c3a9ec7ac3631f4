//! Cuts off the end of an append-only file that a crash has torn.
//!
//! A store itself cuts only the torn command off, and then appends to the file. The start of the torn transaction
//! stays, so the store would execute those commands at its next start:
//!
//! ```text
//!   after the crash       MULTI  INCR n  EX                          loads as n = 0
//!   after catching up     MULTI  INCR n  MULTI  INCR n  EXEC         loads as n = 2
//! ```
//!
//! A value may look like commands, so the file is read from its start.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Read as _};
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use dynomite_api::contract::NodeDesired;
use dynomite_snapshot::rdb::{RdbEvent, Reader};
use rustix::fs::{Advice, fadvise};

use crate::site::Site;

const BUFFER_BYTES: usize = 64 << 10;
/// A line has a length or an annotation.
const LINE_BYTES: u64 = 1024;

/// Leaves a file with any other damage as it is, because the store must refuse it.
pub(super) fn mend(site: &Site, desired: &NodeDesired) -> io::Result<()> {
    // The lifecycle repeats a start that takes long. A store listens before it opens its files.
    let is_in_use = || UnixStream::connect(site.store_private_socket()).is_ok();
    let path = last_file(&site.store_dir());
    if !path.is_file() || is_in_use() {
        return Ok(());
    }
    let file = File::options().read(true).write(true).open(path)?;
    let mut synced = Ok(());
    if desired.log.is_durable {
        // The replica confirms whatever its store loads. A killed store leaves bytes that are not synced, and
        // a failed sync leaves bytes in the cache that no later sync writes.
        synced = file.sync_data();
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
    }
    let forbids_cut = |(name, value): (&String, &String)| {
        name.eq_ignore_ascii_case("aof-load-truncated") && value.eq_ignore_ascii_case("no")
    };
    if desired.store.settings.iter().any(forbids_cut) {
        return synced;
    }
    let length = file.metadata()?.len();
    let whole = whole_length(&file, length)?;
    if whole < length && !is_in_use() {
        file.set_len(whole)?;
        let bytes = length - whole;
        tracing::info!(bytes, "cut the torn end off the store's append-only file");
        file.sync_data()?;
    }
    synced
}

/// The file to which the store appends. Redis 6 has no manifest.
fn last_file(store: &Path) -> PathBuf {
    let folder = store.join("appendonlydir");
    let manifest = fs::read_to_string(folder.join("appendonly.aof.manifest")).unwrap_or_default();
    let line = manifest.lines().rfind(|it| it.contains(" type i"));
    match line.and_then(|it| it.split(' ').nth(1)) {
        Some(name) => folder.join(name),
        None => store.join("appendonly.aof"),
    }
}

/// Where the last command outside a transaction ends.
fn whole_length(file: &File, length: u64) -> io::Result<u64> {
    let mut bytes = BufReader::with_capacity(BUFFER_BYTES, file);
    let mut whole = skip_snapshot(&mut bytes)?;
    let end = length_without_zeros(file, length)?.max(whole);
    let mut commands = Commands {
        bytes: bytes.take(end - whole),
        line: Vec::new(),
        is_in_transaction: false,
    };
    loop {
        match commands.skip_command() {
            Ok(()) if commands.is_in_transaction => {}
            Ok(()) => whole = end - commands.bytes.limit(),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(whole),
            Err(error) => return Err(error),
        }
    }
}

/// Returns the length of the snapshot with which a file of Redis 6 may begin.
fn skip_snapshot(bytes: &mut impl BufRead) -> io::Result<u64> {
    if !bytes.fill_buf()?.starts_with(b"REDIS") {
        return Ok(0);
    }
    let mut reader = Reader::new();
    loop {
        let (taken, event) = reader.read(bytes.fill_buf()?).map_err(io::Error::other)?;
        bytes.consume(taken);
        match event {
            Some(RdbEvent::Finished(_)) => return Ok(reader.offset()),
            None if taken == 0 => return Err(damage()),
            _ => {}
        }
    }
}

/// A file system may save the new length of a file before its new bytes.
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

/// Passes over commands without holding their values, which may exceed the sidecar's memory.
struct Commands<R> {
    bytes: R,
    line: Vec<u8>,
    is_in_transaction: bool,
}

impl<R: BufRead> Commands<R> {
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
        let mut left = self.number(b'$')?.saturating_add(b"\r\n".len());
        while left > 0 {
            let taken = self.bytes.fill_buf()?.len().min(left);
            if taken == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            self.bytes.consume(taken);
            left -= taken;
        }
        Ok(())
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
            Some(line) => Ok(line),
            None if self.bytes.fill_buf()?.is_empty() => Err(ErrorKind::UnexpectedEof.into()),
            None => Err(damage()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use dynomite_protocol::resp::Request;
    use dynomite_rig::{Dir, Store, eventually, stores};

    use super::*;
    use crate::fixture::{desired, site};

    const TRANSACTION: &[u8] =
        b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n*1\r\n$4\r\nEXEC\r\n";

    fn whole(parts: &[&[u8]]) -> io::Result<u64> {
        let (file, bytes) = (tempfile::tempfile()?, parts.concat());
        file.write_all_at(&bytes, 0)?;
        whole_length(&file, bytes.len() as u64)
    }

    #[test]
    fn a_torn_end_is_found_at_each_byte_and_before_zeros() {
        let lookalike = Request::from_args(&[b"SET".as_slice(), TRANSACTION, &TRANSACTION[..45]]);
        let parts: [&[u8]; 4] = [TRANSACTION, b"#TS:1\r\n", lookalike.raw(), TRANSACTION];
        for (index, part) in parts.iter().enumerate() {
            let before = parts[..index].concat();
            for (kept, zeros) in (0..part.len()).flat_map(|it| [(it, 0), (it, BUFFER_BYTES + 1)]) {
                let found = whole(&[&before, &part[..kept], &vec![0; zeros]]).unwrap();
                assert_eq!(found, before.len() as u64, "{index} {kept} {zeros}");
            }
        }
    }

    #[test]
    fn other_damage_is_not_cut_off() {
        assert!(whole(&[TRANSACTION, &[0; 9], TRANSACTION]).is_err());
        assert!(whole(&[b"spoilt"]).is_err());
        assert!(whole(&[b"REDIS0009"]).is_err());
    }

    #[test]
    fn a_torn_transaction_is_not_executed_at_a_later_start() {
        for program in stores::releases() {
            let (dir, mut site) = (Dir::fresh(), site());
            (site.data_dir, site.run_dir) = (dir.to_path_buf(), dir.to_path_buf());
            let (files, socket) = (site.store_dir(), site.store_private_socket());
            for directory in [&files, socket.parent().unwrap()] {
                fs::create_dir_all(directory).unwrap();
            }
            let settings = format!(
                "dir {}\nappendonly yes\nappendfsync always\n",
                files.display()
            );
            let mut store = Store::start_with(&program, &dir, "bare", 0, &settings);
            std::os::unix::fs::symlink(&store.socket, socket).unwrap();
            store.client().ask_text("SET n 0; BGREWRITEAOF");
            eventually("the file is rewritten", || {
                store.client().info("aof_last_rewrite_time_sec") != "-1"
            });
            let mut file = File::options()
                .append(true)
                .open(last_file(&files))
                .unwrap();
            file.write_all(&TRANSACTION[..45]).unwrap();
            let length = file.metadata().unwrap().len();
            mend(&site, &desired()).unwrap();
            assert_eq!(file.metadata().unwrap().len(), length, "the store runs");

            store.kill();
            mend(&site, &desired()).unwrap();
            store.restart();
            store.client().ask_text("MULTI; INCR n; SET other 1; EXEC");
            store.restart();
            let count = store.client().ask(&["GET", "n"]).text();
            assert_eq!(count, "1", "{}", program.display());
        }
    }
}
