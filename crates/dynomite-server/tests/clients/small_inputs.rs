//! Tests that the ring gives the right answers to small edge cases that a proxy easily gets wrong.

use std::collections::BTreeSet;

use dynomite_rig::{alone, eventually, stores, strings};

use crate::clients::grid::Grid;

#[test]
fn keys_of_several_nodes_are_counted_together_and_never_mixed() {
    for grid in Grid::each(&[(1, 2)]) {
        let mut client = grid.client(0);
        client.expect("MSET a 1 b 2 c 3 d 4 e 5 f 6; DBSIZE", "+OK; :6");
        assert_ne!(grid.store(0).ask(&["DBSIZE"]).text(), "6");
        assert_eq!(strings(&client.ask_text("KEYS *")).len(), 6);
        let random: BTreeSet<String> = (0..400).map(|_| client.ask_text("RANDOMKEY")).collect();
        assert_eq!(random.len(), 6);
        for request in ["INFO", "INFO keyspace"] {
            let info = client.ask_text(request);
            assert!(info.contains("\r\ndb0:keys=6,expires=0,"), "{info}");
        }
        for tag in grid.tags() {
            let requests = format!("SET {tag}:a 1; RENAME {tag}:a {tag}:b; GET {tag}:b");
            client.expect(&requests, "+OK; +OK; \"1\"");
        }
        client.expect_error("SORT ids BY w_* GET name_*", "BY and GET of SORT");
        client.expect_error("COPY a a DB 1", "ring has one database");
        client.expect_error("SELECT 1", "ring has one database");
        client.expect_error("SET a 2", "not executed");
        client.expect("SELECT 0; GET a", "+OK; \"1\"");
        client.write(b"SET a \"b\"\r\nGET a\r\n").unwrap();
        assert_eq!(client.answers(2), "+OK; \"b\"");
        client.expect("ACL WHOAMI; MODULE LIST", "\"default\"; *[]");
        client.expect_error("BGSAVE", "one node of the ring only");
        client.expect("CONFIG RESETSTAT", "+OK");
        client.ask_text("HELLO 3");
        client.expect("AUTH default secret; CLIENT GETNAME", "+OK; _");
        for request in ["INFO", "CLIENT LIST"] {
            assert!(client.ask_text(request).starts_with("=\"txt:"), "{request}");
        }
    }
}

#[test]
fn a_script_touches_only_keys_that_are_certain_to_be_on_its_node() {
    for program in stores::each() {
        let grid = Grid::start(&program, (1, 2));
        let mut client = grid.client(0);
        for call in [
            "redis.call('GET','x1')",
            "redis.call('SET','x1',1)",
            "redis.pcall('SET','x1',1)",
            "server.call('MSET',KEYS[1],1,'x1',1)",
            "redis.call('SET','{}k1',1)",
        ] {
            client.expect_error(&format!("EVAL return~{call} 1 k1"), "undeclared key");
        }
        client.expect_error("EVAL return~redis.call('GET','k1') 0", "undeclared key");
        client.expect(
            "EVAL return~type(redis.pcall('GET','x1').err) 1 k1",
            "\"string\"",
        );
        for call in ["call('dbsize')", "call('KEYS','*')", "pcall('FlushAll')"] {
            client.expect_error(
                &format!("EVAL return~redis.{call} 0"),
                "one node of the ring only",
            );
        }
        client.expect("EVAL return~redis.call('PING') 0", "+PONG");
        client.expect_error("EVAL \n\nreturn~1+{} 0", "user_script:3:");
        client.expect("DBSIZE", ":0");
        let script = "return~redis.call('MSET',KEYS[1],1,'{k1}:other',2)";
        client.expect(&format!("EVAL {script} 1 k1"), "+OK");
        let digest =
            strings(&client.ask_text("SCRIPT LOAD return~redis.call('GET',ARGV[1])")).remove(0);
        client.expect(&format!("EVALSHA {digest} 1 k1 {{k1}}:other"), "\"2\"");
        client.expect_error(&format!("EVALSHA {digest} 1 k1 x1"), "undeclared key");
        if !grid.store(0).info("redis_version").starts_with('6') {
            let script = "#!lua~flags=no-writes\nreturn~redis.call('GET',KEYS[1])";
            client.expect(&format!("EVAL {script} 1 k1"), "\"1\"");
        }
    }
}

