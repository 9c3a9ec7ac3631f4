//! Reads a container's memory limit, and passes it to the sidecar through a file. The limit is
//! visible only inside that container.

use std::fs;
use std::path::{Path, PathBuf};

use dynomite_lifecycle::ProcessName;

use crate::site::{Site, sockets_dir};

/// The limit's file in cgroup v2 and in cgroup v1.
const LIMITS: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// A limit of this many bytes or more means that the container has no limit.
const NO_LIMIT: u64 = 1 << 60;

fn path(sockets: &Path, name: &str) -> PathBuf {
    sockets.join(format!("{name}.memory"))
}

/// The memory limit of this process's container, in bytes; `None` if unlimited or unknown.
pub fn own() -> Option<u64> {
    LIMITS
        .iter()
        .find_map(|file| parse(&fs::read_to_string(file).ok()?))
}

/// Writes this container's memory limit to a file for the sidecar. Call this periodically, because
/// the limit can change while the container runs.
pub(crate) fn publish(sockets: &Path, name: &str) {
    let found = own();
    let path = path(sockets, name);
    if read(sockets, name) == found {
        return;
    }
    let outcome = match found {
        Some(limit) => fs::write(&path, limit.to_string()),
        None => fs::remove_file(&path),
    };
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot publish the container's memory limit");
    }
}

/// The memory limit that the container `name` has published, in bytes; `None` if unlimited or
/// unknown.
fn read(sockets: &Path, name: &str) -> Option<u64> {
    parse(&fs::read_to_string(path(sockets, name)).ok()?)
}

/// The memory limit of the store's container, in bytes; `None` if unlimited or unknown.
pub(crate) fn of_store(site: &Site) -> Option<u64> {
    read(&sockets_dir(&site.run_dir), ProcessName::Store.name())
}

fn parse(text: &str) -> Option<u64> {
    let limit = text.trim().parse().ok()?;
    (limit < NO_LIMIT).then_some(limit)
}

#[cfg(test)]
mod tests {
    use crate::memory_limit::*;

    #[test]
    fn only_a_finite_number_is_a_limit() {
        for (text, want) in [
            ("1073741824\n", Some(1 << 30)),
            ("max\n", None),
            ("9223372036854771712\n", None),
            ("", None),
        ] {
            assert_eq!(parse(text), want, "{text:?}");
        }
    }
}
