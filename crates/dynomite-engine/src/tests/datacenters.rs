//! Tests that each write is executed only once, even if the seeds (peer addresses) of another
//! datacenter are wrong.

use std::time::Duration;

use dynomite_protocol::seeds::Seed;
use dynomite_protocol::store::StoreKind;
use dynomite_protocol::token::Token;

use super::world::{CLIENT_PORT, World};

const SETTLE_DURATION: Duration = Duration::from_secs(5);

fn seed(datacenter: &str, host: &str) -> Seed {
    Seed {
        host: host.to_owned(),
        port: 8101,
        rack: "r".to_owned(),
        datacenter: datacenter.to_owned(),
        token: Token(1),
    }
}

/// Creates node `one` in dc1 and node `two` in dc2, with the given lists of peer addresses.
fn two(of_one: &[Seed], of_two: &[Seed]) -> World {
    World::with_seeds(&[seed("dc1", "one"), seed("dc2", "two")], |settings| {
        let seeds = if settings.datacenter == "dc1" {
            of_one
        } else {
            of_two
        };
        settings.seeds = Some(seeds.to_vec());
    })
}

/// The error that a node reports for its first unreachable peer.
fn trouble(world: &World, node: usize) -> String {
    let report = world.nodes[node].engine.report();
    let mut links = report.links.into_iter();
    let away = links.find(|link| link.away_since.is_some());
    away.map_or_default(|link| link.trouble)
}

/// Increments a key three times through the first node, and returns its value in both stores.
fn counted(world: &mut World) -> [Option<String>; 2] {
    world.pass(SETTLE_DURATION);
    for expected in 1..=3 {
        assert_eq!(world.once(0, "INCR k"), format!(":{expected}\r\n"));
        world.pass(SETTLE_DURATION);
    }
    [0, 1].map(|node| {
        let value = world.nodes[node].store.data.get(&b"k"[..]);
        value.map(|value| String::from_utf8_lossy(value).into_owned())
    })
}

#[test]
fn a_peer_at_the_port_for_clients_is_no_client() {
    let at_clients = |mut seed: Seed| {
        seed.port = CLIENT_PORT;
        seed
    };
    let (far, near) = (
        at_clients(seed("dc2", "two")),
        at_clients(seed("dc1", "one")),
    );
    for back in [near, seed("dc1", "one")] {
        let mut world = two(std::slice::from_ref(&far), &[back]);
        assert_eq!(counted(&mut world), [Some("3".to_owned()), None]);
        let why = trouble(&world, 0);
        assert!(why.contains("a port for clients answers there"), "{why}");
    }
}

#[test]
fn a_node_that_answers_for_another_datacenter_gets_nothing() {
    // The peer address for dc2 points to the node itself.
    let mut world = two(&[seed("dc2", "one")], &[]);
    assert_eq!(counted(&mut world), [Some("3".to_owned()), None]);
    let why = trouble(&world, 0);
    assert!(
        why.contains("datacenter dc1 answers there, not of dc2"),
        "{why}"
    );
    // The same host is listed for two datacenters.
    let mut world = two(
        &[seed("dc2", "two"), seed("dc3", "two")],
        &[seed("dc1", "one")],
    );
    let three = || Some("3".to_owned());
    assert_eq!(counted(&mut world), [three(), three()]);
    let why = trouble(&world, 0);
    assert!(
        why.contains("datacenter dc2 answers there, not of dc3"),
        "{why}"
    );
}

#[test]
fn kvrocks_takes_no_write_that_another_datacenter_could_not_repeat() {
    let mut world = World::with_seeds(&[seed("dc1", "one"), seed("dc2", "two")], |settings| {
        settings.store_kind = StoreKind::Kvrocks;
    });
    assert!(world.once(0, "SET k v").contains("set spec.home"));
    assert_eq!(world.once(0, "GET k"), "$-1\r\n");
}
