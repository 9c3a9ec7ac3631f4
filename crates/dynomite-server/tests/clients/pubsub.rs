//! Tests that pub/sub messages from clients, transactions, scripts and stores reach the subscribers
//! at every node.

use dynomite_rig::{Connection, eventually, stores, strings};

use crate::clients::grid::Grid;

/// Asserts that each subscriber gets exactly these messages. To show that there are no more, it
/// then publishes a marker, which must arrive next.
#[track_caller]
fn expect_only(grid: &Grid, subscribers: &mut [Connection], messages: &[&str]) {
    for subscriber in &mut *subscribers {
        assert_eq!(subscriber.answers(messages.len()), messages.join("; "));
    }
    // Wait until the followers have applied all writes, because a follower could publish a
    // duplicate message when it applies a write.
    grid.wait_until_equal();
    for node in grid.all() {
        grid.client(node).ask_text("PUBLISH c end");
        for subscriber in &mut *subscribers {
            assert_eq!(subscriber.answer(), "*[\"message\" \"c\" \"end\"]");
        }
    }
}

fn events_and_monitors_have_the_clients_numbers(grid: &Grid, tags: &[String]) {
    grid.configure_stores("notify-keyspace-events", "K$");
    let mut client = grid.client(1);
    for (topic, numbers) in [
        ("__key*__:*", &[1, 2, 3, 15][..]),
        ("__keyspace@?__:*", &[1, 2, 3]),
        ("__keyspace@1__:*", &[1]),
        ("__keyspace@1?__:*", &[15]),
    ] {
        let mut subscriber = grid.client(3);
        subscriber.ask_text(&format!("SUBSCRIBE __keyspace@2__:end; PSUBSCRIBE {topic}"));
        for (number, key) in [1, 2, 3, 15].into_iter().zip(tags.iter().cycle()) {
            client.expect(&format!("SELECT {number}; SET {key} v"), "+OK; +OK");
            if numbers.contains(&number) {
                let event =
                    format!("*[\"pmessage\" \"{topic}\" \"__keyspace@{number}__:{key}\" \"set\"]");
                assert_eq!(subscriber.answer(), event);
            }
        }
        // Imitate a keyspace event for one of the engine's own keys, which clients must not see.
        client.ask_text("EVAL redis.call('PUBLISH','__keyspace@1__:own','set') 0");
        client.expect("SELECT 2; SET end v", "+OK; +OK");
        assert_eq!(
            subscriber.answer(),
            "*[\"message\" \"__keyspace@2__:end\" \"set\"]"
        );
    }
    let mut monitor = grid.client(0);
    monitor.expect("MONITOR", "+OK");
    client.ask_text("SET a 1; SELECT 1; GET a");
    for start in [" [2 ", " [2 ", " [1 "] {
        let line = monitor.answer();
        assert!(line.contains(start), "{line}");
    }
}

