//! Works out the size of a ring's volumes, and the size that their claims should request.

use dynomite_api::annotations::ANNOTATION_SIZE;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;

use crate::helpers::quantity;
use crate::observed::pod_status::{self, claim_capacity, claim_request};
use crate::ring::Ring;

/// The last size from the spec that a volume has actually reached. `before` is the value in the
/// previous status.
///
/// This is not simply the volume's size. A provisioner may allocate more than the spec asked for,
/// and it must stay possible to set the spec back to its earlier value.
pub(crate) fn reached(
    ring: &Ring<'_>,
    declared: &Quantity,
    before: Option<&Quantity>,
) -> Option<Quantity> {
    let largest = largest(ring)?;
    let fits = |size: &&Quantity| quantity::parse(&size.0) <= quantity::parse(&largest.0);
    let reached = [declared].into_iter().chain(before).find(fits).cloned();
    reached.or(Some(largest))
}

fn largest(ring: &Ring<'_>) -> Option<Quantity> {
    let claims = ring.nodes.iter().filter_map(|node| node.claim);
    let sizes = claims.filter_map(pod_status::claim_size);
    sizes.max_by_key(|size| quantity::parse(&size.0)).cloned()
}

/// The size that the operator gave a claim, if the claim still requests it.
fn recorded_size(claim: &PersistentVolumeClaim) -> Option<&String> {
    let noted = claim.annotations().get(ANNOTATION_SIZE)?;
    let same =
        quantity::parse(noted) == claim_request(claim).and_then(|asks| quantity::parse(&asks.0));
    same.then_some(noted)
}

/// The value of the annotation which records that the operator has requested `size` for this claim.
/// `None` if an administrator has set that size on the claim.
pub(crate) fn note<'a>(claim: &'a PersistentVolumeClaim, size: &'a Quantity) -> Option<&'a String> {
    let asks = claim_request(claim).and_then(|asks| quantity::parse(&asks.0));
    if asks == quantity::parse(&size.0) {
        recorded_size(claim)
    } else {
        Some(&size.0)
    }
}

/// The size that a claim should request for the `declared` size.
///
/// Volumes never shrink, a volume that an administrator enlarged stays large, and only a bound
/// claim can grow.
///
/// If the operator's own request was never granted and the spec was lowered since, the request is
/// lowered too. It stays at least one byte above the volume's size, because Kubernetes accepts no
/// less.
pub(crate) fn wanted(claim: &PersistentVolumeClaim, declared: &Quantity) -> Quantity {
    let size = |of: &Quantity| quantity::parse(&of.0);
    let Some(asks) = claim_request(claim) else {
        return declared.clone();
    };
    if pod_status::claim_phase(claim) != Some("Bound") {
        return asks.clone();
    }
    if size(asks) < size(declared) {
        return declared.clone();
    }
    let pending = claim_capacity(claim).filter(|has| size(has) < size(asks));
    match pending {
        Some(has) if size(asks) > size(declared) && recorded_size(claim).is_some() => {
            if size(has) < size(declared) {
                return declared.clone();
            }
            let least = quantity::bytes(&has.0).map(|bytes| bytes.saturating_add(1).to_string());
            least.map_or_else(|| asks.clone(), Quantity)
        }
        _ => asks.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::objects;

    #[test]
    fn only_the_operators_own_ungranted_size_is_lowered() {
        for (has, asks, told, declared, expected) in [
            ("10Gi", "10Gi", None, "20Gi", "20Gi"),
            ("10Gi", "1000Ti", Some("1000Ti"), "10Gi", "10737418241"),
            ("10Gi", "1000Ti", Some("1000Ti"), "20Gi", "20Gi"),
            (
                "10Gi",
                "10737418241",
                Some("10737418241"),
                "10Gi",
                "10737418241",
            ),
            (
                "11Gi",
                "10737418241",
                Some("10737418241"),
                "10Gi",
                "10737418241",
            ),
            // The request stays if an administrator made it, or if the volume has already grown.
            ("10Gi", "30Gi", None, "10Gi", "30Gi"),
            ("20Gi", "20Gi", Some("20Gi"), "10Gi", "20Gi"),
        ] {
            let notes = told.map(|told| json!({ANNOTATION_SIZE: told}));
            let claim = serde_json::from_value(json!({
                "metadata": {"annotations": notes},
                "spec": {"resources": {"requests": {"storage": asks}}},
                "status": {"phase": "Bound", "capacity": {"storage": has}},
            }));
            let size = wanted(&claim.expect("a claim"), &Quantity(declared.to_owned()));
            assert_eq!(size.0, expected, "{has} {asks} {declared}");
        }
    }

    #[test]
    fn a_size_that_was_mistyped_is_taken_back() {
        let mut world = FakeCluster::settled(3, 1);
        let capacity = [("storage".to_owned(), Quantity("10Gi".to_owned()))];
        for claim in world.observed.claims.values_mut() {
            claim.status.get_or_insert_default().capacity = Some(capacity.clone().into());
        }
        let pods = world.uids();
        for size in ["1000Ti", "10Gi"] {
            world.edit(|spec| spec.storage.size = Quantity(size.to_owned()));
            for _ in 0..10 {
                world.pass();
            }
            let status = world.resource.status.clone().expect("a status");
            let told = status.volume_size.map(|size| size.0);
            assert_eq!(told.as_deref(), Some("10Gi"), "no volume is larger");
        }
        let asks: Vec<_> = world
            .observed
            .claims
            .values()
            .filter_map(pod_status::claim_request)
            .collect();
        assert!(asks.iter().all(|size| size.0 == "10737418241"), "{asks:?}");
        let set = &world.observed.stateful_sets["ring-a"];
        let template = objects::template_size(set);
        assert_eq!(template.map(|size| size.0).as_deref(), Some("10Gi"));
        assert_eq!(world.uids(), pods);
    }

    #[test]
    fn the_spec_may_return_to_a_size_that_the_provisioner_rounded_up() {
        let mut world = FakeCluster::settled(3, 1);
        let capacity = [("storage".to_owned(), Quantity("16Gi".to_owned()))];
        for claim in world.observed.claims.values_mut() {
            claim.status.get_or_insert_default().capacity = Some(capacity.clone().into());
        }
        for (declared, floor) in [("10Gi", "10Gi"), ("1000Ti", "10Gi"), ("12Gi", "12Gi")] {
            world.edit(|spec| spec.storage.size = Quantity(declared.to_owned()));
            for _ in 0..10 {
                world.pass();
            }
            let status = world.resource.status.as_ref().expect("a status");
            assert_eq!(status.volume_size, Some(Quantity(floor.to_owned())));
        }
    }
}
