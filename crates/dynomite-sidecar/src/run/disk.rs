//! Reads and writes the node's files: its saved state, and the files that the store and the engine
//! read.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use dynomite_api::contract::NodeDesired;
use dynomite_api::settings::SettingError;
use dynomite_lifecycle::Record;
use dynomite_protocol::hidden::without_value;
use jiff::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::engine_conf::engine_conf;
use crate::site::Site;
use crate::store::{self, Store};

/// The format number of the node's state files in a rescaled ring. The node record and the
/// configuration are then saved as `[4, content]`, so that a sidecar of an older release fails to
/// parse them. That sidecar would ignore a new field, and would route by the wrong tokens.
const RESCALED_FORMAT: u32 = 4;

#[derive(Debug, thiserror::Error)]
pub(super) enum DiskError {
    #[error("{}: {source}", path.display())]
    Move { path: PathBuf, source: io::Error },
    #[error("the store would load old data from {}, which cannot be removed: {source}", path.display())]
    Stale { path: PathBuf, source: io::Error },
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error(
        "{count} sets of files are in {} already: find out why the volume damages files, and remove \
         the sets that you do not need",
        path.display()
    )]
    TooManySets { count: usize, path: PathBuf },
    #[error("a copy needs {needed} bytes, and the volume has {free} free")]
    NoRoom { needed: u64, free: u64 },
    #[error("the ring needs TLS, and {} holds no valid certificate", .0.display())]
    NoCertificate(PathBuf),
    #[error(transparent)]
    Setting(#[from] SettingError),
}

pub fn prepare(site: &Site) -> io::Result<()> {
    let directories = [
        memory(site),
        site.store_dir(),
        site.run_dir.join("conf"),
        site.run_dir.join("private"),
        site.run_dir.join("launch"),
    ];
    for directory in directories {
        fs::create_dir_all(&directory).map_err(|error| {
            let why = format!("{}: {error}", directory.display());
            io::Error::new(error.kind(), why)
        })?;
    }
    Ok(())
}

/// The directory of the node's saved state.
fn memory(site: &Site) -> PathBuf {
    site.data_dir.join(".dynomite")
}

fn desired_path(site: &Site) -> PathBuf {
    memory(site).join("desired.json")
}

pub(super) fn record_path(site: &Site) -> PathBuf {
    memory(site).join("record.json")
}

/// Loads the configuration (desired document) that the node saved last.
pub(super) fn load_desired(site: &Site) -> Option<NodeDesired> {
    load(&desired_path(site))
}

/// Loads a JSON state file. An unreadable file counts as missing. That is safe: the operator sends
/// the configuration again, and the node assumes that it has no proof.
pub(super) fn load<T: DeserializeOwned>(path: &Path) -> Option<T> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "cannot read a state file");
            }
            return None;
        }
    };
    parse(&bytes)
        .inspect_err(|error| {
            let error = without_value(error);
            tracing::warn!(path = %path.display(), error, "cannot parse a state file");
        })
        .ok()
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    if !bytes.starts_with(b"[") {
        return serde_json::from_slice(bytes);
    }
    match serde_json::from_slice(bytes)? {
        (RESCALED_FORMAT, content) => Ok(content),
        (format, _) => Err(serde::de::Error::custom(format!(
            "it has format {format}: use the release that wrote it"
        ))),
    }
}

pub(super) fn save_desired(site: &Site, desired: &NodeDesired) -> io::Result<()> {
    if desired.rescale.is_some() {
        return save(&desired_path(site), &(RESCALED_FORMAT, desired));
    }
    save(&desired_path(site), desired)
}

pub(super) fn save_record(site: &Site, record: &Record) -> io::Result<()> {
    if record.rescale.is_some() {
        return save(&record_path(site), &(RESCALED_FORMAT, record));
    }
    save(&record_path(site), record)
}

fn save<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    let bytes = serde_json::to_vec_pretty(value).map_err(io::Error::other)?;
    let fresh = path.with_extension("new");
    // Give other users no access, because the saved configuration contains secret keys. Allow the
    // file's group, because the kubelet assigns the volume's files to the pod's group.
    let mut options = File::options();
    let options = options.write(true).create(true).truncate(true).mode(0o660);
    let mut file = options.open(&fresh)?;
    file.write_all(&bytes)?;
    file.sync_all()?;
    fs::rename(&fresh, path)?;
    // Sync the directory, because only that makes the rename durable.
    match path.parent() {
        Some(directory) => File::open(directory)?.sync_all(),
        None => Ok(()),
    }
}

