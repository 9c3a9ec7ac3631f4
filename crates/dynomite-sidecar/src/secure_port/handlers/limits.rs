//! Size limits and timeouts for requests to the mutual-TLS port.

use std::time::Duration;

use dynomite_api::contract::MAX_SMALL_OBJECT;

pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const DRIVER_TIMEOUT: Duration = Duration::from_secs(10);
/// Size limit in bytes for the node's configuration (desired document). It is enough for a ring of
/// a few thousand nodes.
pub(super) const DESIRED_LIMIT: usize = 2 * 1024 * 1024;
/// Size limit in bytes for a body with credentials, equal to the size limit of a Secret.
pub(super) const CREDENTIALS_LIMIT: usize = 1024 * 1024;
/// Size limit in bytes for the operator's answer to a backup or restore call. Such an answer is
/// only a name or a few sentences.
pub(super) const ANSWER_LIMIT: usize = 16 * 1024;
/// Size limit in bytes for a request to object storage: enough for a small object, escaped as JSON.
pub(super) const BUCKET_LIMIT: usize = 2 * MAX_SMALL_OBJECT;
