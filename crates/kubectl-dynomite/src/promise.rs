//! One line that says what the ring's acknowledged writes survive.

use dynomite_api::contract::{ConsistencyLevel, HomeRole, Persistence};
use dynomite_api::crd::{
    ConditionType, DynomiteClusterSpec, DynomiteClusterStatus, StorageMedium, WriteOrder, condition,
};

/// The line continues the title "Writes".
pub(crate) fn describe(spec: &DynomiteClusterSpec, status: &DynomiteClusterStatus) -> String {
    let says = |of, value| condition(&status.conditions, of).is_some_and(|it| it.status == value);
    if spec.store.kind.is_cache() {
        return "may be lost at any time, because this ring is a cache".to_owned();
    }
    let is_quorum = spec.consistency.write != ConsistencyLevel::DcOne;
    if let Some(home) = status
        .home
        .as_ref()
        .filter(|it| matches!(it.role, HomeRole::Following | HomeRole::TakingOver))
    {
        let name = &home.datacenter;
        if spec.home.as_ref().is_some_and(|it| it.local_writes) {
            return format!(
                "may be lost or overwritten until the home, {name}, has confirmed them"
            );
        }
        if is_quorum {
            return format!("survive what the home, {name}, promises: see the status of its ring");
        }
    }
    let at_risk = match (spec.storage.medium, spec.store.persistence) {
        (StorageMedium::None, _) | (_, Some(Persistence::None)) => "all data",
        (_, Some(Persistence::Rdb)) => "all since the last snapshot",
        _ => "the last writes",
    };
    let remedy = "set spec.consistency.write to DC_QUORUM";
    let survive = "survive the loss of one node or rack";
    let is_classical = spec.consistency.order == Some(WriteOrder::Classical)
        || says(ConditionType::OneOrder, "False");
    match spec.racks.len() {
        1 => format!("have one copy, and a power cut can lose {at_risk}"),
        2 => format!("may be lost in a failover; to prevent that, add a third rack and {remedy}"),
        _ if !is_quorum => format!("may be lost in a failover; to {survive}, {remedy}"),
        _ if is_classical => format!(
            "reach a majority, but racks may differ without leaders; a power cut of all racks can lose {at_risk}"
        ),
        _ if !spec.is_durable() => {
            format!("{survive}; a power cut of all racks can lose {at_risk}")
        }
        _ if says(ConditionType::Durable, "True") => {
            format!("{survive}, and a power cut of all racks")
        }
        _ => format!("{survive}, but not yet a power cut of all racks: see the condition Durable"),
    }
}
