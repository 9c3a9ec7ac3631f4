//! Deletes the claims of a rack that never got a volume.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;

use crate::plan_types::ObjectKind;
use crate::pod_status;
use crate::spec_validation::DeclaredRack;
use crate::step::{Pass, Step};
use crate::wait_reasons::Wait;

/// Deletes claims that never got a volume, and returns whether there were any. A new `StatefulSet`
/// would adopt them, with their old class and size.
pub(super) fn clear_unbound(pass: &Pass<'_>, rack: &DeclaredRack, step: &mut Step) -> bool {
    let never_bound = |claim: &&PersistentVolumeClaim| {
        let volume = claim.spec.as_ref().and_then(|s| s.volume_name.as_ref());
        pod_status::claim_phase(claim) == Some("Pending") && volume.is_none()
    };
    let claims = pass.ring.of_rack(&rack.name).filter_map(|node| node.claim);
    let mut any = false;
    for claim in claims.filter(never_bound) {
        any = true;
        let kind = ObjectKind::PersistentVolumeClaim;
        if claim.metadata.deletion_timestamp.is_some() {
            let name = claim.name_any();
            step.wait(Wait::PreviousOwner { kind, name });
        } else {
            let why = "it never got a volume, and the next one asks for what is declared now";
            step.delete(kind, &claim.metadata, true, why);
        }
    }
    any
}
