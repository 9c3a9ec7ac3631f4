//! Tests the Secret for applications of a ring without a password and TLS, also when an unrelated
//! Secret has the same name.

use super::*;
use crate::fake_cluster::targets;
use crate::plan::StepName;

#[test]
fn an_open_ring_gets_a_secret_and_says_that_it_is_open() {
    let world = FakeCluster::open_ring();
    assert_eq!(
        world.binding("uri").unwrap(),
        "redis://ring.data.svc.cluster.local:8102"
    );
    assert_eq!(world.application(), Application::default());
    let status = world.resource.status.as_ref().unwrap();
    assert_eq!(
        (
            status.binding.as_ref().unwrap().name.as_str(),
            &status.access
        ),
        ("ring-app", &None)
    );
    assert!(
        world
            .said(ConditionType::Closed)
            .starts_with("False Open: clients need no password")
    );
    assert!(
        world
            .lives
            .values()
            .all(|life| life.desired.as_ref().unwrap().access.is_none())
    );
    assert_eq!(world.cluster().access_sources().len(), 3);
}

#[test]
fn a_foreign_secret_of_that_name_is_left_alone_and_does_not_stop_an_open_ring() {
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    world.put_secret("ring-app", &[("uri", "theirs")]);
    world.settle();
    assert_eq!(world.binding("uri").unwrap(), "theirs");
    assert!(world.said(ConditionType::Ready).starts_with("True"));
    assert_eq!(world.resource.status.unwrap().binding, None);
}

#[test]
fn an_open_ring_is_ready_although_its_secret_cannot_be_written() {
    let mut world = FakeCluster::open_ring();
    world.put_source(&SourceName::secret("ring-app"), None);
    let plan = world.plan();
    assert_eq!(targets(&plan, StepName::Bind), ["Secret ring-app"]);
    world.publish(&plan);
    assert!(world.said(ConditionType::Ready).starts_with("True"));
}

#[test]
fn foreign_secrets_are_not_used_and_the_overlap_begins_when_applications_are_told() {
    let mut world = FakeCluster::open_ring();
    world.put_secret("ring-app", &[]);
    world.put_certificate("ring-server-tls", "theirs");
    world.ask_for(&closed());
    world.finish();
    assert!(
        world
            .node_access()
            .iter()
            .all(|node| node.clients.is_none())
    );
    world.put_source(&SourceName::secret("ring-app"), None);
    world.serve(OVERLAP_PASSES, &mut vec![Application::default()]);
    assert!(world.application().password.is_some());
}
