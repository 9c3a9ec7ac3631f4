//! Derives the Events of a `DynomiteCluster` from changes of its status. A steady state
//! writes no Events.

use dynomite_api::contract::{HomeRole, NodePhase, REASON_RESUMED};
use dynomite_api::crd::{
    ConditionType, DynomiteClusterStatus, LossReason, NodeStatus, RemedyStatus, condition,
};
use dynomite_planner::{JOINING, POD_TERMINATES, is_planned_copy};

/// The limit on node Events in one reconcile. When a whole ring fails, hundreds of
/// Events say no more than the first few.
pub(crate) const NODE_EVENTS_MAX: usize = 8;

/// The Events that a change of the status causes. The manual is generated from these comments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventReason {
    /// Every node has its token.
    TokensAssigned,
    /// Every node is ready.
    Ready,
    /// Warning: a node is no longer ready (normal if planned).
    NodeLost,
    /// A node is ready again.
    NodeReturned,
    /// A node copies a replica.
    WarmingUp,
    /// A node has resumed from its own files, without a full copy.
    NodeResumed,
    /// A node has copied a replica. The message says why it could not resume.
    NodeCopied,
    /// Warning: a node failed a step, or found no donor for a minute (normal for a planned copy).
    NodeFailed,
    /// Warning: a node has a new problem, which the status lists as a finding (normal for a planned
    /// copy).
    NodeFinding,
    /// A node's problem (finding) is resolved.
    NodeFindingOver,
    /// Warning: a node repaired itself: it restarted a hung or killed process, moved files aside,
    /// or evicted most keys of a copy.
    NodeRemedy,
    /// Warning: a token cannot be served (normal while the ring joins a home, or is detached).
    Unavailable,
    /// Every token is served again.
    AvailableAgain,
    /// Warning: the operator needs an administrator, or the API server rejects the status.
    Stalled,
    /// The operator is no longer stalled, and continues.
    GoesOn,
    /// Warning: a remote datacenter's URL does not answer.
    RemoteUnanswered,
    /// All remote datacenters answer.
    RemoteAnswers,
    /// A datacenter has become the home.
    HomeChanged,
    /// Warning: the datacenters are out of sync. The message says why.
    DatacentersApart,
    /// The datacenters are in sync.
    DatacentersLevel,
    /// Warning: another datacenter was promoted by force before it had received all of this ring's
    /// writes.
    WritesUndelivered,
    /// Warning: both sides of a partition wrote the same keys at `DC_ONE`, and one side's writes are lost.
    WritesConflicted,
    /// Warning: writes were discarded. Use `DC_QUORUM` for important data.
    WritesDropped,
    /// Warning: acknowledged writes may be lost. The message says why.
    WritesPossiblyLost,
    /// Warning: the spec makes the keys of databases 1 to 15 inaccessible to clients.
    KeysHidden,
    /// Warning: the ring refuses requests that a single server would accept. The message lists the
    /// commands.
    RequestsRefused,
    /// Warning: the log archive has a gap. Point-in-time restores are possible again from the next
    /// backup on.
    RestoreWindowEnded,
    /// `spec.paused` was set.
    Paused,
    /// `spec.paused` was unset.
    Resumed,
}

impl EventReason {
    /// The Event's `reason`.
    pub fn name(self) -> String {
        format!("{self:?}")
    }

