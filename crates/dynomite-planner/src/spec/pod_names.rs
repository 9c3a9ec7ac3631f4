//! Defines the names of the operator's own containers and volumes within a pod.

pub(crate) const OWN_CONTAINERS: [&str; 3] = ["sidecar", "store", "dynomite"];

pub(crate) const RUN: &str = "run";
pub(crate) const TLS: &str = "tls";
pub(crate) const IDENTITY: &str = "identity";
/// The name prefix of the pod volumes that hold backups.
pub(crate) const BACKUPS: &str = "backups-";
/// The directory under which pods mount the volumes that hold backups.
pub(crate) const DIR_BACKUPS: &str = "/backups";
