//! Checks whether the racks in the spec are healthy enough to serve the ring without the racks that
//! are being removed. The `gate` module checks separately which writes would be lost with the
//! removed racks.

use super::{Node, Ring};
use crate::spec::Cluster;

/// Why the racks in the spec cannot yet take over from the racks that are being removed.
pub(crate) enum Gap<'r> {
    NotReady(&'r Node<'r>),
    Behind(&'r Node<'r>),
    CutOff(&'r Node<'r>),
    NotOnDisk(&'r Node<'r>),
    TooFew { ready: usize, required: usize },
}

/// Checks that every node of the racks in the spec is ready and in sync, and has its data on disk.
pub(crate) fn have_all<'r>(cluster: &Cluster, ring: &'r Ring<'_>) -> Result<(), Gap<'r>> {
    if let Some(node) = ring.nodes.iter().find(|node| !node.ready()) {
        return Err(Gap::NotReady(node));
    }
    for node in &ring.nodes {
        let name = &node.name;
        if ring.sync.behind(name).is_some() || node.is_to_renew() {
            return Err(Gap::Behind(node));
        }
        let mut leaving = ring.leaving.iter().filter(|o| o.token == node.token);
        let may_lack = leaving.any(|leaving| ring.sync.may_lack(name, &leaving.name));
        if may_lack || ring.sync.cut_off_from(name).is_some() {
            return Err(Gap::CutOff(node));
        }
        if cluster.persistent() && !node.has_proven_files() {
            return Err(Gap::NotOnDisk(node));
        }
    }
    let required = cluster.required();
    for token in &ring.tokens.by_ordinal {
        let ready = ring.replicas(*token).filter(|node| node.ready()).count();
        if ready < required {
            return Err(Gap::TooFew { ready, required });
        }
    }
    Ok(())
}