    pub fn warns(self) -> bool {
        matches!(
            self,
            Self::NodeLost
                | Self::NodeFailed
                | Self::NodeFinding
                | Self::NodeRemedy
                | Self::Unavailable
                | Self::Stalled
                | Self::DatacentersApart
                | Self::WritesUndelivered
                | Self::WritesConflicted
                | Self::WritesDropped
                | Self::WritesPossiblyLost
                | Self::KeysHidden
                | Self::RequestsRefused
                | Self::RestoreWindowEnded
                | Self::RemoteUnanswered
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusEvent {
    pub reason: EventReason,
    pub message: String,
    /// Whether the Event belongs to a step that an administrator has requested, and so needs no
    /// attention.
    pub is_planned: bool,
}

impl StatusEvent {
    pub fn warns(&self) -> bool {
        self.reason.warns() && !self.is_planned
    }
}

/// Whether a ring is detached from its home datacenter on purpose, or has not yet copied the home's
/// data.
fn is_joining(status: &DynomiteClusterStatus) -> bool {
    let level = condition(&status.conditions, ConditionType::DatacentersLevel);
    let copies = || status.all_nodes().any(|it| is_planned_copy(&it.message));
    level.is_some_and(|it| JOINING.contains(&it.reason.as_str()) || copies())
        || status.home.as_ref().is_some_and(|it| it.lacks_data)
}

pub fn changes(old: &DynomiteClusterStatus, new: &DynomiteClusterStatus) -> Vec<StatusEvent> {
    let mut events = Vec::new();
    let joins = is_joining(new);
    let mut tell = |reason, message: String| {
        let is_planned = match reason {
            EventReason::NodeLost => message.ends_with(POD_TERMINATES) || is_planned_copy(&message),
            EventReason::NodeFinding | EventReason::NodeFailed => is_planned_copy(&message),
            EventReason::Unavailable | EventReason::DatacentersApart => joins,
            _ => false,
        };
        events.push(StatusEvent {
            reason,
            message,
            is_planned,
        });
    };
    let is = |status: &DynomiteClusterStatus, of| {
        condition(&status.conditions, of).map(|c| c.status == "True")
    };
    let words = |of| condition(&new.conditions, of).map_or_default(|c| c.message.clone());
    let flips = [
        (
            ConditionType::TokensAssigned,
            Some(EventReason::TokensAssigned),
            None,
        ),
        (ConditionType::Ready, Some(EventReason::Ready), None),
        (
            ConditionType::Stalled,
            Some(EventReason::Stalled),
            Some(EventReason::GoesOn),
        ),
        (
            ConditionType::Paused,
            Some(EventReason::Paused),
            Some(EventReason::Resumed),
        ),
    ];
    for (of, on_true, on_false) in flips {
        let reason = match (is(old, of), is(new, of)) {
            (was, Some(true)) if was != Some(true) => on_true,
            (Some(true), now) if now != Some(true) => on_false,
            _ => None,
        };
        if let Some(reason) = reason {
            tell(reason, words(of));
        }
    }
    let change = |of| (is(old, of), is(new, of), words(of));
    match change(ConditionType::RemotesKnown) {
        // Skip these Events for linked datacenters, which get their own Events below.
        _ if condition(&new.conditions, ConditionType::DatacentersLevel).is_some() => {}
        (None | Some(true), Some(false), words) => tell(EventReason::RemoteUnanswered, words),
        (Some(false), Some(true), words) => tell(EventReason::RemoteAnswers, words),
        _ => {}
    }
    for (reason, message) in datacenters(old, new) {
        tell(reason, message);
    }
    let hides = |status: &DynomiteClusterStatus| {
        let databases = condition(&status.conditions, ConditionType::Databases);
        databases.is_some_and(|it| it.reason == EventReason::KeysHidden.name())
    };
    if hides(new) && !hides(old) {
        tell(EventReason::KeysHidden, words(ConditionType::Databases));
    }
    let [had, has] =
        [old, new].map(|it| condition(&it.conditions, ConditionType::RequestsAccepted));
    if let Some(refused) = has.filter(|it| had.is_none_or(|had| had.reason != it.reason)) {
        tell(EventReason::RequestsRefused, refused.message.clone());
    }
    for loss in new.losses().iter().filter(|it| !old.losses().contains(it)) {
        let reason = match loss.reason {
            LossReason::WritesConflicted => EventReason::WritesConflicted,
            LossReason::WritesDropped => EventReason::WritesDropped,
            LossReason::WritesPossiblyLost => EventReason::WritesPossiblyLost,
        };
        tell(reason, format!("at {}: {}", loss.at.0, loss.message));
    }
    if let Some(message) = ended_window(old, new) {
        tell(EventReason::RestoreWindowEnded, message);
    }
    // Report lost availability only for a ring that has served, and that is not stopped on purpose
    // (hibernated).
    if new.served_since.is_some() && !new.hibernates() && has_been(old, ConditionType::Available) {
        // `Unknown` raises no Event, but a change from `Unknown` to `False` does.
        let is_out = |status: &DynomiteClusterStatus| {
            condition(&status.conditions, ConditionType::Available)
                .is_some_and(|c| c.status == "False")
        };
        match change(ConditionType::Available) {
            (.., words) if is_out(new) && !is_out(old) => tell(EventReason::Unavailable, words),
            (Some(false), Some(true), words) => tell(EventReason::AvailableAgain, words),
            _ => {}
        }
        // While a new ring starts, its nodes become ready for the first time. Do not report that as
        // `NodeReturned`.
        let returns = has_been(old, ConditionType::Ready);
        let news =
            nodes(old, new).filter(|(reason, _)| returns || *reason != EventReason::NodeReturned);
        for (reason, message) in news.take(NODE_EVENTS_MAX) {
            tell(reason, message);
        }
    }
    events
}

/// The Event message if the period to which a point-in-time restore is possible (the *window*) has
/// stopped growing.
fn ended_window(old: &DynomiteClusterStatus, new: &DynomiteClusterStatus) -> Option<String> {
    condition(&new.conditions, ConditionType::LogArchived)?;
    let was = old.backup.as_ref()?.windows.iter().find(|it| it.open)?;
    // Find the same window by its overlap with the old one, because retention moves a window's
    // start.
    let mut windows = new.backup.as_ref()?.windows.iter();
    let what = match windows.rfind(|it| it.from <= was.until && it.until >= was.from) {
        Some(is) if is.open => return None,
        Some(is) => format!("has ended at {}", is.until.0),
        None => "is gone, because its backup or its log is missing or damaged".to_owned(),
    };
    Some(format!(
        "the window of restorable times from {} {what}: the condition LogArchived shows when the next window opens",
        was.from.0
    ))
}

/// The Events about linked datacenters: a new home, undelivered writes, and whether the datacenters
/// are in sync.
fn datacenters(
    old: &DynomiteClusterStatus,
    new: &DynomiteClusterStatus,
) -> Vec<(EventReason, String)> {
    let mut events = Vec::new();
    let [was, is] = [old, new].map(|it| it.home.clone().unwrap_or_default());
    if is.epoch > 0
        && !is.datacenter.is_empty()
        && (was.epoch, &was.datacenter) != (is.epoch, &is.datacenter)
    {
        let message = format!(
            "datacenter {} is the home, in epoch {}",
            is.datacenter, is.epoch
        );
        events.push((EventReason::HomeChanged, message));
    }
    if is.undelivered_writes > was.undelivered_writes {
        let message = format!(
            "{} writes of this ring had not reached the datacenter that was promoted by force: to recover them, save the files in kept-aside on the nodes' volumes",
            is.undelivered_writes - was.undelivered_writes
        );
        events.push((EventReason::WritesUndelivered, message));
    }
    let is_switching = matches!(is.role, HomeRole::TakingOver | HomeRole::HandingOver);
    let [before, level] =
        [old, new].map(|it| condition(&it.conditions, ConditionType::DatacentersLevel));
    if let Some(level) = level {
        let reason = match (
            before.is_some_and(|it| it.status == "True"),
            level.status.as_str(),
        ) {
            (false, "True") => Some(EventReason::DatacentersLevel),
            (true, "False") if !is_switching && !new.hibernates() => {
                Some(EventReason::DatacentersApart)
            }
            _ => None,
        };
        events.extend(reason.map(|reason| (reason, level.message.clone())));
    }
    events
}

/// Whether a condition has been true at least once since the ring began to serve. At first it has
/// not, because the nodes become ready one by one after that moment.
fn has_been(status: &DynomiteClusterStatus, of: ConditionType) -> bool {
    let Some(since) = &status.served_since else {
        return false;
    };
    condition(&status.conditions, of)
        .is_some_and(|c| c.status == "True" || c.last_transition_time.0 > since.0)
}

/// The node Events of a ring that has served.
fn nodes<'a>(
    old: &'a DynomiteClusterStatus,
    new: &'a DynomiteClusterStatus,
) -> impl Iterator<Item = (EventReason, String)> + 'a {
    let all = |status: &'a DynomiteClusterStatus| status.racks.iter().flat_map(|rack| &rack.nodes);
    let before = move |name: &str| all(old).find(|node| node.name == name);
    all(new)
        .filter_map(move |node| Some((before(&node.name)?, node)))
        .flat_map(|(was, is)| {
            let changes = warm_up(was, is).into_iter().chain(node_change(was, is));
            changes.chain(findings(was, is)).chain(remedies(was, is))
        })
}

/// The Event for a warm-up that the node has finished since the last status.
fn warm_up(was: &NodeStatus, is: &NodeStatus) -> Option<(EventReason, String)> {
    let last = is.last_warm_up.as_ref()?;
    // Compare whole seconds, because the API server drops fractions.
    let second = |node: &NodeStatus| node.last_warm_up.as_ref().map(|it| it.at.0.as_second());
    let reason = if last.reason == REASON_RESUMED {
        EventReason::NodeResumed
    } else {
        EventReason::NodeCopied
    };
    (second(was) != second(is)).then(|| (reason, format!("node {} {}", is.name, last.message)))
}

/// The Events for the automatic fixes that a node has applied to itself since the last status.
fn remedies<'a>(
    was: &'a NodeStatus,
    is: &'a NodeStatus,
) -> impl Iterator<Item = (EventReason, String)> + 'a {
    // Compare whole seconds, because the API server drops fractions.
    let key = |it: &'a RemedyStatus| (it.at.0.as_second(), &it.message);
    let is_fresh = move |it: &&'a RemedyStatus| was.remedies.iter().all(|old| key(old) != key(it));
    let fresh = is.remedies.iter().filter(is_fresh);
    fresh.map(|remedy| {
        let words = format!("node {}: {}: {}", is.name, remedy.reason, remedy.message);
        (EventReason::NodeRemedy, words)
    })
}

