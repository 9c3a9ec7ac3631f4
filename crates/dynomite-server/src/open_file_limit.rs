//! Raises the limit on open files, and fits the number of clients into it. Every client needs a
//! file descriptor, and so do the store, the peers and the admin port.

use dynomite_protocol::store::lifted_limits::DEFAULT_CLIENTS;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::limits::RESERVED_FILES;

/// The most clients that the engine can accept. The engine adopts the store's `maxclients` as its
/// own limit, but never goes above this bound.
pub(crate) struct ClientRoom(u64);

impl ClientRoom {
    /// Computes the bound from the limit on open files, so call it after [`make_room_for`] has
    /// raised that limit. `max_client_connections` lowers the bound only if it differs from its
    /// default. Otherwise that default would override a higher `maxclients`.
    pub(crate) fn new(max_client_connections: usize) -> Self {
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let room = files.saturating_sub(RESERVED_FILES as u64).max(1);
        match max_client_connections as u64 {
            DEFAULT_CLIENTS => Self(room),
            chosen => Self(room.min(chosen)),
        }
    }

    pub(crate) fn fit(&self, clients: u64) -> u64 {
        clients.min(self.0)
    }
}

/// Raises the limit of open files as far as allowed. Returns how many of `max_clients` fit.
pub(crate) fn make_room_for(max_clients: usize) -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    let files = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(error) => {
            tracing::warn!(%error, "cannot raise the limit of open files");
            limit.current
        }
    };
    let Some(files) = files.and_then(|files| usize::try_from(files).ok()) else {
        return max_clients;
    };
    let clients = files.saturating_sub(RESERVED_FILES).max(1);
    if clients < max_clients {
        tracing::warn!(
            files,
            clients,
            "too few open files for max_client_connections: raise the limit of open files"
        );
    }
    clients.min(max_clients)
}
