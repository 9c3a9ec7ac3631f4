//! Builds two lines of the `status` output. One says which failures the ring's acknowledged writes
//! survive, and the other says who can connect.

use dynomite_api::contract::{ConsistencyLevel, HomeRole, Persistence};
use dynomite_api::crd::{
    ClientTlsMode, ConditionType, Durability, DynomiteClusterSpec, DynomiteClusterStatus,
    EffectiveStatus, PeerTlsMode, SharedPlace, StorageMedium, WriteOrder, condition,
};

/// Describes which failures acknowledged writes survive. The text completes a sentence that begins
/// with the line's title, "Writes".
pub(crate) fn describe(
    spec: &DynomiteClusterSpec,
    status: &DynomiteClusterStatus,
    effective: &EffectiveStatus,
) -> String {
    let says = |of, value| condition(&status.conditions, of).is_some_and(|it| it.status == value);
    if spec.store.kind.is_cache() {
        return "may be lost at any time, because this ring is a cache".to_owned();
    }
    let is_quorum = effective.write != ConsistencyLevel::DcOne;
    if let Some(home) = status
        .home
        .as_ref()
        .filter(|it| matches!(it.role, HomeRole::Following | HomeRole::TakingOver))
    {
        let name = &home.datacenter;
        if spec.home.as_ref().is_some_and(|it| it.detached) {
            return "are refused while this ring is detached".to_owned();
        }
        if spec.home.as_ref().is_some_and(|it| it.local_writes) {
            return format!(
                "may be lost or overwritten until the home, {name}, has confirmed them"
            );
        }
        if is_quorum {
            return format!("are as safe as in the home, {name}: see the status of its ring");
        }
    }
    let at_risk = match (spec.storage.medium, spec.store.persistence) {
        (StorageMedium::None, _) | (_, Some(Persistence::None)) => "all data",
        (_, Some(Persistence::Rdb)) => "all since the last snapshot",
        _ => "the last writes",
    };
    let remedy = "set spec.consistency.write to DC_QUORUM";
    let shared = SharedPlace::find(&status.racks);
    let survive = match &shared {
        Some(SharedPlace {
            place, is_machine, ..
        }) => {
            let part = if *is_machine { "pod" } else { "node" };
            format!("survive the loss of one {part}, but not of {place}")
        }
        None => "survive the loss of one node or rack".to_owned(),
    };
    let is_classical = spec.consistency.order == Some(WriteOrder::Classical)
        || says(ConditionType::OneOrder, "False");
    match spec.racks.len() {
        1 if effective.syncs => {
            "have one copy, which survives a power cut, but not the loss of its volume".to_owned()
        }
        1 => format!("have one copy, and a power cut can lose {at_risk}"),
        2 => format!("may be lost in a failover; to prevent that, add a third rack and {remedy}"),
        _ if !is_quorum && shared.is_some() => {
            format!("may be lost in a failover; to prevent that, move the racks apart and {remedy}")
        }
        _ if !is_quorum => format!("may be lost in a failover; to {survive}, {remedy}"),
        _ if is_classical => format!(
            "reach a majority, but racks may differ without leaders; a power cut of all racks can lose {at_risk}"
        ),
        _ if effective.durability == Durability::Memory => {
            format!("{survive}; a power cut of all racks can lose {at_risk}")
        }
        _ if says(ConditionType::Durable, "True") && shared.is_some() => {
            format!("{survive}; they survive a power cut of all racks")
        }
        _ if says(ConditionType::Durable, "True") => {
            format!("{survive}, and a power cut of all racks")
        }
        _ => format!("{survive}, but not yet a power cut of all racks: see the condition Durable"),
    }
}

/// Describes who can connect and which traffic is encrypted, for the line "Access" of the `status`
/// output.
pub(crate) fn access(status: &DynomiteClusterStatus) -> String {
    let Some(access) = &status.access else {
        return "anyone who reaches the pods can connect, and no traffic is encrypted".to_owned();
    };
    let who = if access.password_required {
        "clients must authenticate"
    } else {
        "clients need no password"
    };
    let encrypted = match (access.client_tls, access.peer_tls) {
        (ClientTlsMode::Required, PeerTlsMode::Required) => "all traffic is encrypted",
        (ClientTlsMode::Required, _) => "their traffic is encrypted, but that of peers may not be",
        (ClientTlsMode::Optional, PeerTlsMode::Required) => {
            "TLS is optional for them, and required of peers"
        }
        (ClientTlsMode::Optional, _) => "TLS is optional for them and for peers",
        (ClientTlsMode::Disabled, PeerTlsMode::Required) => {
            "only the traffic of peers is encrypted"
        }
        (ClientTlsMode::Disabled, _) => {
            "their traffic is not encrypted, and that of peers may not be"
        }
    };
    let closed = condition(&status.conditions, ConditionType::Closed);
    let is_pending = closed.is_some_and(|it| it.status != "True");
    let hint = if is_pending {
        " (see the condition Closed)"
    } else {
        ""
    };
    format!("{who}, and {encrypted}{hint}")
}
