//! Controls whether the engine can reach the store, by moving the store's Unix socket between two
//! paths.
//!
//! The store listens in a private directory, which only the sidecar uses. To *expose* the socket,
//! the sidecar renames it to the path that the engine connects to, as set in `dynomite.yml`. The
//! socket file belongs to one store process, so after a crash of the store that path refuses
//! connections.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::site::Site;

/// Whether a socket file exists at the path that the engine connects to.
pub(crate) fn is_exposed(site: &Site) -> bool {
    site.store_socket().exists()
}

/// Where the store can be reached now.
pub(crate) fn current(site: &Site) -> PathBuf {
    let private = site.store_private_socket();
    if private.exists() {
        private
    } else {
        site.store_socket()
    }
}

/// A run id for a store that reports none itself. The id consists of the socket file's inode and
/// modification time. Each start of the store creates a new socket file, and a rename changes
/// neither value. To detect a restart, read the id both before and after querying the store.
pub(crate) fn run_id(site: &Site) -> io::Result<String> {
    let file = fs::metadata(current(site))?;
    Ok(format!(
        "{:x}-{:x}-{:x}",
        file.ino(),
        file.mtime(),
        file.mtime_nsec()
    ))
}

/// Makes the store reachable for the engine.
pub(crate) fn expose(site: &Site) -> io::Result<()> {
    match fs::rename(site.store_private_socket(), site.store_socket()) {
        // This is a success, because the socket is already at the engine's path. A sidecar that has
        // since crashed may have moved it.
        Err(error) if error.kind() == io::ErrorKind::NotFound && listens(&site.store_socket()) => {
            Ok(())
        }
        outcome => outcome,
    }
}

/// Makes the store unreachable for the engine, by moving its socket back to the private directory.
///
/// The socket at the engine's path may belong to a dead store, while a new store already listens in
/// the private directory. The old socket is then removed, so that it does not replace the new
/// store's socket.
pub(crate) fn withdraw(site: &Site) -> io::Result<()> {
    let outcome = if listens(&site.store_private_socket()) {
        fs::remove_file(site.store_socket())
    } else {
        fs::rename(site.store_socket(), site.store_private_socket())
    };
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

fn listens(socket: &Path) -> bool {
    UnixStream::connect(socket).is_ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;
    use crate::fixture::site_in;

    #[test]
    fn a_socket_moves_out_and_back() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = site_in(directory.path());
        let _store = UnixListener::bind(site.store_private_socket()).expect("can listen");
        assert_eq!(current(&site), site.store_private_socket());
        expose(&site).expect("moves");
        assert!(is_exposed(&site) && listens(&site.store_socket()));
        expose(&site).expect("is there already");
        assert_eq!(current(&site), site.store_socket());
        withdraw(&site).expect("moves back");
        assert!(!is_exposed(&site) && listens(&site.store_private_socket()));
        withdraw(&site).expect("is back already");
    }

    #[test]
    fn a_dead_socket_file_does_not_replace_the_new_stores() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = site_in(directory.path());
        let first = UnixListener::bind(site.store_private_socket()).expect("can listen");
        expose(&site).expect("moves");
        drop(first);
        let _second = UnixListener::bind(site.store_private_socket()).expect("can listen");
        withdraw(&site).expect("removes");
        assert!(!is_exposed(&site));
        assert!(listens(&site.store_private_socket()));
    }

    #[test]
    fn nothing_to_open_is_an_error() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = site_in(directory.path());
        assert!(expose(&site).is_err());
    }
}
