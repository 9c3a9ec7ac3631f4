//! Decides which Redis modules new pods get: the modules in the spec, and removed modules that are
//! still needed.
//!
//! ```text
//! the spec drops a module -> every node reports it unused -> the templates drop it -> the pods roll
//!                                        ^                                              |
//!                                        +------ a node finds a key of the module ------+
//! ```
//!
//! The first pod without the module becomes the leader, because the store with the fewest modules
//! leads. From then on the module's commands fail. If a client wrote a key of the module's type
//! just before that, the operator puts the module back into the pod templates.

use dynomite_protocol::store::{DATA_TYPES, Module, ModuleFile, Modules, log};

use super::{Node, Ring};
use crate::observed::pod_status::module_files;
use crate::reason;
use crate::spec::Cluster;
use crate::wait::Notice;

#[derive(Debug, Default)]
pub(crate) struct RingModules {
    files: Vec<ModuleFile>,
    /// For each module that is kept although the spec does not list it: the reason.
    kept: Vec<String>,
}

impl RingModules {
    pub(super) fn resolve(cluster: &Cluster, ring: &Ring<'_>) -> Self {
        let (mut files, mut kept) = (cluster.spec.modules(), Vec::new());
        let wanted: Modules = files.iter().collect();
        let specs = ring
            .all()
            .flat_map(|it| [it.template(), it.pod_spec()])
            .flatten();
        let present: Vec<ModuleFile> = specs.flat_map(module_files).collect();
        for module in Module::ALL.into_iter().filter(|it| !wanted.has(*it)) {
            if let Some(file) = present.iter().find(|it| it.module == module)
                && let Some(why) = why_kept(ring, module, wanted)
            {
                files.push(file.clone());
                kept.push(format!(
                    "spec.store.modules lacks {module}, but the stores keep it {why}"
                ));
            }
        }
        files.sort();
        Self { files, kept }
    }

    pub(crate) fn files(&self) -> &[ModuleFile] {
        &self.files
    }

    pub(crate) fn set(&self) -> Modules {
        self.files.iter().collect()
    }

    pub(crate) fn notices(&self) -> impl Iterator<Item = Notice> {
        self.kept
            .iter()
            .map(|it| Notice::informs(reason::MODULE_KEPT, it.clone()))
    }
}

fn why_kept(ring: &Ring<'_>, module: Module, wanted: Modules) -> Option<String> {
    ring.served_since?;
    if ring
        .all()
        .filter_map(Node::heard)
        .any(|it| it.module_use.needed.has(module))
    {
        if module == Module::Search {
            return Some(
                "because indexes need it. Add the module again, or drop the indexes that FT._LIST lists"
                    .to_owned(),
            );
        }
        let indexes = (module == Module::Json).then_some(", and drop the indexes ON JSON");
        let types = DATA_TYPES.iter().filter(|it| it.module == Some(module));
        let types: Vec<&str> = types.map(|it| it.name).collect();
        return Some(format!(
            "because keys need it. Add the module again, or delete the keys of type {} in all databases, which SCAN finds with its option TYPE{}",
            types.join(", "),
            indexes.unwrap_or_default()
        ));
    }
    // Add new modules before removing old ones. Otherwise a store with a new module could have the
    // fewest modules, and lead before its followers have that module.
    if ring.node_lacking(wanted).is_some() {
        return Some("until all nodes have the new modules".to_owned());
    }
    // Once a pod template has dropped the module, do not wait for every node to confirm that the
    // module is unused. Some node is always restarting during the rolling restart, and cannot
    // confirm it.
    let mut templates = ring.nodes.iter().filter_map(Node::template);
    if templates.any(|it| module_files(it).all(|it| it.module != module)) {
        return None;
    }
    let unsure = ring.all().find(|it| !it.can_spare(module))?;
    Some(format!(
        "until node {} has searched its keys and rewritten its files",
        unsure.name
    ))
}

impl Node<'_> {
    /// The modules that the node's pod loads; `None` without a pod.
    pub(crate) fn modules(&self) -> Option<Modules> {
        Some(module_files(self.pod_spec()?).map(|it| it.module).collect())
    }

    fn can_spare(&self, module: Module) -> bool {
        self.heard().is_some_and(|report| match &report.store {
            Some(store) if store.modules.has(module) => report.module_use.unused.has(module),
            Some(store) => !store.loading,
            // If the store does not start because it cannot load a module, do not wait for it to
            // confirm that the module is unused. Only a new pod can help it.
            None => log::rejects_module(&report.store_process.last_exit, ""),
        })
    }
}

impl<'a> Ring<'a> {
    /// Finds a node whose pod does not load all of these Redis modules yet.
    pub(crate) fn node_lacking(&self, modules: Modules) -> Option<&Node<'a>> {
        self.all().find(|node| {
            node.modules()
                .is_some_and(|own| !modules.without(own).is_empty())
        })
    }
}
