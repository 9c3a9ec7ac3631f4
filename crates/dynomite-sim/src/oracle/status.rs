//! Checks that the status shows everything that the operator is waiting for, and that it agrees
//! with what clients experience.

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::crd::{DynomiteClusterStatus, Headline, Health, NodeHints};
use dynomite_planner::{Failure, Outcome, Plan, StepName, Wait};

use crate::ring::Node;
use crate::world::World;

/// The maximum number of entries in `status.plan`. Further entries are left out.
const PLAN_LIMIT: usize = 32;

/// The time within which the status must reflect a change of the ring, in milliseconds.
const STATUS_TIMEOUT_MS: u64 = 10_000;
/// How many consecutive writes must all succeed, or all fail, before they can contradict the
/// status. Fewer may be chance.
const ENOUGH_REPLIES: u32 = 10;

/// The latest consecutive writes to a token that had the same outcome: all succeeded, or all
/// failed.
struct Streak {
    succeeds: bool,
    replies: u32,
    last: u64,
}

/// The outcomes of the clients' writes, and the ways in which the status contradicts them.
#[derive(Default)]
pub(crate) struct Experience {
    streaks: BTreeMap<Token, Streak>,
    /// The contradictions in the last status, each with the time at which it began, in
    /// milliseconds.
    contradictions: BTreeMap<String, u64>,
    judged_at: u64,
}

impl Experience {
    /// Notes the outcome of a write.
    pub(crate) fn note(&mut self, token: Token, now: u64, succeeds: bool) {
        let same = self
            .streaks
            .get(&token)
            .filter(|it| it.succeeds == succeeds);
        let replies = 1 + same.map_or(0, |it| it.replies);
        self.streaks.insert(
            token,
            Streak {
                succeeds,
                replies,
                last: now,
            },
        );
    }

    /// Whether the latest write of every token has succeeded.
    pub(crate) fn is_served(&self) -> bool {
        self.streaks.values().all(|it| it.succeeds)
    }

    /// Describes how the first line of the kubectl plugin's status, or the condition `Available`,
    /// contradicts the clients' replies. `None` if they agree.
    fn contradicts(
        &self,
        status: &DynomiteClusterStatus,
        now: u64,
        has_unready_help: bool,
    ) -> Option<String> {
        let available = status
            .conditions
            .iter()
            .find(|it| it.type_ == "Available")?;
        let is_clear =
            |it: &&Streak| it.replies >= ENOUGH_REPLIES && now < it.last + STATUS_TIMEOUT_MS / 2;
        let streaks = status
            .tokens
            .iter()
            .map(|it| self.streaks.get(&it.token).filter(is_clear));
        let mut served = streaks.map(|streak| Some(streak?.succeeds)).peekable();
        served.peek()?;
        // If the datacenter acknowledges writes locally, allow writes to succeed while `Available`
        // is false, because even an unready node can acknowledge them.
        let writes_locally = status
            .home
            .as_ref()
            .is_some_and(|it| it.local_writes.is_some());
        let is_healthy =
            || Headline::of(Some(status), &NodeHints::default()).health == Health::Healthy;
        if served.clone().any(|it| it == Some(false)) && is_healthy() {
            return Some("the first line is Healthy while every write of a token fails".to_owned());
        }
        match available.status.as_str() {
            "True" if served.any(|it| it == Some(false)) => {
                Some("Available is True while every write of a token fails".to_owned())
            }
            "False"
                if !writes_locally && !has_unready_help && served.all(|it| it == Some(true)) =>
            {
                Some("Available is False while every write succeeds".to_owned())
            }
            _ => None,
        }
    }
}

/// Something that the operator waits for but does not list in `status.plan`, although that list is
/// not full.
pub(crate) fn untold_wait<'a>(plan: &'a Plan, made: &DynomiteClusterStatus) -> Option<&'a Wait> {
    let is_in_status = |reason: &str| {
        let mut entries = made.plan.iter();
        entries.any(|entry| entry.reason == reason && !entry.message.is_empty())
    };
    let mut waits = plan.waits.iter().map(|waiting| &waiting.wait);
    waits.find(|wait| made.plan.len() < PLAN_LIMIT && !is_in_status(wait.reason()))
}

impl World {
    /// Checks that a status agrees with the clients' replies, and that every replica that it lists
    /// as a voter really may vote.
    pub(crate) fn check_experience(&mut self, status: &DynomiteClusterStatus) {
        let voters = status.tokens.iter().flat_map(|token| &token.voters);
        let unadmitted =
            voters.filter(|name| self.node(name).is_some_and(|it| !it.facts().admitted));
        let mut found: Vec<String> = unadmitted
            .map(|name| format!("the status counts {name} as a voter while it is not admitted"))
            .collect();
        // Allow writes to succeed while a terminating pod still serves. The status rightly does not
        // count that pod, but the pod serves its peers' requests until they have merged its writes.
        let has_unready_help = self
            .nodes()
            .any(|it| it.terminating.is_some() && it.reads());
        let (now, experience) = (self.now, &mut self.oracle.experience);
        found.extend(experience.contradicts(status, now, has_unready_help));
        let mut before = std::mem::take(&mut experience.contradictions);
        // Forget when the contradictions began if the operator was down, because it had no chance
        // to correct the status.
        if std::mem::replace(&mut experience.judged_at, now) + STATUS_TIMEOUT_MS / 2 < now {
            before.clear();
        }
        for what in &found {
            experience
                .contradictions
                .insert(what.clone(), before.get(what).copied().unwrap_or(now));
        }
        if experience
            .contradictions
            .values()
            .any(|since| since + STATUS_TIMEOUT_MS <= now)
        {
            let said = status
                .conditions
                .iter()
                .find(|it| it.type_ == "Available")
                .map(|it| &it.message);
            self.oracle
                .fail(format!("{}; the condition says {said:?}", found.join("; ")));
        }
    }

    pub(crate) fn check_status(
        &mut self,
        plan: &Plan,
        outcome: &Outcome,
        made: &DynomiteClusterStatus,
        fresh: bool,
    ) {
        if let Some(wait) = untold_wait(plan, made) {
            let what = format!(
                "status does not tell of {}: {}",
                wait.reason(),
                wait.message()
            );
            self.oracle.fail(what);
        }
        let ready = made.conditions.iter().find(|c| c.type_ == "Ready");
        let Some(ready) = ready else {
            self.oracle.fail("status has no condition Ready".to_owned());
            return;
        };
        if ready.reason.is_empty() || (ready.status != "True" && ready.message.is_empty()) {
            let what = format!("Ready is {} without a reason", ready.status);
            self.oracle.fail(what);
        }
        // Ignore failures of routine actions: comparing replicas, taking backups and writing
        // Events. They do not make a ring unready.
        let is_routine = |it: &Failure| {
            matches!(it.step, StepName::Compare | StepName::Snapshot)
                || it.target.starts_with("Event")
        };
        let failed = !outcome.failures.iter().all(is_routine);
        if ready.status == "True" && failed {
            self.oracle
                .fail("Ready is True although an action failed".to_owned());
        }
        let ready_now = |name: &String| self.node(name).is_some_and(Node::is_ready);
        let all = self.declared().iter().all(ready_now);
        if ready.status == "True" && fresh && !all {
            self.oracle
                .fail("Ready is True although a node is not ready".to_owned());
        }
    }
}
