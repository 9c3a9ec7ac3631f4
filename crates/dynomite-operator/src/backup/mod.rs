//! Does the IO for backups and restores: it writes their resources, reads their credentials, and
//! runs tasks in backup buckets.

pub mod credentials;
pub mod dependents;
pub mod orphans;
pub mod tasks;
