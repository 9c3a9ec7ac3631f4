//! Helpers for tests of store upgrades, in which each pod reports its image tag as the store's
//! version.

use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{from_value, json};

use super::FakeCluster;
use crate::wait::Wait;

impl FakeCluster {
    pub(crate) fn ask_for_valkey(&mut self, version: &str) {
        self.tags_are_versions = true;
        self.edit(|spec| spec.store.image = format!("docker.io/valkey/valkey:{version}"));
    }

    pub(crate) fn close_window(&mut self) {
        let windows = json!([{"cron": "0 23 * * SAT", "durationMinutes": 60}]);
        self.edit(|spec| spec.maintenance_windows = from_value(windows).expect("windows"));
    }

    pub(crate) fn open_window(&mut self) {
        self.edit(|spec| spec.maintenance_windows.clear());
    }

    /// The status messages with this reason that the next reconcile would report, joined together.
    pub(crate) fn says(&self, reason: &str) -> String {
        let waits = self.waits();
        let found = waits.iter().filter(|it| it.reason() == reason);
        found.map(Wait::message).collect()
    }
}

pub(super) fn tag(pod: &PodSpec) -> String {
    let store = pod.containers.iter().find(|it| it.name == "store");
    let tag = store.and_then(|it| it.image.as_ref()?.rsplit(':').next());
    tag.expect("the store has an image").to_owned()
}
