//! Rejects the fields of a spec that its kind of store does not support, and sets the defaults of
//! that kind.
//!
//! Both the schema's validation rules and the operator's own check are generated from one table.
//! The operator's check catches a resource that was admitted under an older schema.

use dynomite_protocol::store::{Ability, StoreKind};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;

use super::backup_log::HAS_LOG;
use super::durability::IS_DURABLE;
use super::modules::HAS_MODULES;
use super::schema::{require, rule};
use super::{DynomiteClusterSpec, StorageMedium, StorageSpec, WriteOrder};
use crate::contract::Persistence;

/// The default `store.image` that rings of all kinds have stored if they were created before 0.7.
const EARLIER_DEFAULT_IMAGE: &str = "docker.io/valkey/valkey:8";

/// A setting of the spec that works only if the store has a certain ability.
struct Demand {
    field: &'static str,
    ability: Ability,
    /// Whether the spec has this setting, in CEL.
    cel: &'static str,
    is_made: fn(&DynomiteClusterSpec) -> bool,
    remedy: &'static str,
}

const REMOVE: &str = "remove this field";

const DEMANDS: &[Demand] = &[
    Demand {
        field: "consistency.order",
        ability: Ability::OneOrder,
        cel: "has(self.consistency.order) && self.consistency.order == 'One'",
        is_made: |spec| spec.consistency.order == Some(WriteOrder::One),
        remedy: REMOVE,
    },
    Demand {
        field: "consistency.order",
        ability: Ability::ClassicalRing,
        cel: "has(self.consistency.order) && self.consistency.order == 'Classical'",
        is_made: |spec| spec.consistency.order == Some(WriteOrder::Classical),
        remedy: REMOVE,
    },
    Demand {
        field: "consistency.durability",
        ability: Ability::Volume,
        cel: IS_DURABLE,
        is_made: DynomiteClusterSpec::asks_for_disk,
        remedy: REMOVE,
    },
    Demand {
        field: "storage.backlogSize",
        ability: Ability::OneOrder,
        cel: "has(self.storage.backlogSize)",
        is_made: |spec| spec.storage.backlog_size.is_some(),
        remedy: REMOVE,
    },
    Demand {
        field: "storage.medium",
        ability: Ability::MemoryOnly,
        cel: "self.storage.medium == 'None'",
        is_made: |spec| spec.storage.medium == StorageMedium::None,
        remedy: REMOVE,
    },
    Demand {
        field: "storage",
        ability: Ability::Volume,
        cel: "has(self.storage.className) || string(self.storage.size) != '10Gi'",
        is_made: |spec| {
            spec.storage.class_name.is_some() || spec.storage.size != StorageSpec::default().size
        },
        remedy: "remove size and className",
    },
    Demand {
        field: "store.persistence",
        ability: Ability::MemoryOnly,
        cel: "has(self.store.persistence) && self.store.persistence == 'none'",
        is_made: |spec| spec.store.persistence == Some(Persistence::None),
        remedy: REMOVE,
    },
    Demand {
        field: "store.persistence",
        ability: Ability::PeriodicSaves,
        cel: "has(self.store.persistence) && self.store.persistence == 'rdb'",
        is_made: |spec| spec.store.persistence == Some(Persistence::Rdb),
        remedy: REMOVE,
    },
    Demand {
        field: "store.persistence",
        ability: Ability::Volume,
        cel: "has(self.store.persistence) && self.store.persistence == 'aof'",
        is_made: |spec| spec.store.persistence == Some(Persistence::Aof),
        remedy: REMOVE,
    },
    Demand {
        field: "store.modules",
        ability: Ability::Modules,
        cel: HAS_MODULES,
        is_made: |spec| !spec.store.modules.is_empty(),
        remedy: REMOVE,
    },
    Demand {
        field: "hibernated",
        ability: Ability::Volume,
        cel: "has(self.hibernated) && self.hibernated",
        is_made: |spec| spec.hibernated,
        remedy: "delete the ring, and create it again when you need it",
    },
    Demand {
        field: "backup",
        ability: Ability::Backups,
        cel: "has(self.backup)",
        is_made: |spec| spec.backup.is_some(),
        remedy: REMOVE,
    },
    Demand {
        field: "backup.log",
        ability: Ability::RedisReplication,
        cel: HAS_LOG,
        is_made: |spec| spec.backup_log().is_some(),
        remedy: "remove this field, because the archive is replayed through that protocol",
    },
    Demand {
        field: "bootstrap",
        ability: Ability::Backups,
        cel: "has(self.bootstrap)",
        is_made: |spec| spec.bootstrap.is_some(),
        remedy: REMOVE,
    },
    Demand {
        field: "refresh",
        ability: Ability::Backups,
        cel: "has(self.refresh)",
        is_made: |spec| spec.refresh.is_some(),
        remedy: REMOVE,
    },
    Demand {
        field: "access",
        ability: Ability::Passwords,
        cel: "has(self.access) && (has(self.access.passwordSecret) || has(self.access.users) && size(self.access.users) > 0 || self.access.?passwordRequired.orValue(!has(self.tls) || !has(self.tls.clientCertificates) || !self.tls.clientCertificates.?required.orValue(true)))",
        is_made: relies_on_passwords,
        remedy: "close the ring with tls.clientCertificates, or open it with passwordRequired false, and give neither passwordSecret nor users",
    },
    Demand {
        field: "remoteDatacenters",
        ability: Ability::Datacenters,
        cel: "size(self.remoteDatacenters) > 0",
        is_made: |spec| !spec.remote_datacenters.is_empty(),
        remedy: "run a separate ring in each datacenter",
    },
    Demand {
        field: "home",
        ability: Ability::Datacenters,
        cel: "has(self.home)",
        is_made: |spec| spec.home.is_some(),
        remedy: REMOVE,
    },
    Demand {
        field: "home.localWrites",
        ability: Ability::LocalWrites,
        cel: "has(self.home) && has(self.home.localWrites) && self.home.localWrites",
        is_made: |spec| spec.home.as_ref().is_some_and(|home| home.local_writes),
        remedy: REMOVE,
    },
    Demand {
        field: "gateway",
        ability: Ability::Datacenters,
        cel: "has(self.gateway)",
        is_made: |spec| spec.gateway.is_some(),
        remedy: REMOVE,
    },
    Demand {
        field: "remoteDatacenters",
        ability: Ability::ClassicalRing,
        cel: "size(self.remoteDatacenters) > 0 && !has(self.home)",
        is_made: |spec| !spec.remote_datacenters.is_empty() && spec.home.is_none(),
        remedy: "link the datacenters, and name their home",
    },
    Demand {
        field: "tls.netflix",
        ability: Ability::NetflixEngine,
        cel: "has(self.tls) && has(self.tls.netflix)",
        is_made: |spec| spec.tls.as_ref().is_some_and(|tls| tls.netflix.is_some()),
        remedy: REMOVE,
    },
    Demand {
        field: "nodesPerRack",
        ability: Ability::Resharding,
        cel: "self.nodesPerRack != oldSelf.nodesPerRack",
        // Report no violation here, because the operator refuses the rescale elsewhere and still
        // heals the ring.
        is_made: |_| false,
        remedy: "keep the number and give the nodes more memory or disk, or create a second ring",
    },
];

