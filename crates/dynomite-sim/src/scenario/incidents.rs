//! The faults and the actions of a person that scenarios are made of.

use dynomite_api::annotations::{ANNOTATION_ACCEPT_LOSS, ANNOTATION_REPLACE};
use dynomite_api::contract::ConsistencyLevel;
use dynomite_api::crd::{
    DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus, RackSpec, RestorePhase,
};
use dynomite_lifecycle::{ProcessCall, ProcessName};
use dynomite_planner::{Cluster, Wait};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::node::moment;
use crate::world::World;

impl World {
    /// A person accepts what the status proposes.
    pub(super) fn accept_proposals(&mut self) {
        let waits = self.operator.last.waits.iter();
        let proposals = waits.filter_map(|waiting| match &waiting.wait {
            Wait::NoProvenReplica(lost) => {
                Some((lost.proposal.clone()?, lost.command.ends_with('-')))
            }
            _ => None,
        });
        let proposals: Vec<((String, String), bool)> = proposals.collect();
        for ((name, uid), is_used) in proposals {
            let version = self.server.bump();
            let Some(pod) = self.server.objects.pods.get_mut(&name) else {
                continue;
            };
            let held = pod.metadata.annotations.get_or_insert_default();
            let stands = held.get(ANNOTATION_ACCEPT_LOSS) == Some(&uid);
            if stands != is_used {
                continue;
            }
            if is_used {
                held.remove(ANNOTATION_ACCEPT_LOSS);
            } else {
                held.insert(ANNOTATION_ACCEPT_LOSS.to_owned(), uid.clone());
                self.oracle.permitted.insert(uid);
            }
            pod.metadata.resource_version = Some(version);
            let verb = if is_used { "withdraws" } else { "gives" };
            self.say(format!(
                "a person {verb} the permission for the data of {name}"
            ));
        }
    }

    pub(super) fn kill_something(&mut self) {
        let names = self.running();
        let Some(name) = self.random.pick(&names).cloned() else {
            return;
        };
        let now = self.now;
        let back = now + self.random.between(100, 3000);
        let process = self.any_process();
        let what = self.random.below(10);
        let Some(node) = self.nodes.get_mut(&name) else {
            return;
        };
        let words = match what {
            0..=3 => {
                node.kill(now, process);
                format!("the {} of {name} is killed", process.name())
            }
            4 => {
                node.container_goes(now, process, back);
                format!("the container {} of {name} is gone", process.name())
            }
            5 | 6 => {
                node.sidecar_crashes(back.min(now + 1000));
                format!("the sidecar of {name} crashes")
            }
            7 => {
                node.sidecar_crashes(back.min(now + 1000));
                node.kill(now, process);
                format!(
                    "the sidecar and the {} of {name} are killed",
                    process.name()
                )
            }
            8 => {
                self.begin_deletion(&name);
                format!("somebody deletes pod {name}")
            }
            _ => {
                self.remove_pod(&name);
                format!("pod {name} is gone at once")
            }
        };
        self.say(words);
    }

    pub(super) fn somebody_deletes_claim(&mut self, name: &str) {
        let now = moment(self.now);
        self.server.bump();
        let claim = Cluster::claim_name(name);
        if let Some(claim) = self.server.objects.claims.get_mut(&claim) {
            claim.metadata.deletion_timestamp = Some(Time(now));
        }
        self.say(format!("somebody deletes the claim of {name}"));
    }

    pub(super) fn annotate_replace(&mut self, name: &str) {
        let version = self.server.bump();
        if let Some(pod) = self.server.objects.pods.get_mut(name) {
            let uid = pod.metadata.uid.clone().unwrap_or_default();
            let mark = (ANNOTATION_REPLACE.to_owned(), uid);
            pod.metadata
                .annotations
                .get_or_insert_default()
                .extend([mark]);
            pod.metadata.resource_version = Some(version);
        }
        self.say(format!("a person has {name} replaced"));
    }

    /// A person marks the pods of a dead machine for replacement. Kubernetes may have deleted them
    /// already, and wait in vain for their end.
    pub(super) fn annotate_replace_all(&mut self, pods: &[String]) {
        let evicted = self.random.one_in(2);
        for pod in pods {
            if evicted {
                self.begin_deletion(pod);
            }
            self.annotate_replace(pod);
        }
    }

