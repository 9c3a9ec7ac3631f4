//! Access to object storage: uploads in parts, downloads that resume, small objects, typed errors.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `open`, `keys_or_pod_identity` | opening a bucket, and choosing its credentials |
//! | `retry_policy` | retries and timeouts |
//! | `small_objects`, `delete` | small objects, listings and deletions |
//! | `upload_in_parts`, `download_in_ranges`, `throttle` | large objects |
//! | `list_and_abort_uploads` | aborting the uploads that a killed process left |
//! | `error`, `classify_and_redact_errors` | reasons and remedies for the storage's errors |
//! | `proxy_and_connect_errors`, `trust_roots`, `s3_checksum_and_region` | HTTP: proxies, TLS, and the special needs of S3 |
//!
//! ```text
//! BackupPlace + StoreCredentials ──open──▶ Bucket ──┬─▶ put, get, head, list, delete
//!                                                   ├─▶ Upload    parts, bounded memory, all or nothing
//!                                                   └─▶ Download  ranges, goes on after a cut
//! ```

mod classify_and_redact_errors;
mod delete;
mod download_in_ranges;
mod error;
mod keys_or_pod_identity;
mod list_and_abort_uploads;
mod open;
mod proxy_and_connect_errors;
mod retry_policy;
mod s3_checksum_and_region;
mod small_objects;
mod throttle;
mod trust_roots;
mod upload_in_parts;

pub use delete::Expired;
pub use download_in_ranges::Download;
pub use error::{BucketError, FailureReason};
pub use keys_or_pod_identity::{PodIdentity, entry_names};
pub use open::{Bucket, ENTRY_CA};
pub use retry_policy::RetryPolicy;
pub use throttle::Throttle;
pub use upload_in_parts::Upload;
