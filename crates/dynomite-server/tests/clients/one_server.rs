//! Tests that a ring behaves like one server, so that a client cannot tell which node it is
//! connected to.

use dynomite_rig::{Connection, Reply, Ring, Shape, eventually, stores, strings};

use crate::clients::grid::Grid;
use crate::engine;

use std::net::Shutdown;

fn number_of(client: &mut Connection) -> String {
    client.ask_text("CLIENT ID").split_off(1)
}

/// The product and the version in the answer to `HELLO`.
fn product(client: &mut Connection) -> Vec<String> {
    let answer = client.ask(&["HELLO"]);
    answer.list()[..4].iter().map(Reply::text).collect()
}

#[test]
fn every_node_gives_the_same_identity_and_settings() {
    for grid in Grid::each(&[(2, 2)]) {
        let describe = |node: usize| {
            let (mut client, port) = (grid.client(node), grid.node(node).clients.port());
            assert_eq!(client.info("tcp_port"), port.to_string());
            assert_eq!(
                client.ask(&["CONFIG", "GET", "port"]).texts()[1],
                port.to_string()
            );
            let id = client.info("run_id");
            assert!(id.len() == 40 && client.ask_text("MULTI; INFO; EXEC").contains(&id));
            let info = client.ask(&["INFO", "server"]).text();
            let is_fixed =
                |line: &&str| !["time", "clock", "port"].iter().any(|it| line.contains(it));
            let settings = client.ask(&["CONFIG", "GET", "*"]).texts();
            let settings = settings.chunks(2).filter(|it| it[0] != "port");
            let mut lines: Vec<String> = settings.map(|it| it.join(" ")).collect();
            lines.extend(info.lines().filter(is_fixed).map(str::to_owned));
            lines.push(product(&mut client).join(" "));
            lines.sort();
            lines
        };
        let first = describe(0);
        for node in grid.all() {
            let mut lines = describe(node);
            lines.retain(|it| !first.contains(it));
            assert!(lines.is_empty(), "{lines:?}");
        }
        assert_eq!(product(&mut grid.client(3)), product(&mut grid.store(0)));
    }
}

#[test]
fn the_version_is_that_of_the_oldest_store() {
    let Some([old, new]) = stores::pair(["6.2", "8.8"]) else {
        return;
    };
    let ring = Ring::start_mixed(&engine(), &[&new, &old], Shape::new(2, &[1]).classical());
    ring.wait_until_serving();
    let oldest = product(&mut ring.store(1));
    for node in ring.nodes() {
        let mut client = ring.client(node);
        eventually("the node knows the oldest store", || {
            product(&mut client) == oldest
        });
        assert_eq!(client.info("redis_version"), oldest[3]);
    }
}

#[test]
fn a_setting_may_be_set_to_the_value_in_force() {
    for grid in Grid::each(&[(1, 1)]) {
        let mut client = grid.client(0);
        grid.configure_stores("notify-keyspace-events", "Kgxe");
        client.expect("CONFIG SET notify-keyspace-events xeKg", "+OK");
        grid.configure_stores("notify-keyspace-events", "KEA");
        client.expect("CONFIG SET notify-keyspace-events EAgK", "+OK");
        grid.configure_stores("masterauth", "hidden");
        for change in [
            "notify-keyspace-events KEa",
            "notify-keyspace-events Kg",
            "masterauth hidden",
            "appendonly no maxmemory 1",
            "maxmem* 0",
        ] {
            assert!(
                client
                    .ask_text(&format!("CONFIG SET {change}"))
                    .starts_with("-ERR")
            );
        }
        assert_eq!(strings(&client.ask_text("CONFIG GET maxmemory"))[1], "0");
    }
}

#[test]
fn a_client_is_unblocked_from_any_node() {
    for grid in Grid::each(&[(2, 2)]) {
        let mut blocked = grid.client(0);
        let number = number_of(&mut blocked);
        for (node, how, answer) in [(1, "TIMEOUT", "*-1"), (3, "ERROR", "-UNBLOCKED")] {
            let (mut other, request) =
                (grid.client(node), format!("CLIENT UNBLOCK {number} {how}"));
            other.expect(&request, ":0");
            blocked.send_text("BLPOP none 0");
            eventually("the client is unblocked", || {
                other.ask_text(&request) == ":1"
            });
            assert!(blocked.answer().starts_with(answer));
        }
    }
}

