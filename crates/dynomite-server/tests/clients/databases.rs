//! Tests the behaviour of databases 1 to 15 that a comparison with a standalone store cannot check.

use dynomite_rig::{Connection, Ring, Shape, eventually, stores};

use crate::engine;

/// The ring's tokens. The first token holds databases 1 to 15, and is deliberately not the lowest
/// token.
const TOKENS: &[u32] = &[u32::MAX / 2, 1000];

fn client_in(ring: &Ring, node: usize, database: u8) -> Connection {
    let mut client = ring.client(node);
    client.expect(&format!("SELECT {database}"), "+OK");
    client
}

#[test]
fn further_databases_lie_whole_on_the_first_group() {
    let Some(store) = stores::first() else { return };
    let shape = Shape::new(2, TOKENS).with_settings("  allow_flushdb: 1\n");
    let ring = Ring::start(&engine(), &store, shape.on_volumes());
    ring.wait_until_serving();

    keys_stay_apart(&ring);
    a_blocked_client_waits_in_its_database(&ring);
    a_watch_keeps_its_database(&ring);
    clients_of_several_databases_share_the_store(&ring);
    a_full_store_can_be_emptied(&ring);
    ring.wait_until_equal();

    let mut client = client_in(&ring, 1, 2);
    client.expect_error("SELECT 16", "out of range");
    client.expect_error("GET a", "SELECT before it was refused");
    client.expect("RESET; GET a; SELECT 2", "+RESET; \"0\"; +OK");
    ring.set_order(false);
    client.expect_error("SET a lost", "spec.consistency.order");
}

/// Checks that keys with the same name in different databases are independent. In database 0, the
/// key `e` belongs to the second token.
fn keys_stay_apart(ring: &Ring) {
    for database in 0..3 {
        let mut client = client_in(ring, 1, database);
        client.expect(&format!("MSET a {database} b 1 c 1 e 1"), "+OK");
    }
    ring.wait_until_equal();
    for (node, count) in [(0, 4), (1, 0), (2, 4), (3, 0)] {
        let (mut store, mut client) = (ring.store(node), client_in(ring, node, 1));
        store.expect("SELECT 16; DBSIZE", &format!("+OK; :{count}"));
        client.expect("DBSIZE; SCAN 0 MATCH a*", ":4; *[\"0\" *[\"a\"]]");
        assert!(client.info("db1").starts_with("keys=4,"));
        assert!(client.ask_text("CLIENT INFO").contains(" db=1 "));
    }

    let mut client = client_in(ring, 1, 1);
    client.expect("CONFIG GET databases", "*[\"databases\" \"16\"]");
    client.expect("COPY a d DB 2; MOVE b 15; FLUSHDB", ":1; :1; +OK");
    client.expect("DBSIZE; SELECT 2; MGET a d", ":0; +OK; *[\"2\" \"1\"]");
    client.expect_error("FLUSHDB", "add 2 to allow_flushdb");
    client.expect_error("FLUSHALL", "set allow_flush ");
    client.expect_error("MOVE a 0", "DUMP and RESTORE");
    client.expect_error("COPY a a DB 17", "out of range");
    client.expect("MULTI; SELECT 2", "+OK; +QUEUED");
    client.expect_error("SELECT 1", "inside MULTI");
    client.expect_error("EXEC", "EXECABORT");
}

fn a_blocked_client_waits_in_its_database(ring: &Ring) {
    let mut workers = [1, 3].map(|database| (database, client_in(ring, 3, database)));
    for (_, worker) in &mut workers {
        worker.send_text("BLPOP high middle low 0");
    }
    eventually("both workers wait", || {
        let clients = ring.client(3).ask_text("CLIENT LIST");
        clients.matches("flags=b").count() == 2
    });
    for (database, worker) in workers.iter_mut().rev() {
        client_in(ring, 0, *database).expect(&format!("RPUSH low {database}"), ":1");
        assert_eq!(worker.answer(), format!("*[\"low\" \"{database}\"]"));
    }
}

fn a_watch_keeps_its_database(ring: &Ring) {
    for (changed, is_executed) in [(0, true), (1, false), (3, true)] {
        let mut client = client_in(ring, 1, 1);
        client.expect("WATCH w x y z; SELECT 2", "+OK; +OK");
        client_in(ring, 2, changed).expect("SET w 1", "+OK");
        let answers = client.ask_text("MULTI; GET a; EXEC");
        assert_eq!(answers.ends_with("*[\"2\"]"), is_executed, "{answers}");
    }
    let mut client = client_in(ring, 1, 1);
    client.expect("WATCH w; SELECT 0; MULTI", "+OK; +OK; +OK");
    client.expect("GET a", "+QUEUED");
    client.expect_error("GET e", "wholly inside database 0");
}

fn clients_of_several_databases_share_the_store(ring: &Ring) {
    let mut clients = [0, 1, 2, 3].map(|it| client_in(ring, 1, it));
    for _ in 0..100 {
        for client in &mut clients {
            client.send_text("INCR count");
        }
    }
    for client in &mut clients {
        (1..=100).for_each(|count| assert_eq!(client.answer(), format!(":{count}")));
    }
    // Check that one client's requests keep their order, although the engine batches requests by
    // database.
    clients[3].expect(
        "SET m 1; MOVE m 2; SELECT 2; INCR m; MOVE m 1; SELECT 1; INCR m",
        "+OK; :1; +OK; :2; :1; +OK; :3",
    );
}

fn a_full_store_can_be_emptied(ring: &Ring) {
    let mut client = client_in(ring, 1, 1);
    ring.configure_stores("maxmemory", "1");
    client.expect_error("SET more 1", "OOM");
    client.expect("GET count; DEL count; FLUSHDB", "\"100\"; :1; +OK");
    ring.configure_stores("maxmemory", "0");
}
