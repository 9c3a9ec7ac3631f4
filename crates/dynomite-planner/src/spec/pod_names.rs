//! The names of our own containers and volumes within a pod.

pub(crate) const OWN_CONTAINERS: [&str; 3] = ["sidecar", "store", "dynomite"];

pub(crate) const RUN: &str = "run";
pub(crate) const TLS: &str = "tls";
pub(crate) const IDENTITY: &str = "identity";
/// The prefix of the volume names of local backup stores.
pub(crate) const BACKUPS: &str = "backups-";
/// Where pods see the volumes of local stores.
pub(crate) const DIR_BACKUPS: &str = "/backups";