/// The Events for a node's problems (findings) that began or ended. `NodeFailed` is left out,
/// because it has its own Event.
fn findings(was: &NodeStatus, is: &NodeStatus) -> Vec<(EventReason, String)> {
    let name = &is.name;
    let lacks = |node: &NodeStatus, reason: &str| {
        reason != EventReason::NodeFailed.name() && node.findings.iter().all(|f| f.reason != reason)
    };
    let fresh = is.findings.iter().filter(|f| lacks(was, &f.reason));
    let over = was.findings.iter().filter(|f| lacks(is, &f.reason));
    let begun = fresh.map(|f| {
        let words = format!("node {name}: {}: {}", f.reason, f.message);
        (EventReason::NodeFinding, words)
    });
    let ended = over.map(|f| {
        let words = format!("node {name}: {} is over", f.reason);
        (EventReason::NodeFindingOver, words)
    });
    begun.chain(ended).collect()
}

fn node_change(was: &NodeStatus, is: &NodeStatus) -> Option<(EventReason, String)> {
    let name = &is.name;
    if is.ready && !was.ready {
        return Some((EventReason::NodeReturned, format!("node {name} is ready")));
    }
    if was.ready && !is.ready {
        let words = format!("node {name} is not ready: {}", is.message);
        return Some((EventReason::NodeLost, words));
    }
    let has_found_donor = was.warm_up.is_none() && is.warm_up.is_some();
    if was.phase == is.phase && !has_found_donor {
        return None;
    }
    match is.phase? {
        NodePhase::WarmingUp => {
            let words = match &is.warm_up {
                Some(copy) => format!("node {name} copies its data from {}", copy.donor),
                None => format!("node {name} prepares to copy a replica: {}", is.message),
            };
            Some((EventReason::WarmingUp, words))
        }
        NodePhase::Failed => Some((
            EventReason::NodeFailed,
            format!("node {name}: {}", is.message),
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::Token;
    use dynomite_api::crd::{FindingStatus, RackStatus, set_condition};
    use jiff::{SignedDuration, Timestamp};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

    use super::*;

    fn status(nodes: &[(&str, bool, NodePhase)]) -> DynomiteClusterStatus {
        let nodes = nodes.iter().map(|(name, ready, phase)| NodeStatus {
            name: (*name).to_owned(),
            token: Token(1),
            pod_uid: None,
            addresses: Vec::new(),
            kubernetes_node: None,
            zone: None,
            phase: Some(*phase),
            since: None,
            ready: *ready,
            message: String::new(),
            warm_up: None,
            last_warm_up: None,
            findings: Vec::new(),
            remedies: Vec::new(),
        });
        let status = DynomiteClusterStatus {
            served_since: Some(Time(Timestamp::UNIX_EPOCH)),
            racks: vec![RackStatus {
                name: "a".into(),
                ready: String::new(),
                message: String::new(),
                nodes: nodes.collect(),
            }],
            ..DynomiteClusterStatus::default()
        };
        let status = with(status, ConditionType::Available, true);
        with(status, ConditionType::Ready, true)
    }

    #[test]
    fn the_end_of_a_window_is_told_once() {
        let with = |from: u8, until: u8, open: bool| {
            let time = |hour| format!("2026-01-01T0{hour}:00:00Z");
            let status = serde_json::json!({
                "conditions": [{
                    "type": "LogArchived", "status": "True", "reason": "r", "message": "m",
                    "lastTransitionTime": time(0),
                }],
                "backup": {"windows": [{"from": time(from), "until": time(until), "open": open}]},
            });
            serde_json::from_value::<DynomiteClusterStatus>(status).expect("a status")
        };
        let (open, closed) = (with(1, 3, true), with(1, 4, false));
        assert_eq!(changes(&open, &with(2, 4, true)), []);
        assert!(
            changes(&open, &closed)[0]
                .message
                .contains("ended at 2026-01-01T04")
        );
        assert_eq!(changes(&closed, &closed), []);
    }

    #[test]
    fn a_loss_is_a_warning_with_its_time_whenever_it_grows() {
        let with = |writes: u64| DynomiteClusterStatus {
            lost_writes: serde_json::from_value(serde_json::json!({"writes": writes, "last": [{
                "id": "1", "at": "2027-01-02T03:04:05Z", "node": "a", "reason": "WritesConflicted",
                "writes": writes, "message": format!("{writes} writes are lost"),
            }]}))
            .expect("a record"),
            ..DynomiteClusterStatus::default()
        };
        for old in [DynomiteClusterStatus::default(), with(2)] {
            let events = changes(&old, &with(3));
            assert!(matches!(&events[..], [it] if it.warns()));
            assert_eq!(
                events[0].message,
                "at 2027-01-02T03:04:05Z: 3 writes are lost"
            );
        }
        assert_eq!(changes(&with(3), &with(3)), []);
    }

    #[test]
    fn a_new_home_and_its_cost_are_told_once() {
        let level = |is| with(status(&[]), ConditionType::DatacentersLevel, is);
        let mut deposed = level(false);
        let home = deposed
            .home
            .insert(dynomite_api::crd::HomeStatus::default());
        (home.datacenter, home.epoch, home.undelivered_writes) = ("dc2".to_owned(), 2, 39);
        let told: Vec<_> = changes(&level(true), &deposed)
            .iter()
            .map(|it| it.reason.name())
            .collect();
        assert_eq!(
            told,
            ["HomeChanged", "WritesUndelivered", "DatacentersApart"]
        );
        assert_eq!(changes(&deposed, &deposed), []);
    }

    fn with(
        mut status: DynomiteClusterStatus,
        of: ConditionType,
        is: bool,
    ) -> DynomiteClusterStatus {
        let later = Timestamp::UNIX_EPOCH + SignedDuration::from_secs(1);
        set_condition(&mut status.conditions, of, Some(is), "R", "m", None, later);
        status
    }

    fn reasons(old: &DynomiteClusterStatus, new: &DynomiteClusterStatus) -> Vec<EventReason> {
        changes(old, new)
            .into_iter()
            .map(|told| told.reason)
            .collect()
    }

    #[test]
    fn only_a_known_outage_is_an_alarm() {
        let served = status(&[]);
        let mut unknown = served.clone();
        let (of, now) = (
            ConditionType::Available,
            Timestamp::UNIX_EPOCH + SignedDuration::from_secs(9),
        );
        set_condition(&mut unknown.conditions, of, None, "R", "m", None, now);
        assert_eq!(reasons(&served, &unknown), []);
        assert_eq!(
            reasons(&unknown, &with(served, of, false)),
            [EventReason::Unavailable]
        );
    }

    #[test]
    fn nothing_is_told_of_what_stays_as_it_is() {
        for ready in [true, false] {
            let status = with(
                status(&[("x", ready, NodePhase::Failed)]),
                ConditionType::Stalled,
                true,
            );
            assert!(reasons(&status, &status).is_empty());
        }
    }

    #[test]
    fn the_donor_is_named_as_soon_as_it_is_known() {
        let serving = status(&[("x", false, NodePhase::Serving)]);
        let leaving = status(&[("x", false, NodePhase::WarmingUp)]);
        assert!(
            changes(&serving, &leaving)[0]
                .message
                .starts_with("node x prepares")
        );
        let mut copying = leaving.clone();
        let copy = serde_json::json!({"donor": "y", "stage": "Copying", "attempt": 1});
        copying.racks[0].nodes[0].warm_up = serde_json::from_value(copy).expect("a warm-up");
        assert_eq!(
            changes(&leaving, &copying)[0].message,
            "node x copies its data from y"
        );
    }

    #[test]
    fn each_change_is_told_by_its_own_reason() {
        use NodePhase::{Failed, Serving, Starting, WarmingUp};
        let table = [
            (
                ("x", true, Serving),
                ("x", false, Starting),
                EventReason::NodeLost,
            ),
            (
                ("x", false, WarmingUp),
                ("x", true, Serving),
                EventReason::NodeReturned,
            ),
            (
                ("x", false, Starting),
                ("x", false, WarmingUp),
                EventReason::WarmingUp,
            ),
            (
                ("x", false, WarmingUp),
                ("x", false, Failed),
                EventReason::NodeFailed,
            ),
        ];
        for (old, new, reason) in table {
            assert_eq!(reasons(&status(&[old]), &status(&[new])), [reason]);
        }
        let flips = [
            (
                ConditionType::Available,
                EventReason::AvailableAgain,
                Some(EventReason::Unavailable),
            ),
            (
                ConditionType::Stalled,
                EventReason::Stalled,
                Some(EventReason::GoesOn),
            ),
            (
                ConditionType::Paused,
                EventReason::Paused,
                Some(EventReason::Resumed),
            ),
            (
                ConditionType::RemotesKnown,
                EventReason::RemoteAnswers,
                Some(EventReason::RemoteUnanswered),
            ),
            (ConditionType::Ready, EventReason::Ready, None),
        ];
        for (of, on_true, on_false) in flips {
            let (no, yes) = (with(status(&[]), of, false), with(status(&[]), of, true));
            assert_eq!(reasons(&no, &yes), [on_true]);
            assert_eq!(reasons(&yes, &no), on_false.into_iter().collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_node_that_leaves_in_order_alarms_nobody() {
        let old = status(&[("x", true, NodePhase::Serving)]);
        let mut new = status(&[("x", false, NodePhase::Draining)]);
        for (message, warns) in [
            (POD_TERMINATES, false),
            ("node x has joined a home", false),
            ("its store ended", true),
        ] {
            message.clone_into(&mut new.racks[0].nodes[0].message);
            let told = changes(&old, &new);
            assert_eq!(
                (told[0].reason, told[0].warns()),
                (EventReason::NodeLost, warns)
            );
        }
    }

    #[test]
    fn a_finding_is_told_when_it_begins_and_when_it_is_over() {
        let old = status(&[("x", true, NodePhase::Serving)]);
        let mut new = old.clone();
        new.racks[0].nodes[0].findings = ["StoreHangs", "NodeFailed"]
            .map(|reason| FindingStatus {
                reason: reason.to_owned(),
                message: "m".to_owned(),
                since: None,
            })
            .to_vec();
        assert_eq!(reasons(&old, &new), [EventReason::NodeFinding]);
        assert_eq!(changes(&old, &new)[0].message, "node x: StoreHangs: m");
        assert_eq!(reasons(&new, &old), [EventReason::NodeFindingOver]);
        assert!(reasons(&new, &new).is_empty());
    }

    #[test]
    fn a_remedy_of_a_node_is_reported_once() {
        let old = status(&[("x", true, NodePhase::Serving)]);
        let mut new = old.clone();
        let remedy = |second| RemedyStatus {
            reason: "StoreHangs".to_owned(),
            message: "it is restarted".to_owned(),
            at: Time(Timestamp::UNIX_EPOCH + SignedDuration::from_secs(second)),
        };
        new.racks[0].nodes[0].remedies = vec![remedy(1)];
        let told = changes(&old, &new);
        assert_eq!(told.len(), 1);
        assert_eq!(told[0].reason, EventReason::NodeRemedy);
        assert_eq!(told[0].message, "node x: StoreHangs: it is restarted");
        let mut again = new.clone();
        again.racks[0].nodes[0].remedies[0].at.0 += SignedDuration::from_millis(300);
        again.racks[0].nodes[0].remedies.push(remedy(61));
        assert_eq!(reasons(&new, &again), [EventReason::NodeRemedy]);
        assert!(reasons(&again, &again).is_empty());
        // A replacement pod reports no automatic fixes yet, and that causes no Event.
        assert!(reasons(&again, &old).is_empty());
    }

    #[test]
    fn a_ring_that_never_served_loses_nothing() {
        let mut old = status(&[("x", true, NodePhase::Serving)]);
        let mut new = status(&[("x", false, NodePhase::Starting)]);
        (old.served_since, new.served_since) = (None, None);
        assert!(reasons(&old, &new).is_empty());
        new.served_since = Some(Time(Timestamp::UNIX_EPOCH));
        assert!(reasons(&old, &new).is_empty());
        // No Event is due just after the ring has begun to serve, because its nodes still become
        // ready one by one.
        old.served_since.clone_from(&new.served_since);
        old = with(old, ConditionType::Available, false);
        let opened = Timestamp::UNIX_EPOCH + SignedDuration::from_hours(1);
        old.served_since = Some(Time(opened));
        assert!(reasons(&old, &new).is_empty());
    }

    #[test]
    fn a_node_returns_only_to_a_ring_that_was_complete() {
        let mut old = status(&[("x", false, NodePhase::Held)]);
        let new = status(&[("x", true, NodePhase::Serving)]);
        // Two racks of three serve, and the third starts for the first time, so it has not
        // "returned".
        let ready = |c: &&mut Condition| c.type_ == ConditionType::Ready.name();
        let first = old.conditions.iter_mut().find(ready).expect("it is there");
        first.status = "False".to_owned();
        first.last_transition_time = Time(Timestamp::UNIX_EPOCH);
        assert_eq!(reasons(&old, &new), [EventReason::Ready]);
        // All nodes were ready once, and then a node failed.
        let flipped = old.conditions.iter_mut().find(ready).expect("it is there");
        flipped.last_transition_time = Time(Timestamp::UNIX_EPOCH + SignedDuration::from_hours(1));
        assert_eq!(
            reasons(&old, &new),
            [EventReason::Ready, EventReason::NodeReturned]
        );
    }
}
