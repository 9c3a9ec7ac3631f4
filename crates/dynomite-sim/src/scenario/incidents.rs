//! Provides the building blocks of scenarios: faults, and the actions of an administrator.

use dynomite_api::annotations::{ANNOTATION_ACCEPT_LOSS, ANNOTATION_REPLACE};
use dynomite_api::contract::ConsistencyLevel;
use dynomite_api::crd::{
    DynomiteRestore, DynomiteRestoreSpec, DynomiteRestoreStatus, RackSpec, RestorePhase,
};
use dynomite_lifecycle::{Event, ProcessCall, ProcessName};
use dynomite_planner::{Cluster, Wait};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::api_server::STANDING_RESTORE;
use crate::store::VOLUME_FULL;
use crate::time::{moment, ms};
use crate::world::{DATACENTERS, World};

impl World {
    /// Acts as the administrator when no replica of a token has a proof. The status then proposes a
    /// replica, and this allows that replica to serve its data.
    pub(crate) fn accept_proposals(&mut self) {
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

    /// An administrator corrects the machines' clocks when the status asks for it, but only after
    /// the ring has recovered.
    pub(crate) fn synchronise_clocks(&mut self) {
        let mut waits = self.operator.last.waits.iter();
        if self.all_ready() && waits.any(|waiting| waiting.wait.reason() == "ClockDiffers") {
            for node in &mut self.ring.nodes {
                node.clock_ms = 0;
            }
            self.say("a person synchronises the clocks");
        }
    }

    pub(super) fn kill_something(&mut self) {
        let names = self.running();
        let Some(name) = self.random.pick(&names).cloned() else {
            return;
        };
        let (node, process) = (self.index(&name), self.any_process());
        let away = ms(self.random.between(100, 3000));
        match self.random.below(10) {
            0..=3 => self.ring.kill_process(node, process),
            4 => {
                self.say(format!(
                    "the container {} of {name} is gone",
                    process.name()
                ));
                self.ring.kill_container(node, process, away);
            }
            5 | 6 => self.ring.crash_sidecar(node, away.min(ms(1000))),
            7 => {
                self.ring.crash_sidecar(node, away.min(ms(1000)));
                self.ring.kill_process(node, process);
            }
            8 => self.begin_deletion(&name),
            _ => self.remove_pod(&name),
        }
    }

    pub(crate) fn send_requests_in_flight(&mut self) {
        if self.config.write_every > 0 {
            (0..3).for_each(|_| self.send_requests());
            let longest = self.ring.network.delay.as_millis().try_into();
            let head_start = self.random.millis(longest.unwrap_or(0));
            self.ring.run(head_start);
        }
    }

    /// Cuts these racks off from all other nodes while requests are in flight. The operator and the
    /// clients still reach the racks.
    pub(crate) fn cut_racks(&mut self, letters: &[&str]) {
        self.send_requests_in_flight();
        let inside = |node: &usize| {
            let name = &self.ring.nodes[*node].name;
            let datacenter = DATACENTERS[self.config.datacenter];
            letters
                .iter()
                .any(|it| name.contains(&format!("{datacenter}-{it}-")))
        };
        let side: Vec<usize> = self.ring.all().filter(inside).collect();
        self.ring.cut_off(&side);
    }

    pub(super) fn cut_rack(&mut self, letter: &str) {
        self.cut_racks(&[letter]);
    }

    pub(crate) fn somebody_deletes_claim(&mut self, name: &str) {
        let now = moment(self.now);
        self.server.bump();
        let claim = Cluster::claim_name(name);
        if let Some(claim) = self.server.objects.claims.get_mut(&claim) {
            claim.metadata.deletion_timestamp = Some(Time(now));
        }
        self.say(format!("somebody deletes the claim of {name}"));
    }

    pub(super) fn somebody_deletes_record(&mut self) {
        self.server.bump();
        self.server.objects.config_maps.remove("ring-tokens");
        self.oracle.record_was_deleted = true;
        self.say("somebody deletes the token record");
    }

    pub(crate) fn annotate_replace(&mut self, name: &str) {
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

    /// An administrator marks the pods of a dead machine for replacement. Kubernetes may have
    /// deleted the pods already, so that they are stuck in `Terminating`.
    pub(super) fn annotate_replace_all(&mut self, pods: &[String]) {
        let evicted = self.random.one_in(2);
        for pod in pods {
            if evicted {
                self.begin_deletion(pod);
            }
            self.annotate_replace(pod);
        }
    }

    /// Creates a restore in the given phase, to keep the ring out of service. `None` aborts that
    /// restore.
    pub(super) fn hold(&mut self, phase: Option<RestorePhase>) {
        self.say(format!("the ring is held: {}", phase.is_some()));
        let name = "restored".to_owned();
        let mut restore = DynomiteRestore::new(&name, DynomiteRestoreSpec::default());
        restore.metadata.uid = Some(STANDING_RESTORE.to_owned());
        "ring".clone_into(&mut restore.spec.cluster);
        let phase = phase.unwrap_or(RestorePhase::Aborted);
        // Add the annotation, because the operator ignores a restore that has a status but not this
        // annotation.
        let end = if phase.is_final() { ",Aborted" } else { "" };
        let mark = (
            dynomite_api::annotations::ANNOTATION_BEGUN.to_owned(),
            format!("{STANDING_RESTORE}{end}"),
        );
        restore.metadata.annotations = Some([mark].into());
        restore.status = Some(DynomiteRestoreStatus {
            phase: Some(phase),
            ..DynomiteRestoreStatus::default()
        });
        self.server.objects.restores.insert(name, restore);
        self.server.bump();
    }

    /// An administrator stops or starts a process through the sidecar's legacy REST API.
    pub(super) fn rest_call(&mut self, name: &str, call: ProcessCall) {
        self.say(format!("a person tells {name} {call:?}"));
        let by = "dynomite-admin".to_owned();
        self.ring
            .tell(self.index(name), Event::ProcessCall { call, by });
    }

    pub(super) fn crash_sidecar(&mut self, name: &str) {
        let away = ms(self.random.between(100, 3000));
        self.ring.crash_sidecar(self.index(name), away);
    }

    pub(super) fn kill_store(&mut self, name: &str) {
        self.ring.kill_process(self.index(name), ProcessName::Store);
    }

    pub(crate) fn fill_volume(&mut self, name: &str, full: bool) {
        self.say(format!("the volume of {name} is full: {full}"));
        self.ring.with_store(self.index(name), |store| {
            store.refusal = full.then_some(VOLUME_FULL);
        });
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

    pub(crate) fn set_racks(&mut self, letters: &[&str]) {
        let racks = letters.iter().map(|letter| RackSpec {
            name: format!("{}-{letter}", self.server.resource.spec.datacenter),
            zone: Some(format!("zone-{letter}")),
            ..RackSpec::default()
        });
        let quorum = self.config.quorum && letters.len() != 2;
        let level = if quorum {
            ConsistencyLevel::DcQuorum
        } else {
            ConsistencyLevel::DcOne
        };
        let racks = racks.collect();
        if !quorum {
            self.pause_races();
        }
        self.edit(|spec| {
            spec.racks = racks;
            (spec.consistency.read, spec.consistency.write) = (Some(level), Some(level));
        });
        self.say(format!("the racks are {letters:?}"));
    }

    pub(crate) fn change_settings(&mut self, value: u64) {
        self.edit(|spec| {
            // Add 100,000, because the engine accepts no smaller `max_msgs`.
            let value = 100_000 + value;
            let setting = ("max_msgs".to_owned(), value.to_string());
            spec.dynomite.settings.extend([setting]);
        });
    }
}
