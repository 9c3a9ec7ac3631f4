//! Loads the node record, the file with the node's saved state. If that file is unreadable, the
//! node starts with an empty record, and preserves its store's files.

use std::path::{Path, PathBuf};
use std::{fs, io};

use dynomite_lifecycle::Record;
use jiff::Timestamp;

use super::disk::{load, record_path};
use super::kept_files::set_path;
use crate::site::Site;

/// Loads the node's saved state. A new node gets the default state, and so does a node whose state
/// file is unreadable. In that case it is unknown whether the store's files hold unreplicated
/// writes, so these files are preserved.
pub(super) fn load_record(site: &Site, now: Timestamp) -> Record {
    let path = record_path(site);
    let record = load(&path);
    if record.is_none() && !matches!(path.try_exists(), Ok(false)) {
        match keep_links(site, now) {
            Ok(set) => {
                tracing::warn!(path = %set.display(), "kept the files of an unreadable record");
            }
            Err(error) => tracing::error!(%error, "cannot keep the files of an unreadable record"),
        }
    }
    record.unwrap_or_default()
}

/// Preserves the store's files by hard-linking them, while the store continues to use them. A
/// warm-up or a restore replaces files instead of overwriting them, so the links keep the old data.
/// Until then, the linked files still receive the store's appended writes.
fn keep_links(site: &Site, now: Timestamp) -> io::Result<PathBuf> {
    let set = set_path(site, now);
    link_all(&site.store_dir(), &set).map(|()| set)
}

fn link_all(from: &Path, to: &Path) -> io::Result<()> {
    for file in fs::read_dir(from)? {
        let file = file?;
        fs::create_dir_all(to)?;
        if file.file_type()?.is_dir() {
            link_all(&file.path(), &to.join(file.file_name()))?;
        } else {
            fs::hard_link(file.path(), to.join(file.file_name()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_beside_an_unreadable_record_outlive_a_copy() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        let log = site.store_dir().join("appendonlydir");
        fs::create_dir_all(&log).expect("can be made");
        fs::write(log.join("1.aof"), "unique").expect("can be written");
        load_record(&site, Timestamp::UNIX_EPOCH);
        let aside = site.data_dir.join("kept-aside");
        assert!(!aside.exists(), "a missing record is no fault");
        fs::write(record_path(&site), "{\"proof\": {").expect("can be written");
        assert_eq!(load_record(&site, Timestamp::UNIX_EPOCH), Record::default());
        fs::remove_file(log.join("1.aof")).expect("the store has kept its file");
        let kept = fs::read_to_string(aside.join("19700101T000000Z/appendonlydir/1.aof"));
        assert_eq!(kept.expect("is kept"), "unique");
    }
}
