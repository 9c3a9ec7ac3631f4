//! Tests that the replicas of a healthy ring of memcached have the same items.

use dynomite_rig::{Ring, eventually};

use super::client::{MISS, STORED, hit};
use super::{QUORUM, await_stores, client_of, scaled, start, store_of};

fn at_each_node(ring: &Ring, work: impl Fn(usize) + Sync) {
    std::thread::scope(|scope| {
        for node in 0..ring.nodes().len() {
            let work = &work;
            scope.spawn(move || work(node));
        }
    });
}

#[test]
fn concurrent_clients_in_all_racks_lose_no_update() {
    let Some(ring) = start(3, 1, "") else {
        return;
    };
    client_of(&ring, 0).set("n", "1000");
    at_each_node(&ring, |node| {
        let mut client = client_of(&ring, node);
        for _ in 0..scaled(20) {
            client.ask("incr n 1");
            eventually("a cas succeeds", || {
                let (value, cas) = client.gets("n");
                client.cas("n", &(value.parse::<u32>().unwrap() + 1).to_string(), &cas) == STORED
            });
        }
    });
    await_stores(
        &ring,
        "get n",
        &hit("n", &(1000 + 6 * scaled(20)).to_string()),
    );
}

#[test]
fn a_result_that_races_with_a_delete_brings_no_key_back() {
    let Some(ring) = start(3, 1, "") else {
        return;
    };
    let keys: Vec<String> = (0..scaled(100)).map(|it| format!("k{it}")).collect();
    let mut clients = [0, 1, 2].map(|node| client_of(&ring, node));
    for key in &keys {
        clients[0].set(key, "1");
        clients[0].send(&format!("incr {key} 1"));
        clients[1].send(&format!("touch {key} 0"));
        assert_eq!(clients[2].ask(&format!("delete {key}")), "DELETED\r\n");
        clients[0].answer();
        clients[1].answer();
        clients.rotate_left(1);
    }
    await_stores(&ring, &format!("get {}", keys.join(" ")), MISS);
}

#[test]
fn a_result_reaches_replicas_with_its_flags_and_lifetime() {
    let Some(ring) = start(2, 1, "") else {
        return;
    };
    let mut client = client_of(&ring, 1);
    for (request, lifetime) in [
        ("add k 7 1000 1\r\n1", 1000),
        ("incr k 1", 1000),
        ("gat 5000 k", 5000),
    ] {
        client.ask(request);
        let item = store_of(&ring, 1).ask("mg k f t");
        let left: u32 = item
            .trim()
            .strip_prefix("HD f7 t")
            .unwrap()
            .parse()
            .unwrap();
        assert!(
            (lifetime - 200..=lifetime).contains(&left),
            "{request}: {item}"
        );
    }
}

#[test]
fn evictions_cause_only_misses_and_a_failed_add_repairs_them() {
    let Some(ring) = start(3, 1, QUORUM) else {
        return;
    };
    let mut client = client_of(&ring, 1);
    for key in ["a", "b", "c", "d"] {
        client.set(key, "1");
        await_stores(&ring, &format!("get {key}"), &hit(key, "1"));
    }
    let expected = client.ask("get a b c");
    for (store, key) in [(0, "a"), (1, "b"), (2, "c"), (1, "d"), (2, "d")] {
        store_of(&ring, store).ask(&format!("delete {key}"));
    }
    assert_eq!(client.ask("get a d b c"), expected);
    assert_eq!(client.ask("add d 0 0 1\r\n2"), "NOT_STORED\r\n");
    await_stores(&ring, "get d", &hit("d", "1"));
}

#[test]
fn the_writes_of_a_client_that_leaves_at_once_reach_all_replicas() {
    let Some(ring) = start(2, 1, "") else {
        return;
    };
    client_of(&ring, 1).send(&format!(
        "set n 0 0 1 noreply\r\n0{}",
        "\r\nincr n 1 noreply".repeat(100)
    ));
    await_stores(&ring, "get n", &hit("n", "100"));
}
