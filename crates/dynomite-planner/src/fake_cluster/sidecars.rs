//! Fakes the sidecars. They accept their desired state from the operator, warm up, and report.

use std::collections::BTreeMap;

use dynomite_api::contract::{
    Awaiting, CompareReport, DesiredMark, Donor, EngineState, FINDING_FILES_SPOILT,
    FINDING_STORE_FULL, Finding, Grant, NodeDesired, NodePhase, NodeReport, Permission, ProofKind,
    RestoreGoal, RestoreState, StoreFacts, StoredPosition, Unproven,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::PodCondition;
use serde_json::json;

use super::{FakeCluster, Life};
use crate::capabilities::restore::tests::{self, Goes};
use crate::observed::Seen;
use crate::observed::pod_status::module_files;

impl FakeCluster {
    /// Delivers a new desired state to a node. Asserts that its generation is one above that of the
    /// node's current desired state.
    pub(super) fn assign(&mut self, node: &str, desired: &NodeDesired) {
        let Some(pod) = self.observed.pods.get(node) else {
            return;
        };
        if self.deaf.iter().any(|deaf| deaf == node) {
            return;
        }
        assert_eq!(
            pod.metadata.uid.as_deref(),
            Some(desired.node.pod_uid.as_str())
        );
        let life = self.lives.entry(node.to_owned()).or_default();
        let held = life.desired.as_ref();
        assert_eq!(
            held.map_or(0, |d| d.generation) + 1,
            desired.generation,
            "{node}"
        );
        if let Some(held) = held
            && held.cluster.uid == desired.cluster.uid
        {
            assert_eq!(held.node.token, desired.node.token, "{node} lost its token");
        }
        let access = desired.access.clone().or_else(|| held?.access.clone());
        life.desired = Some(NodeDesired {
            access,
            ..desired.clone()
        });
    }

    /// Advances a node by one step. `before` is the state of all nodes at the start of the tick.
    pub(super) fn live(&mut self, name: &str, before: &BTreeMap<String, Life>) {
        let uid = self.observed.pods[name]
            .metadata
            .uid
            .clone()
            .unwrap_or_default();
        let life = self.lives.entry(name.to_owned()).or_default();
        let Some(desired) = life.desired.clone().filter(|d| d.node.pod_uid == uid) else {
            return;
        };
        let writes = !self.unwritten.iter().any(|unwritten| unwritten == name);
        if life.proof.is_some() && writes && life.files.take().is_some() {
            life.before = true;
        }
        let doubted = desired.distrust.as_ref().map(|d| d.proof_since);
        if life.proof.is_some() && doubted == Some(life.since) {
            life.proof = None;
        }
        if let Some(why) = self.broken.get(name) {
            let order = desired.restore.as_ref();
            let staged = life.restore.as_ref().map(|report| &report.state);
            let loads = order.is_some_and(|order| order.goal == RestoreGoal::Load)
                && matches!(staged, Some(RestoreState::Staged { .. }));
            let proven = |donor: &Donor| before.get(&donor.name).is_some_and(|d| d.proof.is_some());
            let is_replaced = loads || desired.donors.iter().any(proven);
            if *why == FINDING_FILES_SPOILT && is_replaced {
                // Imitate the sidecar, which moves corrupt files aside and starts the store empty.
                self.broken.remove(name);
                (life.before, life.keys, life.data) = (false, 0, String::new());
            } else if order.is_none_or(|order| order.goal != RestoreGoal::Stage) {
                return;
            }
        }
        let goes = if self.storage.damaged_objects.contains(name) {
            Goes::Unstaged
        } else if self.storage.failing_loads.contains(name) {
            Goes::Unloaded
        } else if self.storage.slow_loads.contains(name) {
            Goes::Slowly
        } else {
            Goes::Well
        };
        if tests::live(life, &desired, goes, self.now) {
            return;
        }
        let slow = self.slow.iter().any(|slow| slow == name);
        if life.proof.is_some() || slow || self.broken.contains_key(name) {
            return;
        }
        let proven = |name: &str| {
            let donor = before.get(name).filter(|donor| donor.proof.is_some());
            let held = |d: &NodeDesired| d.hold.as_ref().is_some_and(|hold| hold.ring);
            let gives = |d: &NodeDesired| (d.serve && d.hold.is_none()) || held(d);
            donor.is_some_and(|donor| donor.desired.as_ref().is_some_and(gives))
        };
        let waits = desired.copy_not_before.is_some_and(|turn| self.now < turn);
        let mut donors = desired.donors.iter().filter(|_| !waits || life.warming);
        let donor = donors.find(|donor| proven(&donor.name));
        let had = life.proof;
        match desired.grant {
            Some(Grant::AcceptLocal { pod_uid }) if pod_uid == uid => {
                life.proof = Some(ProofKind::AcceptedLocal);
                life.before = true;
            }
            Some(Grant::Bootstrap { pod_uid }) if pod_uid == uid && !life.spent => {
                life.spent = true;
                life.proof = Some(ProofKind::Bootstrap);
                life.before = true;
            }
            _ if life.warming && self.failing.iter().any(|failing| failing == name) => {
                life.warming = false;
                life.failures += 1;
            }
            _ if life.warming && donor.is_some() => {
                life.warming = false;
                life.proof = Some(ProofKind::WarmUp);
                (life.before, life.is_approximate, life.is_partial) = (false, false, false);
                life.files.get_or_insert(life.keys);
                let of = donor.and_then(|donor| before.get(&donor.name));
                life.received = of.and_then(|donor| donor.received.clone());
                life.keys = of.map_or(0, |donor| donor.keys);
                life.data = of.map_or(String::new(), |donor| donor.data.clone());
            }
            _ => {
                (life.warming, life.failures) = (donor.is_some(), 0);
                life.donor = donor.map_or_default(|donor| donor.name.clone());
            }
        }
        if life.proof != had {
            life.since = self.now;
        }
    }

    /// Updates the sidecar's report and the pod's status.
    pub(crate) fn report(&mut self, name: &str) {
        let pod = self.observed.pods.get_mut(name).expect("it is there");
        let life = self.lives.entry(name.to_owned()).or_default();
        let status = pod.status.get_or_insert_default();
        if status.pod_ip.is_none() {
            let why = "no address".to_owned();
            self.observed
                .reports
                .insert(name.to_owned(), Seen::Unknown(why));
            return;
        }
        match life.proof {
            Some(_) => life.unproven_since = None,
            None => drop(life.unproven_since.get_or_insert(self.now)),
        }
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        let ours = life.desired.as_ref().filter(|d| d.node.pod_uid == uid);
        let ready = life.proof.is_some() && ours.is_some_and(|d| d.serve && d.hold.is_none());
        let mut containers = pod.spec.iter().flat_map(|it| &it.containers);
        let crashing = containers.find(|it| {
            it.image
                .as_ref()
                .is_some_and(|it| self.crashing.contains(it))
        });
        if let Some(container) = crashing {
            let waits = serde_json::json!([{"name": container.name, "ready": false, "restartCount": 3,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]);
            status.container_statuses = serde_json::from_value(waits).expect("statuses");
            let own = crate::spec::pod_names::OWN_CONTAINERS
                .map(|name| serde_json::json!({"name": name, "ready": ready}));
            status.init_container_statuses = serde_json::from_value(own.into()).expect("statuses");
        }
        let kubelet = PodCondition {
            type_: "Ready".to_owned(),
            status: if ready && crashing.is_none() {
                "True"
            } else {
                "False"
            }
            .to_owned(),
            ..PodCondition::default()
        };
        let conditions = status.conditions.get_or_insert_default();
        conditions.retain(|condition| condition.type_ != "Ready");
        conditions.push(kubelet);
        let seen = if self.mute.iter().any(|mute| mute == name) {
            Seen::Unknown("it does not answer".to_owned())
        } else {
            life.order.knows_databases |= self.knows_databases || self.engines.is_some();
            (life.order.knows_modules, life.order.knows_search) = (true, true);
            let at = if self.has_running_clocks {
                self.now
            } else {
                life.since
            };
            let mut said = says(name, &uid, life, ready, at);
            said.module_use = life.module_use;
            said.store = Some(StoreFacts {
                keys: life.keys,
                modules: pod
                    .spec
                    .iter()
                    .flat_map(module_files)
                    .map(|it| it.module)
                    .collect(),
                version: (pod.spec.as_ref().filter(|_| self.tags_are_versions))
                    .map_or_else(|| self.stores.version.clone(), super::stores::tag),
                ..self.stores.clone()
            });
            if let Some(wanted) = life.desired.as_ref().map(|d| &d.engine.settings) {
                let started = life.started_with.get_or_insert_with(|| wanted.clone());
                said.engine_process.running = true;
                if started.get("hash_tag") != wanted.get("hash_tag") {
                    said.store_process.running = true;
                    said.restart_required = vec!["dynomite.hash_tag".to_owned()];
                }
            }
            said.rescale = life.desired_rescale().cloned();
            let saves = !self.unwritten.iter().any(|it| it == name);
            said.saved_copy = life
                .desired
                .as_ref()
                .and_then(|it| it.save_copy)
                .filter(|_| saves);
            if life.proof.is_none() {
                said.at = self.now;
            }
            if self.starting.iter().any(|starting| starting == name) {
                said.proof.kind = ProofKind::Unproven;
                said.proof.remembered = said.proof.since.take();
                (said.phase, said.engine) = (NodePhase::Starting, None);
            }
            let mut find = |reason: &str, message: &str| {
                said.findings.push(Finding {
                    reason: reason.to_owned(),
                    message: message.to_owned(),
                    since: said.since,
                    remedies: 0,
                });
            };
            if self.full.iter().any(|full| full == name) {
                find(FINDING_STORE_FULL, "it refuses writes");
            }
            if let Some(why) = self.broken.get(name) {
                find(why, "it does not start");
                (said.store, said.awaiting) = (None, None);
            }
            Seen::Known(said)
        };
        self.observed.reports.insert(name.to_owned(), seen);
    }
}

fn says(name: &str, uid: &str, life: &Life, ready: bool, at: Timestamp) -> NodeReport {
    let held = life.desired.as_ref().is_some_and(|d| d.hold.is_some());
    let phase = match (life.proof.is_some(), life.warming) {
        (true, _) if held => NodePhase::Held,
        (true, _) => NodePhase::Serving,
        (_, true) => NodePhase::WarmingUp,
        _ if life.failures > 0 => NodePhase::Failed,
        _ => NodePhase::Starting,
    };
    let awaiting = match (&life.desired, life.proof) {
        (None, _) => Some(Awaiting::Desired),
        (_, None) if !life.warming => Some(Awaiting::DonorOrGrant),
        (_, Some(_)) if !ready => Some(Awaiting::Serve),
        _ => None,
    };
    let accepts = |desired: &&NodeDesired| matches!(&desired.grant, Some(Grant::AcceptLocal { pod_uid }) if pod_uid == uid);
    let permission = life.desired.as_ref().filter(accepts);
    let unproven = life.unproven_since.map(|since| Unproven {
        since,
        permission: permission.map(|_| Permission::Open),
        account: life.account.clone(),
        applied_position: StoredPosition::from(life.applied_position),
        is_flawed: false,
    });
    let state = if life.proof.is_some() && !held {
        EngineState::Normal
    } else {
        EngineState::Standby
    };
    // Built from JSON, so that the fields that do not matter here can be left out.
    let report = json!({
        "node": name, "podUid": uid, "version": "1",
        "at": at + SignedDuration::from_hours(1),
        "desired": life.desired.as_ref().map(DesiredMark::of),
        "phase": phase, "since": "2026-01-01T00:02:00Z", "ready": ready,
        "proof": {
            "kind": life.proof.unwrap_or(ProofKind::Unproven),
            "since": life.proof.map(|_| life.since),
            "before": life.before,
            "isApproximate": life.is_approximate,
            "isPartial": life.is_partial,
            "servedUntil": life.served_until.filter(|_| life.proof.is_none()),
        },
        "unproven": unproven,
        "awaiting": awaiting,
        "engine": {
            "state": state, "incarnation": format!("{uid}-engine"), "uptimeSeconds": 3600,
            "received": life.received, "order": life.order,
            "access": {"id": life.desired.as_ref().and_then(|d| DesiredMark::of(d).access).unwrap_or_default()},
            "quorumRacks": life.counts.as_ref().or(life.desired.as_ref().map(|d| &d.quorum_racks)),
        },
        "features": NodeReport::current_features(),
        "compare": life.compare.as_ref().map(|said| CompareReport {
            ordered: life.desired.as_ref().and_then(|d| Some(d.compare.as_ref()?.round)),
            ..said.clone()
        }),
        "restore": life.restore, "snapshot": life.snapshot, "credentials": life.credentials,
        "calls": life.calls, "archive": life.archive,
        "warmUp": life.warming.then(|| json!({
            "donor": life.donor, "stage": "Copying", "startedAt": "2026-01-01T00:02:00Z",
            "attempt": 1, "bytesDone": 0,
        })),
    });
    serde_json::from_value(report).expect("a report")
}
