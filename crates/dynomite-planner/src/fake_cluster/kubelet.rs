//! Fakes a kubelet without delays: a new pod runs at once, and a deleted pod is gone at once.

use k8s_openapi::api::core::v1::PodStatus;
use serde_json::json;

use super::FakeCluster;
use crate::imitation::{Change, Kubernetes};
use crate::spec::Cluster;

impl FakeCluster {
    pub(crate) fn kubernetes<T>(&mut self, call: impl FnOnce(&mut Kubernetes<'_>) -> T) -> T {
        let mut kubernetes = Kubernetes::new(
            &mut self.observed,
            &mut self.resource,
            &mut self.count,
            self.now,
        );
        let result = call(&mut kubernetes);
        for change in kubernetes.into_changes() {
            self.take_change(change);
        }
        result
    }

    fn take_change(&mut self, change: Change) {
        match change {
            Change::PodMade(pod, _) => self.start(&pod),
            Change::PodDeleted(pod) | Change::PodGone(pod) => self.kill(&pod),
            Change::ScaledAway(pod)
                if !self
                    .observed
                    .claims
                    .contains_key(&Cluster::claim_name(&pod)) =>
            {
                self.lives.remove(&pod);
            }
            Change::ClaimGone(pod) => {
                self.wiped += 1;
                if let Some(life) = self.lives.get_mut(&pod) {
                    (life.before, life.keys) = (false, 0);
                    life.desired.take_if(|it| it.rescale.is_some());
                }
            }
            Change::ScaledAway(_) | Change::ClaimMade(_) => {}
        }
    }

    fn start(&mut self, name: &str) {
        let mut status = PodStatus::default();
        if self.blocked.iter().any(|blocked| blocked == name) {
            let waiting = json!([{"name": "store", "image": "nowhere", "imageID": "", "ready": false,
                "restartCount": 0, "state": {"waiting": {"reason": "ImagePullBackOff"}}}]);
            status.container_statuses = serde_json::from_value(waiting).expect("statuses");
        } else {
            self.count += 1;
            status.pod_ip = Some(format!("10.0.0.{}", self.count));
        }
        self.observed
            .pods
            .get_mut(name)
            .expect("it was made")
            .status = Some(status);
    }
}
