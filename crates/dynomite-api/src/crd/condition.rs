//! Conditions: their types, and functions that set them and keep their transition times.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The types of conditions a `DynomiteCluster` has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionType {
    /// Every node is ready, and the ring matches its spec, unless it is paused.
    Ready,
    /// The operator is making a change, or waits for a step of it.
    Reconciling,
    /// The operator cannot continue without an administrator.
    Stalled,
    /// Every token can be served at the configured consistency.
    Available,
    /// The replicas of each token are in sync: they have received the same writes.
    ReplicasLevel,
    /// The writes of each token go through a leader.
    OneOrder,
    /// Every voting replica has a write on disk before it confirms the write. Only with
    /// `durability: Disk`.
    Durable,
    /// Clients can use the databases 1 to 15 in addition to database 0.
    Databases,
    /// The datacenters are in sync: they agree on which is the home, and keep up with its writes.
    DatacentersLevel,
    /// Clients need a password and TLS, and peers need TLS.
    Closed,
    /// Every node has its token.
    TokensAssigned,
    /// The ring has reached the size in its spec.
    Rescaled,
    /// No remote datacenter has missed a write, except for losses that an administrator has
    /// accepted.
    WritesForwarded,
    /// Present only when `False`: in the last hour, the ring has refused requests that a single
    /// server would accept.
    RequestsAccepted,
    /// Present only when `False`: the ring has three racks or more, but a failover can lose its
    /// writes.
    FailoverSafe,
    /// Every remote datacenter is reachable, and answers at its `describe` URL if it has one.
    RemotesKnown,
    /// The last backup is good, whatever its age.
    BackupHealthy,
    /// The log archive is up to date, so a restore to a recent time is possible. Only with
    /// `backup.log`.
    LogArchived,
    /// The last replay of the archive has succeeded, whatever its age. Only with `backup.log`.
    LogReplayed,
    /// The operator changes nothing, because `spec.paused` says so.
    Paused,
}

/// The condition of a backup or a restore that succeeded.
pub const CONDITION_COMPLETED: &str = "Completed";
/// The condition of a backup or a restore that failed.
pub const CONDITION_FAILED: &str = "Failed";
/// The condition of a backup or a restore that has ended, with any result.
pub const CONDITION_FINISHED: &str = "Finished";
/// The condition of a backup that a store has loaded and found correct.
pub const CONDITION_VERIFIED: &str = "Verified";

impl ConditionType {
    /// The condition's `type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Reconciling => "Reconciling",
            Self::Stalled => "Stalled",
            Self::Available => "Available",
            Self::ReplicasLevel => "ReplicasLevel",
            Self::OneOrder => "OneOrder",
            Self::Durable => "Durable",
            Self::Databases => "Databases",
            Self::DatacentersLevel => "DatacentersLevel",
            Self::Closed => "Closed",
            Self::TokensAssigned => "TokensAssigned",
            Self::Rescaled => "Rescaled",
            Self::WritesForwarded => "WritesForwarded",
            Self::RequestsAccepted => "RequestsAccepted",
            Self::FailoverSafe => "FailoverSafe",
            Self::RemotesKnown => "RemotesKnown",
            Self::BackupHealthy => "BackupHealthy",
            Self::LogArchived => "LogArchived",
            Self::LogReplayed => "LogReplayed",
            Self::Paused => "Paused",
        }
    }
}

/// The condition of the given type, if it is there.
pub fn condition(conditions: &[Condition], of: ConditionType) -> Option<&Condition> {
    conditions.iter().find(|c| c.type_ == of.name())
}

/// Sets a condition; its transition time moves only when its status flips.
///
/// `status` is `None` for Unknown. `reason` is `CamelCase` and never empty.
pub fn set_condition(
    conditions: &mut Vec<Condition>,
    of: ConditionType,
    status: Option<bool>,
    reason: &str,
    message: &str,
    generation: Option<i64>,
    now: Timestamp,
) {
    let said = (reason, message);
    set_named(conditions, of.name(), status, said, generation, now);
}

/// Like [`set_condition`], for any type. `said` is the reason and the message.
fn set_named(
    conditions: &mut Vec<Condition>,
    of: &str,
    status: Option<bool>,
    said: (&str, &str),
    generation: Option<i64>,
    now: Timestamp,
) {
    let status = match status {
        Some(true) => "True",
        Some(false) => "False",
        None => "Unknown",
    };
    let since = conditions
        .iter()
        .find(|c| c.type_ == of)
        .filter(|old| old.status == status)
        .map_or(Time(now), |old| old.last_transition_time.clone());
    let fresh = Condition {
        type_: of.to_owned(),
        status: status.to_owned(),
        reason: said.0.to_owned(),
        message: said.1.to_owned(),
        observed_generation: generation,
        last_transition_time: since,
    };
    match conditions.iter_mut().find(|c| c.type_ == of) {
        Some(slot) => *slot = fresh,
        None => conditions.push(fresh),
    }
}

/// Sets the conditions Completed, Failed and Finished of a backup or a restore.
///
/// `said` is the reason, which may be empty, and the message.
pub fn set_outcome(
    conditions: &mut Vec<Condition>,
    completed: bool,
    failed: bool,
    said: (&str, &str),
    now: Timestamp,
) {
    for (of, is) in [
        (CONDITION_COMPLETED, completed),
        (CONDITION_FAILED, failed),
        (CONDITION_FINISHED, completed || failed),
    ] {
        set_named(conditions, of, Some(is), or_going(said), None, now);
    }
}

/// The condition Finished for a backup or restore that an older operator ended without it.
pub fn missing_finished(conditions: &[Condition]) -> Option<Condition> {
    let is_true = |of: &str| {
        conditions
            .iter()
            .find(|c| c.type_ == of && c.status == "True")
    };
    let outcome = is_true(CONDITION_COMPLETED).or_else(|| is_true(CONDITION_FAILED))?;
    is_true(CONDITION_FINISHED).is_none().then(|| Condition {
        type_: CONDITION_FINISHED.to_owned(),
        ..outcome.clone()
    })
}

/// Sets the condition Verified of a backup. Pass `None` while the verification runs.
pub fn set_verified(
    conditions: &mut Vec<Condition>,
    verified: Option<bool>,
    said: (&str, &str),
    now: Timestamp,
) {
    let said = or_going(said);
    set_named(conditions, CONDITION_VERIFIED, verified, said, None, now);
}

/// Replaces an empty reason with `Going`, because the API server refuses it.
fn or_going<'a>((reason, message): (&'a str, &'a str)) -> (&'a str, &'a str) {
    (if reason.is_empty() { "Going" } else { reason }, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transition_time_moves_only_when_the_status_flips() {
        let at = |second| Timestamp::from_second(second).expect("in range");
        let mut list = Vec::new();
        let of = ConditionType::Ready;
        set_condition(&mut list, of, Some(false), "Starting", "a", Some(1), at(10));
        set_condition(&mut list, of, Some(false), "Waiting", "b", Some(2), at(20));
        let got = condition(&list, of).expect("was set");
        assert_eq!(
            (got.last_transition_time.0, got.message.as_str()),
            (at(10), "b")
        );
        set_condition(&mut list, of, Some(true), "AllReady", "c", Some(2), at(30));
        let got = condition(&list, of).expect("was set");
        assert_eq!((got.last_transition_time.0, list.len()), (at(30), 1));
    }
}
