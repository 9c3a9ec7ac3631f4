//! Validates the parts of a DynomiteCluster's spec. Each function appends the errors that it finds
//! to `found`.

use dynomite_api::Token;
use dynomite_api::contract::ClusterRef;
use dynomite_api::crd::{
    DynomiteCluster, DynomiteClusterSpec, MAX_STATEFULSET_NAME, WriteOrder, period,
};

use super::cluster::{Violation, push};

pub(super) fn check_racks(cluster: &str, spec: &DynomiteClusterSpec, found: &mut Vec<Violation>) {
    if spec.racks.is_empty() {
        push(
            found,
            "spec.racks",
            "is empty: a ring needs at least one rack",
        );
    }
    if spec.nodes_per_rack == 0 {
        push(found, "spec.nodesPerRack", "must be at least 1");
    }
    for (i, rack) in spec.racks.iter().enumerate() {
        let field = format!("spec.racks[{i}].name");
        if rack.name == "nodes" {
            push(
                found,
                &field,
                "cannot be 'nodes': '<cluster>-nodes' is the Service of the peers; choose another name",
            );
        }
        if spec.racks[..i].iter().any(|other| other.name == rack.name) {
            let message = format!(
                "{:?} is there twice: give each rack its own name",
                rack.name
            );
            push(found, &field, message);
        }
        if cluster.len() + 1 + rack.name.len() > MAX_STATEFULSET_NAME {
            let message = format!(
                "makes the StatefulSet's name '{cluster}-{}' longer than {MAX_STATEFULSET_NAME} characters: shorten the rack's or the cluster's name",
                rack.name
            );
            push(found, &field, message);
        }
        if rack.name.is_empty() || !is_service_name(&format!("r{}", rack.name)) {
            push(
                found,
                &field,
                "must be lower-case letters, digits and '-', and must not end with '-'",
            );
        }
    }
}

pub(super) fn check_consistency(spec: &DynomiteClusterSpec, found: &mut Vec<Violation>) {
    for message in spec.durability_conflicts() {
        push(found, "spec.consistency.durability", message);
    }
    let levels = [
        ("spec.consistency.read", spec.consistency.read),
        ("spec.consistency.write", spec.consistency.write),
    ];
    for (field, level) in levels {
        if let Some(level) = level.filter(|it| it.required(3) > 1 && spec.racks.len() == 2) {
            let message = format!(
                "{} needs three racks, because two racks have no majority after one failure: add a rack or use DC_ONE",
                level.name()
            );
            push(found, field, message);
        }
    }
}

pub(super) fn identity(resource: &DynomiteCluster, found: &mut Vec<Violation>) -> ClusterRef {
    let meta = &resource.metadata;
    let mut part = |field: &str, value: &Option<String>| {
        if value.as_deref().unwrap_or_default().is_empty() {
            push(
                found,
                field,
                "is missing: read the resource from Kubernetes",
            );
        }
        value.clone().unwrap_or_default()
    };
    let id = ClusterRef {
        namespace: part("metadata.namespace", &meta.namespace),
        name: part("metadata.name", &meta.name),
        uid: part("metadata.uid", &meta.uid),
        created: meta.creation_timestamp.as_ref().map(|t| t.0),
    };
    if !id.name.is_empty() && !is_service_name(&id.name) {
        push(
            found,
            "metadata.name",
            "becomes the name of Services: use lower-case letters, digits and '-', and begin with a letter",
        );
    }
    id
}

/// Whether a text is a valid name for a Service (an RFC 1035 label).
fn is_service_name(text: &str) -> bool {
    let ok = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    text.bytes().all(ok)
        && text.starts_with(|c: char| c.is_ascii_lowercase())
        && !text.ends_with('-')
}

