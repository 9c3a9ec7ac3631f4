//! Blocks an engine image that may be too old, if the ring has been rescaled or has keys in
//! databases 1 to 15. An old engine supports neither.

use crate::objects::Images;
use crate::plan::{Pass, Step};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::DeclaredRack;
use crate::wait::Notice;

/// Whether a rack may get the engine image from the spec. If an old engine would harm this ring,
/// the image must be the sidecar's own image or one that the ring already runs. An administrator
/// can skip that check. A refusal is reported in `step`.
pub(crate) fn accepts_engine(pass: &Pass<'_>, rack: &DeclaredRack, step: &mut Step) -> bool {
    let cluster = pass.cluster;
    let Some(risk) = risk_of_outdated_engine(pass.ring).filter(|_| !cluster.skips_checks()) else {
        return true;
    };
    let images = Images::of_rack(cluster, pass.observed, &rack.name);
    let image = cluster
        .spec
        .dynomite
        .image
        .as_ref()
        .unwrap_or(&images.engine);
    let templates = pass.ring.all().filter_map(Node::template);
    let mut engines = templates
        .flat_map(|it| &it.containers)
        .filter(|it| it.name == "dynomite");
    if *image == images.sidecar || engines.any(|it| it.image.as_ref() == Some(image)) {
        return true;
    }
    let message = format!(
        "{risk}. Set spec.dynomite.image back. If the engine of {image} is at least as new as the operator: `{}`",
        cluster.skip_checks_command()
    );
    step.wait_once(Notice::waits(reason::IMAGES_NOT_CHECKED, message).into());
    false
}

fn risk_of_outdated_engine(ring: &Ring<'_>) -> Option<&'static str> {
    if ring.tokens.groups.is_some() {
        return Some(
            "the ring has changed its size, and an engine that knows no ring map would look for keys on the wrong nodes",
        );
    }
    let holders = ring.holders(ring.databases.first_group()?);
    let has_keys = holders.filter_map(Node::store).any(|it| it.other_keys > 0);
    has_keys
        .then_some("the ring has keys in databases 1 to 15, which an outdated engine cannot serve")
}
