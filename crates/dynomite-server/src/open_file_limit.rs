//! Open files: every client needs one, and so do the store, the peers and the admin port.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::limits::RESERVED_FILES;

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