/// Checks `spec.refresh`. The schema cannot see the resource's namespace, so it does not catch
/// every ring that names itself as the source.
pub(crate) fn check_refresh(
    id: &ClusterRef,
    spec: &DynomiteClusterSpec,
    found: &mut Vec<Violation>,
) {
    let Some(refresh) = &spec.refresh else {
        return;
    };
    let source = &refresh.source_cluster;
    let namespace = source.namespace.as_ref().unwrap_or(&id.namespace);
    if (namespace, &source.name) == (&id.namespace, &id.name) {
        push(
            found,
            "spec.refresh.sourceCluster",
            "is this cluster itself: what was written since its last backup would be lost each time; name the ring that has the data to copy",
        );
    }
    let backup = spec.backup.as_ref();
    let store = backup.and_then(|backup| backup.store(refresh.store.as_deref()));
    if store.is_none() {
        push(
            found,
            "spec.refresh",
            "needs the store that holds the backups: add it to spec.backup.stores",
        );
    }
    if backup.is_some_and(|backup| !backup.schedules.is_empty()) {
        push(
            found,
            "spec.refresh",
            "gives up what was written to this ring, and spec.backup.schedules keeps it: a ring has one or the other",
        );
    }
    if !spec.remote_datacenters.is_empty() {
        push(
            found,
            "spec.refresh",
            "excludes spec.remoteDatacenters: the other datacenters would keep, and send, the data that a refresh discards",
        );
    }
}

pub(crate) fn check_home(spec: &DynomiteClusterSpec, found: &mut Vec<Violation>) {
    let Some(home) = &spec.home else { return };
    let remotes = || spec.remote_datacenters.iter();
    let message = if home.desired().is_none() {
        "needs an epoch from 1 to 16383"
    } else if home.datacenter != spec.datacenter && remotes().all(|it| it.name != home.datacenter) {
        "names an unknown datacenter: name this ring's datacenter, or one of spec.remoteDatacenters"
    } else if spec.consistency.order == Some(WriteOrder::Classical) {
        "needs one order: set spec.consistency.order to One"
    } else if remotes().any(|it| it.link_secret.is_none()) {
        "needs a link to every other datacenter: give each of spec.remoteDatacenters a linkSecret"
    } else {
        return;
    };
    push(found, "spec.home", message);
}

pub(super) fn check_backup_log(spec: &DynomiteClusterSpec, found: &mut Vec<Violation>) {
    for message in spec.backup_log_conflicts() {
        push(found, "spec.backup.log", message);
    }
    if spec
        .backup_log()
        .is_some_and(|it| period(&it.retention).is_none())
    {
        let message = "give a whole number of hours, days or weeks, such as 12h, 30d or 8w";
        push(found, "spec.backup.log.retention", message);
    }
}

pub(crate) fn check_abilities(spec: &DynomiteClusterSpec, found: &mut Vec<Violation>) {
    for (field, message) in spec.missing_abilities() {
        push(found, format!("spec.{field}"), message);
    }
    for message in spec.module_conflicts() {
        push(found, "spec.store.modules", message);
    }
}

/// The tokens of a rack's nodes, by pod ordinal. The flag is true if the spec lists the tokens, and
/// false if they are the defaults.
pub(crate) fn declared_tokens(
    spec: &DynomiteClusterSpec,
    found: &mut Vec<Violation>,
) -> (Vec<Token>, bool) {
    let first = spec.racks.first().and_then(|r| r.tokens.as_ref());
    for (i, rack) in spec.racks.iter().enumerate() {
        let field = format!("spec.racks[{i}].tokens");
        if rack.tokens.as_ref() != first {
            push(
                found,
                &field,
                "must be the same list in every rack, or absent in all: nodes with the same token are each other's replicas",
            );
        }
        let Some(tokens) = &rack.tokens else { continue };
        if u32::try_from(tokens.len()).ok() != Some(spec.nodes_per_rack) {
            let message = format!(
                "must hold one token for each of the {} nodes",
                spec.nodes_per_rack
            );
            push(found, &field, message);
        }
        let mut sorted = tokens.clone();
        sorted.sort_unstable();
        if sorted.windows(2).any(|pair| pair[0] == pair[1]) {
            push(
                found,
                &field,
                "holds a token twice: every node of a rack needs a token of its own",
            );
        }
    }
    match first {
        Some(given) => (given.clone(), true),
        None => (by_formula(spec.nodes_per_rack), false),
    }
}

/// The default tokens of a rack's nodes, by pod ordinal. The formula, [`Token::evenly_spread`],
/// must never change. Existing rings use it, and so does Dynomite-manager, Netflix's original
/// sidecar.
pub(crate) fn by_formula(nodes: u32) -> Vec<Token> {
    (0..nodes)
        .filter_map(|i| Token::evenly_spread(i, nodes))
        .collect()
}
