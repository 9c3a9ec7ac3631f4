//! Builds the token record, the ConfigMap that stores a ring's tokens. It outlives its
//! `DynomiteCluster`, so that a recreated cluster finds its tokens.

use dynomite_api::annotations::{ANNOTATION_FIRST_GROUP, ANNOTATION_SERVED_SINCE};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::metadata::{self, labels};
use super::{pairs, seal};
use crate::observed::{Observed, store_kind};
use crate::ring::Ring;
use crate::ring::access::past;
use crate::ring::hash_tag::{self, PLACEMENT_KEY};
use crate::ring::provenance::PROVENANCE_KEY;
use crate::ring::recreated_ring::ignores_old_record;
use crate::ring::rescale::Record;
use crate::ring::tokens::{self, LAST_SERVED_KEY, LastServed, RECORD_KEY};
use crate::spec::Cluster;

/// Builds the token record. It has no owner, so it is not deleted with the cluster.
pub(crate) fn token_record(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    served_since: Option<Timestamp>,
    tag: Option<&str>,
) -> ConfigMap {
    build(
        cluster,
        observed,
        ring,
        served_since,
        tag,
        ring.rescale.record(),
    )
}

/// Builds the token record with the next state of a rescale.
pub(crate) fn rescaled_token_record(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    next: &Record,
) -> ConfigMap {
    let tag = ring.tokens.hash_tag.as_deref();
    build(cluster, observed, ring, ring.served_since, tag, Some(next))
}

fn build(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    served_since: Option<Timestamp>,
    tag: Option<&str>,
    rescaled: Option<&Record>,
) -> ConfigMap {
    let text = match rescaled {
        Some(record) => serde_json::to_string_pretty(record),
        None => serde_json::to_string_pretty(&ring.tokens.record),
    };
    // Ignoring the error is safe, because strings and numbers always serialise.
    let text = text.unwrap_or_default();
    let placement = hash_tag::record_text(cluster, tag);
    let mut data = pairs([(RECORD_KEY, &text), (PLACEMENT_KEY, &placement)]);
    let last = if ring.serves() {
        let nodes = ring.all();
        let last = LastServed {
            uid: cluster.id.uid.clone(),
            racks: nodes.map(|node| node.rack.name.clone()).collect(),
        };
        serde_json::to_string(&last).ok()
    } else if ignores_old_record(cluster, observed) {
        None
    } else {
        // Keep the text even if it is corrupt, so that an administrator can repair it.
        tokens::entry(cluster, observed, LAST_SERVED_KEY).map(str::to_owned)
    };
    data.extend(last.map(|text| (LAST_SERVED_KEY.to_owned(), text)));
    let provenance = ring.tokens.provenance.clone();
    data.extend(provenance.map(|text| (PROVENANCE_KEY.to_owned(), text)));
    data.extend(past::entry(cluster, &ring.access));
    let mut annotations = metadata::annotations();
    annotations.extend(store_kind::annotation(cluster));
    if let Some(since) = served_since {
        annotations.insert(ANNOTATION_SERVED_SINCE.to_owned(), since.to_string());
        let group = ring.databases.chosen_group();
        annotations.extend(group.map(|id| (ANNOTATION_FIRST_GROUP.to_owned(), id.to_string())));
    }
    let map = ConfigMap {
        metadata: ObjectMeta {
            name: Some(cluster.token_record()),
            namespace: Some(cluster.id.namespace.clone()),
            labels: Some(labels(cluster, None)),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        },
        data: Some(data),
        ..ConfigMap::default()
    };
    let mut map = seal(map);
    // Make the write conditional on the resource version. Once a ring has served, this ConfigMap
    // may hold the progress of a rescale, and a write that is based on a stale copy must not undo
    // that.
    let seen = observed
        .token_record(cluster)
        .filter(|_| ring.served_since.is_some() || rescaled.is_some());
    map.metadata.resource_version = seen.and_then(|it| it.metadata.resource_version.clone());
    map
}