    /// Creates a restore in a phase that holds the ring; `None` aborts it.
    pub(super) fn hold(&mut self, phase: Option<RestorePhase>) {
        self.say(format!("the ring is held: {}", phase.is_some()));
        let name = "restored".to_owned();
        let mut restore = DynomiteRestore::new(&name, DynomiteRestoreSpec::default());
        restore.metadata.uid = Some("restore-uid".to_owned());
        "ring".clone_into(&mut restore.spec.cluster);
        let phase = phase.unwrap_or(RestorePhase::Aborted);
        // The operator's annotation is set here, because the simulation drops its writes to
        // restores.
        let end = if phase.is_final() { ",Aborted" } else { "" };
        let mark = (
            dynomite_api::annotations::ANNOTATION_BEGUN.to_owned(),
            format!("restore-uid{end}"),
        );
        restore.metadata.annotations = Some([mark].into());
        restore.status = Some(DynomiteRestoreStatus {
            phase: Some(phase),
            ..DynomiteRestoreStatus::default()
        });
        self.server.objects.restores.insert(name, restore);
        self.server.bump();
    }

    pub(super) fn rest_call(&mut self, name: &str, word: ProcessCall) {
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(name) {
            node.rest_call(now, word);
        }
        self.say(format!("a person tells {name} {word:?}"));
    }

    pub(super) fn crash_sidecar(&mut self, name: &str) {
        let back = self.now + self.random.between(100, 3000);
        if let Some(node) = self.nodes.get_mut(name) {
            node.sidecar_crashes(back);
        }
        self.say(format!("the sidecar of {name} crashes"));
    }

    pub(super) fn kill_store(&mut self, name: &str) {
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(name) {
            node.kill(now, ProcessName::Store);
        }
        self.say(format!("the store of {name} is killed"));
    }

    pub(super) fn fill_volume(&mut self, name: &str, full: bool) {
        let node = self.nodes.get_mut(name);
        if let Some(store) = node.and_then(|node| node.store.as_mut()) {
            store.full = full;
        }
        self.say(format!("the volume of {name} is full: {full}"));
    }

    pub(super) fn kill_engine(&mut self) {
        let (name, now) = (self.any_node(), self.now);
        if let Some(node) = self.nodes.get_mut(&name) {
            node.kill(now, ProcessName::Engine);
            self.say(format!("the engine of {name} is killed"));
        }
    }

    pub(super) fn mute_something(&mut self) {
        let names: Vec<String> = self.declared().into_iter().collect();
        if let Some(name) = self.random.pick(&names).cloned() {
            let until = self.now + self.random.between(1000, 20_000);
            self.say(format!(
                "{name} cannot be asked for {} ms",
                until - self.now
            ));
            self.operator.mute.insert(name, until);
        }
    }

    /// The ring gets other racks, at least one of three.
    pub(super) fn change_racks(&mut self) {
        let all = ["a", "b", "c"];
        let mut letters = all.to_vec();
        letters.retain(|_| self.random.one_in(2));
        if letters.is_empty() {
            letters.extend(self.random.pick(&all).copied());
        }
        let racks = letters.iter().map(|letter| RackSpec {
            name: format!("dc1-{letter}"),
            zone: Some(format!("zone-{letter}")),
            ..RackSpec::default()
        });
        let quorum = self.config.quorum && letters.len() == all.len();
        let level = if quorum {
            ConsistencyLevel::DcQuorum
        } else {
            ConsistencyLevel::DcOne
        };
        let racks = racks.collect();
        self.edit(|spec| {
            spec.racks = racks;
            (spec.consistency.read, spec.consistency.write) = (level, level);
        });
        self.say(format!("the racks are {letters:?}"));
    }

    pub(super) fn change_settings(&mut self, value: u64) {
        self.edit(|spec| {
            // The engine accepts no smaller value.
            let value = 100_000 + value;
            let setting = ("max_msgs".to_owned(), value.to_string());
            spec.dynomite.settings.extend([setting]);
        });
    }
}
