//! Describes the desired state of a ring: the validated resource, its settings, and the names of
//! its Kubernetes objects.
//!
//! Begin with [`Cluster`]. Nothing here depends on the observed state.

pub(crate) mod checks;
mod cluster;
pub(crate) mod cron;
pub(crate) mod datacenters;
mod object_names;
mod pod_extension;
pub(crate) mod pod_names;
pub(crate) mod settings;
mod source_names;

pub use cluster::{Cluster, DeclaredRack, Defaults, Violation, Violations};
pub(crate) use object_names::CLAIM;
pub use object_names::ObjectKind;
pub(crate) use pod_extension::PodExtension;
pub use source_names::{SourceKind, SourceName};