#[test]
fn messages_of_every_origin_reach_every_node_once() {
    for grid in Grid::each(&[(1, 2), (2, 2)]) {
        let tags = grid.tags();
        let subscribe = |node| {
            let mut client = grid.client(node);
            client.ask_text("SUBSCRIBE c; PSUBSCRIBE [d_]?*");
            client
        };
        let mut all: Vec<Connection> = grid.all().map(subscribe).collect();
        let count = all.len();
        let message = "*[\"message\" \"c\" \"m\"]";
        let mut client = grid.client(1);
        client.expect("PUBSUB NUMSUB c x", &format!("*[\"c\" :{count} \"x\" :0]"));
        client.expect("PUBSUB NUMPAT; PUBSUB CHANNELS", ":1; *[\"c\"]");
        client.expect("PUBLISH c m; PUBLISH dd m", &format!(":{count}; :{count}"));
        expect_only(
            &grid,
            &mut all,
            &[message, "*[\"pmessage\" \"[d_]?*\" \"dd\" \"m\"]"],
        );
        for key in &tags {
            let block = format!("MULTI; SET {key} 1; PUBLISH c m; EXEC");
            client.expect(&block, &format!("+OK; +QUEUED; +QUEUED; *[+OK :{count}]"));
            let failed = client.ask_text(&format!("WATCH {key}; INCR {key}; {block}"));
            assert!(failed.ends_with("*-1"), "{failed}");
            expect_only(&grid, &mut all, &[message]);
            let script = "redis.call('INCR',KEYS[1])~return~redis.call('PUBLISH','c','m')";
            client.expect(&format!("EVAL {script} 1 {key}"), ":1");
            expect_only(&grid, &mut all, &[message]);
        }
        for node in grid.all() {
            let setting = ["CONFIG", "SET", "notify-keyspace-events", "Ex"];
            assert_eq!(grid.store(node).ask(&setting).text(), "OK");
        }
        for key in &tags {
            client.expect(&format!("SET {key} v PX 20"), "+OK");
            let event = format!("*[\"pmessage\" \"[d_]?*\" \"__keyevent@0__:expired\" \"{key}\"]");
            expect_only(&grid, &mut all, &[&event]);
        }
        all[0].expect_error("GET k", "only (P|S)SUBSCRIBE");
        drop(all);
        // Test other databases only with several racks, because a ring of one rack has only
        // database 0.
        if count > tags.len() {
            events_and_monitors_have_the_clients_numbers(&grid, &tags);
        }
        eventually("no node and no store has a topic", || {
            let at_store = |node| grid.store(node).ask(&["PUBSUB", "NUMPAT"]).text();
            client.ask_text("PUBLISH c m") == ":0" && grid.all().all(|node| at_store(node) == "0")
        });
    }
}

#[test]
fn a_subscriber_in_resp3_gets_messages_in_order_while_it_is_blocked() {
    for grid in Grid::each(&[(1, 2)]) {
        let (mut subscriber, mut publisher) = (grid.client(0), grid.client(1));
        subscriber.ask_text("HELLO 3");
        subscriber.expect(
            "SUBSCRIBE c; SSUBSCRIBE c; GET k",
            ">[\"subscribe\" \"c\" :1]; >[\"ssubscribe\" \"c\" :1]; _",
        );
        subscriber.send_text("BLPOP q 0");
        let requests = (0..200).map(|number| match number % 3 {
            0 => format!("SET k{number} v; PUBLISH c {number}"),
            1 => format!("MULTI; SET k{number} v; PUBLISH c {number}; EXEC"),
            _ => format!("SPUBLISH c {number}"),
        });
        publisher.ask_text(&requests.collect::<Vec<_>>().join("; "));
        for number in 0..200 {
            let word = if number % 3 == 2 {
                "smessage"
            } else {
                "message"
            };
            assert_eq!(
                subscriber.answer(),
                format!(">[\"{word}\" \"c\" \"{number}\"]")
            );
        }
        publisher.expect("RPUSH q v", ":1");
        assert_eq!(subscriber.answer(), "*[\"q\" \"v\"]");
    }
}

#[test]
fn a_correction_of_a_stores_fault_causes_no_event() {
    let Some(program) = stores::release("9.1") else {
        return;
    };
    let grid = Grid::start(&program, (3, 1));
    grid.configure_stores("notify-keyspace-events", "KA");
    let (mut writer, mut subscriber) = (grid.client(0), grid.client(1));
    writer.ask_text("HSETEX other EX 1000 FIELDS 1 f v; SADD s 1 2");
    subscriber.ask_text("SUBSCRIBE __keyspace@0__:k");
    for (requests, events) in [
        ("HSET k a 1 b 2 c 3; HDEL k a b", "hset hdel"),
        ("SORT s BY w* STORE k", "sortstore"),
        ("DEL k; BITFIELD k OVERFLOW FAIL SET u2 80 9", "del"),
        (
            "EVAL return~redis.call('BITFIELD',KEYS[1],'OVERFLOW','FAIL','SET','u2',800,9) 1 k",
            "",
        ),
        ("PEXPIRE k 1", "expire expired"),
    ] {
        writer.ask_text(requests);
        for event in events.split_whitespace() {
            assert_eq!(strings(&subscriber.answer())[2], event, "{requests}");
        }
    }
    grid.wait_until_equal();
}
