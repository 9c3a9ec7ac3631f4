//! Tests that a `DynomiteRestore` that was recreated without its status does not run again.

use super::*;

/// A copy of a restore, as a Kubernetes backup tool would recreate it.
fn copy(saved: &DynomiteRestore, uid: &str) -> DynomiteRestore {
    let mut copy = saved.clone();
    copy.metadata.uid = Some(uid.to_owned());
    copy.metadata.resource_version = None;
    copy.metadata.owner_references = None;
    copy.status = None;
    copy
}

/// Runs the restore until the phase `end`, and returns a copy of its object from each reconcile.
fn to_the_end(world: &mut FakeCluster, end: RestorePhase) -> Vec<DynomiteRestore> {
    let mut saved = Vec::new();
    for _ in 0..120 {
        let plan = world.pass();
        check(world, &plan);
        if phase(world) > RestorePhase::Pending {
            saved.push(world.observed.restores[NAME].clone());
        }
        if phase(world).is_final() && plan.actions.is_empty() {
            assert_eq!(phase(world), end, "{}", message(world));
            world.settle();
            return saved;
        }
    }
    panic!("never {end:?}: {:?} {}", phase(world), message(world));
}

/// The namespace's objects are recreated from a Kubernetes backup, and clients have written to the
/// ring since the restore.
#[test]
fn a_copy_that_has_lost_its_status_takes_no_ring_back() {
    for end in [
        RestorePhase::Completed,
        RestorePhase::RolledBack,
        RestorePhase::Aborted,
        RestorePhase::Failed,
    ] {
        let mut world = asked(2, 1);
        let objects = world.storage.objects.clone();
        match end {
            RestorePhase::RolledBack => {
                world.storage.failing_loads.insert("ring-a-0".to_owned());
            }
            RestorePhase::Aborted => {
                until(&mut world, RestorePhase::Staging);
                let restore = world.observed.restores.get_mut(NAME).expect("it is there");
                restore.spec.abort = true;
            }
            RestorePhase::Failed => world.storage.objects.clear(),
            _ => {}
        }
        let saved = to_the_end(&mut world, end);
        assert!(!saved.is_empty());
        // Remove whatever made the restore fail, so that a second run would succeed.
        world.storage.objects = objects;
        world.storage.failing_loads.clear();
        for life in world.lives.values_mut() {
            life.data = "newer".to_owned();
        }
        for (pass, saved) in saved.iter().enumerate() {
            let mut copy = copy(saved, &format!("copy-{pass}"));
            copy.spec.abort = false;
            world.observed.restores.insert(NAME.to_owned(), copy);
            for _ in 0..8 {
                let plan = world.pass();
                check(&world, &plan);
            }
            let what = format!("{end:?}, saved after {pass}: {}", message(&world));
            assert_eq!(phase(&world), RestorePhase::Failed, "{what}");
            assert!(message(&world).starts_with("DoneBefore"), "{what}");
            assert!(message(&world).contains("create another"), "{what}");
            assert_eq!(data(&world), only("newer"), "{what}");
            let left = world.observed.restores[NAME].metadata.finalizers.clone();
            assert_eq!(left, None, "{what}");
        }
    }
}

/// The object stays, and only its status is lost.
#[test]
fn an_object_that_has_ended_and_loses_its_status_stays_ended() {
    let mut world = asked(2, 1);
    to_the_end(&mut world, RestorePhase::Completed);
    for life in world.lives.values_mut() {
        life.data = "newer".to_owned();
    }
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    restore.status = None;
    until(&mut world, RestorePhase::Failed);
    let told = message(&world);
    assert!(told.contains("ended Completed"), "{told}");
    assert_eq!(data(&world), only("newer"));
}

/// A recreated copy of a finished restore must neither fulfil a new request nor delay another
/// restore.
#[test]
fn a_copied_restore_blocks_no_other_restore() {
    let mut world = asked(2, 1);
    let saved = to_the_end(&mut world, RestorePhase::Completed);
    let copy = copy(saved.last().expect("it was saved"), "copy");
    world.observed.restores.insert(NAME.to_owned(), copy);
    let mut other = world.observed.restores[NAME].clone();
    other.metadata.name = Some("zzz".to_owned());
    other.metadata.annotations = None;
    world.observed.restores.insert("zzz".to_owned(), other);
    let active = world.in_pass(|pass| pass.underway.restore()?.metadata.name.clone());
    assert_eq!(active.as_deref(), Some("zzz"));
}

/// A region is lost, and its namespace is recreated elsewhere. The new ring has no data to lose, so
/// its bootstrap restore runs again.
#[test]
fn the_copy_of_a_first_restore_begins_a_ring_without_data_and_no_other() {
    let mut ring = lost::again(&asked(2, 1), false);
    ring.settle();
    let name = "ring-bootstrap".to_owned();
    let saved = ring.observed.restores[&name].clone();
    for life in ring.lives.values_mut() {
        life.data = "newer".to_owned();
    }
    let again = copy(&saved, "copy");
    ring.observed.restores.insert(name.clone(), again);
    for _ in 0..20 {
        ring.pass();
    }
    assert_eq!(data(&ring), only("newer"));
    let mut next = lost::again(&ring, false);
    let again = copy(&saved, "copy");
    next.observed.restores.insert(name, again);
    next.settle();
    assert_eq!(data(&next), only("new"));
}

#[test]
fn a_restore_that_an_earlier_operator_ended_is_annotated() {
    let mut world = asked(2, 1);
    let restore = world.observed.restores.get_mut(NAME).expect("it is there");
    let ended = json!({"phase": "Completed", "clusterUid": "cluster-uid"});
    restore.status = serde_json::from_value(ended).expect("a status");
    world.settle();
    let annotations = world.observed.restores[NAME].metadata.annotations.clone();
    let mark = annotations.and_then(|all| all.get(ANNOTATION_BEGUN).cloned());
    assert_eq!(mark.as_deref(), Some("restore-uid,Completed"));
}
