//! Simulates the operator. In each *pass* (one reconcile), the operator observes the cluster,
//! plans, executes the actions one by one, and publishes the status. Its view may be stale, and it
//! may die after any action.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use dynomite_api::contract::NodeReport;
use dynomite_api::crd::DynomiteCluster;
use dynomite_planner::imitation::CallRefused;
use dynomite_planner::{
    Action, Cluster, Failure, GracePeriods, ObjectKind, Observed, Outcome, Plan, Planned, Seen,
    StepName, plan, status,
};
use jiff::Timestamp;

use crate::api_server;
use crate::bucket_tasks::BucketTasks;
use crate::mutation::Without;
use crate::oracle::untold_wait;
use crate::time::shown;
use crate::world::{World, defaults};

/// How often the Kubernetes objects are copied, in milliseconds. The operator later gets these
/// copies as stale views.
const SAVE_VIEW_INTERVAL_MS: u64 = 500;
/// How long a crashed operator stays down, in milliseconds.
const RESTART_DELAY_MS: u64 = 2000;
/// If nothing has changed, reconciles are skipped for at most this many milliseconds.
const IDLE_PASS_INTERVAL_MS: u64 = 3500;

#[derive(Default)]
pub struct SimulatedOperator {
    /// The time of the next reconcile, in milliseconds.
    pub pass_at: u64,
    /// For each node that the operator cannot reach, the time at which it becomes reachable again,
    /// in milliseconds.
    pub mute: BTreeMap<String, u64>,
    /// If set, the operator dies when its count of actions reaches this number.
    pub dies_after: Option<usize>,
    pub actions: usize,
    /// The number of consecutive reconciles that had nothing to do, waited for nothing, and left
    /// the status unchanged.
    pub quiet: u32,
    /// Like `quiet`, but also counts reconciles that change the status. This is needed with linked
    /// datacenters, whose lag changes the status for as long as clients write.
    pub(crate) idle: u32,
    /// Whether an action of the last reconcile failed.
    pub failed: bool,
    /// The offset of the operator's clock, in milliseconds.
    pub clock_ms: i64,
    pub passes: u64,
    pub last: Plan,
    grace_periods: GracePeriods,
    pub(crate) bucket_tasks: BucketTasks,
    history: VecDeque<(u64, Observed, DynomiteCluster)>,
    /// The time of the last reconcile, and its inputs: the API server's resource version and the
    /// nodes' reports.
    seen: (u64, u64, Vec<Option<NodeReport>>),
}

impl SimulatedOperator {
    /// A short description of the last plan.
    pub fn summary(&self) -> String {
        let actions = self.last.actions.iter().map(|p| p.action.target());
        let waits = self.last.waits.iter().map(|w| w.wait.message());
        let all: Vec<String> = actions.chain(waits).collect();
        if all.is_empty() {
            "nothing to do".to_owned()
        } else {
            all.join("; ")
        }
    }
}

/// A node's report without the counters that change constantly under load, so that reports can be
/// compared.
fn without_counters(mut report: NodeReport) -> NodeReport {
    report.at = Timestamp::UNIX_EPOCH;
    if let Some(end) = report.archive.as_mut().and_then(|it| it.chain.as_mut()) {
        (end.last, end.until) = Default::default();
    }
    if let Some(store) = &mut report.store {
        store.keys = 0;
        store.replication_offset = 0;
    }
    if let Some(engine) = &mut report.engine {
        (engine.uptime_seconds, engine.received) = (0, None);
        if let Some(order) = &mut engine.order {
            (order.position, order.unheard_seconds) = (None, None);
            if let Some(home) = &mut order.home {
                home.last_write_at = 0;
                if let Some(local) = &mut home.local_writes {
                    (local.pending, local.pending_bytes, local.waiting_keys) = (0, 0, 0);
                    (local.oldest_millis, local.overwritten) = (0, 0);
                }
                for remote in &mut home.remotes {
                    (remote.lag, remote.silent_seconds) =
                        (None, remote.silent_seconds.and(Some(0)));
                }
            }
        }
    }
    if let Some(copy) = &mut report.warm_up {
        copy.lag_bytes = None;
    }
    report
}

struct PassInput {
    resource: DynomiteCluster,
    observed: Observed,
    fresh: bool,
}