/// Tests client-side caching with `REDIRECT` to a client of another node. The requests are those of
/// Redisson's cache and of undici-cache-redis.
#[test]
fn invalidations_reach_a_client_of_another_node_until_it_is_gone() {
    for grid in Grid::each(&[(2, 2)]) {
        let mut writer = grid.client(2);
        for (protocol, options) in [(2, ""), (3, " BCAST PREFIX page")] {
            let (mut listener, mut cache) = (grid.client(0), grid.client(3));
            listener.ask_text(&format!("HELLO {protocol}"));
            cache.ask_text("HELLO 3");
            let number = number_of(&mut listener);
            listener.ask_text("SUBSCRIBE __redis__:invalidate");
            cache.expect(
                &format!("CLIENT TRACKING ON REDIRECT {number}{options}; CLIENT GETREDIR"),
                &format!("+OK; :{number}"),
            );
            cache.ask_text("GET page");
            writer.expect("SET page 1", "+OK");
            let message = listener.answer();
            assert!(message.ends_with("invalidate\" *[\"page\"]]"), "{message}");

            // Discard all further messages, because a late write from the previous iteration may
            // cause a second invalidation.
            listener.socket().shutdown(Shutdown::Write).unwrap();
            while listener.answer() != "closed" {}
            let broken = format!(">[\"tracking-redir-broken\" :{number}]");
            eventually("the client learns that its target is gone", || {
                writer.expect("SET page 2", "+OK");
                cache.ask_text("GET page") == broken
            });
            writer.expect(
                &format!("CLIENT TRACKING ON REDIRECT {number}"),
                "-ERR The client ID you want redirect to does not exist",
            );
        }
    }
}

#[test]
fn a_cache_learns_of_its_own_write_with_the_answer() {
    for grid in Grid::each(&[(3, 1)]) {
        let mut cache = grid.client(grid.leader() + 1);
        cache.ask_text("HELLO 3; CLIENT TRACKING ON");
        for (round, write) in ["SET KEY 1", "MULTI; SET KEY 1; EXEC"]
            .iter()
            .cycle()
            .take(40)
            .enumerate()
        {
            let key = format!("k{round}");
            cache.expect(&format!("GET {key}"), "_");
            // Check that the invalidation is sent together with the write's answer. Otherwise it
            // would arrive after the answer to `ECHO`, which the engine generates itself without
            // delay.
            let answers = cache.ask_text(&format!("{}; ECHO next", write.replace("KEY", &key)));
            assert!(
                answers.ends_with(&format!(">[\"invalidate\" *[\"{key}\"]]")),
                "{answers}"
            );
            assert_eq!(cache.answer(), "\"next\"");
        }
    }
}

#[test]
fn no_cache_outlives_the_link_that_carries_its_invalidations() {
    let Some(program) = stores::first() else {
        return;
    };
    let ring = Ring::start(&engine(), &program, Shape::new(3, &[1]));
    ring.wait_until_serving();
    let (mut listener, mut cache) = (ring.client(0), ring.client(1));
    let number = number_of(&mut listener);
    listener.ask_text("SUBSCRIBE __redis__:invalidate");
    cache.expect(&format!("CLIENT TRACKING ON REDIRECT {number}"), "+OK");
    ring.kill(1);
    assert!(listener.answer().ends_with("invalidate\" $-1]"));

    let (mut listener, mut cache) = (ring.client(0), ring.client(2));
    let number = number_of(&mut listener);
    cache.ask_text("HELLO 3");
    cache.expect(&format!("CLIENT TRACKING ON REDIRECT {number}"), "+OK");
    ring.kill(0);
    assert!(cache.read_to_end().contains("tracking-redir-broken"));
}

#[test]
fn events_of_fields_and_sizes_of_keys_have_the_clients_databases() {
    let Some(program) = stores::release("8.8") else {
        return;
    };
    let grid = Grid::start(&program, (3, 1));
    let (_store, mut single) = grid.bare_store(&program, "bare");
    grid.configure_stores("notify-keyspace-events", "hSTIV");
    single.expect("CONFIG SET notify-keyspace-events hSTIV", "+OK");
    let observe = |client: &mut Connection| {
        client.ask_text("HELLO 3; PSUBSCRIBE __subkey*; SELECT 1");
        client.send_text("HSET k f v");
        let mut answers: Vec<String> = (0..5).map(|_| client.answer()).collect();
        answers.sort();
        client.ask_text("DBSIZE");
        answers.push(client.ask_text("INFO keysizes"));
        answers
    };
    let expected = observe(&mut single);
    assert!(expected[5].contains("db1_distrib_hashes"), "{expected:?}");
    assert_eq!(observe(&mut grid.client(grid.leader())), expected);
}

#[test]
fn a_node_counts_the_requests_that_only_a_ring_refuses() {
    for grid in Grid::each(&[(1, 2)]) {
        let (mut client, tags) = (grid.client(0), grid.tags());
        let [one, other] = [0, 1].map(|it| format!("{}secret", tags[it]));
        client.ask_text(&format!(
            "EVAL return~1 2 {one} {other}; EVAL return~1 2 {one} {other}; RENAME {one} {other}; \
             EVAL return~redis.call('GET','{other}') 1 {one}; MULTI; GET {one}; GET {other}; EXEC; \
             CONFIG SET maxmemory 1; SENTINEL secret; SAVE; \
             CLUSTER SLOTS; NOSUCH; GET; CLIENT secret; CONFIG SET maxmemory 0"
        ));
        let refused = grid.node(0).info()["refused"].clone();
        let line = |it: &serde_json::Value| {
            format!("{} {} {}", it["command"], it["spansNodes"], it["count"])
        };
        let lines: Vec<String> = refused.as_array().unwrap().iter().map(line).collect();
        assert_eq!(
            lines.join(", ").replace('"', ""),
            "a call in a script true 1, EVAL true 2, MULTI true 1, RENAME true 1, \
             CONFIG SET false 1, SAVE false 1, SENTINEL false 1"
        );
    }
}
