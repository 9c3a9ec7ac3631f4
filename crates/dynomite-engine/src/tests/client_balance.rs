//! Tests that clients spread evenly over the nodes of a rack, and that no client sees an error.

use std::time::Duration;

use super::world::{World, ring};

/// Simulates a pool of clients that each send three requests a second. A client that finds its
/// connection closed reconnects to any node.
fn spread(world: &mut World, clients: usize, seconds: usize) -> [usize; 2] {
    let mut pool: Vec<(usize, usize)> = (0..clients).map(|_| (0, world.connect(0))).collect();
    let mut next = 0;
    for _ in 0..seconds * 3 {
        for (node, client) in &mut pool {
            if world.is_closed(*client) {
                next += 1;
                *node = next % 2;
                *client = world.connect(*node);
            }
            assert_eq!(world.ask(*client, "SET k v"), "+OK\r\n");
        }
        world.pass(Duration::from_secs(1) / 3);
    }
    [0, 1].map(|node| world.nodes[node].engine.report().clients)
}

#[test]
fn a_grown_rack_shares_its_clients_within_minutes() {
    let [one, other] = spread(&mut ring(1, 2).grown(), 17, 180);
    assert_eq!(one + other, 17);
    assert!(one.abs_diff(other) <= 5, "{one} and {other}");
}

#[test]
fn a_rack_that_has_not_grown_closes_no_connection() {
    assert_eq!(spread(&mut ring(1, 2), 17, 60), [17, 0]);
}

#[test]
fn clients_stay_where_sharing_is_switched_off_or_no_other_node_can_take_them() {
    let seeds: Vec<_> = ring(1, 2).nodes.into_iter().map(|node| node.seed).collect();
    let mut world = World::with_seeds(&seeds, |settings| settings.share_clients = false).grown();
    assert_eq!(spread(&mut world, 17, 60), [17, 0]);
    // Clients are balanced only within a rack, not between racks.
    assert_eq!(spread(&mut ring(2, 1).grown(), 17, 60), [17, 0]);
    let mut world = ring(1, 2).grown();
    world.set_state(1, crate::RunState::Standby);
    let client = world.connect(0);
    for _ in 0..20 {
        world.connect(0);
    }
    world.pass(Duration::from_mins(1));
    assert!(!world.is_closed(client));
}

#[test]
fn a_client_that_does_not_wait_for_answers_or_has_chosen_a_level_stays() {
    let mut world = ring(1, 2).grown();
    let chosen = world.connect(0);
    world.ask(chosen, "dyno_config:conn_consistency dc_quorum");
    let clients: Vec<usize> = (0..20).map(|_| world.connect(0)).collect();
    for _ in 0..600 {
        for &client in &clients {
            world.send(client, b"SET k v\r\n");
            world.send(client, b"SET k w\r\n");
            world.run();
        }
        world.pass(Duration::from_millis(100));
    }
    assert!(!clients.iter().any(|&client| world.is_closed(client)));
    assert!(!world.is_closed(chosen));
}

#[test]
fn a_quiet_connection_stays_and_so_do_a_few_busy_connections_of_one_address() {
    let mut world = ring(1, 2).grown();
    let [silent, checked] = [world.connect(0), world.connect(0)];
    let mut from = |host: &str, count| -> Vec<usize> {
        let connect = |port| world.connect_from(0, &format!("{host}:{port}"));
        (0..count).map(connect).collect()
    };
    let (few, pool) = (from("10.0.0.1", 7), from("10.0.0.2", 20));
    let beside_pool = from("10.0.0.2", 1)[0];
    for step in 0..1500 {
        let quiet = [checked, beside_pool].into_iter().filter(|_| step % 5 == 0);
        for client in few.iter().chain(&pool).copied().chain(quiet) {
            if !world.is_closed(client) {
                assert_eq!(world.ask(client, "PING"), "+PONG\r\n");
            }
        }
        world.pass(Duration::from_millis(200));
    }
    let open = |clients: &[usize]| clients.iter().filter(|it| !world.is_closed(**it)).count();
    let quiet = [silent, checked, beside_pool];
    assert_eq!([open(&quiet), open(&few), open(&pool)], [3, 7, 7]);
}

#[test]
fn the_connections_of_a_meshs_proxy_are_no_pool() {
    let mut world = ring(1, 2).grown();
    let own = world.nodes[0].engine.settings_mut().host.clone();
    let hosts = ["127.0.0.6", "[::6]", &own];
    let addresses = hosts
        .iter()
        .flat_map(|host| (0..20).map(move |port| format!("{host}:{port}")));
    let clients: Vec<usize> = addresses.map(|it| world.connect_from(0, &it)).collect();
    for _ in 0..300 {
        for client in &clients {
            assert_eq!(world.ask(*client, "PING"), "+PONG\r\n");
            assert!(!world.is_closed(*client));
        }
        world.pass(Duration::from_millis(200));
    }
}

#[test]
fn the_target_of_a_redirect_stays() {
    let mut world = ring(1, 2).grown();
    let clients: Vec<usize> = (0..20).map(|_| world.connect(0)).collect();
    for (node, target) in clients.iter().enumerate() {
        let number = world.ask(*target, "CLIENT ID");
        let cache = world.connect(usize::from(node < 4));
        world.ask(
            cache,
            &format!("CLIENT TRACKING ON REDIRECT {}", number[1..].trim()),
        );
    }
    for _ in 0..400 {
        for client in &clients {
            assert_eq!(world.ask(*client, "PING"), "+PONG\r\n");
        }
        world.pass(Duration::from_millis(200));
    }
}

#[test]
fn connections_of_less_than_half_a_minute_stay() {
    assert_eq!(spread(&mut ring(1, 2).grown(), 40, 29), [40, 0]);
}