impl World {
    pub(crate) fn operate(&mut self) {
        self.keep_history();
        if self.now < self.operator.pass_at {
            return;
        }
        let settled = self.operator.quiet >= 2;
        let pause = if settled {
            1000
        } else {
            self.random.between(300, 700)
        };
        self.operator.pass_at = self.now + pause;
        if !self.sees_news() {
            return;
        }
        let mut view = self.observe();
        self.operator.passes += 1;
        let now = shown(self.ring.now, self.operator.clock_ms);
        let cluster = match Cluster::new(&view.resource, &defaults(&self.config)) {
            Ok(cluster) => cluster.given(&view.observed),
            Err(violations) => {
                self.oracle
                    .fail(format!("the resource is refused: {violations}"));
                return;
            }
        };
        if self.ring.needs_links {
            let sources = view.observed.access.get_or_insert_default();
            for name in cluster.access_sources() {
                sources.objects.entry(name).or_insert(Seen::Known(None));
            }
        }
        let mut plan = plan(&cluster, &view.observed, now).without_budgets();
        self.check_plan(&cluster, &view.observed, &plan);
        if self.config.without == Without::Headroom {
            disrupt_more(&mut plan, &view.observed);
        }
        if self.config.without == Without::Replacement {
            plan.actions.retain(|p| p.step != StepName::Replace);
        }
        if self.config.late && self.random.one_in(3) {
            let again = self.now + self.random.between(1000, 60_000);
            self.late.push((again, plan.actions.clone()));
        }
        self.operator.bucket_tasks.confirm(&plan);
        let Some(mut outcome) = self.apply(&view.observed, &plan) else {
            return;
        };
        self.operator.grace_periods.note(&view.observed, &plan, now);
        outcome.grace_periods = Some(self.operator.grace_periods.clone());
        self.operator.failed = !outcome.failures.is_empty();
        self.publish(&cluster, &view, &plan, &outcome, now);
        self.operator.last = plan;
    }

    /// Whether a reconcile is needed. The same inputs give the same plan, so reconciles are skipped
    /// while nothing changes, for up to [`IDLE_PASS_INTERVAL_MS`].
    fn sees_news(&mut self) -> bool {
        let now = self.now;
        let mute = &self.operator.mute;
        let said = self.own().map(|node| {
            let heard = !mute.contains_key(&self.ring.nodes[node].name);
            heard
                .then(|| self.ring.node_report(node))
                .flatten()
                .map(without_counters)
        });
        let said: Vec<_> = said.collect();
        let (at, version, before) = &self.operator.seen;
        let same = *version == self.server.version && *before == said;
        let leaves_out = self.config.stale_ms == 0
            && self.operator.quiet != 1
            && !self.operator.failed
            && !self.operator.bucket_tasks.has_news();
        if same && leaves_out && now < at + IDLE_PASS_INTERVAL_MS {
            return false;
        }
        self.operator.seen = (now, self.server.version, said);
        true
    }

    fn keep_history(&mut self) {
        if self.config.stale_ms == 0 || !self.now.is_multiple_of(SAVE_VIEW_INTERVAL_MS) {
            return;
        }
        let seen = (
            self.now,
            self.server.objects.clone(),
            self.server.resource.clone(),
        );
        let history = &mut self.operator.history;
        history.push_back(seen);
        while history
            .front()
            .is_some_and(|(at, ..)| at + self.config.stale_ms < self.now)
        {
            history.pop_front();
        }
    }

    /// Builds the operator's view of the objects and the nodes' reports. Some or all kinds of
    /// object may be stale, and lists are shuffled.
    fn observe(&mut self) -> PassInput {
        let mut view = PassInput {
            resource: self.server.resource.clone(),
            observed: self.server.objects.clone(),
            fresh: true,
        };
        let stale = self.config.stale_ms > 0 && self.random.one_in(3);
        let pick = self.random.below(self.operator.history.len() as u64);
        let old = self
            .operator
            .history
            .get(usize::try_from(pick).unwrap_or(0))
            .filter(|_| stale)
            .cloned();
        if let Some((_, old, resource)) = old {
            view.fresh = false;
            // Decide for each kind of object whether it is stale, because each kind has its own
            // watch.
            let lags: Vec<bool> = (0..7)
                .map(|_| self.config.stale_at_once || self.random.one_in(2))
                .collect();
            let o = &mut view.observed;
            let mut which = lags.into_iter();
            let mut lag = || which.next() == Some(true);
            if lag() {
                o.stateful_sets = old.stateful_sets;
            }
            if lag() {
                o.services = old.services;
            }
            if lag() {
                o.config_maps = old.config_maps;
            }
            if lag() {
                o.pods = old.pods;
            }
            if lag() {
                o.claims = old.claims;
            }
            if lag() {
                o.ca_secret = old.ca_secret;
                o.node_secret = old.node_secret;
                o.admin_secret = old.admin_secret;
            }
            if lag() {
                view.resource = resource;
            }
        }
        self.shuffle(&mut view.observed);
        self.ask(&mut view.observed);
        self.operator.bucket_tasks.show(&mut view.observed);
        view
    }

    fn shuffle(&mut self, observed: &mut Observed) {
        for pod in observed.pods.values_mut() {
            let status = pod.status.as_mut();
            if let Some(conditions) = status.and_then(|status| status.conditions.as_mut()) {
                self.random.shuffle(conditions);
            }
        }
    }

