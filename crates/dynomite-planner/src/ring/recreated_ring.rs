//! Handles a ring that is deleted and created again. Decides whether its old volumes and its old
//! *token record* (the ConfigMap with its tokens) still apply, and whether its hash settings may
//! change.

use std::collections::BTreeSet;

use dynomite_api::annotations::{ANNOTATION_HASH_TAG, ANNOTATION_SERVED_SINCE, LABEL_RACK};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

use super::hash_tag::{SETTING, declared, hash, on_claim};
use super::tokens;
use crate::observed::{Observed, Seen, ownership};
use crate::reason;
use crate::spec::Cluster;
use crate::wait::{Notice, Wait};

/// Whether a new ring ignores the old token record: no volume or pod of an earlier ring is left,
/// and the ring starts from a backup or keeps its data in memory. This becomes false as soon as the
/// ring has a `StatefulSet`, so the record must be rewritten before then.
pub(crate) fn ignores_old_record(cluster: &Cluster, observed: &Observed) -> bool {
    (cluster.begins_with_backup() || !cluster.has_volumes())
        && cluster.served_since.is_none()
        && data_holders(cluster, observed).next().is_none()
}

/// Whether the ring has taken over volumes or pods from an earlier `DynomiteCluster`.
pub(crate) fn has_earlier_data(cluster: &Cluster, observed: &Observed) -> bool {
    let mut times = data_holders(cluster, observed).filter_map(|it| it.creation_timestamp.as_ref());
    times.any(|time| Some(time.0) < cluster.created)
}

/// The `StatefulSet`s, pods and volume claims that will remain. An object of another owner will be
/// garbage-collected, but an object without an owner will be adopted.
fn data_holders<'a>(
    cluster: &'a Cluster,
    observed: &'a Observed,
) -> impl Iterator<Item = &'a ObjectMeta> {
    let sets = observed.stateful_sets.values().map(|set| &set.metadata);
    let pods = observed.pods.values().map(|pod| &pod.metadata);
    let claims = observed.claims.values().map(|claim| &claim.metadata);
    sets.chain(pods).chain(claims).filter(|meta| {
        let owner = ownership::controller_uid(meta);
        let ours = owner.is_none_or(|uid| uid == cluster.id.uid);
        ours && meta.deletion_timestamp.is_none()
    })
}

/// When the ring first served, according to the token record (the ConfigMap with its tokens) or
/// else the status.
///
/// If the record is lost but volumes of an earlier cluster exist, they may hold data. The ring then
/// counts as having served.
pub fn served_since(cluster: &Cluster, observed: &Observed) -> Option<Timestamp> {
    if ignores_old_record(cluster, observed) {
        return None;
    }
    let Some(map) = observed.token_record(cluster) else {
        return cluster
            .served_since
            .or_else(|| older_claim(cluster, observed));
    };
    let text = map.annotations().get(ANNOTATION_SERVED_SINCE);
    match text.map(|text| text.parse()) {
        Some(Ok(since)) => Some(since),
        // Fall back to another time if the annotation cannot be parsed, because its presence still
        // shows that the ring has served.
        Some(Err(_)) => cluster.served_since.or(Some(Timestamp::UNIX_EPOCH)),
        None if tokens::entry(cluster, observed, tokens::LAST_SERVED_KEY).is_some() => cluster
            .served_since
            .or_else(|| older_claim(cluster, observed)),
        None => cluster.served_since,
    }
}

/// Whether this `DynomiteCluster` has served, as opposed to an earlier one with the same name.
/// `None` if the ConfigMap with the tokens is corrupt. The status cannot answer this, because it
/// inherits `servedSince` from the earlier cluster's ConfigMap.
pub(crate) fn has_served_itself(cluster: &Cluster, observed: &Observed) -> Option<bool> {
    Some(match tokens::last_served(cluster, observed).known()? {
        Some(last) => last.uid == cluster.id.uid,
        None => served_since(cluster, observed).is_some_and(|since| Some(since) >= cluster.created),
    })
}

/// The racks that may have been serving when an earlier `DynomiteCluster` of this name was deleted.
/// The ConfigMap with the tokens normally lists them. If it does not, returns every rack with a
/// volume, and a text that says what is wrong with the ConfigMap.
pub(crate) fn earlier_racks(
    cluster: &Cluster,
    observed: &Observed,
) -> (BTreeSet<String>, Option<String>) {
    let fault = match tokens::last_served(cluster, observed) {
        Seen::Known(Some(last)) if last.uid != cluster.id.uid => return (last.racks, None),
        Seen::Known(None)
            if served_since(cluster, observed)
                .and(older_claim(cluster, observed))
                .is_some() =>
        {
            "is missing".to_owned()
        }
        Seen::Known(_) => return (BTreeSet::new(), None),
        Seen::Unknown(why) => format!("is damaged: {why}"),
    };
    let racks = observed
        .claims
        .values()
        .filter_map(|claim| claim.labels().get(LABEL_RACK));
    // Skip a rack that is still being removed: its nodes are running and report their data
    // themselves.
    let racks = racks.filter(|rack| {
        let set = observed.rack_set(cluster, rack);
        !set.is_some_and(|set| ownership::owned_by(&set.metadata, &cluster.id.uid))
    });
    let (key, record) = (tokens::LAST_SERVED_KEY, cluster.token_record());
    (
        racks.cloned().collect(),
        Some(format!("{key} in ConfigMap {record} {fault}")),
    )
}

/// The creation time of the oldest claim that is older than the cluster.
fn older_claim(cluster: &Cluster, observed: &Observed) -> Option<Timestamp> {
    let created = cluster.created?;
    let claims = observed.claims.values();
    claims
        .filter_map(|claim| claim.metadata.creation_timestamp.as_ref())
        .map(|time| time.0)
        .filter(|time| *time < created)
        .min()
}

/// Returns a reason to stop reconciling if a volume claim or the spec has another hash function or
/// hash tag than the one recorded for the ring's keys.
pub(crate) fn placement_conflict(
    cluster: &Cluster,
    observed: &Observed,
    tag: Option<&String>,
    recorded_hash: Option<String>,
) -> Option<Wait> {
    let differs = |other: Option<&String>| other.is_some() && other != tag;
    let mut claims = observed.claims.iter();
    if let Some((claim, _)) = claims.find(|(_, claim)| differs(on_claim(claim))) {
        let why = format!("PersistentVolumeClaim {claim} has another {ANNOTATION_HASH_TAG}");
        return Some(tokens::unreadable(cluster, &why));
    }
    let (setting, recorded) = match recorded_hash {
        Some(recorded) if recorded != hash(cluster) => ("hash", Some(recorded)),
        _ if differs(declared(cluster)) => (SETTING, tag.cloned()),
        _ => return None,
    };
    let remedy = recorded.map_or_else(
        || format!("without {setting}"),
        |value| format!("with {setting}: {value:?}"),
    );
    let message = format!(
        "the ring's keys were stored with another {setting}, and would not be found: set storage.retention to Retain, and create the cluster again on its volumes, {remedy} in dynomite.settings"
    );
    Some(Notice::asks_person(reason::PLACEMENT_MISMATCH, message).into())
}
