//! Reads and writes object storage for backups. It offers multipart uploads, resumable downloads,
//! single requests for small objects, and typed errors.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `bucket`, `credentials` | opening a bucket; small objects, listings and deletions |
//! | `retry_policy` | retries and timeouts |
//! | `upload`, `download`, `throttle`, `buffer_pool` | large objects |
//! | `incomplete_uploads` | aborting the uploads that a killed process left |
//! | `error`, `diagnosis` | reasons and suggested fixes for the storage's errors |
//! | `transport`, `trust_roots`, `s3` | HTTP: proxies, TLS, and the special needs of S3 |
//!
//! ```text
//! BackupPlace + StoreCredentials ──open──▶ Bucket ──┬─▶ put, get, head, list, delete
//!                                                   ├─▶ Upload    parts, bounded memory, all or nothing
//!                                                   └─▶ Download  ranges, resumes after a disconnect
//! ```

mod bucket;
mod buffer_pool;
mod credentials;
mod diagnosis;
mod download;
mod error;
mod incomplete_uploads;
mod retry_policy;
mod s3;
mod secrets;
mod throttle;
mod transport;
mod trust_roots;
mod upload;

pub use bucket::Expired;
pub use bucket::{Bucket, ENTRY_CA};
pub use buffer_pool::BufferPool;
pub use credentials::{PodIdentity, entry_names};
pub use download::Download;
pub use error::{BucketError, FailureReason};
pub use retry_policy::RetryPolicy;
pub use throttle::Throttle;
pub use upload::Upload;
