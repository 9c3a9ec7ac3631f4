//! Describes the ring so that a backup can be checked against it, and works out which tokens a
//! restore is limited to.

use std::collections::BTreeSet;

use dynomite_api::Token;
use dynomite_api::contract::StoreFacts;
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreStatus};
use dynomite_protocol::token::Token as FitToken;
use dynomite_snapshot::fit::{Room, TargetRing};
use dynomite_snapshot::manifest::RingShape;
use dynomite_snapshot::rdb::Version;

use super::source::NoSource;
use super::{RestoreView, databases};
use crate::helpers::quantity;
use crate::observed::{pod_status, trial};
use crate::reason;
use crate::ring::{Node, hash_tag, write_order};

/// A declared volume size below this is ignored. It must be a typo, which works only because the
/// provisioner ignores sizes.
const VOLUME_MIN: u64 = 1 << 20;

/// Collects the properties of the ring that a backup must fit, such as its tokens, RDB format,
/// memory and disk space.
pub(super) fn target_ring(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
) -> Result<TargetRing, NoSource> {
    let cluster = view.cluster;
    let shape = RingShape {
        cluster: String::new(),
        namespace: String::new(),
        uid: String::new(),
        datacenter: String::new(),
        racks: Vec::new(),
        nodes_per_rack: 0,
        tokens: Vec::new(),
        hash: hash_tag::hash(cluster).to_owned(),
        hash_tag: view.ring.tokens.hash_tag.clone(),
    };
    let placement = shape
        .placement()
        .map_err(|flaw| NoSource::never(reason::PLACEMENT_UNKNOWN, flaw.to_string()))?;
    let only = scope(view, restore)?;
    let stores = || view.ring.nodes.iter().filter_map(Node::store);
    let reads = stores().map(reads).reduce(read_by_both);
    // If no store can start, for example because all have damaged files, skip the check of the RDB
    // version. The load itself will show whether it fits.
    let hopeless = |node: &Node<'_>| node.store_is_broken() || node.address().is_none();
    let nodes = &view.ring.nodes;
    let none_starts = nodes.iter().all(hopeless) && nodes.iter().any(Node::store_is_broken);
    if reads.is_none() && !none_starts {
        let why = "no store of the ring has reported its version yet";
        return Err(NoSource::Pending(why.to_owned()));
    }
    let limits = stores().map(|store| store.max_memory_bytes);
    let memory = limits.filter(|limit| *limit > 0).min();
    // Use the volumes' real capacity too, because a provisioner may give more than the spec asks
    // for.
    let capacities = nodes
        .iter()
        .filter_map(|node| pod_status::claim_capacity(node.claim?));
    let sizes = capacities.chain([&cluster.spec.storage.size]);
    let size = sizes.filter_map(|size| quantity::bytes(&size.0)).max();
    let disk = size.filter(|size| cluster.persistent() && *size >= VOLUME_MIN);
    // Subtract the replication backlog from the disk space only if the spec declares its size. The
    // default backlog shrinks to leave space for the data.
    let disk =
        disk.map(|size| size.saturating_sub(write_order::declared_backlog(cluster).unwrap_or(0)));
    // A node without a volume would be evicted, and lose its data, if it exceeded its ephemeral
    // storage. Allow a third of that limit: the node may hold the downloaded object, the store's
    // copy of it, and the previous data.
    let limits = nodes
        .iter()
        .filter_map(|node| trial::disk_limit(node.pod_spec()?));
    let ephemeral = limits.min().filter(|_| !cluster.has_volumes());
    let disk = disk.or(ephemeral.map(|limit| limit / 3));
    let tokens = view.ring.rescale.ends(&view.ring.tokens);
    Ok(TargetRing {
        store_kind: cluster.store.kind,
        tokens: tokens.iter().map(|token| FitToken(token.0)).collect(),
        first_group: databases::first_group(view.ring),
        placement,
        // Accept a backup without a hash tag only if the spec declares no tag. If the spec declares
        // one, the sidecars may be too old to redistribute the keys.
        takes_untagged: hash_tag::declared(cluster).is_none(),
        reads,
        stores: stores().map(StoreFacts::release).collect(),
        only: only.iter().map(|token| FitToken(token.0)).collect(),
        memory: memory.map_or(Room::Unlimited, Room::Bytes),
        disk: disk.map_or(Room::Unlimited, Room::Bytes),
        key_ids: view.observed.encryption_keys.clone(),
    })
}

