//! Builds the reasons for refusing to take a node down, such as "another replica is not ready".

use crate::ring::Node;
use crate::ring::handover::Gap;
use crate::spec::Cluster;
use crate::wait::LeaveRefusal;

pub(super) fn node_down(other: &Node<'_>) -> LeaveRefusal {
    LeaveRefusal::OtherNodeDown {
        other: other.name.clone(),
        message: other.lacks(),
    }
}

pub(super) fn node_unknown(other: &Node<'_>) -> LeaveRefusal {
    LeaveRefusal::OtherUnknown {
        other: other.name.clone(),
        why: other
            .in_doubt()
            .map_or_else(|| other.lacks(), str::to_owned),
    }
}

pub(super) fn of_gap(gap: &Gap<'_>) -> LeaveRefusal {
    let name = |node: &Node<'_>| node.name.clone();
    match *gap {
        Gap::NotReady(node) => node_down(node),
        Gap::Behind(node) => LeaveRefusal::OtherBehind { other: name(node) },
        Gap::CutOff(node) => LeaveRefusal::OtherCutOff { other: name(node) },
        Gap::NotOnDisk(node) => LeaveRefusal::NotOnDisk { other: name(node) },
        Gap::TooFew { ready, required } => LeaveRefusal::NoHeadroom { ready, required },
    }
}

/// The `kubectl` command with which an administrator forces the removal of this node's rack. The
/// ring then loses the writes that only this rack has. The rack's volumes are kept.
pub(crate) fn do_without(cluster: &Cluster, node: &Node<'_>) -> String {
    let (set, namespace) = (cluster.rack_name(&node.rack.name), &cluster.id.namespace);
    format!("kubectl delete statefulset {set} --namespace {namespace}")
}
