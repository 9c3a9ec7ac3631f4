//! Tests that a ring which requires passwords or TLS never stops requiring them by accident.

use dynomite_api::contract::{NodeAccess, NodeDesired};
use dynomite_lifecycle::{gets_peer_certificate, keep_access};

use crate::world::{POD, World, desired};

fn with(access: Option<NodeAccess>) -> NodeDesired {
    NodeDesired {
        access,
        ..desired()
    }
}

fn closed() -> NodeAccess {
    NodeAccess {
        users: "user default off".into(),
        ..NodeAccess::default()
    }
}

#[test]
fn only_an_explicit_open_access_opens_a_node() {
    let open = NodeAccess::default;
    for (held, given, kept) in [
        (Some(closed()), None, Some(closed())),
        (Some(closed()), Some(open()), Some(open())),
        (None, Some(closed()), Some(closed())),
        (None, None, None),
    ] {
        let mut given = with(given);
        keep_access(Some(&with(held)), &mut given);
        assert_eq!(given.access, kept);
    }
}

#[test]
fn an_earlier_pods_document_gives_a_certificate_only_if_peers_need_tls() {
    let tls = NodeAccess {
        peer_tls_required: true,
        ..NodeAccess::default()
    };
    for (pod, access, gets) in [
        (POD, None, true),
        ("next", None, false),
        ("next", Some(closed()), false),
        ("next", Some(tls), true),
    ] {
        let desired = with(access);
        assert_eq!(gets_peer_certificate(pod, &desired), gets, "{desired:?}");
    }
}

#[test]
fn an_engine_without_passwords_serves_only_until_the_ring_closes() {
    let mut world = World::new(with(Some(NodeAccess {
        allow_anonymous: true,
        ..closed()
    })));
    world.until_ready();
    world.desire(|desired| desired.access = Some(closed()));
    world.until("out of service", |world| !world.life.is_ready());
    let message = world.outline().message;
    assert!(message.contains("spec.dynomite.image"), "{message}");
}