/// The tokens to restore, each given as the end of its key range. An empty set means the whole
/// ring.
fn scope(view: &RestoreView<'_>, restore: &DynomiteRestore) -> Result<BTreeSet<Token>, NoSource> {
    let spec = &restore.spec;
    let mut tokens: BTreeSet<Token> = spec.tokens.iter().copied().collect();
    for name in &spec.nodes {
        let Some(node) = view.ring.node(name) else {
            let why = format!(
                "spec.nodes lists {name:?}, which is not a node of the ring: use pod names, as \
                 status.racks of the DynomiteCluster shows them"
            );
            return Err(NoSource::never(reason::NO_SUCH_NODE, why));
        };
        tokens.insert(node.token);
    }
    if !tokens.is_empty() && view.ring.served_since.is_none() {
        let why = "spec.tokens and spec.nodes restore a part of a ring that has data, and this \
                   ring has never served: leave them out";
        return Err(NoSource::never(reason::NEVER_SERVED, why.to_owned()));
    }
    let end = |id| {
        view.ring.rescale.token_of(id).ok_or_else(|| {
            let why = format!("token {id} owns no keys of database 0: name a token from status.ranges of the DynomiteCluster, or one of its nodes, or restore the whole ring");
            NoSource::never(reason::DOES_NOT_FIT, why)
        })
    };
    tokens.into_iter().map(end).collect()
}

/// The newest RDB format that a store is known to read. If that turns out to be wrong, the store
/// rejects the data and the restore rolls back.
fn reads(store: &StoreFacts) -> Version {
    store.release().format()
}

/// The newest RDB format that both stores read. While a ring switches between Redis and Valkey,
/// each store may have a format that the other cannot read.
fn read_by_both(one: Version, other: Version) -> Version {
    if one.covers(other) {
        other
    } else if other.covers(one) {
        one
    } else {
        Version::COMMON
    }
}

/// Whether a restore replaces the data of a node. A restore may be limited to some tokens, and it
/// skips the nodes that own no range.
pub(super) fn concerns(
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
    node: &Node<'_>,
) -> bool {
    let spec = &restore.spec;
    if status.tokens.is_empty() {
        return spec.tokens.is_empty() && spec.nodes.is_empty();
    }
    status.tokens.iter().any(|token| token.token == node.token)
}

/// The nodes whose data a restore replaces, including those of removed racks.
pub(super) fn concerned<'v>(
    view: &RestoreView<'v>,
    restore: &DynomiteRestore,
    status: &DynomiteRestoreStatus,
) -> impl Iterator<Item = &'v Node<'v>> {
    view.ring
        .all()
        .filter(|node| concerns(restore, status, node))
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::StoreMake;

    use super::*;

    #[test]
    fn each_store_version_has_its_rdb_format() {
        let (redis, valkey) = (Some(StoreMake::Redis), Some(StoreMake::Valkey));
        let table = [
            (redis, "6.2.14", Version::Redis(9)),
            (redis, "7.0.15", Version::Redis(10)),
            (redis, "7.2.4", Version::Redis(11)),
            (redis, "7.4.1", Version::Redis(12)),
            (redis, "8.0.1", Version::Redis(12)),
            (redis, "8.6.2", Version::Redis(13)),
            (redis, "9.0.0", Version::Redis(14)),
            (redis, "", Version::Redis(9)),
            (valkey, "7.2.5", Version::Redis(11)),
            (valkey, "8.1.3", Version::Redis(11)),
            (valkey, "9.0.0", Version::Valkey(80)),
            (None, "7.4.1", Version::Redis(12)),
            (None, "8.0.1", Version::Redis(11)),
            (None, "9.0.0", Version::Valkey(80)),
            (None, "", Version::Redis(9)),
        ];
        for (make, version, expected) in table {
            let store = StoreFacts {
                make,
                version: version.to_owned(),
                ..StoreFacts::default()
            };
            assert_eq!(reads(&store), expected, "{make:?} {version}");
        }
    }

    #[test]
    fn a_ring_reads_what_all_of_its_stores_read() {
        let table = [
            (Version::Redis(10), Version::Redis(12), Version::Redis(10)),
            (Version::Valkey(80), Version::Redis(11), Version::Redis(11)),
            (Version::Valkey(80), Version::Redis(12), Version::Redis(11)),
        ];
        for (one, other, expected) in table {
            assert_eq!(read_by_both(one, other), expected);
            assert_eq!(read_by_both(other, one), expected);
        }
    }
}
