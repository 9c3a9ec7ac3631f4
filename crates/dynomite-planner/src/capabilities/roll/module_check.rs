//! Checks that the ring and a changed store image support the Redis modules in the spec.

use dynomite_api::annotations::ANNOTATION_UPDATE_IMAGES;
use dynomite_protocol::store::{Module, ModuleFile, Release, log};
use k8s_openapi::api::core::v1::Pod;

use crate::objects::module_trials;
use crate::observed::pod_status;
use crate::plan::Pass;
use crate::ring::{Feature, Ring, home};

/// The shortest length in bytes to which the kubelet may truncate a container's termination log.
/// All containers of a pod share 12 KiB, and this assumes twelve containers.
const SHORTEST_CUT: usize = 1024;

/// Why the ring cannot get the Redis modules in the spec, even if the image has them.
pub(super) fn obstacle(pass: &Pass<'_>) -> Option<String> {
    let (cluster, ring) = (pass.cluster, pass.ring);
    let has_search = ring.modules.set().has(Module::Search);
    let feature = if has_search {
        Feature::Search
    } else {
        Feature::Modules
    };
    let earlier = ring
        .node_without(feature)
        .filter(|_| !ring.modules.files().is_empty());
    let remedy = match &cluster.spec.dynomite.image {
        Some(_) => Some(
            "Remove spec.dynomite.image, or upgrade the nodes before you name a module".to_owned(),
        ),
        None if cluster.approves_upgrade() => None,
        None => {
            let command =
                cluster.annotate_command(ANNOTATION_UPDATE_IMAGES, &cluster.defaults.sidecar_image);
            Some(format!("Approve its upgrade: `{command}`"))
        }
    };
    if let Some((node, remedy)) = earlier.zip(remedy) {
        return Some(format!(
            "node {} is too old for spec.store.modules. {remedy}",
            node.name
        ));
    }
    if has_search && let Some(why) = obstacle_to_search(ring) {
        return Some(why);
    }
    let risk = home::stores::risk_of_modules(cluster, ring).filter(|_| !cluster.skips_checks())?;
    Some(format!(
        "after this change of spec.store.modules, {risk}. To accept the risk instead: `{}`",
        cluster.skip_checks_command()
    ))
}

/// Why the ring cannot get the module Search although its spec allows it. It may still have several
/// nodes per rack, keys outside database 0, or writes that are acknowledged outside the home
/// datacenter.
fn obstacle_to_search(ring: &Ring<'_>) -> Option<String> {
    ring.node_lacking([Module::Search].into_iter().collect())?;
    if ring.tokens.by_ordinal.len() > 1 {
        return Some(
            "Search needs all keys on one node: take it out of spec.store.modules until each rack has shrunk to one node"
                .to_owned(),
        );
    }
    ring.all().find_map(|node| {
        let name = &node.name;
        let keys = node.heard()?.store.as_ref()?.other_keys;
        let home = node.engine().and_then(|it| it.order.as_ref()?.home.as_ref());
        let local = home.and_then(|it| it.local_writes.as_ref());
        if keys > 0 {
            Some(format!(
                "a ring with Search has only database 0, and node {name} has {keys} keys in the others: INFO keyspace lists those databases; move or delete their keys"
            ))
        } else {
            local.filter(|it| it.is_on || it.pending > 0).map(|_| {
                format!("Search excludes local writes, and node {name} still has some: wait until the home has received them")
            })
        }
    })
}

/// Whether the pod that checks a new image has tried to load all modules. Fails if a module is
/// missing from the image.
pub(super) fn are_tried(pass: &Pass<'_>, pod: &Pod) -> Result<bool, String> {
    for file in pass.ring.modules.files() {
        let end = |(name, _): (String, _)| pod_status::state(pod, &name)?.terminated.as_ref();
        let Some(ends) = module_trials(file).map(end).collect::<Option<Vec<_>>>() else {
            return Ok(false);
        };
        let mut logs = ends.iter().filter_map(|it| it.message.as_deref());
        if !logs.any(|it| may_have_loaded(it, file.module)) {
            return Err(lacking(pass, file));
        }
    }
    Ok(true)
}

/// Whether a store's log shows that the module loaded, or may have loaded. The kubelet keeps only
/// the beginning of a long log. If the module's file is missing, the store exits after a few lines.
/// So a log that is long enough to be truncated counts as success.
fn may_have_loaded(log: &str, module: Module) -> bool {
    let is_cut = log.len() >= SHORTEST_CUT && !log::rejects_module(log, "");
    log::loaded_module(log).map_or(is_cut, |it| it == module)
}

fn lacking(pass: &Pass<'_>, file: &ModuleFile) -> String {
    let bundle = matches!(file.module, Module::Json | Module::Bloom)
        .then_some(" or valkey/valkey-bundle:8.1");
    format!(
        "the store of {} loads no module {} from {}: set spec.store.image to an image of redis:8.8{}, or give the right path in spec.store.modules",
        pass.cluster.spec.store.image,
        file.module,
        file.paths().join(" or "),
        bundle.unwrap_or_default(),
    )
}

/// Succeeds if the ring's Redis modules allow a change to this store version.
pub(super) fn suit(pass: &Pass<'_>, store: Release) -> Result<(), String> {
    let (ring, next) = (pass.ring, pass.ring.modules.set());
    next.iter()
        .try_for_each(|it| it.check_store(store))
        .map_err(|why| format!("{why}: set spec.store.image to an image of redis:8.8"))?;
    for node in ring.all() {
        let Some((release, own)) = node.release().zip(node.modules()) else {
            continue;
        };
        if own.among(next).has(Module::Bloom) && release.vendor() != store.vendor() {
            return Err(format!(
                "{store} cannot read the Bloom filters of {release}: set spec.store.image back, and remove that module first"
            ));
        }
        // Refuse a downgrade together with a new module. The oldest store becomes the leader, so it
        // would accept the module's commands before its followers have the module.
        if !next.without(own).is_empty() && store.rank() < release.rank() {
            return Err(format!(
                "{store} is older than {release}: change spec.store.image first, and add to spec.store.modules after that roll"
            ));
        }
    }
    Ok(())
}