    /// Requests a report from the IP address of every pod. In a stale view, that address may
    /// already belong to another node.
    fn ask(&mut self, observed: &mut Observed) {
        let now = self.now;
        self.operator.mute.retain(|_, until| *until > now);
        let pods: Vec<(String, String)> = observed
            .pods
            .iter()
            .filter_map(|(name, pod)| Some((name.clone(), pod.status.as_ref()?.pod_ip.clone()?)))
            .collect();
        for (name, address) in pods {
            let answer = self
                .at_address(&address)
                .filter(|node| !self.operator.mute.contains_key(node));
            let report = answer
                .filter(|_| !self.ring.is_lost())
                .and_then(|node| self.ring.node_report(self.index(&node)));
            let seen = match report {
                Some(report) => Seen::Known(report),
                None => Seen::Unknown("connection refused".to_owned()),
            };
            observed.reports.insert(name, seen);
        }
    }

    pub(crate) fn at_address(&self, address: &str) -> Option<String> {
        let mut nodes = self.nodes();
        nodes
            .find(|node| node.address == address)
            .map(|node| node.name.clone())
    }

    /// Executes the plan. Returns `None` if the operator died before it had finished.
    fn apply(&mut self, observed: &Observed, plan: &Plan) -> Option<Outcome> {
        let seen = watched(observed);
        let mut outcome = Outcome::default();
        for planned in &plan.actions {
            let target = planned.action.target();
            let fails = self.config.errors > 0 && self.random.one_in(self.config.errors);
            // Some calls fail before they take effect. Other calls take effect, but their response
            // is lost.
            let refused = fails && self.random.one_in(2);
            let result = match &planned.action {
                _ if refused => Err((false, "TooManyRequests")),
                Action::Assign {
                    address, desired, ..
                } => self.assign(address, desired),
                Action::RunBucketTask {
                    id, address, task, ..
                } => {
                    self.run_bucket_task(id, address, task);
                    Ok(())
                }
                action => {
                    self.check_disruption(action);
                    let result = self.call_kubernetes(|it| api_server::act(it, action, &seen));
                    result.map_err(|why| (why == CallRefused::NotFound, "NotFound"))
                }
            };
            let result = if fails {
                result.and(Err((false, "Timeout")))
            } else {
                result
            };
            let why = match &planned.action {
                Action::Event { message, .. } => message.clone(),
                _ => planned.why.clone(),
            };
            self.say(format!("operator: {target}: {why} {result:?}"));
            if let Err((false, reason)) = result
                && reason != "NotFound"
            {
                outcome.failures.push(Failure {
                    step: planned.step,
                    target,
                    reason: reason.to_owned(),
                    message: "it cannot be reached".to_owned(),
                });
            }
            self.operator.actions += 1;
            if self.operator.dies_after == Some(self.operator.actions) {
                self.operator.dies_after = None;
                self.operator_dies(RESTART_DELAY_MS);
                return None;
            }
        }
        Some(outcome)
    }

    /// Simulates an old operator process that resumes after a pause, and does not know that it has
    /// lost its lease. The lease check blocks its applies. But it still sends configurations to
    /// nodes and deletes objects, so those actions must be safe on their own.
    pub(crate) fn late_leader(&mut self) {
        let now = self.now;
        let (due, later) = std::mem::take(&mut self.late)
            .into_iter()
            .partition(|(at, _)| *at <= now);
        self.late = later;
        let due: Vec<(u64, Vec<Planned>)> = due;
        for planned in due.into_iter().flat_map(|(_, actions)| actions) {
            match &planned.action {
                Action::Assign {
                    address, desired, ..
                } => drop(self.assign(address, desired)),
                action @ (Action::Delete { .. } | Action::DeleteAtOnce { .. }) => {
                    // Do not check whether this deletion leaves enough replicas. Its preconditions
                    // cover only its own pod, so it cannot account for pods that the new operator
                    // has taken down.
                    let _ = self.call_kubernetes(|it| it.act(action));
                }
                _ => {}
            }
        }
    }

    /// Kills the operator. It restarts after `away_ms`, without its state in memory.
    pub fn operator_dies(&mut self, away_ms: u64) {
        self.say("operator: dies");
        self.operator.pass_at = self.now + away_ms;
        self.operator.quiet = 0;
        self.operator.grace_periods = GracePeriods::default();
        self.operator.bucket_tasks = BucketTasks::default();
        self.operator.seen = (0, 0, Vec::new());
    }

