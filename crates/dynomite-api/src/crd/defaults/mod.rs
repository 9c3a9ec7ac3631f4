//! Decides what an absent safety setting means: the safe value, unless the user has chosen
//! something that excludes it.
//!
//! The schema has none of these defaults. The API server would write them into every stored ring at
//! once, where they would look like choices.
//!
//! - This file resolves the consistency levels, the durability and the recovery.
//! - `access` resolves the password and TLS.

mod access;
#[cfg(test)]
mod tests;

use dynomite_protocol::store::{Ability, StoreKind};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::durability::{FEW_RACKS, WRITES_LOCALLY};
use super::schema::{require, rule_for_new};
use super::{Afterwards, Durability, DynomiteClusterSpec, StorageMedium};
use crate::contract::{ConsistencyLevel, Persistence};

pub use access::{PastAccess, ResolvedAccess};

/// What the defaults depend on besides the spec. The default value describes a new ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RingFacts {
    /// The pods are of release 0.6, and nobody has approved their upgrade. So the defaults that
    /// would change the ring do not apply yet.
    pub awaits_upgrade: bool,
    /// A node runs an engine without a log.
    pub has_netflix_engine: bool,
    /// Another datacenter has become the home, although the spec still names this one.
    pub is_deposed: bool,
    /// The password and TLS that the ring has had.
    pub access: PastAccess,
}

/// The consistency and recovery settings that apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EffectiveStatus {
    /// The level of reads.
    pub read: ConsistencyLevel,
    /// The level of writes.
    pub write: ConsistencyLevel,
    /// The durability. The condition `Durable` says whether Disk holds yet.
    pub durability: Durability,
    /// Whether the stores sync each write: with Disk, and by default in a single rack.
    pub syncs: bool,
    /// The action after recovery.waitSeconds.
    pub afterwards: Afterwards,
    /// Whether a node runs Netflix's engine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub netflix_engine: bool,
    /// Why these settings apply.
    pub why: String,
}

/// Adds the rules that demand a choice from new rings and entries, where no default is safe.
pub(super) fn constrain(spec: &mut JSONSchemaProps) {
    require(
        spec,
        rule_for_new(
            "has(self.home) || self.remoteDatacenters.all(d, d.?acceptMissedWrites.orValue(false) || oldSelf.hasValue() && !has(oldSelf.value().home) && oldSelf.value().remoteDatacenters.exists(o, o.name == d.name))",
            "remoteDatacenters: without a home, the other datacenter misses writes for good at each of its restarts: link the rings with `kubectl dynomite join`, or set acceptMissedWrites to true in the entry",
        ),
    );
    for kind in StoreKind::ALL {
        if !kind.has(Ability::Passwords) {
            let allowed = format!(
                "oldSelf.hasValue() || self.store.kind != '{kind}' || !self.?access.?passwordRequired.orValue(true) || has(self.tls) && has(self.tls.clientCertificates) && (has(self.tls.clientCertificates.required) || self.tls.?clients.orValue('required') == 'required')"
            );
            require(spec, rule_for_new(allowed, access::no_login(kind)));
        }
    }
}

impl DynomiteClusterSpec {
    /// Resolves the consistency levels, the durability and the recovery.
    pub fn effective(&self, facts: &RingFacts) -> EffectiveStatus {
        // The API server refuses two racks without levels. If such a spec is stored anyway, a
        // quorum would stop the ring at its first failure.
        let absent = match self.racks.len() {
            2 => ConsistencyLevel::DcOne,
            _ => ConsistencyLevel::DcQuorum,
        };
        let write = self.consistency.write.unwrap_or(absent);
        let (durability, syncs, why) = self.durability(facts);
        let (afterwards, note) = self.afterwards(write, durability);
        let why = [why].into_iter().chain(note).chain(self.kept_open(facts));
        EffectiveStatus {
            read: self.consistency.read.unwrap_or(absent),
            write,
            durability,
            syncs,
            afterwards,
            netflix_engine: facts.has_netflix_engine,
            why: why.collect::<Vec<_>>().join("; "),
        }
    }

    /// The durability, whether the stores sync each write, and why.
    fn durability(&self, facts: &RingFacts) -> (Durability, bool, String) {
        let memory = |cause: &str| {
            let why = format!("durability is Memory, because {cause}");
            (Durability::Memory, false, why)
        };
        if facts.is_deposed && self.home.as_ref().is_some_and(|it| it.local_writes) {
            return memory(WRITES_LOCALLY);
        }
        if let Some(chosen) = self.consistency.durability {
            let why = format!("durability is {chosen:?}, as the spec says");
            return (chosen, chosen == Durability::Disk, why);
        }
        match self.causes_of_memory().next() {
            Some(cause) if cause != FEW_RACKS || self.racks.len() > 1 => memory(&cause),
            _ if facts.has_netflix_engine => memory("a node runs Netflix's engine"),
            _ if facts.awaits_upgrade => memory("the upgrade of the pods is not approved yet"),
            Some(_) => {
                let why = "durability is Memory, because the ring has one rack, but its stores sync each write";
                (Durability::Memory, true, why.to_owned())
            }
            None => (
                Durability::Disk,
                true,
                "durability is Disk by default".to_owned(),
            ),
        }
    }

    /// The action after the wait for a missing replica, with a note if a user may not expect it.
    fn afterwards(
        &self,
        write: ConsistencyLevel,
        durability: Durability,
    ) -> (Afterwards, Option<String>) {
        let has_files = self.store.kind.has(Ability::Volume)
            && self.storage.medium == StorageMedium::Volume
            && self.store.persistence != Some(Persistence::None);
        let serve = |cause: &str| {
            let note = format!("recovery.afterwards is Serve, because {cause}");
            (Afterwards::Serve, Some(note))
        };
        match self.recovery.afterwards {
            Some(Afterwards::Serve) if durability == Durability::Disk => {
                let note = "recovery.afterwards Serve has no effect with Disk";
                (Afterwards::Ask, Some(note.to_owned()))
            }
            Some(chosen) => (chosen, None),
            None if !has_files => serve("the stores keep no files"),
            None if write == ConsistencyLevel::DcOne => serve("writes need only one replica"),
            None => (Afterwards::Ask, None),
        }
    }
}
