//! Whether the replicas of a token really run on different machines and in different zones.

use std::collections::BTreeMap;

use super::{NodeStatus, RackStatus};

/// A machine or a zone whose loss leaves a token without a majority of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedPlace {
    /// Such as `zone a`.
    pub place: String,
    /// Whether it is a Kubernetes node.
    pub is_machine: bool,
    /// The racks that have a replica there.
    pub racks: Vec<String>,
}

impl SharedPlace {
    /// Finds such a single point of failure among the racks' nodes. A shared machine is reported
    /// before a shared zone.
    pub fn find(racks: &[RackStatus]) -> Option<Self> {
        let of = |is_machine, place: fn(&NodeStatus) -> Option<&String>| {
            let mut together = BTreeMap::<_, Vec<String>>::new();
            for rack in racks {
                for (token, name) in rack
                    .nodes
                    .iter()
                    .filter_map(|it| Some((it.token, place(it)?)))
                {
                    together
                        .entry((token, name))
                        .or_default()
                        .push(rack.name.clone());
                }
            }
            let is_fatal = |count| count > 1 && 2 * count >= racks.len();
            let ((_, name), racks) = together.into_iter().find(|it| is_fatal(it.1.len()))?;
            let kind = if is_machine {
                "Kubernetes node"
            } else {
                "zone"
            };
            Some(Self {
                place: format!("{kind} {name}"),
                is_machine,
                racks,
            })
        };
        of(true, |it| it.kubernetes_node.as_ref()).or_else(|| of(false, |it| it.zone.as_ref()))
    }
}