/// Whether the spec needs a store that supports passwords. It does not if `access` only sets bearer
/// tokens, and either says so or leaves the login to client certificates.
fn relies_on_passwords(spec: &DynomiteClusterSpec) -> bool {
    let certificates = spec
        .tls
        .as_ref()
        .and_then(|tls| tls.client_certificates.as_ref());
    let has_certificates = certificates.is_some_and(|it| it.required != Some(false));
    spec.access.as_ref().is_some_and(|access| {
        access.password_secret.is_some()
            || !access.users.is_empty()
            || access.password_required.unwrap_or(!has_certificates)
    })
}

/// The settings that a kind of store does not support, each with its error message.
fn refusals(kind: StoreKind) -> impl Iterator<Item = (&'static Demand, String)> {
    DEMANDS.iter().filter_map(move |demand| {
        let missing = kind.require(demand.ability).err()?;
        Some((demand, format!("{missing}: {}", demand.remedy)))
    })
}

pub(super) fn constrain(spec: &mut JSONSchemaProps) {
    for kind in StoreKind::ALL {
        for (Demand { field, cel, .. }, message) in refusals(kind) {
            let allowed = format!("self.store.kind != '{kind}' || !({cel})");
            require(spec, rule(allowed, format!("{field}: {message}")));
        }
        if let Some(least) = kind.program().least_memory_mib {
            let limit = "string(self.store.resources.limits['memory'])";
            let allowed = format!(
                "self.store.kind != '{kind}' || !has(self.store.resources) || !has(self.store.resources.limits) || !('memory' in self.store.resources.limits) || {limit} == '0' || !isQuantity({limit}) || !quantity({limit}).isLessThan(quantity('{least}Mi'))"
            );
            let message = format!(
                "store.resources.limits.memory is too low for {kind}: give at least {least}Mi"
            );
            require(spec, rule(allowed, message));
        }
    }
}

impl DynomiteClusterSpec {
    /// Each field that the kind of store does not support, with the problem and the fix.
    pub fn missing_abilities(&self) -> impl Iterator<Item = (&'static str, String)> {
        refusals(self.store.kind)
            .filter(|(demand, _)| (demand.is_made)(self))
            .map(|(demand, message)| (demand.field, message))
    }

    /// The spec with the defaults of its kind of store. The API server always fills in those of
    /// Redis, because a default cannot depend on another field.
    #[must_use]
    pub fn with_defaults_of_kind(mut self) -> Self {
        let kind = self.store.kind;
        let redis = StoreKind::default();
        let defaults = [redis.program().image, EARLIER_DEFAULT_IMAGE];
        if kind != redis && defaults.contains(&self.store.image.as_str()) {
            kind.program().image.clone_into(&mut self.store.image);
        }
        if !kind.has(Ability::Volume) {
            self.storage.medium = StorageMedium::None;
        }
        if !kind.has(Ability::OneOrder) {
            self.consistency.order.get_or_insert(WriteOrder::Classical);
        }
        self.compare.enabled &= kind.has(Ability::Comparison);
        self
    }
}
