//! The groups that have pods. A *group* is the set of replicas with the same ordinal. Its ID is its
//! first token, and stays the same when a rescale changes its key range. The token record lists the
//! groups. Each `StatefulSet` and claim has a copy of the list, so that the pods can start again if
//! the record is lost.

use dynomite_api::Token;
use dynomite_api::annotations::{ANNOTATION_GROUPS, ANNOTATION_TOKEN};
use dynomite_protocol::ring_map::Owners;
use serde::{Deserialize, Serialize};

use crate::observed::{Observed, is_ours};
use crate::spec::{Cluster, ObjectKind};

/// The prefix of the group ID in a claim's annotation. Without it, older operators would mistake
/// the ID for the end of a range.
const ID_PREFIX: &str = "group-";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Groups {
    /// The epoch of the ring map in which these groups began. Among several copies, the highest
    /// epoch wins.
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

    /// The latest of the recorded groups and their copies; `None` if the ring was never rescaled.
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
        // Numbers always serialise.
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

    /// The initial ring map, in which each range ends at its group's ID.
    pub(crate) fn first_owners(&self) -> Option<Owners> {
        Owners::of_ids(
            self.ids
                .iter()
                .map(|id| dynomite_protocol::token::Token(id.0)),
        )
        .ok()
    }

    /// The groups that own a range in `owners` but are not in this list.
    pub(crate) fn missing(&self, owners: &Owners) -> Vec<Token> {
        let named = owners.list().iter().map(|it| Token(it.group.0));
        named.filter(|id| !self.ids.contains(id)).collect()
    }
}

/// The group ID in the token annotation of a rescaled ring's claim.
pub(crate) fn id_on_claim(text: &str) -> &str {
    text.strip_prefix(ID_PREFIX).unwrap_or(text)
}