    /// Sends a configuration to the node at the address. An error consists of a flag and a reason.
    /// The flag is true if the node has merely rejected the configuration as outdated.
    fn assign(
        &mut self,
        address: &str,
        desired: &dynomite_api::contract::NodeDesired,
    ) -> Result<(), (bool, &'static str)> {
        let unreachable = Err((false, "NodeUnreachable"));
        let Some(name) = self.at_address(address) else {
            return unreachable;
        };
        if self.operator.mute.contains_key(&name) || self.ring.is_lost() {
            return unreachable;
        }
        let node = self.index(&name);
        if self.ring.node_report(node).is_none() {
            return unreachable;
        }
        // `held` is the node's current list of the racks that count for the quorum, which is
        // compared with the new list below. Ignore it if an earlier pod saved it while its own rack
        // did not count, because such a list may be arbitrarily old.
        let held = self.ring.nodes[node]
            .disk
            .desired
            .as_ref()
            .filter(|it| {
                it.node.pod_uid == desired.node.pod_uid || it.quorum_racks.contains(&it.node.rack)
            })
            .map(|it| it.quorum_racks.clone());
        match self.ring.assign(node, desired.clone()) {
            Ok(()) => {
                if let Some(held) = held {
                    self.check_quorum_racks(&name, &held, &desired.quorum_racks);
                }
                self.check_document(&name, desired);
                self.check_renewal(&name);
                // The node has the configuration, but its response may still be lost.
                if self.ring.is_lost() {
                    return unreachable;
                }
                Ok(())
            }
            Err(_) => Err((true, "Outdated")),
        }
    }

    fn publish(
        &mut self,
        cluster: &Cluster,
        view: &PassInput,
        plan: &Plan,
        outcome: &Outcome,
        now: Timestamp,
    ) {
        let previous = view.resource.status.as_ref();
        let made = status(cluster, &view.observed, plan, previous, outcome, now);
        // Check a status that is computed without grace periods. During a grace period, the real
        // status may omit something that the operator has just begun to wait for.
        let mut blunt = if untold_wait(plan, &made).is_some() {
            let impatient = Outcome {
                grace_periods: None,
                ..outcome.clone()
            };
            status(cluster, &view.observed, plan, previous, &impatient, now)
        } else {
            made.clone()
        };
        if self.config.without == Without::Reasons {
            blunt.plan.clear();
        }
        self.check_status(plan, outcome, &blunt, view.fresh);
        if view.fresh {
            self.check_experience(&made);
        }
        let changed = self.server.resource.status.as_ref() != Some(&made);
        self.note_losses(made.losses());
        let waits = plan.waits.iter().map(|it| it.wait.reason());
        for reason in waits.chain(made.conditions.iter().map(|it| it.reason.as_str())) {
            self.ring.reach(reason);
        }
        // An unchanged status is not written.
        if previous != Some(&made) {
            self.server.publish(made);
        }
        // These two reasons do not keep the operator from counting as idle, because they are only
        // notices and block nothing. They stay until an engine restarts or an administrator edits
        // the spec.
        let only_informs = plan
            .waits
            .iter()
            .all(|it| matches!(it.wait.reason(), "EffectRejected" | "HomeSpecStale"));
        let idle = plan.actions.is_empty() && only_informs && outcome.failures.is_empty();
        self.operator.idle = if idle { self.operator.idle + 1 } else { 0 };
        self.operator.quiet = if idle && !changed && view.fresh {
            self.operator.quiet + 1
        } else if view.fresh {
            0
        } else {
            self.operator.quiet
        };
    }
}

/// Injects the bug [`Without::Headroom`]: whenever the plan deletes a pod, this adds the deletion
/// of a second pod.
fn disrupt_more(plan: &mut Plan, observed: &Observed) {
    let first = plan.actions.iter().find(|p| p.action.disrupts()).cloned();
    let Some(mut planned) = first else { return };
    let target = planned.action.target();
    let mut pods = observed.pods.iter();
    let other = pods.find(|(name, _)| !target.ends_with(name.as_str()));
    if let (
        Action::Delete {
            name,
            uid,
            resource_version,
            ..
        },
        Some((pod, seen)),
    ) = (&mut planned.action, other)
    {
        name.clone_from(pod);
        *uid = seen.metadata.uid.clone().unwrap_or_default();
        resource_version.clone_from(&seen.metadata.resource_version);
        plan.actions.push(planned);
    }
}

/// The kinds and names of the objects that the operator has seen through its watches.
fn watched(observed: &Observed) -> BTreeSet<(ObjectKind, String)> {
    fn names<T>(kind: ObjectKind, all: &BTreeMap<String, T>) -> Vec<(ObjectKind, String)> {
        all.keys().map(|name| (kind, name.clone())).collect()
    }
    let budgets = &observed.pod_disruption_budgets;
    let all = [
        names(ObjectKind::StatefulSet, &observed.stateful_sets),
        names(ObjectKind::Service, &observed.services),
        names(ObjectKind::ConfigMap, &observed.config_maps),
        names(ObjectKind::PodDisruptionBudget, budgets),
    ];
    all.into_iter().flatten().collect()
}
