//! Builds memcached's command line as the text of a file, with one argument on each line. The
//! launcher (the parent process of the store) reads that file.

use dynomite_api::contract::StoreSettings;
use dynomite_api::settings::{SettingError, check_listed};

use crate::site::Site;

/// The memory limit in MiB for a container without a limit, because memcached always needs one.
const DEFAULT_MEMORY: u64 = 1024;

/// The smallest memory limit in MiB. memcached does not start with less than twice its largest item
/// size.
const LEAST_MEMORY: u64 = 2;

pub(super) fn text(store: &StoreSettings, site: &Site) -> Result<String, SettingError> {
    let memory = match store.max_memory_bytes {
        0 => DEFAULT_MEMORY,
        bytes => (bytes >> 20).max(LEAST_MEMORY),
    };
    let mut options = vec![
        // With a Unix socket, memcached opens no port.
        format!("--unix-socket={}\n", site.store_private_socket().display()),
        format!("--memory-limit={memory}\n"),
        // The store must keep running as the same user as the sidecar. So if memcached is started
        // as root, tell it to stay root. Any other user's memcached ignores this option.
        "--user=root\n".to_owned(),
    ];
    for (name, value) in &store.settings {
        check_listed(store.kind, name, value)?;
        options.push(format!("--{name}={value}\n"));
    }
    Ok(options.concat())
}
