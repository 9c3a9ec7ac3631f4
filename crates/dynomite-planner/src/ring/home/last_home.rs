//! Finds the home that was last in force, and holds back a ring that was created again without
//! `spec.home`. That ring would otherwise accept writes as a second primary.

use dynomite_api::contract::Epoch;

use super::data;
use crate::observed::Observed;
use crate::reason;
use crate::ring::provenance::{self, LastHome};
use crate::ring::{Ring, recreated_ring};
use crate::spec::Cluster;
use crate::wait::Notice;

/// The home that was last in force for the ring's data. A ring that was created again has no status,
/// and continues with the home of the earlier ring.
pub(super) fn find(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> Option<LastHome> {
    let inherited = || ring.served_since.and(remembered(cluster, observed, ring));
    let status = cluster.status_home.as_ref();
    status.map(LastHome::from).or_else(inherited)
}

/// Why a ring must not start: it shared a home with another datacenter, and its spec names none.
pub(crate) fn missing(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> Option<Notice> {
    if cluster.spec.home.is_some() {
        return None;
    }
    let last = remembered(cluster, observed, ring)?;
    let home = match last.datacenter.as_str() {
        "" => "another datacenter",
        name => name,
    };
    let message = format!(
        "spec.home is missing, but this ring was linked to other datacenters, and its home was {home} in epoch {}. The ring does not start, because it would accept writes as a second primary. Put spec.home and spec.remoteDatacenters back into the manifest, or link the rings again with `kubectl dynomite join`. To run this ring alone, see docs/runbooks/datacenters.md",
        last.epoch.max(1)
    );
    Some(Notice::asks_person(reason::HOME_MISSING, message))
}

fn remembered(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> Option<LastHome> {
    provenance::home(cluster, observed).or_else(|| in_logs(cluster, observed, ring))
}

/// The other datacenter that wrote the nodes' logs under an earlier `DynomiteCluster`. Only the logs
/// show the home of a ring that was hibernated, paused or deleted before the operator recorded it.
fn in_logs(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> Option<LastHome> {
    let tokens = ring.tokens.by_ordinal.iter();
    let epochs = tokens.flat_map(|token| data::epochs_in_logs(ring, *token));
    let is_foreign = |it: &Epoch| it.home != cluster.datacenter_id();
    let epoch = epochs.max().filter(is_foreign)?;
    (recreated_ring::has_served_itself(cluster, observed) != Some(true)).then(|| LastHome {
        datacenter: cluster.remote_name(epoch.home).unwrap_or("").to_owned(),
        epoch: epoch.number,
        lacks_data: false,
    })
}
