//! Generates and checks appends to *sequences*: lists and streams to which the clients of several
//! racks append at `DC_ONE`.
//!
//! Most keys are written on only one side of a partition. When the data of both sides is merged
//! afterwards, those keys must keep all their elements. A stream's ids come from the clock, so a
//! request that both sides execute gets two different ids.

use std::collections::BTreeSet;

use super::check;
use super::write::content;
use crate::ring::{Node, Ring};
use crate::store::SEQUENCE_PREFIX;

const LONGEST: usize = 24;

struct Sequence {
    key: String,
    is_stream: bool,
    /// If set, the writers use only nodes that can reach this node, which keeps them on one side of
    /// a partition. Otherwise they use both sides.
    side: Option<usize>,
    length: usize,
    has_met_partition: bool,
}

#[derive(Default)]
pub struct Sequences {
    open: [Option<Sequence>; 3],
}

impl Sequences {
    /// The next request, and the node among the `endpoints` that gets it.
    pub fn request(&mut self, ring: &mut Ring, endpoints: &[usize]) -> Option<(usize, String)> {
        let (unique, is_split) = (ring.operations.len(), ring.is_partitioned());
        let any = *ring.random.pick(endpoints)?;
        let place = &mut self.open[ring.random.choose(&[0, 1, 2])];
        // Stop using a key when a partition ends. Otherwise a write through the other side could
        // arrive before the data of both sides is merged, and cause a conflict.
        place.take_if(|it| it.length >= LONGEST || it.has_met_partition && !is_split);
        let sequence = place.get_or_insert_with(|| Sequence {
            key: ring.numbered_key(SEQUENCE_PREFIX, unique),
            is_stream: ring.random.one_in(2),
            side: (!ring.random.one_in(4)).then_some(any),
            length: 0,
            has_met_partition: false,
        });
        sequence.length += 1;
        sequence.has_met_partition |= is_split;
        let mut nodes = endpoints.to_vec();
        nodes.retain(|node| sequence.side.is_none_or(|it| ring.are_connected(it, *node)));
        let request = if sequence.is_stream {
            format!("XADD {} * n v{unique}", sequence.key)
        } else {
            format!("RPUSH {} v{unique}", sequence.key)
        };
        Some((*ring.random.pick(&nodes)?, request))
    }
}

/// Checks that no append was executed twice.
pub(crate) fn judge(ring: &Ring) -> Result<(), String> {
    let items = ring.nodes.iter().flat_map(Node::keys);
    let mut sequences = items.filter(|(key, _)| key.starts_with(SEQUENCE_PREFIX));
    sequences.try_for_each(|(key, item)| {
        let elements = item.value.elements();
        let distinct: BTreeSet<_> = elements.iter().map(|it| content(it)).collect();
        check(distinct.len() == elements.len(), || {
            format!("{key} has repeated a write: {elements:?}")
        })
    })
}