#[test]
fn scans_and_random_members_are_right_at_a_safe_quorum() {
    for grid in Grid::each(&[(3, 1)]) {
        let mut clients: Vec<_> = grid.all().map(|node| grid.client(node)).collect();
        let members: Vec<String> = (0..600).map(|number| format!("m{number}")).collect();
        let pairs: Vec<String> = members.iter().map(|it| format!("{it} {it}")).collect();
        clients[0].expect(&format!("SADD s {}", members.join(" ")), ":600");
        clients[0].expect(&format!("HSET h {}", pairs.join(" ")), ":600");
        grid.wait_until_equal();
        for scan in ["SSCAN s", "HSCAN h"] {
            let (mut cursor, mut found, mut pages) = ("0".to_owned(), BTreeSet::new(), 0);
            while pages == 0 || cursor != "0" {
                let request = format!("{scan} {cursor} COUNT 100");
                let mut page = strings(&clients[pages % 3].ask_text(&request));
                (cursor, pages) = (page.remove(0), pages + 1);
                found.extend(page);
            }
            assert_eq!((found.len(), pages > 1), (600, true), "{scan}");
        }
        for round in 0..30 {
            let client = &mut clients[round % 3];
            let level = ["DC_QUORUM", "DC_SAFE_QUORUM"][round % 2];
            client.expect(&format!("dyno_config:conn_consistency {level}"), "+OK");
            let member = strings(&client.ask_text("SPOP s")).remove(0);
            client.expect(&format!("SISMEMBER s {member}"), ":0");
        }
        clients[0].expect("SCARD s", ":570");
    }
}

#[test]
fn large_values_are_all_stored_or_refused_by_the_name_of_the_limit() {
    let _alone = alone();
    for grid in Grid::each(&[(2, 1)]) {
        let value = "v".repeat(1 << 20);
        let mut clients: Vec<_> = (0..100).map(|node| grid.client(node)).collect();
        std::thread::scope(|scope| {
            for (key, client) in clients.iter_mut().enumerate() {
                let request = format!("SET k{key} {value}; STRLEN k{key}");
                scope.spawn(move || assert_eq!(client.ask_text(&request), "+OK; :1048576"));
            }
        });
        grid.wait_until_equal();
        for (key, client) in clients.iter_mut().rev().enumerate() {
            client.expect(&format!("STRLEN k{key}"), ":1048576");
        }
        let client = &mut clients[0];
        let head = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", 70 << 20);
        client.write(head).unwrap();
        (0..70).for_each(|_| client.write(value.as_bytes()).unwrap());
        client.write(b"\r\n").unwrap();
        let answer = client.answer();
        assert!(answer.contains("max_request_bytes"), "{answer}");
        client.expect("EXISTS k", ":0");
    }
}

#[test]
fn an_endless_script_is_killed_through_any_node() {
    for grid in Grid::each(&[(1, 2)]) {
        grid.store(0)
            .ask(&["CONFIG", "SET", "lua-time-limit", "10"]);
        let (mut runner, mut other) = (grid.client(0), grid.client(0));
        for node in grid.all() {
            runner.send_text("EVAL while~true~do~end 0");
            eventually("the store is busy", || {
                other.ask_text("PING").starts_with("-BUSY")
            });
            grid.client(node).expect("SCRIPT KILL", "+OK");
            assert!(runner.answer().contains("killed"));
            other.expect("PING", "+PONG");
        }
        other.expect_error("SCRIPT KILL", "NOTBUSY");
    }
}
