//! The archive of a ring's writes, and the times that it can restore.

use dynomite_protocol::store::Ability;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::{Conflict, require, rule};
use super::{DynomiteClusterSpec, StorageMedium, WriteOrder};
use crate::contract::Persistence;

/// The value of `time` that means the last moment which the archive has.
pub const TIME_LATEST: &str = "latest";

/// Archives every write, so that a restore can go back to any time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupLog {
    /// The backup store for the archive. Absent: the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub store: Option<String>,
    /// The longest interval between uploads, from 1 to 300. Losing the whole ring loses about this
    /// many seconds of writes.
    #[serde(default = "default_interval")]
    #[schemars(range(min = 1, max = 300))]
    pub interval_seconds: u32,
    /// How far back a restore can go, as in 12h or 30d.
    #[serde(default = "default_retention")]
    #[schemars(length(max = 64))]
    pub retention: String,
}

/// A period in which every moment can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreWindow {
    /// Its first whole second.
    pub from: Time,
    /// Its last whole second.
    pub until: Time,
    /// Whether the period still grows. If so, until is updated about once a minute.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
}

fn default_interval() -> u32 {
    10
}

fn default_retention() -> String {
    "7d".into()
}

/// Whether [`DynomiteClusterSpec::backup_log`] is present, in CEL.
pub(super) const HAS_LOG: &str = "has(self.backup) && has(self.backup.log)";

const CONFLICTS: &[Conflict] = &[
    Conflict {
        cel: "size(self.racks) < 2",
        is_in: |spec| spec.racks.len() < 2,
        message: "needs at least two racks, because only a follower's snapshot has a position in the log: add racks",
    },
    Conflict {
        cel: "self.storage.medium == 'None' || has(self.store.persistence) && self.store.persistence == 'none'",
        is_in: |spec| {
            spec.storage.medium == StorageMedium::None
                || spec.store.persistence == Some(Persistence::None)
        },
        message: "needs persistence, because the log is read from the volume: use storage.medium Volume, and store.persistence aof or rdb",
    },
    Conflict {
        cel: "has(self.storage.backlogSize) && isQuantity(string(self.storage.backlogSize)) && !quantity(string(self.storage.backlogSize)).isGreaterThan(quantity('0'))",
        is_in: |spec| {
            let size = spec.storage.backlog_size.as_ref();
            size.is_some_and(|it| !it.0.contains(|c| matches!(c, '1'..='9')))
        },
        message: "needs a backlog, because writes wait there for their upload: remove storage.backlogSize, or raise it",
    },
    Conflict {
        cel: "has(self.consistency.order) && self.consistency.order == 'Classical'",
        is_in: |spec| spec.consistency.order == Some(WriteOrder::Classical),
        message: "needs one order, because a classical ring has no log: set consistency.order to One",
    },
    Conflict {
        cel: "size(self.remoteDatacenters) > 0 && !has(self.home)",
        is_in: |spec| !spec.remote_datacenters.is_empty() && spec.home.is_none(),
        message: "needs a home, because datacenters without a home share no log: link the datacenters, and name their home",
    },
    Conflict {
        cel: "has(self.backup.log.store) && !self.backup.stores.exists(s, s.name == self.backup.log.store)",
        is_in: |spec| spec.backup_log_store().is_none(),
        message: "refers to an unknown store: add that store to backup.stores, or leave backup.log.store out for the first store",
    },
];

pub(super) fn constrain(spec: &mut JSONSchemaProps) {
    for Conflict { cel, message, .. } in CONFLICTS {
        let allowed = format!("!({HAS_LOG} && ({cel}))");
        require(spec, rule(allowed, format!("backup.log: {message}")));
    }
}

impl DynomiteClusterSpec {
    /// The field `backup.log`.
    pub fn backup_log(&self) -> Option<&BackupLog> {
        self.backup.as_ref()?.log.as_ref()
    }

    /// The name of the backup store for the archive.
    pub fn backup_log_store(&self) -> Option<&str> {
        let named = self.backup_log()?.store.as_deref();
        Some(&self.backup.as_ref()?.store(named)?.name)
    }

    /// The problem and the fix for each field that conflicts with `backup.log`. Empty if the kind
    /// of store cannot replay a log at all, because [`Self::missing_abilities`] rejects that case.
    pub fn backup_log_conflicts(&self) -> impl Iterator<Item = &'static str> {
        let applies = self.backup_log().is_some() && self.store.kind.has(Ability::RedisReplication);
        CONFLICTS
            .iter()
            .filter(move |it| applies && (it.is_in)(self))
            .map(|it| it.message)
    }
}