/// When the files that the store loads were last modified. For a killed store, this is the time of
/// its last write.
fn last_written(site: &Site, store: &dyn Store) -> Option<Timestamp> {
    let files = store.data_files().iter().flat_map(|name| {
        let path = site.store_dir().join(name);
        match fs::read_dir(&path) {
            Ok(folder) => folder.flatten().map(|entry| entry.path()).collect(),
            Err(_) => vec![path],
        }
    });
    let times = files.filter_map(|path| {
        // Skip the leftovers of an unfinished save or rewrite, because the store does not load
        // them.
        let is_loaded = !path.file_name()?.to_str()?.starts_with("temp-");
        let facts = fs::metadata(&path).ok().filter(|_| is_loaded)?;
        Timestamp::try_from(facts.modified().ok()?).ok()
    });
    times.max()
}

/// Removes all files that a store loads at startup.
fn remove_outlived(site: &Site, store: &dyn Store) -> Result<(), DiskError> {
    for name in store.data_files() {
        let path = site.store_dir().join(name);
        let removed = if path.is_dir() {
            fs::remove_dir_all(&path)
        } else {
            fs::remove_file(&path)
        };
        match removed {
            Ok(()) => tracing::info!(path = %path.display(), "removed stale store file"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(DiskError::Stale { path, source }),
        }
    }
    Ok(())
}

/// Writes the configuration of store and engine. If rendering fails, both files stay unchanged.
pub(super) fn render(site: &Site, desired: &NodeDesired) -> Result<(), DiskError> {
    let engine = engine_conf(desired, site)?;
    let store = store::of(desired.store.kind).configuration(desired, site)?;
    for (path, text) in [(site.engine_conf(), engine), (site.store_conf(), store)] {
        let fresh = path.with_extension("new");
        fs::write(&fresh, text)
            .and_then(|()| fs::rename(&fresh, &path))
            .map_err(|source| DiskError::Write { path, source })?;
    }
    Ok(())
}

/// If `outlived` is set, removes the store's files: they are stale, because the store has since run
/// without persistence. Otherwise returns when the files were last written.
pub(super) fn before_store_starts(
    site: &Site,
    store: &dyn Store,
    outlived: bool,
) -> Result<Option<Timestamp>, DiskError> {
    if outlived {
        return remove_outlived(site, store).map(|()| None);
    }
    Ok(last_written(site, store))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_of_the_files_that_are_loaded_tells_the_last_write() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        assert_eq!(last_written(&site, &store::redis::Redis), None);
        let log = site.data_dir.join("store/appendonlydir");
        fs::create_dir_all(&log).expect("can be made");
        let written = |name: &str, second: u64| {
            let file = File::create(log.join(name)).expect("can be written");
            let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(second);
            file.set_modified(time).expect("can be set");
        };
        written("appendonly.aof.1.base.rdb", 100);
        written("appendonly.aof.1.incr.aof", 130);
        written("temp-rewriteaof-7.aof", 190);
        let last = last_written(&site, &store::redis::Redis).map(Timestamp::as_second);
        assert_eq!(last, Some(130));
    }

    #[test]
    fn the_files_of_a_rescaled_node_are_unreadable_for_earlier_sidecars() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        prepare(&site).expect("can be made");
        for rescale in [None, Some(crate::fixture::rescale())] {
            let is_plain = rescale.is_none();
            let desired = NodeDesired {
                rescale: rescale.clone(),
                ..crate::fixture::desired()
            };
            let record = Record {
                rescale,
                ..Record::default()
            };
            save_desired(&site, &desired).expect("can be written");
            save_record(&site, &record).expect("can be written");
            assert_eq!(load_desired(&site), Some(desired));
            assert_eq!(load(&record_path(&site)), Some(record));
            let [desired, record] = [desired_path(&site), record_path(&site)]
                .map(|path| fs::read(path).expect("is there"));
            assert_eq!(
                serde_json::from_slice::<NodeDesired>(&desired).is_ok(),
                is_plain
            );
            assert_eq!(serde_json::from_slice::<Record>(&record).is_ok(), is_plain);
        }
        assert!(parse::<Record>(b"[5, {}]").is_err());
    }

    #[test]
    fn saved_state_is_loaded_and_garbage_counts_as_missing() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("record.json");
        assert_eq!(load::<Record>(&path), None);
        let record = Record {
            live: [("hz".to_owned(), "20".to_owned())].into(),
            ..Record::default()
        };
        save(&path, &record).expect("can be written");
        assert_eq!(load::<Record>(&path), Some(record));
        fs::write(&path, b"{\"proof\": {").expect("can be written");
        assert_eq!(load::<Record>(&path), None);
    }
}
