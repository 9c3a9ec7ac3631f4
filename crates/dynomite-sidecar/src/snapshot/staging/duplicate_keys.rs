//! Finds, with bounded memory, the keys that occur in more than one file of a restore. A *mark* is
//! the 64-bit hash of a key.
//!
//! ```text
//! keys that are kept ──marks──▶ ID.marks on the volume ──▶ 0 .. a quarter ..  of all marks at a time:
//!                                                          in memory, sorted, neighbours compared
//! ```

use std::io;
use std::path::PathBuf;

use dynomite_snapshot::filter::Duplicates;
use dynomite_snapshot::limits::MAX_MARKS;
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};

use crate::job_failure::{JobFailure, unwritable};

/// Roughly how many key hashes are in memory at a time (8 MiB). Tests use a small value, so that
/// even a few keys need several passes over the file of hashes.
const AT_ONCE: u64 = if cfg!(test) { 1 << 12 } else { 1 << 20 };

/// A temporary file with the 64-bit hashes (marks) of the restored keys, used to find duplicate
/// keys. The file is removed on drop.
pub(super) struct KeyMarks {
    path: PathBuf,
    file: BufWriter<File>,
    count: u64,
}

impl KeyMarks {
    pub(super) async fn create(path: PathBuf) -> io::Result<Self> {
        let file = BufWriter::new(File::create(&path).await?);
        Ok(Self {
            path,
            file,
            count: 0,
        })
    }

    pub(super) async fn add(&mut self, marks: &[u64]) -> io::Result<()> {
        for mark in marks {
            self.file.write_all(&mark.to_le_bytes()).await?;
        }
        self.count += marks.len() as u64;
        Ok(())
    }

    pub(super) async fn refuse_duplicates(self) -> Result<(), JobFailure> {
        if self.find(0).await.map_err(unwritable)?.is_none() {
            let message = "two of the files have the same key, and it is unknown which value is \
                           right: in from.files, list only files of stores that share no key";
            return Err(JobFailure::permanent("SameKeyTwice", message));
        }
        Ok(())
    }

    /// The keys that occur in more than one snapshot of the same ring.
    pub(super) async fn duplicates(self) -> Result<Duplicates, JobFailure> {
        self.find(MAX_MARKS).await.map_err(unwritable)?.ok_or_else(|| {
            let message = format!(
                "more than {MAX_MARKS} keys outside database 0 occur in several of the files: write \
                 the keys of each token into the ring with `dynomite-sidecar export --token`"
            );
  JobFailure::permanent("SameKeyTwice", message)
 })
    }

    /// Finds the hashes that occur more than once. Returns `None` if there are more than `most`.
    async fn find(mut self, most: usize) -> io::Result<Option<Duplicates>> {
        self.file.flush().await?;
        let passes = self.count.div_ceil(AT_ONCE).max(1);
        let mut found = Duplicates::new();
        for pass in 0..passes {
            let marks = self.sorted_slice(pass, passes).await?;
            for equal in marks.chunk_by(u64::eq).filter(|it| it.len() > 1) {
                if found.len() == most {
                    return Ok(None);
                }
                found.insert(equal[0], equal.len());
            }
        }
        Ok(Some(found))
    }

    /// Splits the range of hash values evenly into `passes` slices. Reads and sorts the hashes in
    /// the slice with the number `pass`.
    async fn sorted_slice(&self, pass: u64, passes: u64) -> io::Result<Vec<u64>> {
        let mut file = BufReader::new(File::open(&self.path).await?);
        let mut marks = Vec::new();
        for _ in 0..self.count {
            let mark = file.read_u64_le().await?;
            if (u128::from(mark) * u128::from(passes)) >> 64 == u128::from(pass) {
                marks.push(mark);
            }
        }
        marks.sort_unstable();
        Ok(marks)
    }
}

impl Drop for KeyMarks {
    fn drop(&mut self) {
        // Ignore an error, because the file is then removed later with the restore's other files.
        let _ = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_same_mark_is_found_however_many_others_lie_between() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("r.marks");
        let spread = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let many: Vec<u64> = (0..AT_ONCE * 2 + 10).map(spread).collect();
        for extra in [None, Some(many[7]), Some(0)] {
            let mut marks = KeyMarks::create(path.clone()).await.expect("can be made");
            marks.add(&many).await.expect("can be written");
            marks.add(extra.as_slice()).await.expect("can be written");
            let expected = extra.iter().map(|mark| (*mark, 2)).collect();
            assert_eq!(marks.find(1).await.expect("can be read"), Some(expected));
            assert!(!path.exists(), "nothing is left");
        }
    }
}
