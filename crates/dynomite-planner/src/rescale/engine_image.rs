//! Keeps an engine that may know no ring map away from a rescaled ring.

use crate::cluster::DeclaredRack;
use crate::objects::Images;
use crate::reason;
use crate::step::{Pass, Step};
use crate::wait::Notice;

/// Whether a rack may get the engine of the spec: the sidecar's own, an engine that the ring has
/// already, or an engine that a person vouches for. If not, the step says why.
pub(crate) fn accepts_engine(pass: &Pass<'_>, rack: &DeclaredRack, step: &mut Step) -> bool {
    let cluster = pass.cluster;
    if pass.ring.tokens.groups.is_none() || cluster.skips_checks() {
        return true;
    }
    let images = Images::of_rack(cluster, pass.observed, &rack.name);
    let image = cluster
        .spec
        .dynomite
        .image
        .as_ref()
        .unwrap_or(&images.engine);
    let templates = pass
        .ring
        .all()
        .filter_map(|node| node.set?.spec.as_ref()?.template.spec.as_ref());
    let mut engines = templates
        .flat_map(|it| &it.containers)
        .filter(|it| it.name == "dynomite");
    if *image == images.sidecar || engines.any(|it| it.image.as_ref() == Some(image)) {
        return true;
    }
    let message = format!(
        "the ring has changed its size, and an engine that knows no ring map would look for keys on the wrong nodes. Set spec.dynomite.image back. If {image} has this release's engine or a later one: `{}`",
        cluster.skip_checks_command()
    );
    let wait = Notice::waits(reason::IMAGES_NOT_CHECKED, message).into();
    if !step.waits.contains(&wait) {
        step.wait(wait);
    }
    false
}
