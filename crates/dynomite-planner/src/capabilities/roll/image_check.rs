//! Checks a changed image before it reaches the `StatefulSet`s. The image must be pullable, must
//! contain the requested Redis modules, and must have a store that can read the ring's data.
//!
//! An image's tag does not reliably give its version. The version comes from a node that runs the
//! image, or else from a small check pod that runs it once.

use dynomite_api::annotations::ANNOTATION_UPDATE_IMAGES;
use dynomite_protocol::store::{Ability, Format, Release, log};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{Pod, PodSpec};

use super::module_check;
use crate::capabilities::backup;
use crate::observed::{CONTEST_LOST, owned_by, pod_blockers, pod_status};
use crate::plan::{Action, Pass, Step, warn_once};
use crate::ring::{Node, home, releases};
use crate::wait::Notice;
use crate::{objects, reason};

/// How long the check pod may take to be scheduled and pull its images.
const CHECK_POD_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// The newest RDB format that an old sidecar, one that reports no features, can copy and back up.
const OLD_SIDECAR_FORMAT: Format = Format::Redis(12);

enum CheckResult {
    Pending,
    Store(Release),
    /// The programs in the images start. Their version does not matter, because this kind of store
    /// keeps no files.
    Starts,
    /// The images are refused, with this reason and message.
    Refused(&'static str, String),
    /// The check cannot be run, for this reason.
    Impossible(String),
}

/// Whether the `StatefulSet`s may get the images of the spec. If not, the step reports why.
pub(crate) fn accepts(pass: &Pass<'_>, step: &mut Step) -> bool {
    let Some(pods) = &pass.observed.image_checks else {
        return true;
    };
    let cluster = pass.cluster;
    let nodes = || pass.ring.all();
    let mut templates = nodes().filter_map(Node::template);
    let is_first = precedes_first_pods(pass);
    let is_due =
        is_first || templates.any(|spec| !has_images(pass, spec)) && is_worth_checking(pass);
    let running = nodes()
        .find_map(|node| has_images(pass, node.pod?.spec.as_ref()?).then(|| release(node))?);
    let wanted = (is_due && running.is_none())
        .then(|| objects::image_check(cluster, pass.ring.modules.files()));
    let name = wanted.as_ref().and_then(|pod| pod.metadata.name.clone());
    for pod in pods.values().filter(|pod| pod.metadata.name != name) {
        if owned_by(&pod.metadata, &cluster.id.uid) {
            backup::end_scratch(pod, step);
        }
    }
    let obstacle = is_due.then(|| module_check::obstacle(pass)).flatten();
    let finding = match (wanted, running) {
        _ if let Some(why) = obstacle => CheckResult::Refused(reason::MODULE_REFUSED, why),
        (Some(wanted), _) => match name.and_then(|name| pods.get(&name)) {
            Some(pod) => read(pass, pod, step),
            None => start(pass, wanted, step),
        },
        (None, Some(release)) if is_due => CheckResult::Store(release),
        (None, _) => return true,
    };
    let image = &cluster.spec.store.image;
    let is_unheard = |node: &Node<'_>| node.may_serve() && release(node).is_none();
    let (reason, message) = match finding {
        CheckResult::Starts => return true,
        CheckResult::Store(store) if is_first => {
            let reads =
                reads_the_data(pass, store).map_err(|why| format!("{why} as spec.store.image"));
            match reads.and_then(|()| module_check::suit(pass, store)) {
                Ok(()) => return true,
                Err(why) => (reason::STORE_IMAGE_REFUSED, why),
            }
        }
        CheckResult::Pending if is_first => (
            reason::CHECKING_IMAGES,
            "the images are being checked".to_owned(),
        ),
        CheckResult::Store(store)
            if !nodes().any(is_unheard) && nodes().any(|node| release(node).is_some()) =>
        {
            let reads = reads_the_data(pass, store)
                .map_err(|why| format!("{why} as spec.store.image, in place of {image}"));
            let suits = |()| {
                suits_the_sidecars(pass, store)?;
                suits_the_backups(pass, store)?;
                module_check::suit(pass, store)
            };
            match reads.and_then(suits) {
                Ok(()) => match weigh_risks(pass, store, step) {
                    Ok(()) => return true,
                    Err(why) => (reason::STORES_DIFFER, why),
                },
                Err(why) => (reason::STORE_IMAGE_REFUSED, why),
            }
        }
        CheckResult::Store(_) | CheckResult::Pending => (
            reason::CHECKING_IMAGES,
            format!(
                "the changed images are being checked, and {image} is compared with the running stores"
            ),
        ),
        CheckResult::Refused(reason, message) => (reason, message),
        // Refuse an unchecked image in a ring with one rack, because a bad image would take down
        // the only replica.
        CheckResult::Impossible(why)
            if !is_first && cluster.racks.len() == 1 && !cluster.skips_checks() =>
        {
            (
                reason::IMAGES_NOT_CHECKED,
                format!(
                    "the changed images cannot be checked ({why}), and the ring has one rack. If you are sure of them: `{}`",
                    cluster.skip_checks_command()
                ),
            )
        }
        CheckResult::Impossible(why) => {
            let message = format!("the changed images go to the nodes unchecked: {why}");
            warn_once(pass, step, reason::IMAGES_NOT_CHECKED, message);
            return true;
        }
    };
    let effect = if is_first {
        "No node starts until the image is accepted"
    } else {
        "All nodes keep their pods, and other changes of pods wait until the image is accepted or set back"
    };
    step.wait(Notice::waits(reason, format!("{message}. {effect}")));
    false
}

/// Reports the risks of a new store version before the first pod gets it, because data in a newer
/// format cannot be downgraded.
fn weigh_risks(pass: &Pass<'_>, store: Release, step: &mut Step) -> Result<(), String> {
    let cluster = pass.cluster;
    if let Some(notice) = releases::untested(store) {
        warn_once(pass, step, notice.reason, notice.message);
    }
    match home::stores::risk_of_change(cluster, pass.ring, store) {
        Some(risk) if !cluster.skips_checks() => Err(format!(
            "after this change of spec.store.image, {risk}. To accept the risk instead: `{}`",
            cluster.skip_checks_command()
        )),
        _ => Ok(()),
    }
}

/// Whether a new ring's images must be checked before its first pods are created. That is so if it
/// uses modules, or custom images with a kind of store that not every image supports.
fn precedes_first_pods(pass: &Pass<'_>) -> bool {
    let spec = &pass.cluster.spec;
    let names_image =
        spec.store.image != spec.store.kind.program().image || spec.dynomite.image.is_some();
    (spec.store.kind.feature().is_some() && names_image || !spec.store.modules.is_empty())
        && pass
            .ring
            .all()
            .all(|node| node.set.is_none() && node.pod.is_none())
}

/// Whether changed images should be checked before the pods get them. A ring that has never served,
/// or that is down with its present images, needs new images at once. The check is also skipped if
/// an admission policy rewrites images, because they then always differ from the spec.
fn is_worth_checking(pass: &Pass<'_>) -> bool {
    let nodes = || pass.ring.all();
    let is_kept_down = !nodes().any(Node::may_serve) && nodes().any(Node::cannot_serve);
    let mut contested = pass.observed.replies.contested.values().flatten();
    let is_rewritten = contested
        .any(|(field, contest)| field.ends_with("].image") && contest.times >= CONTEST_LOST);
    pass.ring.served_since.is_some() && !is_kept_down && !is_rewritten
}

/// Whether the pod has the images of the spec, and the modules that new pods get.
fn has_images(pass: &Pass<'_>, pod: &PodSpec) -> bool {
    let (cluster, modules) = (pass.cluster, pass.ring.modules.files());
    pod_status::module_files(pod).eq(modules.iter().cloned())
        && pod.containers.iter().all(|container| {
            let declared = match container.name.as_str() {
                "store" => Some(&cluster.spec.store.image),
                "dynomite" => cluster.spec.dynomite.image.as_ref(),
                _ => None,
            };
            declared.is_none() || container.image.as_ref() == declared
        })
}

fn release(node: &Node<'_>) -> Option<Release> {
    Some(node.store()?.release())
}

fn start(pass: &Pass<'_>, pod: Pod, step: &mut Step) -> CheckResult {
    match &pass.observed.replies.refused_pod {
        Some((name, why)) if Some(name) == pod.metadata.name.as_ref() => {
            CheckResult::Impossible(why.clone())
        }
        _ => {
            step.act(
                Action::MakeScratch(Box::new(pod)),
                "an image of the spec has changed",
            );
            CheckResult::Pending
        }
    }
}

fn read(pass: &Pass<'_>, pod: &Pod, step: &mut Step) -> CheckResult {
    if let Some(blocker) = pod_blockers::container(pod) {
        return CheckResult::Refused(blocker.reason, blocker.message);
    }
    let ended = |name: &str| pod_status::state(pod, name)?.terminated.as_ref();
    for name in ["store", "dynomite"] {
        if let Some(end) = ended(name).filter(|end| end.reason.as_deref() == Some("StartError")) {
            let why = end.message.as_deref().unwrap_or_default();
            return CheckResult::Refused(
                reason::CONTAINER_NOT_CREATED,
                format!("correct spec.{name}.image, because its program does not start: {why}"),
            );
        }
    }
    let kind = pass.cluster.store.kind;
    if kind.feature().is_some() && ended("dynomite").is_some_and(|end| end.exit_code != 0) {
        return CheckResult::Refused(
            reason::STORE_KIND_UNSUPPORTED,
            format!(
                "the engine in spec.dynomite.image does not support a store of kind {kind}: remove that field, or name the operator's image"
            ),
        );
    }
    let engine_ran = pass.cluster.spec.dynomite.image.is_none() || ended("dynomite").is_some();
    let modules_ran = match module_check::are_tried(pass, pod) {
        Ok(are_tried) => are_tried,
        Err(why) => return CheckResult::Refused(reason::MODULE_REFUSED, why),
    };
    if let Some(end) = ended("store").filter(|_| engine_ran && modules_ran) {
        return match end.message.as_deref().and_then(log::release) {
            Some(release) => CheckResult::Store(release),
            None if !kind.has(Ability::Volume) && end.exit_code == 0 => CheckResult::Starts,
            None => CheckResult::Impossible("the store does not log its version".to_owned()),
        };
    }
    let made = pod
        .metadata
        .creation_timestamp
        .as_ref()
        .map_or(pass.now, |time| time.0);
    match made.checked_add(CHECK_POD_TIMEOUT) {
        Ok(limit) if pass.now < limit => {
            step.wake(limit);
            CheckResult::Pending
        }
        _ => CheckResult::Impossible(
            "the pod that checks them did not run within two minutes".to_owned(),
        ),
    }
}

/// Refuses a store version whose RDB format the ring's old sidecars cannot handle. Changing the
/// store image does not upgrade the sidecars until an administrator approves that.
fn suits_the_sidecars(pass: &Pass<'_>, store: Release) -> Result<(), String> {
    let cluster = pass.cluster;
    let nodes = || pass.ring.nodes.iter();
    let is_old = |node: &&Node<'_>| node.heard().is_some_and(|r| r.features.is_empty());
    let is_new = !OLD_SIDECAR_FORMAT.covers(store.format())
        && nodes().all(|node| release(node) != Some(store));
    match nodes().find(is_old) {
        Some(node) if is_new && !cluster.approves_upgrade() => Err(format!(
            "the sidecar of node {} is too old for {store}. Approve its upgrade: `{}`",
            node.name,
            cluster.annotate_command(ANNOTATION_UPDATE_IMAGES, &cluster.defaults.sidecar_image)
        )),
        _ => Ok(()),
    }
}

/// Refuses an untested store version in a ring with backups. Data in an unknown format can be
/// neither backed up nor downgraded.
fn suits_the_backups(pass: &Pass<'_>, store: Release) -> Result<(), String> {
    let cluster = pass.cluster;
    let is_new = pass.ring.all().all(|node| release(node) != Some(store));
    if store.is_beyond_tested()
        && is_new
        && cluster.spec.backup.is_some()
        && !cluster.skips_checks()
    {
        return Err(format!(
            "{store} is later than all tested releases, so its backups may fail, and a downgrade may not be able to read its data: name a tested minor version in spec.store.image. To accept the risk instead: `{}`",
            cluster.skip_checks_command()
        ));
    }
    Ok(())
}

fn reads_the_data(pass: &Pass<'_>, store: Release) -> Result<(), String> {
    let is_in_use = pass
        .ring
        .nodes
        .iter()
        .any(|node| release(node) == Some(store));
    if store.is_too_old() && !is_in_use {
        return Err(format!("{store} is too old: use {}", store.supported()));
    }
    for token in &pass.ring.tokens.by_ordinal {
        let writers: Vec<Release> = pass.ring.holders(*token).filter_map(release).collect();
        let mut unreadable = writers
            .iter()
            .filter_map(|writer| store.reads(*writer).err());
        // Tolerate one replica with data in a newer format, so that an upgrade can be reverted
        // after its first pod. That replica then copies the data from an old replica.
        if let Some(error) = unreadable.nth(usize::from(writers.len() > 1)) {
            return Err(error.to_string());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::observed::Seen;
    use crate::spec::ObjectKind;
    use crate::wait::Wait;

    /// A ring of Redis 7.4 with a changed image, and the pod that checks the new image.
    fn changed() -> (FakeCluster, Pod) {
        let mut world = FakeCluster::settled(3, 1);
        "7.4.1".clone_into(&mut world.stores.version);
        world.tick();
        world.observed.image_checks = Some([].into());
        world.edit(|spec| spec.store.image = "store:2".to_owned());
        let made = world
            .plan()
            .actions
            .into_iter()
            .find_map(|planned| match planned.action {
                Action::MakeScratch(pod) => Some(*pod),
                _ => None,
            });
        assert!(!goes_ahead(&world));
        (world, made.expect("the image is tried"))
    }

    fn checked(state: &Value) -> FakeCluster {
        let (mut world, mut pod) = changed();
        let status =
            json!({"containerStatuses": [{"name": "store", "image": "store:2", "state": state}]});
        pod.status = serde_json::from_value(status).expect("a status");
        pod.metadata.creation_timestamp = Some(Time(world.now));
        pod.metadata.uid = Some("check".to_owned());
        let name = pod.metadata.name.clone().expect("a name");
        world.observed.image_checks = Some([(name, pod)].into());
        world
    }

    fn logged(release: &str) -> Value {
        json!({"terminated": {"message": format!("1:C * {release}, bits=64")}})
    }

    fn goes_ahead(world: &FakeCluster) -> bool {
        let mut actions = world.plan().actions.into_iter();
        actions.any(|planned| matches!(planned.action, Action::Apply(object) if object.kind() == ObjectKind::StatefulSet))
    }

    #[test]
    fn an_image_that_cannot_serve_the_data_reaches_no_pod() {
        for (state, words) in [
            (
                logged("Valkey version=9.1.0"),
                "Valkey 9.1.0 cannot read the data of Redis 7.4.1",
            ),
            (logged("Redis version=6.0.9"), "Redis 6.0.9 is too old"),
            (
                json!({"waiting": {"reason": "ErrImagePull"}}),
                "store:2 of container store cannot be pulled",
            ),
            (
                json!({"terminated": {"reason": "StartError"}}),
                "correct spec.store.image",
            ),
        ] {
            let mut world = checked(&state);
            world.now += CHECK_POD_TIMEOUT;
            assert!(!goes_ahead(&world), "{words}");
            let messages: Vec<String> = world.waits().iter().map(Wait::message).collect();
            assert!(messages.concat().contains(words), "{messages:?}");
            for node in ["ring-a-0", "ring-b-0", "ring-c-0"] {
                world.kill(node);
            }
            assert!(!goes_ahead(&world), "while all is off: {words}");
        }
    }

    #[test]
    fn a_newer_store_is_accepted_and_the_pod_is_deleted() {
        let mut world = checked(&logged("Redis version=8.8.0"));
        assert!(goes_ahead(&world));
        world.pass();
        let mut actions = world.plan().actions.into_iter();
        assert!(actions.any(|planned| matches!(planned.action, Action::EndScratch { .. })));
    }

    #[test]
    fn a_ring_with_backups_gets_an_unknown_format_only_with_consent() {
        let mut world = checked(&logged("Redis version=8.10.1"));
        assert!(goes_ahead(&world), "without backups");
        let stores = json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}}]});
        world.edit(|spec| spec.backup = serde_json::from_value(stores).expect("a spec"));
        assert!(!goes_ahead(&world));
        let said = world.says(reason::STORE_IMAGE_REFUSED);
        assert!(
            said.contains("Redis 8.10.1 is later than all tested"),
            "{said}"
        );
        let generation = world.cluster().generation.to_string();
        let skip = ("dynomite.io/skip-checks".to_owned(), generation);
        world.resource.metadata.annotations = Some([skip].into());
        assert!(goes_ahead(&world));
    }

    #[test]
    fn a_check_that_cannot_run_does_not_block_the_change() {
        let mut world = checked(&json!({}));
        assert!(!goes_ahead(&world));
        world.now += CHECK_POD_TIMEOUT;
        assert!(goes_ahead(&world));
        let (mut world, pod) = changed();
        world.observed.replies.refused_pod =
            pod.metadata.name.zip(Some("exceeded quota".to_owned()));
        assert!(goes_ahead(&world));
    }

    #[test]
    fn an_unchecked_image_reaches_the_only_rack_on_request_only() {
        let mut world = FakeCluster::settled(1, 1);
        world.observed.image_checks = Some([].into());
        world.edit(|spec| spec.store.image = "store:88".to_owned());
        let name = objects::image_check(&world.cluster(), &[]).metadata.name;
        world.observed.replies.refused_pod = name.zip(Some("exceeded quota".to_owned()));
        let messages: Vec<String> = world.waits().iter().map(Wait::message).collect();
        assert!(messages.concat().contains("skip-checks=2"), "{messages:?}");
        for (generation, goes) in [("1", false), ("2", true)] {
            let skip = ("dynomite.io/skip-checks".to_owned(), generation.to_owned());
            world.resource.metadata.annotations = Some([skip].into());
            assert_eq!(goes_ahead(&world), goes);
        }
    }

    #[test]
    fn a_store_that_old_sidecars_cannot_handle_waits_for_their_upgrade() {
        for (release, goes) in [
            ("Redis version=8.4.0", true),
            ("Redis version=8.6.0", false),
        ] {
            let mut world = checked(&logged(release));
            if let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") {
                report.features.clear();
            }
            assert_eq!(goes_ahead(&world), goes, "{release}");
            let messages: Vec<String> = world.waits().iter().map(Wait::message).collect();
            assert_eq!(
                messages.concat().contains("update-images=operator:1"),
                !goes
            );
            let approval = (
                "dynomite.io/update-images".to_owned(),
                "operator:1".to_owned(),
            );
            world.resource.metadata.annotations = Some([approval].into());
            assert!(goes_ahead(&world), "{release}");
        }
    }
}
