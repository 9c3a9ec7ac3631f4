//! Keeps a ring's *provenance*: the home that ordered its writes, and the restores that replaced its
//! data. Both must be known after the `DynomiteCluster` or a `DynomiteRestore` was created again.
//!
//! The token record owns the provenance. Each volume claim has a copy, which is read only if the
//! token record is lost.

pub(crate) mod restores;

use dynomite_api::annotations::{ANNOTATION_PROVENANCE, LABEL_RACK};
use dynomite_api::crd::HomeStatus;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::{recreated_ring, tokens};
use crate::observed::Observed;
use crate::spec::Cluster;
use restores::PastRestore;

/// The key of the provenance in the token record.
pub(crate) const PROVENANCE_KEY: &str = "provenance.json";
const FORMAT: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
struct Provenance {
    format: u32,
    /// The `DynomiteCluster` that wrote this text.
    uid: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    home: Option<LastHome>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    restores: Vec<PastRestore>,
}

/// The part of `status.home` that must outlive the `DynomiteCluster`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LastHome {
    /// Empty if the home's name is unknown.
    pub(crate) datacenter: String,
    pub(crate) epoch: u16,
    pub(crate) lacks_data: bool,
}

impl From<&HomeStatus> for LastHome {
    fn from(status: &HomeStatus) -> Self {
        Self {
            datacenter: status.datacenter.clone(),
            epoch: status.epoch,
            lacks_data: status.lacks_data,
        }
    }
}

/// The text to store now; `None` if there is nothing to store. An error says why the stored text
/// cannot be read.
pub(super) fn text(cluster: &Cluster, observed: &Observed) -> Result<Option<String>, String> {
    let stored = stored(cluster, observed)?;
    let next = Provenance {
        format: FORMAT,
        uid: cluster.id.uid.clone(),
        home: next_home(cluster, observed, stored.home),
        restores: restores::updated(cluster, observed, stored.restores),
    };
    let has_content = next.home.is_some() || !next.restores.is_empty();
    Ok(serde_json::to_string(&next).ok().filter(|_| has_content))
}

/// The home that this ring, or an earlier ring of this name, shared with another datacenter.
pub(super) fn home(cluster: &Cluster, observed: &Observed) -> Option<LastHome> {
    stored(cluster, observed).ok()?.home
}

/// Copies the home from the status, and not from the spec, because the API server lets a user remove
/// `spec.home` until the status has a home.
fn next_home(cluster: &Cluster, observed: &Observed, stored: Option<LastHome>) -> Option<LastHome> {
    let Some(status) = &cluster.status_home else {
        return stored;
    };
    let spec = &cluster.spec;
    let is_alone = status.datacenter == spec.datacenter && spec.remote_datacenters.is_empty();
    let has_served = stored.is_some() || recreated_ring::served_since(cluster, observed).is_some();
    (has_served && !is_alone).then(|| status.into())
}

fn stored(cluster: &Cluster, observed: &Observed) -> Result<Provenance, String> {
    if !tokens::has_record(cluster, observed) {
        return Ok(from_claims(cluster, observed));
    }
    let text = tokens::entry(cluster, observed, PROVENANCE_KEY);
    let mut stored = text.map(read).transpose()?.unwrap_or_default();
    // The home stays even without the earlier data, because the other datacenters still exist.
    if stored.uid != cluster.id.uid && !recreated_ring::has_earlier_data(cluster, observed) {
        stored.restores.clear();
    }
    Ok(stored)
}

/// Merges the copies on the volume claims. The claims of removed racks are skipped, because the
/// operator does not update their copies.
fn from_claims(cluster: &Cluster, observed: &Observed) -> Provenance {
    let is_in_use = |claim: &&PersistentVolumeClaim| {
        let rack = claim.labels().get(LABEL_RACK);
        claim.metadata.deletion_timestamp.is_none()
            && cluster.racks.iter().any(|it| Some(&it.name) == rack)
    };
    let claims = observed.claims.values().filter(is_in_use);
    let copies = claims.filter_map(|it| read(it.annotations().get(ANNOTATION_PROVENANCE)?).ok());
    let mut merged = Provenance::default();
    for copy in copies {
        let homes = merged.home.take().into_iter().chain(copy.home);
        merged.home = homes.max_by_key(|it| it.epoch);
        for restore in copy.restores {
            if !merged.restores.contains(&restore) {
                merged.restores.push(restore);
            }
        }
    }
    merged
}

fn read(text: &str) -> Result<Provenance, String> {
    match serde_json::from_str::<Provenance>(text) {
        Ok(read) if read.format == FORMAT => Ok(read),
        Ok(read) => Err(format!(
            "a later release wrote {PROVENANCE_KEY} in format {}",
            read.format
        )),
        Err(error) => Err(format!("{PROVENANCE_KEY}: {error}")),
    }
}

#[cfg(test)]
mod tests;
