//! Estimates whether the data will fit into the nodes' memory and volumes after a rescale.
//!
//! The estimate assumes that the data of a *group* (the replicas of one token) is spread evenly
//! over its key range, and that the keys of all databases have the same mean size. If that is wrong
//! and a receiving node fills up, the migration of that key range is abandoned.

use std::collections::BTreeMap;

use dynomite_api::contract::StoreFacts;
use dynomite_protocol::ring_map::Owners;
use dynomite_protocol::token::Token;

use super::goal::route;
use crate::helpers::quantity;
use crate::observed::pod_status;
use crate::observed::trial::Obstacle;
use crate::plan::Pass;
use crate::ring::rescale::pieces::cut;
use crate::ring::write_order;

/// The percentage of `maxmemory` that the data may fill after the rescale. The alert for full
/// stores fires above it.
const FILL_PERCENT: u64 = 90;
/// The volume must hold the data twice, because a store keeps its old file until it has written the
/// new file.
const COPIES_ON_VOLUME: u64 = 2;

/// The memory that a group's store uses, in bytes.
#[derive(Clone, Copy, Default)]
struct Usage {
    all: u64,
    /// The part in databases 1 to 15, which a rescale does not move.
    fixed: u128,
}

impl Usage {
    fn of(store: &StoreFacts) -> Self {
        let (all, keys) = (store.used_memory_bytes, store.other_keys.min(store.keys));
        let fixed = u128::from(all) * u128::from(keys) / u128::from(store.keys.max(1));
        Self { all, fixed }
    }
}

pub(super) fn obstacle(pass: &Pass<'_>, present: &Owners, goal: &Owners) -> Option<Obstacle> {
    let Pass { cluster, ring, .. } = pass;
    let used = |group| {
        ring.replicas(group)
            .filter_map(|node| node.store().map(Usage::of))
            .max_by_key(|it| it.all)
            .unwrap_or_default()
    };
    let groups = ring
        .tokens
        .by_ordinal
        .iter()
        .filter(|id| ring.rescale.owns_keys(**id));
    let used: BTreeMap<_, _> = groups.map(|id| (Token(id.0), used(*id))).collect();
    // Check the state after each key range has moved, because a node may hold more data midway than
    // at the end.
    let data = route(present, goal)
        .map(|it| largest_share(present, &it, &used))
        .max()?;
    // Allow the rescale if no node gets fuller than the fullest node is now. Otherwise a full ring
    // could never grow.
    if used.values().any(|it| it.all >= data) {
        return None;
    }
    let mut staying = ring
        .nodes
        .iter()
        .filter(|node| goal.token_of(Token(node.token.0)).is_some());
    staying.find_map(|node| {
        let holds = format!(
            "a node would hold about {} of data and buffers",
            rounded(data)
        );
        let memory = node.store()?.max_memory_bytes;
        let needed = data.saturating_mul(100) / FILL_PERCENT;
        if memory != 0 && needed > memory {
            let limit =
                needed.saturating_mul(100) / u64::from(cluster.spec.store.memory_percent.max(1));
            return Some(Obstacle::new(
                format!(
                    "{holds}, which is over {FILL_PERCENT} % of the maxmemory of node {}, {}Mi",
                    node.name,
                    memory >> 20
                ),
                format!(
                    "Raise spec.store.resources.limits.memory to {}, or delete keys",
                    rounded(limit)
                ),
            ));
        }
        let claim = node.claim.filter(|_| cluster.persistent())?;
        let volume = &pod_status::claim_size(claim)?.0;
        let backlog = write_order::desired_log(cluster, ring, node)
            .backlog_bytes
            .unwrap_or(0);
        let needed = data
            .saturating_mul(COPIES_ON_VOLUME)
            .saturating_add(backlog);
        (needed > quantity::bytes(volume)?).then(|| {
            Obstacle::new(
                format!(
                    "{holds}, and need {} for its files, but the volume of node {} has {volume}",
                    rounded(needed),
                    node.name
                ),
                "Raise spec.storage.size, or delete keys",
            )
        })
    })
}

/// How many bytes the fullest shard would hold if the key ranges were assigned as in `later`.
/// `used` gives the bytes that each shard holds now.
fn largest_share(present: &Owners, later: &Owners, used: &BTreeMap<Token, Usage>) -> u64 {
    let widths: BTreeMap<_, _> = cut(present, present)
        .iter()
        .map(|it| (it.from, it.width))
        .collect();
    let mut shares: BTreeMap<_, _> = used.iter().map(|(id, it)| (*id, it.fixed)).collect();
    for piece in cut(present, later) {
        let Usage { all, fixed } = used.get(&piece.from).copied().unwrap_or_default();
        *shares.entry(piece.to).or_default() +=
            (u128::from(all) - fixed) * u128::from(piece.width) / u128::from(widths[&piece.from]);
    }
    shares
        .into_values()
        .max()
        .map_or(0, |it| it.try_into().unwrap_or(u64::MAX))
}

/// Rounds up to two significant digits, so that a message does not change with every write.
fn rounded(bytes: u64) -> String {
    let (amount, unit) = if bytes < 10 << 30 {
        (bytes.div_ceil(1 << 20), "Mi")
    } else {
        (bytes.div_ceil(1 << 30), "Gi")
    };
    let step = 10_u64.pow(amount.max(10).ilog10() - 1);
    format!("{}{unit}", amount.next_multiple_of(step))
}
