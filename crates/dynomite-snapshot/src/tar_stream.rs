//! Writes and reads the files of a `RocksDB` checkpoint as one stream, which is a tar archive
//! without directories.
//!
//! Reading is stricter than `tar`, because a restore writes these files to a node's volume. An
//! archive has only regular files with `RocksDB`'s names, in ascending order.

use sha2::Digest as _;
use tar::{EntryType, Header};

use crate::contents::Extent;
use crate::limits::MAX_FILES;
use crate::sha256::Sha256;

const BLOCK: usize = 512;

/// The usual limit on the size of the write-ahead logs in a `RocksDB` checkpoint. If the logs are
/// larger, the store first flushes them into SST files.
const LOGS: u64 = 128 << 20;

/// The end marker that follows the last file.
pub const END: &[u8] = &[0; 2 * BLOCK];

/// The name of the file that points `RocksDB` to its `MANIFEST` file. Without it, `RocksDB` creates
/// an empty database.
pub const CURRENT: &str = "CURRENT";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TarError {
    #[error("{0:?} is not the name of a checkpoint's file")]
    Name(String),
    #[error("the archive has a damaged header, or an entry that is not a regular file")]
    Header,
    #[error("the archive has the file {0} twice, or out of order")]
    Order(String),
    #[error("the archive has more than {MAX_FILES} files")]
    TooManyFiles,
    #[error("the archive lacks the file {CURRENT}")]
    NoDatabase,
    #[error("the archive ends in the middle")]
    Truncated,
    #[error("bytes follow the end of the archive")]
    Trailing,
}

fn check_name(name: &str) -> Result<(), TarError> {
    let number = match (name.split_once('-'), name.split_once('.')) {
        (Some(("MANIFEST" | "OPTIONS", number)), _)
        | (_, Some((number, "sst" | "blob" | "log"))) => number,
        _ => "",
    };
    let is_numbered = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    if is_numbered || name == CURRENT {
        return Ok(());
    }
    Err(TarError::Name(name.to_owned()))
}

/// Builds the tar header that precedes the content of a file with this name and size.
pub fn header(name: &str, bytes: u64) -> Result<[u8; BLOCK], TarError> {
    check_name(name)?;
    let mut header = Header::new_gnu();
    let named = header.set_path(name);
    named.map_err(|_| TarError::Name(name.to_owned()))?;
    header.set_entry_type(EntryType::Regular);
    header.set_size(bytes);
    header.set_mode(0o644);
    header.set_cksum();
    Ok(*header.as_bytes())
}

/// The zeros that follow a file of this size, to fill its last tar block.
pub fn padding(bytes: u64) -> &'static [u8] {
    let length = bytes.wrapping_neg() % BLOCK as u64;
    &END[..usize::try_from(length).unwrap_or_default()]
}

/// The disk space needed to unpack a tar stream of this size and open it in a store. The store uses
/// the unpacked SST files without copying them. But it copies the write-ahead logs, and also writes
/// their content into new SST files.
pub fn room_to_load(bytes: u64) -> u64 {
    bytes.saturating_add(2 * bytes.min(LOGS))
}

#[derive(Debug, PartialEq, Eq)]
pub enum TarEvent<'a> {
    /// A file with this name begins. The name has been validated, so it is safe to append to a
    /// directory's path.
    File(String),
    /// The next bytes of the current file.
    Content(&'a [u8]),
}

/// Reads a tar stream in chunks of any size.
#[derive(Debug, Default)]
pub struct TarReader {
    block: Vec<u8>,
    name: String,
    content_left: u64,
    padding_left: usize,
    files: usize,
    has_current: bool,
    /// How many bytes of [`END`] were read.
    end: usize,
}

impl TarReader {
    /// Consumes `input` up to the next event. `None` means that it needs more input.
    pub fn read<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<TarEvent<'a>>, TarError> {
        while !input.is_empty() {
            if self.content_left > 0 {
                let content = take(input, self.content_left.try_into().unwrap_or(usize::MAX));
                self.content_left -= content.len() as u64;
                return Ok(Some(TarEvent::Content(content)));
            }
            if self.end == END.len() {
                return Err(TarError::Trailing);
            }
            self.padding_left -= take(input, self.padding_left).len();
            let missing = BLOCK - self.block.len();
            self.block.extend_from_slice(take(input, missing));
            if self.block.len() == BLOCK {
                let block = std::mem::take(&mut self.block);
                if !END.starts_with(&block) {
                    return self.begin(Header::from_byte_slice(&block)).map(Some);
                }
                self.end += BLOCK;
            }
        }
        Ok(None)
    }

    fn begin(&mut self, header: &Header) -> Result<TarEvent<'static>, TarError> {
        let mut summed = header.clone();
        summed.set_cksum();
        let is_intact = self.end == 0 && header.cksum().ok() == summed.cksum().ok();
        if !is_intact || !header.entry_type().is_file() {
            return Err(TarError::Header);
        }
        let name = String::from_utf8_lossy(&header.path_bytes()).into_owned();
        check_name(&name)?;
        if name <= self.name {
            return Err(TarError::Order(name));
        }
        if self.files == MAX_FILES {
            return Err(TarError::TooManyFiles);
        }
        self.files += 1;
        self.has_current |= name == CURRENT;
        self.content_left = header.entry_size().map_err(|_| TarError::Header)?;
        self.padding_left = padding(self.content_left).len();
        self.name.clone_from(&name);
        Ok(TarEvent::File(name))
    }

    /// Checks after the last byte that the tar stream was complete.
    pub fn finish(&self) -> Result<(), TarError> {
        if self.end < END.len() {
            return Err(TarError::Truncated);
        }
        self.has_current.then_some(()).ok_or(TarError::NoDatabase)
    }
}

fn take<'a>(input: &mut &'a [u8], most: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(most.min(input.len()));
    *input = rest;
    taken
}

/// Checks a tar stream and computes its digest, as it streams.
#[derive(Default)]
pub(crate) struct TarVerifier {
    reader: TarReader,
    sha256: sha2::Sha256,
    bytes: u64,
}

impl TarVerifier {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn update(&mut self, mut bytes: &[u8]) -> Result<(), TarError> {
        self.sha256.update(bytes);
        self.bytes += bytes.len() as u64;
        while self.reader.read(&mut bytes)?.is_some() {}
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Extent, TarError> {
        self.reader.finish()?;
        Ok(Extent {
            bytes: self.bytes,
            sha256: Sha256(self.sha256.finalize().into()),
        })
    }
}

#[cfg(test)]
mod tests;
