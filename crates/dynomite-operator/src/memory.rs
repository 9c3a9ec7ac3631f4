//! Defines the state that the operator keeps between the reconciles of one cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::crd::DynomiteCluster;
use dynomite_planner::{GracePeriods, Object, ObjectKind, ResizeRefused, Seen, VolumeFacts};
use tokio::time::Instant;

use crate::access::AccessCache;
use crate::api::replies::ApiReplies;
use crate::backup::credentials::CredentialCache;
use crate::backup::tasks::BucketTasks;
use crate::certificates::cache::CertificateCache;
use crate::nodes::polling::PollBackoffs;
use crate::nodes::refusals::Refusals;
use crate::remotes::Remotes;
use crate::requeue::RequeuePolicy;

/// State cached between reconciles of one cluster, to save calls. No decision depends on
/// it: a restarted operator starts without it.
#[derive(Default)]
pub struct Memory {
    /// The API server has said that the namespace is being deleted.
    pub(crate) namespace_leaves: bool,
    /// The cluster's UID. A different UID resets this state.
    pub uid: String,
    pub certificates: CertificateCache,
    /// The Secrets and other objects that configure access control.
    pub access: AccessCache,
    /// Since when each node has been unreachable, and since when the plan has been waiting.
    pub grace_periods: GracePeriods,
    pub poll_backoffs: PollBackoffs,
    /// Objects that have a name which the ring needs, but lack the operator's label.
    pub strangers: BTreeMap<(ObjectKind, String), (Instant, Object)>,
    /// The persistent volumes that were read, each with the time of the read.
    pub volumes: BTreeMap<String, (Instant, Seen<VolumeFacts>)>,
    /// The newest warning Event of each `StatefulSet`, pod and volume claim that is stuck, and when
    /// the Events were read.
    pub warnings: Option<(Instant, BTreeMap<String, String>)>,
    pub status_written: Option<Instant>,
    /// In-place resizes that the API server refused, by pod name.
    pub resizes_refused: BTreeMap<String, ResizeRefused>,
    /// The API server's answers to earlier dry runs, evictions and writes.
    pub tried: ApiReplies,
    /// For each node, its rejections of the configuration that the operator sent.
    pub refusals: BTreeMap<String, Refusals>,
    /// The credentials of the backup stores, while they are needed.
    pub stores: CredentialCache,
    pub bucket_tasks: BucketTasks,
    pub remotes: Remotes,
    /// How long the last reconcile waited for the nodes' answers.
    pub asking: Duration,
    pub requeue: RequeuePolicy,
}

impl Memory {
    /// Resets the state if the cluster was recreated under the same name.
    pub(crate) fn begin(&mut self, resource: &DynomiteCluster) {
        let uid = resource.metadata.uid.as_deref().unwrap_or_default();
        if self.uid != uid {
            *self = Self {
                uid: uid.to_owned(),
                ..Self::default()
            };
        }
    }
}
