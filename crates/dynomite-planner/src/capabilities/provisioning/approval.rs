//! Asks an administrator to approve the upgrade of a ring's pods, and says what that will change.

use dynomite_api::annotations::ANNOTATION_UPDATE_IMAGES;
use dynomite_api::crd::RingFacts;

use crate::objects::hides_rest_port;
use crate::reason;
use crate::spec::Cluster;
use crate::wait::Notice;

/// The request for a ring whose pods keep their template with the image `runs`.
pub(super) fn request(cluster: &Cluster, runs: &str) -> Notice {
    let changes = match changes(cluster).join("; ") {
        list if list.is_empty() => list,
        list => format!(" The upgrade brings new defaults: {list}."),
    };
    let command =
        cluster.annotate_command(ANNOTATION_UPDATE_IMAGES, &cluster.defaults.sidecar_image);
    let message = format!(
        "the operator has changed, and the pods keep their template with image {runs}.{changes} To upgrade them one at a time: {command}"
    );
    Notice::informs(reason::UPGRADE_AWAITS_APPROVAL, message)
}

/// The defaults that begin to apply with the approval, each with the setting that prevents it.
fn changes(now: &Cluster) -> Vec<&'static str> {
    if !now.facts.awaits_upgrade {
        return Vec::new();
    }
    let then = now.clone().with_facts(RingFacts {
        awaits_upgrade: false,
        ..now.facts.clone()
    });
    let affinity = now.spec.pod.affinity.as_ref();
    let has_own_affinity =
        affinity.is_some_and(|it| it.pod_affinity.is_some() || it.pod_anti_affinity.is_some());
    let all = [
        (
            then.is_durable() != now.is_durable(),
            "durability becomes Disk, so writes wait for the disks and no connection may switch to DC_ONE, unless spec.consistency.durability is Memory",
        ),
        (
            !then.is_durable() && then.effective.syncs != now.effective.syncs,
            "the stores sync each write, unless spec.consistency.durability is Memory",
        ),
        (
            then.access.peers() != now.access.peers(),
            "peers need TLS once all links use it, unless spec.tls.peers is optional",
        ),
        (
            hides_rest_port(&then),
            "the ring's Service no longer publishes port 8080",
        ),
        (
            now.racks.len() > 1
                && now.racks.iter().any(|it| it.zone.is_none())
                && !has_own_affinity,
            "replicas prefer different zones",
        ),
    ];
    let changes = all.into_iter().filter(|(applies, _)| *applies);
    changes.map(|(_, text)| text).collect()
}
