//! How large and slow a request to the mutual-TLS port may be.

use std::time::Duration;

use dynomite_api::contract::MAX_SMALL_OBJECT;

pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const DRIVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest desired document, bytes: a ring of some thousand nodes.
pub(super) const DESIRED_LIMIT: usize = 2 * 1024 * 1024;
/// The largest body with credentials, bytes: the size limit of a Secret.
pub(super) const CREDENTIALS_LIMIT: usize = 1024 * 1024;
/// The largest answer to a call, bytes: a name, or some sentences.
pub(super) const ANSWER_LIMIT: usize = 16 * 1024;
/// The largest request to object storage, bytes: a small object, escaped as JSON.
pub(super) const BUCKET_LIMIT: usize = 2 * MAX_SMALL_OBJECT;
