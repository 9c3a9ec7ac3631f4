//! Tracks which replica groups have pods in a rescaled ring. A *group* is the set of replicas with
//! the same ordinal. Its ID is the token that it had first, and stays the same when a rescale
//! changes its key range. The ConfigMap with the ring's tokens lists the groups. Each `StatefulSet`
//! and volume claim has a copy of that list, so that the pods can start again if the ConfigMap is
//! lost.

use dynomite_api::Token;
use dynomite_api::annotations::{ANNOTATION_GROUPS, ANNOTATION_TOKEN};
use dynomite_protocol::ring_map::Owners;
use serde::{Deserialize, Serialize};

use crate::observed::{Observed, is_ours};
use crate::spec::{Cluster, ObjectKind};

/// The prefix of the group ID in a volume claim's annotation. Without it, an operator of an older
/// release would mistake the ID for the end of the node's key range.
const ID_PREFIX: &str = "group-";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Groups {
    /// The version of this list. It is the epoch (version number) that the ring map had when the
    /// list last changed. Among several copies of the list, the highest epoch wins.
    pub(crate) epoch: u64,
    /// The group IDs, by ordinal.
    pub(crate) ids: Vec<Token>,
    /// The groups that a rescale has emptied, which have the ordinals after `ids`. They are listed
    /// until their pods and claims are deleted.
    pub(crate) retired: Vec<Token>,
}

impl Groups {
    pub(crate) fn first(ids: &[Token]) -> Self {
        Self {
            epoch: 0,
            ids: ids.to_vec(),
            retired: Vec::new(),
        }
    }

    /// The newest list of replica groups, among `recorded` and the copies on `StatefulSet`s and
    /// volume claims. `None` if the ring was never rescaled.
    pub(crate) fn latest(
        cluster: &Cluster,
        observed: &Observed,
        recorded: Option<&Self>,
    ) -> Option<Self> {
        let sets = observed.stateful_sets.values().map(|it| &it.metadata);
        let sets = sets.filter(|it| is_ours(cluster, ObjectKind::StatefulSet, it));
        let copies = sets
            .chain(observed.claims.values().map(|it| &it.metadata))
            .filter(|it| it.deletion_timestamp.is_none())
            .filter_map(|it| {
                serde_json::from_str(it.annotations.as_ref()?.get(ANNOTATION_GROUPS)?).ok()
            });
        copies
            .filter(Self::is_valid)
            .chain(recorded.cloned())
            .max_by_key(|it| it.epoch)
    }

    pub(crate) fn annotation(&self) -> (String, String) {
        // Ignoring the error is safe, because numbers always serialise.
        (
            ANNOTATION_GROUPS.to_owned(),
            serde_json::to_string(self).unwrap_or_default(),
        )
    }

    pub(crate) fn claim_annotations(&self, id: &str) -> [(String, String); 2] {
        [
            self.annotation(),
            (
                ANNOTATION_TOKEN.to_owned(),
                format!("{ID_PREFIX}{}", id_on_claim(id)),
            ),
        ]
    }

    pub(super) fn is_valid(&self) -> bool {
        self.first_owners().is_some()
    }

    /// The assignment of key ranges before any rescale, in which each replica group's range ends at
    /// the hash that equals its ID.
    pub(crate) fn first_owners(&self) -> Option<Owners> {
        Owners::of_ids(
            self.ids
                .iter()
                .map(|id| dynomite_protocol::token::Token(id.0)),
        )
        .ok()
    }

    /// The replica groups that own a key range in `owners` but are not in this list.
    pub(crate) fn missing(&self, owners: &Owners) -> Vec<Token> {
        let named = owners.list().iter().map(|it| Token(it.group.0));
        named.filter(|id| !self.ids.contains(id)).collect()
    }
}

/// Extracts the ID of the replica group from the token annotation on a rescaled ring's volume
/// claim.
pub(crate) fn id_on_claim(text: &str) -> &str {
    text.strip_prefix(ID_PREFIX).unwrap_or(text)
}
