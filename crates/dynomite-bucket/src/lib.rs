//! Access to object storage: uploads in parts, downloads that resume, small objects, typed errors.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `open`, `identity` | opening a bucket, and choosing its credentials |
//! | `small_objects`, `delete` | small objects, listings and deletions |
//! | `upload`, `download`, `throttle` | large objects |
//! | `orphaned_uploads` | aborting the uploads that a killed process left |
//! | `error`, `explain` | reasons and remedies for the storage's errors |
//! | `transport`, `trust_roots`, `s3` | HTTP: proxies, TLS, and the special needs of S3 |
//!
//! ```text
//! BackupPlace + StoreCredentials ──open──▶ Bucket ──┬─▶ put, get, head, list, delete
//!                                                   ├─▶ Upload    parts, bounded memory, all or nothing
//!                                                   └─▶ Download  ranges, goes on after a cut
//! ```

mod delete;
mod download;
mod error;
mod explain;
mod identity;
mod open;
mod orphaned_uploads;
mod s3;
mod small_objects;
mod throttle;
mod transport;
mod trust_roots;
mod upload;

pub use delete::Expired;
pub use download::Download;
pub use error::{BucketError, FailureReason};
pub use identity::{PodIdentity, entry_names};
pub use open::{Bucket, ENTRY_CA, RetryPolicy};
pub use throttle::Throttle;
pub use upload::Upload;
