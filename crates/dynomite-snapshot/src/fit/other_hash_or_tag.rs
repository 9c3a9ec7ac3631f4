//! A backup is refused if its ring had another hash or hash tag than the ring that it is to fill.

use dynomite_protocol::hash::Placement;

use super::{Misfit, TargetRing};
use crate::manifest::Manifest;

/// Returns whether the keys must be placed again, by a hash tag that the backup's ring lacked.
pub(super) fn check_hash_and_tag(
    manifest: &Manifest,
    wish: &TargetRing,
    misfits: &mut Vec<Misfit>,
) -> bool {
    let untagged = Placement {
        hash_tag: None,
        ..wish.placement
    };
    match manifest.ring.placement() {
        Ok(placement) if placement == wish.placement => {}
        // The only token of a ring owns every key, however keys are hashed.
        Ok(_) if manifest.ring.tokens.len() == 1 && wish.tokens.len() == 1 => {}
        Ok(placement) if placement == untagged && wish.takes_untagged => return true,
        Ok(placement) => misfits.push(Misfit::Placement {
            data: describe(placement),
            ring: describe(wish.placement),
        }),
        Err(flaw) => misfits.push(Misfit::Ambiguous(flaw.to_string())),
    }
    false
}

fn describe(placement: Placement) -> String {
    let Some(tag) = placement.hash_tag else {
        return format!("{:?} with no hash tag", placement.hash);
    };
    let (open, close) = (char::from(tag.open), char::from(tag.close));
    format!("{:?} with hash tag `{open}{close}`", placement.hash)
}
