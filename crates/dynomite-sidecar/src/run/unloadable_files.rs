//! Moves aside files that the store cannot load, when the node's state machine requests it. Refuses
//! if that has happened too often already.

use std::fs;

use jiff::Timestamp;

use super::disk::DiskError;
use crate::site::Site;

/// How many directories of unloadable files may exist. They are never deleted automatically, so an
/// administrator must investigate a volume that corrupts files repeatedly.
const SETS_ASIDE: usize = 3;

/// Moves the store's files into a directory that is named after the time.
pub(super) fn set_aside(site: &Site, now: Timestamp) -> Result<(), DiskError> {
    let aside = site.data_dir.join("set-aside");
    let failed = |source| DiskError::Move {
        path: aside.clone(),
        source,
    };
    fs::create_dir_all(&aside).map_err(failed)?;
    let kept = fs::read_dir(&aside).map_err(failed)?.count();
    if kept >= SETS_ASIDE {
        return Err(DiskError::TooManySets {
            count: kept,
            path: aside,
        });
    }
    let name = now.strftime("%Y%m%dT%H%M%S%3fZ").to_string();
    let store = site.store_dir();
    fs::rename(&store, aside.join(name)).map_err(failed)?;
    fs::create_dir_all(&store).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spoilt_files_are_moved_and_never_removed() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        let store = site.store_dir();
        for round in 0..SETS_ASIDE {
            fs::write(store.join("dump.rdb"), round.to_string()).expect("can be written");
            let now = Timestamp::from_second(i64::try_from(round).expect("small"));
            set_aside(&site, now.expect("a time")).expect("there is room");
            assert!(!store.join("dump.rdb").exists() && store.is_dir());
        }
        fs::write(store.join("dump.rdb"), "last").expect("can be written");
        let refused = set_aside(&site, Timestamp::MAX)
            .expect_err("enough")
            .to_string();
        assert!(refused.contains("set-aside"), "{refused}");
        assert!(store.join("dump.rdb").exists());
        let kept = site.data_dir.join("set-aside/19700101T000001000Z/dump.rdb");
        assert_eq!(fs::read_to_string(kept).expect("is kept"), "1");
    }
}
