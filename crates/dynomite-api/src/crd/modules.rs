//! Defines `store.modules`, and finds the fields that conflict with it.

use dynomite_protocol::store::{Module, ModuleFile};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::{Conflict, require, rule};
use super::{DynomiteClusterSpec, WriteOrder};

/// A module that all stores load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModuleSpec {
    /// JSON, Bloom, TimeSeries or Search.
    #[schemars(length(max = 32))]
    pub name: String,
    /// Its file in the store's image. Absent: its path in the images redis and
    /// valkey/valkey-bundle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub path: Option<String>,
}

pub(super) const HAS_MODULES: &str = "has(self.store.modules) && size(self.store.modules) > 0";

const CONFLICTS: &[Conflict] = &[
    Conflict {
        cel: "has(self.consistency.order) && self.consistency.order == 'Classical'",
        is_in: |spec| spec.consistency.order == Some(WriteOrder::Classical),
        message: "modules need one order, or replicas would differ: set consistency.order to One",
    },
    Conflict {
        cel: "size(self.remoteDatacenters) > 0 && !has(self.home)",
        is_in: |spec| !spec.remote_datacenters.is_empty() && spec.home.is_none(),
        message: "modules need one order in all datacenters: link them, and name their home",
    },
    Conflict {
        cel: "has(self.home) && has(self.home.localWrites) && self.home.localWrites",
        is_in: |spec| spec.home.as_ref().is_some_and(|home| home.local_writes),
        message: "modules exclude home.localWrites, which knows only Redis' own types: remove one of the two",
    },
];

const HAS_SEARCH: &str =
    "has(self.store.modules) && self.store.modules.exists(m, m.name == 'Search')";

const SEARCH_CONFLICTS: &[Conflict] = &[
    Conflict {
        cel: "self.nodesPerRack > 1",
        is_in: |spec| spec.nodes_per_rack > 1,
        message: "Search needs all keys on one node: set nodesPerRack to 1",
    },
    Conflict {
        cel: "['search-on-oom', 'search-on-timeout', 'aof-use-rdb-preamble'].exists(key, dyn(self.store).?settings[?key].hasValue())",
        is_in: |spec| {
            let mut fixed = Module::Search.settings().iter();
            fixed.any(|(name, _)| {
                let mut given = spec.store.settings.entries();
                given.any(|(it, _)| it.eq_ignore_ascii_case(name))
            })
        },
        message: "with Search, the operator sets search-on-oom, search-on-timeout and aof-use-rdb-preamble, so that no answer is partial: remove them from store.settings",
    },
];

pub(super) fn constrain(schema: &mut JSONSchemaProps, path: &str) {
    match path {
        ".spec" => {
            for (applies, conflicts) in [(HAS_MODULES, CONFLICTS), (HAS_SEARCH, SEARCH_CONFLICTS)] {
                for Conflict { cel, message, .. } in conflicts {
                    let allowed = format!("!({applies} && {cel})");
                    require(schema, rule(allowed, format!("store.modules: {message}")));
                }
            }
        }
        ".spec.store.modules" => {
            let once = "self.all(m, self.exists_one(o, o.name == m.name))";
            require(schema, rule(once, "name each module once"));
        }
        ".spec.store.modules[].name" => {
            let names = Module::ALL.map(Module::name);
            require(schema, rule(format!("self in {names:?}"), Module::NO_OTHER));
        }
        _ => {}
    }
}

impl DynomiteClusterSpec {
    /// The modules with a valid name, each once and in a fixed order.
    pub fn modules(&self) -> Vec<ModuleFile> {
        let file = |module: Module| {
            let named = self
                .store
                .modules
                .iter()
                .find(|it| it.name == module.name())?;
            let path = named.path.clone();
            Some(ModuleFile { module, path })
        };
        Module::ALL.into_iter().filter_map(file).collect()
    }

    /// An error message for each unknown module, and each field that conflicts with modules.
    pub fn module_conflicts(&self) -> impl Iterator<Item = &'static str> {
        let modules = &self.store.modules;
        let names = modules
            .iter()
            .filter_map(|it| it.name.parse::<Module>().err());
        let has_search = modules.iter().any(|it| it.name == Module::Search.name());
        let conflicts = CONFLICTS
            .iter()
            .chain(SEARCH_CONFLICTS.iter().filter(move |_| has_search))
            .filter(|it| !modules.is_empty() && (it.is_in)(self));
        names.chain(conflicts.map(|it| it.message))
    }
}
