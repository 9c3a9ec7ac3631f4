//! Finds the fields of a spec that conflict with `consistency.durability: Disk`.
//!
//! One table gives the schema's validation rules, the operator's own check, and the cases in which
//! an absent durability means `Memory`.

use dynomite_protocol::store::{Ability, StoreKind};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;

use super::schema::{Conflict, require, rule, rule_for_new};
use super::{Durability, DynomiteClusterSpec, StorageMedium, WriteOrder};
use crate::contract::{ConsistencyLevel, Persistence};

/// [`DynomiteClusterSpec::asks_for_disk`] in CEL.
pub(super) const IS_DURABLE: &str =
    "has(self.consistency.durability) && self.consistency.durability == 'Disk'";

/// The cause of `Memory` in a ring that acknowledges local writes.
pub(super) const WRITES_LOCALLY: &str = "the ring follows a home with home.localWrites";
/// The cause of `Memory` in a ring that has too few racks, and no other conflict.
pub(super) const FEW_RACKS: &str = "the ring has fewer than three racks";

/// Each conflict, after its cause as the status names it.
const CONFLICTS: &[(&str, Conflict)] = &[
    (
        "consistency.write is DC_ONE",
        Conflict {
            cel: "has(self.consistency.write) && self.consistency.write == 'DC_ONE'",
            is_in: |spec| spec.consistency.write == Some(ConsistencyLevel::DcOne),
            message: "Disk needs quorum writes, because DC_ONE answers before a majority has a write: set consistency.write to DC_QUORUM",
        },
    ),
    (
        "the ring has no volumes",
        Conflict {
            cel: "self.storage.medium == 'None'",
            is_in: |spec| spec.storage.medium == StorageMedium::None,
            message: "Disk needs volumes: create a ring with storage.medium Volume",
        },
    ),
    (
        "store.persistence is not aof",
        Conflict {
            cel: "has(self.store.persistence) && self.store.persistence != 'aof'",
            is_in: |spec| !matches!(spec.store.persistence, None | Some(Persistence::Aof)),
            message: "Disk needs the append-only file, because no other file has every write: set store.persistence to aof",
        },
    ),
    (
        "consistency.order is Classical",
        Conflict {
            cel: "has(self.consistency.order) && self.consistency.order == 'Classical'",
            is_in: |spec| spec.consistency.order == Some(WriteOrder::Classical),
            message: "Disk needs one order, because only its log shows which volume has every write: set consistency.order to One",
        },
    ),
    (
        WRITES_LOCALLY,
        Conflict {
            cel: "has(self.home) && has(self.home.localWrites) && self.home.localWrites && self.home.datacenter != self.datacenter",
            is_in: |spec| {
                let mut home = spec.home.iter();
                home.any(|it| it.local_writes && it.datacenter != spec.datacenter)
            },
            message: "Disk excludes home.localWrites in a following ring, because a local write is answered before it is on disk: remove one of the two",
        },
    ),
    (
        FEW_RACKS,
        Conflict {
            cel: "size(self.racks) < 3",
            is_in: |spec| spec.racks.len() < 3,
            message: "Disk needs at least three racks, so that a write outlives a volume: add racks, or remove the field",
        },
    ),
];

pub(super) fn constrain(spec: &mut JSONSchemaProps) {
    for (_, Conflict { cel, message, .. }) in CONFLICTS {
        let allowed = format!("!({IS_DURABLE} && {cel})");
        require(
            spec,
            rule(allowed, format!("consistency.durability: {message}")),
        );
    }
    // A stored `Serve` stays valid, because release 0.6 wrote it into every ring.
    let allowed = format!(
        "!({IS_DURABLE}) || self.recovery.?afterwards.orValue('') != 'Serve' || oldSelf.?recovery.?afterwards.orValue('') == 'Serve'"
    );
    let message = "consistency.durability: Disk excludes recovery.afterwards Serve, because no timeout may discard its writes: remove one of the two";
    require(spec, rule_for_new(allowed, message));
}

/// The value that `Disk` needs for a setting of the store, and why. `None` if `value` will do.
pub fn value_for_disk(
    kind: StoreKind,
    name: &str,
    value: &str,
) -> Option<(&'static str, &'static str)> {
    let (name, value) = (name.to_ascii_lowercase(), value.to_ascii_lowercase());
    let (wanted, why) = match name.as_str() {
        "aof-load-truncated" => ("yes", "a store must load a file that a power cut has torn"),
        "maxmemory-policy" if !value.starts_with("volatile-") => (
            "noeviction",
            "the store would evict acknowledged writes, and its position in the log",
        ),
        _ => (
            kind.sync_settings().iter().find(|it| it.0 == name)?.1,
            "the store must sync before it answers",
        ),
    };
    (value != wanted).then_some((wanted, why))
}

/// Whether a store would take this value for one of the settings that `Disk` concerns. A typo is no
/// choice, so it must not cost a ring its durability.
fn is_choice(value: &str) -> bool {
    let choices = [
        "yes",
        "no",
        "everysec",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-lrm",
        "allkeys-random",
    ];
    choices.iter().any(|it| it.eq_ignore_ascii_case(value))
}

impl DynomiteClusterSpec {
    /// Whether the spec itself says `durability: Disk`.
    pub(super) fn asks_for_disk(&self) -> bool {
        self.consistency.durability == Some(Durability::Disk)
    }

    /// The problem and the fix for each field that conflicts with an explicit `durability: Disk`.
    /// Empty if the kind of store has no files at all, because [`Self::missing_abilities`] rejects
    /// that case.
    pub fn durability_conflicts(&self) -> impl Iterator<Item = &'static str> {
        let applies = self.asks_for_disk() && self.store.kind.has(Ability::Volume);
        CONFLICTS
            .iter()
            .filter(move |(_, it)| applies && (it.is_in)(self))
            .map(|(_, it)| it.message)
    }

    /// The choices in the spec that make an absent durability `Memory`. [`FEW_RACKS`] comes last.
    pub(super) fn causes_of_memory(&self) -> impl Iterator<Item = String> {
        let kind = self.store.kind;
        let of_kind = (!kind.has(Ability::Volume)).then(|| format!("{kind} has no files"));
        let settings = self.store.settings.texts().into_iter();
        let settings = settings
            .filter(move |(name, value)| {
                is_choice(value) && value_for_disk(kind, name, value).is_some()
            })
            .map(|(name, value)| format!("store.settings has {name} {value}"));
        let fields = CONFLICTS.iter().filter(|(_, it)| (it.is_in)(self));
        let fields = fields.map(|(cause, _)| (*cause).to_owned());
        of_kind.into_iter().chain(settings).chain(fields)
    }
}
