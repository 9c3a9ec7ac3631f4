//! The IO of backups and restores: their objects, their credentials, and tasks in buckets.

pub mod credentials;
pub mod dependents;
pub mod orphans;
pub mod tasks;
