//! Finds the fields of a spec that conflict with `consistency.durability: Disk`.
//!
//! Both the schema's validation rules and the operator's own check are generated from one table.

use dynomite_protocol::store::Ability;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;

use super::schema::{Conflict, require, rule};
use super::{Durability, DynomiteClusterSpec, StorageMedium, WriteOrder};
use crate::contract::{ConsistencyLevel, Persistence};

/// [`DynomiteClusterSpec::is_durable`] in CEL.
pub(super) const IS_DURABLE: &str =
    "has(self.consistency.durability) && self.consistency.durability == 'Disk'";

const CONFLICTS: &[Conflict] = &[
    Conflict {
        cel: "self.consistency.write == 'DC_ONE'",
        is_in: |spec| spec.consistency.write == ConsistencyLevel::DcOne,
        message: "Disk needs quorum writes, because DC_ONE answers before a majority has a write: set consistency.write to DC_QUORUM",
    },
    Conflict {
        cel: "self.storage.medium == 'None'",
        is_in: |spec| spec.storage.medium == StorageMedium::None,
        message: "Disk needs volumes: create a ring with storage.medium Volume",
    },
    Conflict {
        cel: "has(self.store.persistence) && self.store.persistence != 'aof'",
        is_in: |spec| !matches!(spec.store.persistence, None | Some(Persistence::Aof)),
        message: "Disk needs the append-only file, because no other file has every write: set store.persistence to aof",
    },
    Conflict {
        cel: "has(self.consistency.order) && self.consistency.order == 'Classical'",
        is_in: |spec| spec.consistency.order == Some(WriteOrder::Classical),
        message: "Disk needs one order, because only its log shows which volume has every write: set consistency.order to One",
    },
    Conflict {
        cel: "has(self.home) && has(self.home.localWrites) && self.home.localWrites",
        is_in: |spec| spec.home.as_ref().is_some_and(|home| home.local_writes),
        message: "Disk excludes home.localWrites, because a local write is answered before it is on disk: remove one of the two",
    },
];

pub(super) fn constrain(spec: &mut JSONSchemaProps) {
    for Conflict { cel, message, .. } in CONFLICTS {
        let allowed = format!("!({IS_DURABLE} && {cel})");
        require(
            spec,
            rule(allowed, format!("consistency.durability: {message}")),
        );
    }
}

impl DynomiteClusterSpec {
    /// Whether a write is to be answered only when a majority has it on disk.
    pub fn is_durable(&self) -> bool {
        self.consistency.durability == Some(Durability::Disk)
    }

    /// The problem and the fix for each field that conflicts with `durability: Disk`. Empty if the
    /// kind of store has no files at all, because [`Self::missing_abilities`] rejects that case.
    pub fn durability_conflicts(&self) -> impl Iterator<Item = &'static str> {
        let applies = self.is_durable() && self.store.kind.has(Ability::Volume);
        CONFLICTS
            .iter()
            .filter(move |it| applies && (it.is_in)(self))
            .map(|it| it.message)
    }
}
