//! Tests access control when the status, the network policy or the clock cannot be relied on. Also
//! tests the Events about changed credentials.

use jiff::SignedDuration;

use super::*;
use crate::fake_cluster::targets;
use crate::plan::StepName;

/// Runs 20 reconciles, and returns the Events that they emit about access control.
fn events(world: &mut FakeCluster) -> Vec<String> {
    let all = (0..20).flat_map(|_| targets(&world.pass(), StepName::Access));
    all.filter(|target| target.starts_with("Event ")).collect()
}

#[test]
fn a_new_ring_does_not_serve_until_its_policy_exists() {
    let foreign = Seen::Known(Some(SourceObject::default()));
    for seen in [
        Seen::Known(None),
        Seen::Unknown("forbidden".to_owned()),
        foreign,
    ] {
        let mut world = FakeCluster::new(resource(3, 1)).with_access();
        world.ask_for(&json!({"networkPolicy": {}}));
        let name = world.cluster().policy_source();
        let without_policy = |world: &mut FakeCluster| {
            for _ in 0..15 {
                world.pass();
                let sources = world.observed.access.as_mut().unwrap();
                sources.objects.insert(name.clone(), seen.clone());
            }
        };
        without_policy(&mut world);
        assert!(world.node_access().is_empty());
        assert!(world.reasons().contains(&"PolicyMissing"));
        world.put_source(&name, None);
        world.settle();

        // A ring that already serves still warms up a restarted node, even without its network
        // policy.
        world.kill(NODE);
        without_policy(&mut world);
        assert!(world.lives[NODE].proof.is_some());
    }
}

#[test]
fn a_ring_that_has_lost_its_status_opens_with_an_overlap() {
    let mut world = FakeCluster::closed_ring(&closed());
    world.resource.status = None;
    world.ask_for(&json!({}));
    world.finish();
    assert_eq!(world.application(), Application::default());
    assert_eq!(world.resource.status.unwrap().access, None);
}

#[test]
fn an_overlap_that_began_by_a_clock_that_was_ahead_ends() {
    let mut world = FakeCluster::closed_ring(&closed());
    let old = world.application();
    world.now += SignedDuration::from_hours(1000);
    world.put_secret("ring-password", &[("password", "next")]);
    while !world.reasons().contains(&"AccessOverlap") {
        world.pass();
    }
    world.now -= SignedDuration::from_hours(1000);
    world.finish();
    assert!(world.refuses(&old));
}

#[test]
fn a_new_password_a_new_ca_and_a_repair_have_one_event_each() {
    let mut world = FakeCluster::closed_ring(&closed());
    world.put_source(&SourceName::secret("ring-password"), None);
    assert_eq!(events(&mut world), ["Event PasswordChanged"]);

    let name = SourceName::secret("ring-server-tls");
    let mut damaged = world.source(&name).cloned().unwrap();
    damaged.certificate = None;
    world.put_source(&name, Some(damaged));
    assert_eq!(events(&mut world), ["Event CertificateRepaired"]);

    world.put_certificate("mine", "another-ca");
    world.edit(|spec| spec.tls.as_mut().unwrap().certificate_secret = Some("mine".to_owned()));
    assert_eq!(events(&mut world), ["Event CaPublished"]);
}
