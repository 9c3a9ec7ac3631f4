//! Tests when the operator advises making a ring the home by force, and when an administrator must
//! also consent to the loss of data.

use super::*;

/// A ring that is configured to replicate a home, but cannot reach that home.
fn stranded(has_served: bool) -> FakeCluster {
    let mut world = FakeCluster::new(resource(1, 1));
    if has_served {
        world.settle();
    }
    world.follow_far();
    world.far().is_away = true;
    run(&mut world);
    world
}

fn is_promoted(world: &mut FakeCluster) -> bool {
    run(world)
        .iter()
        .filter_map(|it| it.log.home)
        .any(|it| it.name() == "dc1")
}

#[test]
fn a_ring_without_the_homes_data_takes_over_only_with_a_consent_that_names_the_loss() {
    for has_served in [false, true] {
        let mut world = stranded(has_served);
        assert!(status(&world).lacks_data && !says(&world, "--force"));
        for is_forced in [false, true] {
            world.name_home("dc1", 2, is_forced);
            assert!(!is_promoted(&mut world));
        }
        assert_eq!(said(&world, ConditionType::Stalled), "DataWouldBeReplaced");
        assert!(says(
            &world,
            "erase all keys that it lacks in datacenter far"
        ));
        world.accept_loss("erase-other-datacenters-cluster-uid");
        assert!(is_promoted(&mut world));
    }
}

#[test]
fn a_ring_that_was_forced_too_early_follows_once_the_link_opens() {
    let mut world = stranded(true);
    world.name_home("dc1", 2, true);
    world.pass();
    world.far().is_away = false;
    assert!(!is_promoted(&mut world));
    assert!(all_have(&world, "of far"));
    world.name_home("dc1", 2, false);
    assert!(is_promoted(&mut world));
}

#[test]
fn a_first_home_that_would_depose_another_needs_that_consent_too() {
    let mut world = FakeCluster::settled(1, 1);
    world.name_home("dc1", 2, true);
    assert!(!is_promoted(&mut world));
    assert!(says(&world, "erase-other-datacenters-cluster-uid"));
}

#[test]
fn force_is_advised_only_after_a_long_silence() {
    let mut world = follower(1, 1);
    world.far().is_away = true;
    world.pass();
    assert!(says(
        &world,
        "have not arrived here: kubectl dynomite promote"
    ));
    facts(&mut world, NODES[0]).remotes[0].silent_seconds = Some(8);
    world.report(NODES[0]);
    assert!(world.reasons().contains(&"HomeUnreachable") && !says(&world, "--force"));
}

#[test]
fn a_refused_certificate_shows_at_once_and_is_no_reason_for_force() {
    for (is_away, reason) in [(false, "LinkDown"), (true, "HomeUnreachable")] {
        let mut world = follower(1, 1);
        world.far().is_away = is_away;
        world.pass();
        let Some(Seen::Known(report)) = world.observed.reports.get_mut(NODES[0]) else {
            panic!("it was heard");
        };
        report.link_errors = [("far".to_owned(), "new connections fail".to_owned())].into();
        world.publish(&world.plan());
        assert_eq!(said(&world, ConditionType::DatacentersLevel), reason);
        assert!(says(&world, "join` again now") && !says(&world, "--force"));
    }
}
