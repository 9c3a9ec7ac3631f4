//! Decides when the nodes get `spec.home.localWrites`, with which a follower datacenter
//! acknowledges writes itself. Also sizes the *journals*, the queues in which those writes wait for
//! the home. Once enabled, the setting stays whatever the nodes report, because clients need it
//! most during an outage.

use super::attachment::Attachment;
use super::placement;
use crate::helpers::quantity;
use crate::observed::pod_status::memory_limit;
use crate::reason;
use crate::ring::{Feature, Node, Ring, write_order};
use crate::spec::Cluster;
use crate::wait::Notice;

const JOURNAL_DEFAULT: u64 = 64 << 20;
const JOURNAL_LEAST: u64 = 1 << 20;
/// The bytes of memory that an engine needs for its replication log (`ENGINE_LOG`), and for its
/// code and connections (`ENGINE_BASE`).
const ENGINE_LOG: u64 = 64 << 20;
const ENGINE_BASE: u64 = 32 << 20;
/// Two limits apply to a journal's configured size: half of the engine's spare memory, and an eighth
/// of the volume. They leave a margin, because a journal also keeps writes that were already
/// delivered, and so can grow to 1.5 times its configured size.
const MEMORY_SHARE: u64 = 2;
const VOLUME_SHARE: u64 = 8;

/// The size of each journal in bytes, or `None` if the engines should not acknowledge writes
/// locally.
pub(super) fn desired(cluster: &Cluster, ring: &Ring<'_>) -> Option<u64> {
    let home = cluster
        .spec
        .home
        .as_ref()
        .filter(|it| it.local_writes && !is_suspended(cluster, ring))?;
    let declared = home
        .journal_size
        .as_ref()
        .and_then(|it| quantity::bytes(&it.0));
    (has_begun(cluster, ring) || unaware(ring).is_none())
        .then(|| fitted(cluster, ring, declared.unwrap_or(JOURNAL_DEFAULT)))
}

/// Whether the ring must stop acknowledging writes locally for now. A ring that is being detached
/// or deleted must first deliver its pending writes to the home. And while key ranges move between
/// tokens, a write could be delivered to a token that no longer owns its key.
fn is_suspended(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let awaits_map =
        ring.tokens.by_ordinal.len() != cluster.tokens.len() && !has_begun(cluster, ring);
    cluster.deleting
        || ring.home.attachment != Attachment::Attached
        || awaits_map
        || placement::is_joining(ring)
        || placement::offered(cluster, ring).is_some()
}

fn has_begun(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let status = cluster.status_home.as_ref();
    let mut logs = ring.all().filter_map(|node| node.document()?.log);
    status
        .and_then(|it| it.local_writes.as_ref()?.journal_bytes)
        .is_some()
        || logs.any(|it| it.local_writes.is_some())
}

/// Finds a node that is not known to support `spec.home.localWrites`. Such a node may ignore the
/// writes that its peers acknowledge locally.
fn unaware<'r>(ring: &'r Ring<'_>) -> Option<&'r Node<'r>> {
    ring.all()
        .find(|node| node.supports(Feature::LocalWrites) != Some(true))
}

/// Reduces the size of the journal (the queue of writes for the home) to what fits the memory and
/// the volumes. Each replica keeps the writes of all racks, so the engine with the lowest memory
/// limit decides. The running pods' limits are checked too, because they may come from an earlier
/// spec or from the namespace's defaults.
fn fitted(cluster: &Cluster, ring: &Ring<'_>, bytes: u64) -> u64 {
    let resources = cluster.spec.dynomite.resources.as_ref();
    let declared = quantity::memory_limit(resources).and_then(quantity::bytes);
    let backlog = write_order::declared_backlog(cluster).filter(|_| !cluster.persistent());
    let log = backlog.unwrap_or(0).max(ENGINE_LOG);
    let volume = quantity::bytes(&cluster.storage.size.0).filter(|_| cluster.persistent());
    ring.all()
        .filter_map(|node| memory_limit(node.pod?, "dynomite"))
        .chain(declared)
        .filter(|limit| *limit > 0)
        .map(|limit| limit.saturating_sub(log).saturating_sub(ENGINE_BASE) / MEMORY_SHARE)
        .chain(volume.map(|size| size / VOLUME_SHARE))
        .fold(bytes, u64::min)
        .max(JOURNAL_LEAST)
}

pub(super) fn held_back(cluster: &Cluster, ring: &Ring<'_>) -> Option<Notice> {
    let is_asked = cluster.spec.home.as_ref()?.local_writes
        && ring.served_since.is_some()
        && !is_suspended(cluster, ring);
    let node = unaware(ring).filter(|_| is_asked && ring.home.journal_bytes.is_none())?;
    let message = format!(
        "spec.home.localWrites takes effect when node {} reports that it can write locally. It must run the sidecar and engine of the operator's image, with Valkey or Redis 7 or later",
        node.name
    );
    Some(Notice::informs(reason::LOCAL_WRITES_HELD_BACK, message))
}
